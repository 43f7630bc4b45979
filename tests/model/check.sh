#!/usr/bin/env bash
# make model: checks peer_lease.pml with Spin. The whole protocol must keep one primary, a takeover must be possible, and each
# safety step must be needed. usage: tests/model/check.sh [STEP]: prints the shortest way to two primaries without that step.
set -u
here=$(cd "$(dirname "$0")" && pwd) || exit 1
. "$here/../run/totals.sh"
work=$(mktemp -d) || exit 1
trap 'rm -rf "$work"' EXIT
cd "$work" && cp "$here/peer_lease.pml" . || exit 1
mapfile -t steps < <(sed -n '/^#ifndef WITHOUT/q; s/^#define \([A-Z_]*\) .*/\1/p' peer_lease.pml)

# Prints "holds" only for a search that has visited every state.
verdict() { # an option for Spin, then options for the compiler
	if ! { spin -a "$1" peer_lease.pml && cc -w -DSAFETY -DNOREDUCE -DNOFAIR -DMEMLIM=2048 "${@:2}" pan.c -o pan; } >log 2>&1; then
		echo "does not compile"
		return
	fi
	timeout 600 ./pan -E -n -w22 -m2000000 >log 2>&1
	if grep -q 'assertion violated.*primary_runs' log; then
		echo "two primaries"
	elif grep -q 'assertion violated.*version' log; then
		echo "a takeover"
	elif grep -q 'errors: 0$' log && ! grep -qE 'max search depth too small|Search not completed' log; then
		echo holds
	else
		echo "no result"
	fi
}

passed=0 failed=0
expect() { # name, verdict, then the arguments of verdict()
	local found
	found=$(verdict "${@:3}")
	printf '%-34s %-14s %s states\n' "$1" "$found" "$(awk '/states, stored/ {print $1}' log)"
	if [ "$found" = "$2" ]; then
		passed=$((passed + 1))
	else
		failed=$((failed + 1))
		echo "FAILED: expected \"$2\""
		tail -n 20 log
	fi
}

if [ -n "${1:-}" ]; then
	if [[ " ${steps[*]} " != *" $1 "* ]]; then
		echo "unknown step \"$1\": allowed are ${steps[*]}" >&2
		exit 2
	fi
	expect "without $1" "two primaries" "-DWITHOUT=$1" -O1 -DBFS
	[ "$failed" -eq 0 ] && spin -t -p -g "-DWITHOUT=$1" peer_lease.pml
	exit
fi
expect "the protocol" holds -DWITHOUT=0 -O2
expect "before the DCS lease ends" "a takeover" -DREACH -DBFS
for step in "${steps[@]}"; do
	expect "without $step" "two primaries" "-DWITHOUT=$step" -DBFS
done
echo "model: $passed passed, $failed failed"
report "$passed $failed"
[ "$failed" -eq 0 ]
