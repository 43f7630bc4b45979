#compdef pgregentctl patronictl
# Completion of pgregentctl for zsh. Commands, options and their values are those that the tool itself lists with --help.
local ctl=${(Q)words[1]} before=${words[CURRENT - 1]} command='' help line option i
local -a found
for ((i = 2; i < CURRENT; i++)); do
	case ${words[i]} in
	-c | -d | --config-file | --dcs-url | --dcs) ((i++)) ;;
	-*) ;;
	*) command=${words[i]}; break ;;
	esac
done
help=$(${~ctl} $command --help 2>/dev/null) || return 1
# "--format=js": the option stands in the same word.
if [[ $words[CURRENT] == --*=* ]]; then
	before=${words[CURRENT]%%=*}
	compset -P '*='
fi
if [[ $before == -* ]]; then
	for line in ${(f)help}; do
		[[ $line == "  $before "* || $line == "  $before, "* || $line == "  -"?", $before "* ]] && option=$line
	done
fi
if [[ $option =~ '\(([a-z|-]+)\)$' ]]; then
	compadd -- ${(s:|:)match[1]}
elif [[ $option == *' TEXT '* ]]; then
	_files
else
	local section=${${${words[CURRENT]}[1]}/-/Options}
	[[ $section == Options || -n $command ]] || section=Commands
	local inside=''
	for line in "${(@f)help}"; do
		if [[ $line == *: && $line != ' '* ]]; then
			# The commands are listed under several headings, before the options.
			[[ $line == Options: ]] && inside=Options || inside=Commands
		elif [[ -z $line ]]; then
			inside=''
		elif [[ $inside == $section && $line == '  '* ]]; then
			for option in ${(s:, :)${${line#  }%%  *}}; do
				found+=("${option%% *}:${${line#  *  }## #}")
			done
		fi
	done
	_describe -t words $section found
fi
