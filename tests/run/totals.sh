# shellcheck shell=bash
# How the test suites report their results. Each suite appends lines to the file $RESULT_FILE, and print_totals adds them up:
#   PASSED FAILED         two counts of tests
#   skip COUNT REASON     tests that did not run
#   histories COUNT       simulated histories, which are not counted as tests

report() { [ -z "${RESULT_FILE:-}" ] || echo "$*" >>"$RESULT_FILE"; }

# Reads the output of pytest runs with -rs, sets passed, failed and skipped, and reports the reason of each skip.
count_pytest() { # file
	local summaries line
	# Only pytest's own last lines count: the logs of failed tests hold numbers as well.
	summaries=$(grep -E '^[0-9]+ (passed|failed|error|xfailed|xpassed|skipped|deselected).* in [0-9.]+s' "$1")
	sum_of() { grep -oE "[0-9]+ ($1)" <<<"$summaries" | awk '{n += $1} END {print n + 0}'; }
	passed=$(sum_of 'passed|xpassed') failed=$(sum_of 'failed|error') skipped=$(sum_of 'skipped|xfailed')
	while IFS= read -r line; do
		report "skip $line"
	done < <(sed -nE 's/^SKIPPED \[([0-9]+)\] /\1 /p; s/^XFAIL /1 /p' "$1")
	# A run that selected nothing must not look green.
	[ "$((passed + failed + skipped))" -gt 0 ] || failed=1
}

# Prints the reason of each skip, then the totals, and fails if a test failed. With CI=true, a skip that expected-skips.txt does not
# list counts as a failure.
print_totals() {
	local passed=0 failed=0 skipped=0 histories=0 first second reason
	while read -r first second reason; do
		case $first in
		histories) histories=$((histories + second)) ;;
		skip)
			if [ "${CI:-}" = true ] && ! grep -qEf <(grep -vE '^(#|$)' tests/run/expected-skips.txt) <<<"$reason"; then
				echo "FAILED, $second skipped unexpectedly: $reason"
				failed=$((failed + second))
			else
				echo "skipped $second: $reason"
				skipped=$((skipped + second))
			fi
			;;
		*) passed=$((passed + first)) failed=$((failed + second)) ;;
		esac
	done <"$RESULT_FILE"
	[ "$histories" -eq 0 ] || echo "simulated histories: $histories"
	echo "$passed passed, $failed failed, $skipped skipped"
	[ "$failed" -eq 0 ]
}
