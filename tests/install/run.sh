#!/usr/bin/env bash
# make install into an empty directory: each program is where it belongs and finds the others from there, units, pages and completions fit
# them, and nothing else came with it; and whatever is built is hardened.
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/run/totals.sh
passed=0 failed=0
dest=$(mktemp -d) || exit 1
trap 'rm -rf "$dest"' EXIT
check() { # what, then a command
	local what=$1
	shift
	if "$@" >/dev/null 2>&1; then
		passed=$((passed + 1))
	else
		echo "install: $what"
		failed=$((failed + 1))
	fi
}
has() { # regex, file whose dynamic part and headers are searched
	readelf -W -h -l -d --dyn-syms "$2" 2>/dev/null | grep -qE "$1"
}

check "make install fails" make -s --no-print-directory SAN=1 install DESTDIR="$dest" PREFIX=/usr
expected="lib/pgregent/pgregent-api lib/pgregent/pgregent-backup lib/pgregent/pgregent-deadman lib/pgregent/pgregent-files"
expected="$expected lib/pgregent/pgregent-heartbeat lib/pgregent/pgregent-pgupgrade lib/pgregent/pgregent-setup lib/pgregent/pgregent-store"
expected="bin/pgregent bin/pgregentctl $expected lib/pgregent/pgregent-vip lib/pgregent/pgregent-worker"
found=$(cd "$dest/usr" 2>/dev/null && find . -type f -perm 755 | sed 's,^\./,,' | sort | paste -sd ' ')
check "found \"$found\", expected \"$expected\"" [ "$found" = "$expected" ]
others=$(cd "$dest" && find . -type f ! -perm 755 ! -path './usr/share/doc/pgregent/*/*' | sed 's,^\./,,' | sort | paste -sd ' ')
expected="etc/needrestart/conf.d/pgregent.conf etc/pgregent/pgregent.yml.sample usr/lib/systemd/system/pgregent-journal.socket"
expected+=" usr/lib/systemd/system/pgregent-journal@.service usr/lib/systemd/system/pgregent-witness.service"
expected+=" usr/lib/systemd/system/pgregent.service usr/lib/systemd/system/pgregent@.service"
expected+=" usr/share/bash-completion/completions/pgregentctl usr/share/doc/pgregent/CHANGELOG.md usr/share/doc/pgregent/CONTRIBUTING.md"
expected+=" usr/share/doc/pgregent/README.md usr/share/man/man1/pgregentctl.1"
expected+=" usr/share/man/man5/pgregent.yml.5 usr/share/man/man8/pgregent.8 usr/share/zsh/site-functions/_pgregentctl"
check "found \"$others\", expected \"$expected\"" [ "$others" = "$expected" ]
check "pages of docs/ are missing" [ "$(find "$dest/usr/share/doc/pgregent/docs" -name '*.md' | wc -l)" -eq "$(tests/run/source-files.sh 'docs/*.md' | wc -l)" ]
named=$(cd "$dest/usr/share/doc/pgregent" && grep -hoE '(`|\]\(\.\./\.\./)(conf/|docker/kubernetes)[^)` ]*' docs/*/*.md | sed -E 's,^(`|\]\(\.\./\.\./),,' | sort -u)
check "the manual names no examples" [ "$(wc -l <<<"$named")" -ge 8 ]
for file in $named; do
	check "the manual names $file, which is not installed" [ -e "$dest/usr/share/doc/pgregent/$file" ]
done
check "pgregent does not find pgregent-worker" env -u PGREGENT_LIBEXEC "$dest/usr/bin/pgregent" --version
check "pgregentctl does not run" "$dest/usr/bin/pgregentctl" --help
for name in patronictl patroni_barman patroni_wale_restore patroni_aws; do
	check "$name is not pgregentctl" [ "$(readlink "$dest/usr/bin/$name")" = pgregentctl ]
done


# The sample is complete but for its passwords and the version of PostgreSQL, and stays as somebody left it.
sample=$dest/etc/pgregent/pgregent.yml.sample
sed -i "/here: the installed version/s,/15/,/$(ls /usr/lib/postgresql | sort -n | tail -n 1)/," "$sample"
refused=$("$dest/usr/bin/pgregent" --validate-config -i "$sample" 2>&1)
check "the sample is refused for more than four passwords: $refused" [ "$(grep -c 'password None is not a string: it is empty' <<<"$refused")/$(wc -l <<<"$refused")" = 4/4 ]
echo "# mine" >"$sample"
check "a second make install fails" make -s --no-print-directory SAN=1 install DESTDIR="$dest" PREFIX=/usr
check "a second make install wrote over the sample" [ "$(cat "$sample")" = "# mine" ]

units=$dest/usr/lib/systemd/system
# needrestart evaluates the file as Perl, and restarts a unit unless one of these patterns with the value 0 matches its name.
restarted() {
	perl -e 'do shift or $@ and die; for $u (@ARGV) { print $u unless grep { $u =~ /$_/ && !$nrconf{override_rc}{$_} } keys %{$nrconf{override_rc}} }' \
		"$dest/etc/needrestart/conf.d/pgregent.conf" "$@"
}
check "needrestart would restart a unit of ours, or spare another" \
	[ "$(restarted pgregent.service pgregent@b.service pgregent-witness.service cron.service)" = cron.service ]
check "pgregent.service does not start the installed program" grep -qx 'ExecStart=/usr/bin/pgregent /etc/pgregent/pgregent.yml' "$units/pgregent.service"
check "pgregent@.service does not start the installed program" grep -qx 'ExecStart=/usr/bin/pgregent /etc/pgregent/%i.yml' "$units/pgregent@.service"

# Pages: every command, every key of the settings, and nothing that man complains of.
man=$dest/usr/share/man
commands=$("$dest/usr/bin/pgregentctl" --help | sed -n '/^Options:/q; s/^  \([a-z][a-z-]*\) .*/\1/p')
check "pgregentctl(1) lacks a command" [ "$(grep -c '^\.SH' "$man/man1/pgregentctl.1")" -eq $(($(wc -w <<<"$commands") + 5)) ]
check "pgregent.yml(5) lacks a key" [ "$(grep -c '^\\fB\\fB.*in force: ' "$man/man5/pgregent.yml.5")" -eq "$(grep -c '^| `' docs/reference/settings.md)" ]
check "pgregent(8) lacks a command" grep -qx '\.SH AUTHORITY' "$man/man8/pgregent.8"
check "pgregent(8) lacks an option" grep -q 'validate\\-config' "$man/man8/pgregent.8"
if command -v groff >/dev/null; then
	for page in "$man"/man?/*; do
		check "groff complains of ${page##*/}" [ -z "$(groff -man -Tutf8 -ww -z "$page" 2>&1)" ]
	done
else
	report "skip 3 form of the man pages: groff is not installed (package groff-base)"
fi

complete_with() { # words of a command line; prints what completion offers for the last one
	PATH=$dest/usr/bin:$PATH bash -c 'source "$0"
		COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
		_pgregentctl
		echo "${COMPREPLY[*]}"' "$dest/usr/share/bash-completion/completions/pgregentctl" "$@"
}
check "completion of commands" [ "$(complete_with pgregentctl "")" = "$(paste -sd ' ' <<<"$commands")" ]
check "completion of options" [ "$(complete_with pgregentctl -c FILE switchover --c)" = --candidate ]
check "completion of values" [ "$(complete_with pgregentctl list --format = y)" = "yaml yml" ]

# COMPAT=1: the names of Patroni. Some tools read the first line of patronictl and call that interpreter with the file.
own=$dest/own
check "make install COMPAT=1 fails" make -s --no-print-directory SAN=1 install PREFIX="$own" SYSCONFDIR="$own/etc" COMPAT=1
check "patroni is not pgregent" [ "$("$own/bin/patroni" --version)" = "$("$own/bin/pgregent" --version)" ]
interpreter=$(sed -n '1s/^#!\([^ ]*\)$/\1/p' "$own/bin/patronictl")
for call in "$own/bin/patronictl" "$interpreter $own/bin/patronictl"; do
	# shellcheck disable=SC2086
	check "\"$call\" is not the tool" [ "$($call list --help | head -n 1)" = "Usage: patronictl list [OPTIONS] [CLUSTER_NAMES]..." ]
done
for unit in .service @.service; do
	check "the unit patroni$unit is not pgregent's" [ "$(readlink "$own/lib/systemd/system/patroni$unit")" = "pgregent$unit" ]
done
check "make install without COMPAT leaves the script" make -s --no-print-directory SAN=1 install PREFIX="$own" SYSCONFDIR="$own/etc"
check "make install writes through patronictl" [ "$(readlink "$own/bin/patronictl")/$("$own/bin/pgregentctl" --help | head -n 1)" = "pgregentctl/Usage: pgregentctl [OPTIONS] COMMAND [ARGS]..." ]

# An ordinary user cannot write to /etc, and gets everything below PREFIX all the same.
user=$dest/user
as_user=()
[ "$(id -u)" -ne 0 ] || as_user=(setpriv --reuid=65534 --regid=65534 --clear-groups)
mkdir -p "$user/tree/docker" "$user/etc" "$user/prefix"
cp -r conf docs ./*.md "$user/tree" && cp -r docker/kubernetes "$user/tree/docker" && cp -r "$man/man8" "$user/tree/man"
chmod -R a+rX "$user" && chmod 711 "$dest" && chmod 555 "$user/etc" && chmod 777 "$user/prefix"
note=$(DESTDIR='' PREFIX=$user/prefix SYSCONFDIR=$user/etc UNITDIR=$user/prefix/units ZSHDIR=$user/prefix/zsh COMPAT=0 \
	"${as_user[@]}" "$user/tree/conf/packaging/install.sh" "$user/tree/man" 2>&1)
check "the installation by an ordinary user fails: $note" [ $? -eq 0 ]
check "an ordinary user gets no note on the sample: $note" grep -q "^note: $user/etc is not writable" <<<"$note"
check "an ordinary user gets no sample" [ -e "$user/prefix/share/doc/pgregent/conf/pgregent.yml.sample" ]

# A package build must not update the machine's PostgreSQL. This apt-get prints $PLAN for a simulation, and records a real installation.
mkdir "$dest/apt"
cat >"$dest/apt/apt-get" <<'APT'
#!/bin/sh
case $2 in -s) echo "$PLAN" ;; -y) echo "apt has installed" && exit 1 ;; esac
APT
printf '#!/bin/sh\necho 0\n' >"$dest/apt/id"
chmod +x "$dest"/apt/*
install_with() { PLAN=$1 PATH=$dest/apt:$PATH KEEP_POSTGRESQL=1 tests/deps-install.sh pgregent-no-such-package 2>&1 | tail -n 1; }
for plan in "Inst postgresql-15 [15.18] (15.20 Debian [amd64])" "Remv postgresql-15 [15.18]"; do
	check "apt may do this for a package build: $plan" grep -q "^Build on another machine" <<<"$(install_with "$plan")"
done
for plan in "Inst postgresql-17 (17.2 Debian [amd64])" "Inst libpq5 [15.18] (15.20 Debian [amd64])"; do
	check "apt may not do this for a package build: $plan" grep -q "^apt has installed" <<<"$(install_with "$plan")"
done

for dir in build/san build/release; do
	for p in pgregent pgregentctl pgregent-worker pgregent-files pgregent-api pgregent-store pgregent-setup pgregent-pgupgrade pgregent-backup pgregent-vip pgregent-heartbeat \
		pgregent-deadman; do
		[ -x "$dir/$p" ] || continue
		check "$dir/$p is not position independent" has 'FLAGS_1.*PIE' "$dir/$p"
		check "$dir/$p has no RELRO" has 'GNU_RELRO' "$dir/$p"
		check "$dir/$p is bound lazily" has 'FLAGS_1.*NOW' "$dir/$p"
		check "$dir/$p has no stack protector" has '__stack_chk_fail' "$dir/$p"
		[ "$dir" = build/san ] || check "$dir/$p is not fortified" has ' __[a-z]+_chk@' "$dir/$p"
	done
done
echo "install: $passed passed, $failed failed"
report "$passed $failed"
[ "$failed" -eq 0 ]
