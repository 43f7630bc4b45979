#!/bin/sh
# usage: conf/packaging/manual.sh PROGRAMS OUT: writes pgregent.8, pgregentctl.1 and pgregent.yml.5 to the directory OUT, from what the programs
# in the directory PROGRAMS say with --help and from the pages in docs/.
set -eu
programs=$1 out=$2
here=$(dirname "$0")
version=$("$programs/pgregent" --version)
mkdir -p "$out"

head_of() { # name, section, what it is
	printf '.TH %s %s "" "%s"\n.SH NAME\n%s \\- %s\n' "$(echo "$1" | tr '[:lower:]' '[:upper:]')" "$2" "$version" "$1" "$3"
}
# The lines of a page's section, without its heading.
section() { # page, heading
	awk -v want="## $2" '/^## / { inside = $0 == want; next } inside' "$1"
}
roff() { awk -f "$here/manual.awk" -v kind="$1"; }
see_also() {
	printf '.SH SEE ALSO\n%s\n.PP\nThe manual: README.md and docs/ in the directory share/doc/pgregent beside these pages.\n' "$1"
}

# What a program says of itself must have arrived: an empty page would be installed in silence.
help() {
	text=$("$programs/$1" ${2:+"$2"} --help)
	[ -n "$text" ] || { echo "$0: $1 $2 --help says nothing" >&2; exit 1; }
	printf '%s\n' "$text"
}
commands_of() { help "$1" "" | sed -n '/^Options:/q; s/^  \([a-z][a-z-]*\) .*/\1/p'; }

{
	head_of pgregent 8 "high availability for PostgreSQL"
	help pgregent "" | roff help
	echo .SH DESCRIPTION
	sed -n '3,/^$/p' "$here/../../README.md" | roff page
	for command in $(commands_of pgregent); do
		printf '.SH %s\n' "$command" | tr '[:lower:]' '[:upper:]'
		help pgregent "$command" | roff command
	done
	echo .SH THE SERVICE
	section "$here/../../docs/reference/install.md" "The service" | roff page
	see_also '\fBpgregentctl\fR(1), \fBpgregent.yml\fR(5)'
} >"$out/pgregent.8"

{
	head_of pgregentctl 1 "look at a PostgreSQL cluster and steer it"
	help pgregentctl "" | roff help
	for command in $(commands_of pgregentctl); do
		printf '.SH %s\n' "$command" | tr '[:lower:]' '[:upper:]'
		help pgregentctl "$command" | roff command
	done
	see_also '\fBpgregent\fR(8), \fBpgregent.yml\fR(5)'
} >"$out/pgregentctl.1"

{
	head_of pgregent.yml 5 "configuration of pgregent"
	echo .SH DESCRIPTION
	sed -n '/^pgregent reads/,/^$/p' "$here/../../docs/reference/configuration.md" | roff page
	sed -n '/^## /,$p' "$here/../../docs/reference/settings.md" | roff page
	echo .SH CHECK A FILE
	section "$here/../../docs/reference/configuration.md" "Check a file" | roff page
	see_also '\fBpgregent\fR(8), \fBpgregentctl\fR(1)'
} >"$out/pgregent.yml.5"
