# An application on Rails' Active Record. lib/features/frameworks.py describes the arguments and the output.
require 'active_record'
require 'tmpdir'

PAUSE_S = 0.2
url, number, task = ARGV
$stdout.sync = true
ActiveRecord::Base.establish_connection(url)

class Item < ActiveRecord::Base
  self.table_name = 'item'
end

class Written < ActiveRecord::Base
  self.table_name = 't'
end

# The migrator takes an advisory lock on a second connection, and fails if it cannot release it.
if task == 'migrate'
  Dir.mktmpdir do |dir|
    File.write("#{dir}/#{number}_widen.rb",
               "class Widen < ActiveRecord::Migration[6.1]; def up = change_column(:item, :name, :string, limit: #{number}); end")
    ActiveRecord::MigrationContext.new(dir, ActiveRecord::SchemaMigration).migrate
  end
  exit
end

(Integer(number)..).each do |n|
  begin
    ActiveRecord::Base.connection_pool.with_connection do
      item = Item.find(1)
      raise "read #{item.inspect}" unless item.name == 'tea' && item.keeps == 3.days
      Written.create!(n: n)
    end
    puts "commit #{(Time.now.to_f * 1000).to_i} #{n}"
  rescue StandardError => e
    puts "error #{(Time.now.to_f * 1000).to_i} #{e.inspect.split.join(' ')}"
  end
  sleep PAUSE_S
end
