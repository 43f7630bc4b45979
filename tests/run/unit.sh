#!/usr/bin/env bash
# Runs the unit test programs given as arguments, one on each processor; prints failures whole and a total.
set -u
. tests/run/totals.sh
export CMOCKA_MESSAGE_OUTPUT=stdout
export ASAN_OPTIONS=${ASAN_OPTIONS:-abort_on_error=0:detect_leaks=1}
dir=$(mktemp -d) || exit 1
trap 'rm -rf "$dir"' EXIT
one() {
	name=$(basename "$1")
	timeout "${UNIT_TIMEOUT:-900}" "$1" >"$2/$name.out" 2>&1
	echo $? >"$2/$name.rc"
}
export -f one
printf '%s\n' "$@" | xargs -P "$(nproc)" -I{} bash -c 'one "$1" "$2"' _ {} "$dir"
passed=0 failed=0 skipped=0
for t in "$@"; do
	name=$(basename "$t")
	rc=$(cat "$dir/$name.rc" 2>/dev/null || echo 255)
	p=$(grep -c '^\[       OK \]' "$dir/$name.out")
	# cmocka names a test that has failed a second time at its end.
	f=$(grep -E '^\[  FAILED  \] [A-Za-z_]' "$dir/$name.out" | sort -u | wc -l)
	if [ "$rc" -ne 0 ]; then
		[ "$f" -eq 0 ] && f=1
		echo "== $name failed (status $rc)"
		cat "$dir/$name.out"
	fi
	# cmocka has no reason for a skip, so a test prints "skip: REASON" before it.
	while IFS= read -r line; do
		report "skip 1 $name: $line"
		skipped=$((skipped + 1))
	done < <(awk '/^\[ RUN / {running = 1; why = "no reason given"} /^skip: / {why = substr($0, 7)}
		/^\[  SKIPPED \]/ && running {print $4 ": " why} /^\[ *(OK|FAILED|SKIPPED) *\]/ {running = 0}' "$dir/$name.out")
	grep '^guard search: ' "$dir/$name.out"
	passed=$((passed + p)) failed=$((failed + (rc != 0 ? f : 0)))
done
echo "unit: $passed passed, $failed failed, $skipped skipped"
report "$passed $failed"
[ "$failed" -eq 0 ]
