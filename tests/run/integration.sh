#!/usr/bin/env bash
# Runs the integration tests (pytest) as an ordinary user, because PostgreSQL refuses to run as root.
# usage: tests/run/integration.sh [--quick | EXPRESSION [PATH...]]
#   --quick       the tests that tests/integration/quick.txt lists
#   EXPRESSION    the tests that it selects (pytest -k; "" for all), below the paths or below tests/integration
# JOBS is the number of tests that run at a time. Without it the load decides, except with --quick.
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/run/totals.sh
out=$(mktemp)
trap 'rm -f "$out" "$out.root" "$out.root.rc"' EXIT
user=postgres
# In memory where there is room: dozens of clusters are made, and no test but those with a file system of their own is about a disk.
base=/tmp
if [ "$(df --output=avail -k /dev/shm 2>/dev/null | tail -n 1)" -gt 8000000 ] 2>/dev/null; then
	probe=$(mktemp /dev/shm/pgregent-it.XXXXXX) && printf '#!/bin/sh\n' >"$probe" && chmod +x "$probe" && "$probe" && base=/dev/shm
	rm -f "$probe"
fi
work=$(mktemp -d "$base/pgregent-it.XXXXXX") || exit 1
pytest=(/usr/bin/python3 -B -m pytest -p no:cacheprovider -q --no-header -rfEsx)
if [ "${1:-}" = --quick ]; then
	mapfile -t tests < <(awk '/^[a-z]/ {print "tests/integration/" $1}' tests/integration/quick.txt)
	# Five clusters keep two processors busy. More would end no sooner, and would starve each other until leases expire.
	jobs=${JOBS:-$((3 * $(nproc) / 2))}
	# The life test is the longest, and a second process runs the other tests that need root.
	root_jobs=(-n 2 --dist loadgroup)
else
	tests=("${@:2}")
	# There are more processes than can run at once, and tests/integration/lib/basics/admission.py makes them wait.
	[ -n "${JOBS:-}" ] || export PGREGENT_TEST_BY_LOAD=1
	jobs=${JOBS:-$((4 * $(nproc)))} root_jobs=()
	# The tests that need root take about half as long as all others together, so they get half as many processes.
	[ "$jobs" -lt 4 ] || root_jobs=(-n $((jobs / 2)) --dist loadgroup)
	[ -z "${1:-}" ] || pytest+=(-k "$1")
fi
pytest+=("${tests[@]:-tests/integration}")
only=
[ "${PGREGENT_STORE:-etcd3}" = etcd3 ] || only=" and not etcd3"
# TMPDIR: edit-config saves there what it could not write to the DCS.
export PGREGENT_TEST_DIR=$work TMPDIR=$work PYTHONDONTWRITEBYTECODE=1
echo "results so far: $work/results-*.txt"
broken=0
# Status 1 is counted below, and 5 means that this run selected nothing. Any other status is a run that never reached its tests.
run() {
	"$@" 2>&1 | tee -a "$out"
	case ${PIPESTATUS[0]} in 0 | 1 | 5) ;; *) broken=$((broken + 1)) ;; esac
}
as_user=()
if [ "$(id -u)" -eq 0 ]; then
	chown "$user" "$work"
	as_user=(setpriv --reuid="$user" --regid="$(id -g $user)" --init-groups --reset-env env PATH="$PATH" TMPDIR="$work" PYTHONDONTWRITEBYTECODE=1)
	for name in "${!PGREGENT_@}"; do as_user+=("$name=${!name}"); done
fi
# The tests that need root (PID namespaces, capabilities, mounts) have a process of their own. For other users conftest.py skips them.
{
	"${pytest[@]}" "${root_jobs[@]}" -m "root and not alone$only" --durations=5 >"$out.root" 2>&1
	echo $? >"$out.root.rc"
} &
# Unlike load, loadgroup hands out the tests one by one, so that the long tests of one file do not all wait for one process.
run "${as_user[@]}" "${pytest[@]}" -n "$jobs" --dist loadgroup --durations=15 -m "not root and not alone$only"
wait
run sh -c 'cat "$1"; exit "$(cat "$1.rc")"' sh "$out.root"
run "${as_user[@]}" "${pytest[@]}" -m "alone and not root$only"
run "${pytest[@]}" -m "alone and root$only"
count_pytest "$out"
failed=$((failed + broken))
if [ "$failed" -eq 0 ]; then rm -rf "$work"; else echo "logs of the failed tests: $work"; fi
echo "integration: $passed passed, $failed failed, $skipped skipped"
report "$passed $failed"
[ "$failed" -eq 0 ]
