#!/usr/bin/env bash
# Runs one tier of tests and prints one total. usage: tests/run/tier.sh check | test | full | nightly
# tests/README.md says what each tier is for.
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/run/totals.sh
tier=${1:-}
dir=$(mktemp -d) || exit 1
trap 'rm -rf "$dir"' EXIT
export RESULT_FILE=$dir/results
touch "$RESULT_FILE" "$dir/failures"
make=(make --no-print-directory)

# A step other than a build that reports no count of its own counts as one test, and a step that fails counts at least one failure.
step() { # name, then a command
	local name=$1 start=$SECONDS results output status
	shift
	results=$(mktemp -p "$dir") output=$(mktemp -p "$dir")
	echo "=== $name"
	RESULT_FILE=$results "$@" 2>&1 | tee "$output"
	status=${PIPESTATUS[0]}
	if [ "$status" -ne 0 ]; then
		grep -qE '^[0-9]+ [1-9]' "$results" || echo "0 1" >>"$results"
		{
			echo "=== FAILED: $name"
			grep -E -m 12 '^(== |FAILED|ERROR|SUMMARY|format: |packages: |\[  (FAILED|ERROR) |\[   LINE)' "$output"
			echo "    its last lines:"
			tail -n 5 "$output"
		} | cut -c 1-300 >>"$dir/failures"
	elif [ ! -s "$results" ] && [[ $name != build* ]]; then
		echo "1 0" >"$results"
	fi
	cat "$results" >>"$RESULT_FILE"
	echo "=== $name took $((SECONDS - start)) s"
	return "$status"
}
# Starts a step that runs beside others. join_steps waits for all of them and prints their output, one after the other.
start_step() {
	step "$@" >"$(mktemp -p "$dir" parallel.XXXXXX)" 2>&1 &
}
join_steps() {
	wait
	cat "$dir"/parallel.* && rm "$dir"/parallel.*
}
finish() {
	# The end of a long log repeats what failed in each step.
	cat "$dir/failures"
	echo "=== $tier took $SECONDS s"
	print_totals
	exit
}

# Warnings are errors in this build, so the compiler is also the type checker. Downloads wait for the network, hence one job more.
build() { # targets beside the programs and the unit tests
	step "build and type check" "${make[@]}" -j"$(($(nproc) + 1))" SAN=1 all unit-bins pages "$@" || finish
	step "build the simulator" "${make[@]}" -j"$(nproc)" SAN=0 sim-bin || finish
}
tests_without_servers() { # seeds for the simulator
	start_step "unit tests" "${make[@]}" SAN=1 unit-run
	start_step simulator "${make[@]}" SAN=0 sim-run SEEDS="$1"
	start_step layers "${make[@]}" SAN=1 deps
}
tests_of_a_release() { # seeds for the simulator, then targets and variables for the build
	build integration-bins integration-debs integration-released fuzz-bins "${@:2}"
	tests_without_servers "$1"
	start_step lint "${make[@]}" lint
	start_step "fuzzer corpus" "${make[@]}" SAN=1 fuzz-corpus
	step "make install" tests/install/run.sh
	# These two may both call apt, so they run one after the other.
	step containers tests/docker/run-quick.sh
	# The package needs a build of its own, for which make test has no time.
	[ "$tier" = test ] || step packages tests/deb/run.sh quick
	join_steps
}

case $tier in
check)
	build
	tests_without_servers 0
	join_steps
	;;
test)
	# quick.txt has the upgrade from the last release only.
	tests_of_a_release 500 RELEASED=0e334254
	step "integration tests of quick.txt" tests/run/integration.sh --quick
	;;
full)
	GUARD_SEARCH_DEPTH=10 tests_of_a_release 4500 integration-debs-full
	step model "${make[@]}" model
	step "integration tests" tests/run/integration.sh
	;;
nightly)
	GUARD_SEARCH_DEPTH=11 UNIT_TIMEOUT=3600 tests_of_a_release 4500 integration-debs-full
	step "integration tests" tests/run/integration.sh
	mapfile -t targets < <(grep -v '^#' tests/run/nightly.txt)
	for target in "${targets[@]}"; do
		# shellcheck disable=SC2086
		step "$target" "${make[@]}" $target
	done
	;;
*)
	echo "unknown tier \"$tier\": allowed are check, test, full and nightly" >&2
	exit 2
	;;
esac
finish
