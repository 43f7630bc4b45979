#!/bin/sh
# Prints a template of the Debian or RPM packaging, with the parts that both share filled in. usage: conf/packaging/expand.sh <TEMPLATE
#   #HOOKS# NAME...          these functions of hooks.sh
#   #FILES# deb|rpm PACKAGE  the package's rows of the file contents, for dh_install or for %files
set -eu
here=$(dirname "$0")

hook() { sed -n "/^$1() {/,/^}/p" "$here/hooks.sh" | grep . || { echo "$0: hooks.sh has no function $1" >&2 && exit 1; }; }
files() { # format, package
	awk -v format="$1" -v package="$2" '$1 == package {
		sub(/^UNITDIR/, format == "deb" ? "/lib/systemd/system" : "%{_unitdir}", $3)
		sub(/^ZSHDIR/, format == "deb" ? "/usr/share/zsh/vendor-completions" : "/usr/share/zsh/site-functions", $3)
		if (format == "rpm")
			sub(/^\/usr/, "%{_prefix}", $3)
		if (format == "rpm")
			print ($2 == "dir" ? "%dir " : $2 == "config" ? "%config(noreplace) " : "") $3
		else if ($2 != "dir")
			print substr($3, 2)
	}' "$here/contents"
}

while IFS= read -r line; do
	# shellcheck disable=SC2086
	case $line in
	'#HOOKS# '*) for name in ${line#* }; do hook "$name"; done ;;
	'#FILES# '*) files ${line#* } ;;
	*) printf '%s\n' "$line" ;;
	esac
done
