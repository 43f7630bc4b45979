# Completion of pgregentctl for bash. Commands, options and their values are those that the tool itself lists with --help.
_pgregentctl() {
	local cur=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} ctl=${COMP_WORDS[0]/#\~\//$HOME/}
	local command='' help option i
	# Bash cuts "--format=json" into three words.
	[ "$cur" = = ] && cur=''
	[ "$before" = = ] && before=${COMP_WORDS[COMP_CWORD - 2]}
	for ((i = 1; i < COMP_CWORD; i++)); do
		case ${COMP_WORDS[i]} in
		-c | -d | --config-file | --dcs-url | --dcs)
			i=$((i + 1))
			[ "${COMP_WORDS[i]}" = = ] && i=$((i + 1))
			;;
		-*) ;;
		*)
			command=${COMP_WORDS[i]}
			break
			;;
		esac
	done
	help=$("$ctl" ${command:+"$command"} --help 2>/dev/null) || return
	COMPREPLY=()
	option=$(grep -E -- "^  (-., )?$before( |$)" <<<"$help" | head -n 1)
	[ -n "$option" ] || option=$(grep -E -- "^  $before, --" <<<"$help" | head -n 1)
	if [[ $before == -* && $option =~ \(([a-z|-]+)\)$ ]]; then
		mapfile -t COMPREPLY < <(compgen -W "${BASH_REMATCH[1]//|/ }" -- "$cur")
	elif [[ $before == -* && $option == *" TEXT "* ]]; then
		compopt -o filenames 2>/dev/null
		mapfile -t COMPREPLY < <(compgen -f -- "$cur")
	elif [[ $cur == -* ]]; then
		mapfile -t COMPREPLY < <(compgen -W "$(sed -n '/^Options:/,/^$/p' <<<"$help" | grep -oE '^  -[^ ]+( --[^ ]+)?' | tr -d ,)" -- "$cur")
	elif [ -z "$command" ]; then
		mapfile -t COMPREPLY < <(compgen -W "$(sed -n '/^Options:/q; s/^  \([a-z][a-z-]*\) .*/\1/p' <<<"$help")" -- "$cur")
	fi
}
complete -F _pgregentctl pgregentctl patronictl
