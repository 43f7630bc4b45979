#!/usr/bin/env bash
# shellcheck disable=SC2154 # count.sh and cluster.sh set them
# The life of the package on a node with two members of a cluster, in a system where it was just installed: upgraded while somebody writes,
# also to a program that does not start, installed again, removed, purged. usage: life.sh [rpm | apt VERSION]
# With apt, an earlier release is installed, and the first upgrade takes VERSION from the repository.
. /debs/count.sh
. /debs/cluster.sh
format=${1:-deb} offered=${2:-}
if [ "$format" = rpm ]; then
	# The libraries are installed by dpkg, of which rpm knows nothing. rpm has no purge: a removal takes everything.
	install_package() { rpm -U --nodeps --replacepkgs "/debs/$1.rpm"; }
	files_of() { rpm -ql "$1"; }
	purge_package() { rpm -e --nodeps "$1"; }
else
	install_package() {
		case $format-$1 in
		apt-newer) apt-get -q update && apt-get -qy -o Dpkg::Options::=--force-confold --no-install-recommends --reinstall install pgregent ;;
		apt-names) apt-get -qy install pgregent-patroni ;;
		*) dpkg -i "/debs/$1.deb" ;;
		esac
	}
	files_of() { dpkg -L "$1"; }
	purge_package() { dpkg -P "$1"; }
fi
finish() {
	[ "$failed" -eq 0 ] || for name in pgregent second; do log_of $name | tail -n 60; done
	count
}

check "a library is missing" sh -c '! ldd /usr/bin/pgregent* /usr/lib/pgregent/pgregent-* | grep "not found"'
check "something runs after the installation" sh -c '! readlink /proc/[0-9]*/exe | grep pgregent'
check "the store does not start" start_store
configure pgregent node1 5432 8008
configure second node2 5433 8009
for name in pgregent second; do
	check "the sample, filled in, is refused ($name)" pgregent --validate-config "/etc/pgregent/$name.yml"
done
check "the first agent does not start" start pgregent
check "no cluster comes up" within_s 60 leads node1
check "the second agent does not start" start second
check "no replica joins" within_s 60 streams node2
[ "$failed" -eq 0 ] || finish

# One session writes all the time; it ends when its connection does.
sql "CREATE TABLE written (at timestamptz DEFAULT clock_timestamp())"
printf 'INSERT INTO written DEFAULT VALUES \\watch 0.05\n' | "${as_postgres[@]}" psql -Xq -v ON_ERROR_STOP=1 -h /run/postgresql 2>/tmp/writer.log >/dev/null &
writer=$!
# The writer goes on, and the replica gets what it writes.
rows() { sql "SELECT count(*) FROM written" "$1"; }
has_more() { [ "$(rows "$1")" -gt "$2" ]; }
goes_on() {
	local n
	n=$(rows 5432)
	within_s 30 has_more 5433 "$n" && kill -0 $writer
}
# What an upgrade must leave as it is: agents, servers, and the leader key, which is nobody's for no moment.
state() {
	local name
	for name in pgregent second; do
		echo "$name ${agent[$name]} $(postmaster $name)"
		kill -0 "${agent[$name]}" || echo "the agent $name is gone"
	done
	ETCDCTL_API=3 etcdctl --endpoints $store get /service/main/leader -w fields | grep -E 'CreateRevision|Value'
}
before=$(state)
check "nobody has the leader key: $before" grep -q '"Value" : "node1"' <<<"$before"
log=/var/log/upgrade
upgrade() { install_package "$1" >$log 2>&1; }
sample=/etc/pgregent/pgregent.yml.sample
echo "# edited" >>$sample
configuration=$(sha256sum /etc/pgregent/*.yml $sample)
runs_installed() { [ "$(readlink "/proc/${agent[$1]}/exe")" = /usr/bin/pgregent ]; }
is_offered() { pgregent --version | grep -wF "$offered"; }
[ "$format" != apt ] || check "$offered is installed before the upgrade" eval '! is_offered'
for version in newer newer; do # the second time it is a reinstallation
	check "the upgrade fails" upgrade $version
	check "the upgrade does not reach both agents: $(cat $log)" [ "$(grep -c '^Success: node. of cluster main' $log)" -eq 2 ]
	for name in pgregent second; do check "$name runs the old program" runs_installed $name; done
	check "the upgrade changed something: $before, now $(state)" [ "$(state)" = "$before" ]
	check "writes do not go on" goes_on
done
[ "$format" != apt ] || check "apt has not installed $offered" is_offered
check "an upgrade to a broken program ends the installation" upgrade broken
check "nobody is told of the broken program: $(cat $log)" grep -q 'goes on with the program from before' $log
check "the broken program changed something: $before, now $(state)" [ "$(state)" = "$before" ]
check "the mended one cannot be installed" upgrade mended
for name in pgregent second; do check "$name does not run the mended program" runs_installed $name; done
check "the mended program changed something: $before, now $(state)" [ "$(state)" = "$before" ]
check "writes do not go on" goes_on
check "an upgrade changed the configuration" sha256sum -c <<<"$configuration"
kill $writer
check "the writer got an error: $(cat /tmp/writer.log)" [ ! -s /tmp/writer.log ]

check "pgregent-patroni cannot be installed" install_package names
check "patroni is not pgregent" [ "$(patroni --version)" = "$(pgregent --version)" ]
list() { "$1" -c /etc/pgregent/pgregent.yml list -f tsv | cut -f 1-5; }
check "patronictl says something else" [ "$(list patronictl)" = "$(list pgregentctl)" ]
check "pgregent-patroni cannot be purged" purge_package pgregent-patroni

if ! by_systemd; then
	for name in second pgregent; do
		kill "${agent[$name]}"
		wait "${agent[$name]}"
		check "the agent $name ended with $?" [ $? -eq 0 ]
	done
fi
data=$data_home/$major/pgregent/PG_VERSION
mapfile -t files < <(files_of pgregent | while read -r f; do [ -d "$f" ] || echo "$f"; done)
if [ "$format" = rpm ]; then
	check "the package cannot be removed" purge_package pgregent
	check "removing takes the edited sample" rm $sample.rpmsave
else
	check "the package cannot be removed" dpkg -r pgregent
	check "removing takes configuration or data" ls $sample /etc/pgregent/pgregent.yml "$data"
fi
check "an agent or a server runs on" sh -c '! readlink /proc/[0-9]*/exe | grep -E "pgregent|/postgres$"'
[ "$format" = rpm ] || check "the package cannot be purged" purge_package pgregent
check "purging takes data, or a file that the user wrote" ls /etc/pgregent/pgregent.yml "$data"
check "purging leaves files of the package" [ "$(ls -d "${files[@]}" 2>/dev/null | wc -l)" -eq 0 ]
[ "$format" != apt ] || apt-get clean
left=$(find /etc /usr /var /run /opt -path "$data_home" -prune -o -name '*pgregent*' -print |
	grep -vE '^/etc/pgregent(/(pgregent|second)\.yml)?$' | grep -vxFf /debs/earlier-files | sort | paste -sd ' ')
check "purging leaves $left" [ -z "$left" ]
finish
