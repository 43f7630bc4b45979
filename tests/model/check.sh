#!/usr/bin/env bash
# make model: checks both models with Spin. Each whole protocol must be safe, a takeover must be possible, and each safety step must be
# needed. usage: tests/model/check.sh [STEP]: prints the shortest way to a violation without that step.
set -u
here=$(cd "$(dirname "$0")" && pwd) || exit 1
. "$here/../run/totals.sh"
work=$(mktemp -d) || exit 1
trap 'rm -rf "$work"' EXIT
cd "$work" && cp "$here"/*.pml . || exit 1
declare -A violation=([peer_lease.pml]="two primaries" [virtual_ip.pml]="two addresses")

steps_of() {
	sed -n '/^#ifndef WITHOUT/q; s/^#define \([A-Z_]*\) .*/\1/p' "$1"
}

# Prints "holds" only for a search that has visited every state.
verdict() { # the model, an option for Spin, then options for the compiler
	if ! { spin -a "$2" "$1" && cc -w -DSAFETY -DNOREDUCE -DNOFAIR -DMEMLIM=2048 "${@:3}" pan.c -o pan; } >log 2>&1; then
		echo "does not compile"
		return
	fi
	timeout 600 ./pan -E -n -w22 -m2000000 >log 2>&1
	if grep -qE 'assertion violated.*(primary_runs|has_address)' log; then
		echo "${violation[$1]}"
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
	printf '%-36s %-14s %s states\n' "$1" "$found" "$(awk '/states, stored/ {print $1}' log)"
	if [ "$found" = "$2" ]; then
		passed=$((passed + 1))
	else
		failed=$((failed + 1))
		echo "FAILED: expected \"$2\""
		tail -n 20 log
	fi
}

if [ -n "${1:-}" ]; then
	for model in *.pml; do
		steps_of "$model" | grep -qxF -- "$1" || continue
		expect "without $1" "${violation[$model]}" "$model" "-DWITHOUT=$1" -O1 -DBFS
		[ "$failed" -eq 0 ] && spin -t -p -g "-DWITHOUT=$1" "$model"
		exit
	done
	echo "unknown step \"$1\": allowed are $(for model in *.pml; do steps_of "$model"; done | xargs)" >&2
	exit 2
fi
expect "the short lease" holds peer_lease.pml -DWITHOUT=0 -O2
expect "its length is raised" holds peer_lease.pml -DSHORT_EPOCH=1 -O2
expect "its length is lowered" holds peer_lease.pml -DSHORT_EPOCH=2 -O2
expect "the virtual IP" holds virtual_ip.pml -DWITHOUT=0 -O2
for model in *.pml; do
	expect "${model%.pml}: before the DCS lease ends" "a takeover" "$model" -DREACH -DBFS
	for step in $(steps_of "$model"); do
		expect "without $step" "${violation[$model]}" "$model" "-DWITHOUT=$step" -DBFS
	done
done
echo "model: $passed passed, $failed failed"
report "$passed $failed"
[ "$failed" -eq 0 ]
