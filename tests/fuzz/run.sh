#!/usr/bin/env bash
# usage: run.sh replay|search BUILD_DIRECTORY [TARGET...]
# replay: runs each fuzz target on tests/fuzz/corpus/TARGET. search: runs libFuzzer for $FUZZ_SECONDS, starting from there.
# Each target counts as one test in $RESULT_FILE.
set -u
shopt -s nullglob
cd "$(dirname "$0")/../.." || exit 1
mode=$1 build=$2
shift 2
targets=("$@")
if [ ${#targets[@]} -eq 0 ]; then
	sources=(tests/fuzz/fuzz_*.c)
	targets=("${sources[@]#tests/fuzz/fuzz_}")
	targets=("${targets[@]%.c}")
fi
# A target that aborts leaves its sandbox directory behind.
TMPDIR=$(mktemp -d) || exit 1
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
ulimit -c 0
log=$TMPDIR/log
REPORTS_MAX=3

# The subshell sends bash's own line about an abort to the log as well.
quietly() { ("$@"; exit) </dev/null >"$log" 2>&1; }

# One process runs all inputs. After a failure each input runs alone, which also finds the one that leaks.
replay() { # target, program, inputs...
	local target=$1 program=$2 input reports=0
	shift 2
	quietly "$program" "$@" && return
	mv "$log" "$log.all"
	for input in "$@"; do
		quietly "$program" "$input" && continue
		echo "FAILED: $program $input"
		[ $((reports++)) -lt $REPORTS_MAX ] && head -n 30 "$log"
	done
	if [ $reports -eq 0 ]; then
		echo "FAILED: $program tests/fuzz/corpus/$target/* (no input fails alone)"
		head -n 30 "$log.all"
	fi
	false
}

# libFuzzer adds inputs to the first directory only.
search() { # target, program
	local target=$1 program=$2 found=$build/found/$1 dict=tests/fuzz/${1%%_*}.dict
	local options=(-max_total_time="${FUZZ_SECONDS:-10}" -timeout=20 -max_len=8192 -artifact_prefix="$build/$target-")
	[ -e "$dict" ] && options+=(-dict="$dict")
	mkdir -p "$found"
	if ! quietly "$program" "${options[@]}" "$found" "tests/fuzz/corpus/$target"; then
		cp "$log" "$build/$target.log"
		grep -E -m 12 'invariant broken|forbidden|runtime error|ERROR|^ +#[0-9]+ ' "$log"
		echo "FAILED: $program $(sed -n 's/.*Test unit written to //p' "$log") (output: $build/$target.log)"
		return 1
	fi
	awk -v target="$target" '$2 == "INITED" {from = $4} $2 == "DONE" {print target ": " substr($1, 2) " runs, edges " from " -> " $4}' "$log"
}

passed=0 failed=0
for target in "${targets[@]}"; do
	inputs=("tests/fuzz/corpus/$target"/*)
	if [ ${#inputs[@]} -eq 0 ]; then
		echo "FAILED: no inputs in tests/fuzz/corpus/$target"
		failed=$((failed + 1))
	elif "$mode" "$target" "$build/tests/fuzz/fuzz_$target" "${inputs[@]}"; then
		passed=$((passed + 1))
	else
		failed=$((failed + 1))
	fi
done
echo "fuzz targets: $passed passed, $failed failed"
[ -n "${RESULT_FILE:-}" ] && echo "$passed $failed" >>"$RESULT_FILE"
[ $failed -eq 0 ]
