#!/usr/bin/env bash
# usage: tests/fetch/unpack-deb.sh SUITE DIR PACKAGE...: Debian packages of another suite, unpacked below DIR, not installed; from the mirror that apt
# is set to. LIBRARIES=1: with all libraries that they depend on, the C library among them.
set -eu
suite=$1
dir=$(realpath -m "$2")
shift 2
umask 022
rm -rf "$dir"
mkdir -p "$dir/apt/lists/partial" "$dir/apt/archives/partial"
key=/usr/share/keyrings/debian-archive-keyring.gpg
# Before the first `apt-get update` apt knows the addresses of its sources, not whose they are.
indexes() { apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Component: main' "$@"; }
mirror=$(indexes 'Origin: Debian' 'Label: Debian' | head -n 1)
[ -n "$mirror" ] || mirror=$(indexes | grep -E '/debian/?$' | head -n 1)
if [ -z "$mirror" ]; then
	echo "apt has no source with Debian's packages: $suite cannot be had" >&2
	exit 1
fi
echo "deb [signed-by=$key] $mirror $suite main" >"$dir/apt/sources.list"
options=(-o Dir::Etc::SourceList="$dir/apt/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Dir::State::Lists="$dir/apt/lists"
	-o Dir::Cache="$dir/apt" -o Dir::Cache::Archives="$dir/apt/archives" -o Dir::State::Status=/dev/null -o APT::Get::List-Cleanup=0
	-o APT::Sandbox::User=root -o Acquire::Retries=3 -o Acquire::Languages=none)
# Experimental is an addition to unstable, and apt takes a package from it only when it is pinned.
if [ "$suite" = experimental ]; then
	echo "deb [signed-by=$key] $mirror unstable main" >>"$dir/apt/sources.list"
	printf 'Package: %s libpq*\nPin: release a=experimental\nPin-Priority: 990\n' "$*" >"$dir/apt/preferences"
	options+=(-o Dir::Etc::Preferences="$dir/apt/preferences")
fi
apt-get "${options[@]}" -q update
# Libraries only: the languages and the compiler that a server could use as well are large, and nothing here uses them.
if [ -n "${LIBRARIES:-}" ]; then
	all=" $* "
	new=$*
	while [ -n "$new" ]; do
		found=$(apt-cache "${options[@]}" depends -i $new | sed -n 's/^  \(Pre\)*Depends: \(lib[^:]*\)$/\2/p' |
			grep -Ev '^lib(llvm|perl|python|tcl|gcc-[0-9])' | sort -u) || true
		new=
		for p in $found; do
			case $all in *" $p "*) ;; *) all+="$p " new+="$p " ;; esac
		done
	done
	set -- $all
fi
cd "$dir/apt/archives"
apt-get "${options[@]}" -q download "$@"
for p in *.deb; do dpkg-deb -x "$p" "$dir"; done
cd /
rm -rf "$dir/apt"
