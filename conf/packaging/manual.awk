# Writes text for man: with kind=page the Markdown of docs/, with kind=help or kind=command what a program says with --help.
# Part of manual.sh.

function plain(s) {
	gsub(/\\/, "\\e", s)
	gsub(/-/, "\\-", s)
	return s
}
# `code` is bold, links are their text, other marks fall away.
function inline(s,   part, n, i, all) {
	while (match(s, /\[[^]]*\]\([^)]*\)/))
		s = substr(s, 1, RSTART - 1) substr(s, RSTART + 1, index(substr(s, RSTART), "](") - 2) substr(s, RSTART + RLENGTH)
	n = split(s, part, "`")
	for (i = 1; i <= n; i++) {
		if (i % 2 == 1)
			gsub(/\*/, "", part[i])
		all = all (i % 2 == 0 ? "\\fB" plain(part[i]) "\\fR" : plain(part[i]))
	}
	return all
}
# A line that begins with a dot or an apostrophe would be an order to man.
function say(s) { print (s ~ /^[.']/ ? "\\&" : "") s }
function verbatim(on) {
	if (on != inside)
		print on ? ".PP\n.nf" : ".fi"
	inside = on
}
function row(line,   cell, n, i, more) {
	gsub(/^\| *| *\|$/, "", line)
	n = split(line, cell, / *\| */)
	print ".TP"
	if (n == 5) { # key, value, default, in force, meaning
		say("\\fB" inline(cell[1]) "\\fR (" inline(cell[2]) (cell[3] != "" ? "; default " inline(cell[3]) : "") "; in force: " inline(cell[4]) ")")
	} else {
		say(inline(cell[1]))
		for (i = 2; i < n; i++)
			more = more inline(cell[i]) (cell[i] != "" ? ": " : "")
	}
	say(more inline(cell[n]))
}

kind == "page" {
	if (/^    /) {
		verbatim(1)
		say(plain(substr($0, 5)))
		next
	}
	verbatim(0)
	if (/^# /)
		title = 1
	else if (/^## /)
		print ".SH " toupper(inline(substr($0, 4)))
	else if (/^#+ /)
		print ".SS " inline(substr($0, index($0, " ") + 1))
	else if (/^\|/) {
		# The first two lines of a table are its head.
		if (++rows > 2)
			row($0)
		next
	} else if (/^- /)
		printf ".IP \\(bu 2\n%s\n", inline(substr($0, 3))
	else if (/^[0-9]+\. /)
		printf ".IP %s 4\n%s\n", $1, inline(substr($0, length($1) + 2))
	else if (/^$/)
		print ".PP"
	else
		say(inline($0))
	rows = 0
	next
}

# "  left   text" in the lists; a line that begins further right goes on with the text.
/^[Uu]sage: / {
	print kind == "help" ? ".SH SYNOPSIS\n.nf" : ".nf"
	usage = 1
	sub(/^[Uu]sage: /, "")
}
usage && /^$/ {
	print ".fi"
	usage = 0
	next
}
usage {
	sub(/^       /, "") # the width of "usage: "
	say(plain($0))
	next
}
# Every other heading of a program's help is that of a group of commands.
/^Options:$/ || (kind == "help" && /^[A-Z].*:$/) {
	verbatim(0)
	if (kind == "help" && /^Options:$/)
		print ".SH OPTIONS"
	else if (kind == "help")
		print (groups++ ? "" : ".SH COMMANDS\n") ".SS " plain(substr($0, 1, length($0) - 1))
	list = 1
	next
}
/^$/ {
	if (!inside)
		print ".PP"
	else
		print ""
	list = 0
	next
}
list && /^          / {
	sub(/^ +/, "")
	say(plain($0))
	next
}
list {
	sub(/^ +/, "")
	at = match($0, /  +/)
	text = substr($0, at + RLENGTH)
	# man cannot break a long list of choices that has no blanks.
	if (text ~ /\([a-z|-]+\)$/)
		gsub(/\|/, ", ", text)
	printf ".TP\n\\fB%s\\fR\n%s\n", plain(substr($0, 1, at - 1)), plain(text)
	next
}
{
	verbatim(1)
	say(plain(substr($0, 3)))
}
END { verbatim(0) }
