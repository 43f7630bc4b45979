#!/usr/bin/env bash
# usage: tests/fetch/unpack-program.sh DIR SUITE PACKAGE...: a program of another Debian that runs here as it is, below DIR, not installed.
# DIR.unavailable: there was no network.
set -u
dir=$1
shift
mkdir -p "$(dirname "$dir")"
rm -f "$dir.unavailable"
"$(dirname "$0")/unpack-deb.sh" "$1" "$dir" "${@:2}" >"$dir.log" 2>&1 && exit 0
tail -n 20 "$dir.log" >&2
if grep -qE 'Failed to fetch|Could not (resolve|connect)|Temporary failure|Unable to connect' "$dir.log"; then
	echo "no network: $(basename "$dir") is not there and will not be tested" | tee "$dir.unavailable" >&2
	exit 0
fi
exit 1
