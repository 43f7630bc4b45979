#!/usr/bin/env bash
# make coverage: runs the unit tests, the simulator and the integration tests of quick.txt on a build with gcov's counters, and prints
# the line coverage of each folder. FULL=1 runs all integration tests.
set -u
cd "$(dirname "$0")/../.." || exit 1
build=build/coverage
make=(make --no-print-directory COVERAGE=1)
# quick.txt needs only the servers of make test, and the last release.
selection=--quick servers=(integration-debs integration-last-release)
[ "${FULL:-}" != 1 ] || selection='' servers=(integration-debs-full integration-released)
"${make[@]}" -j"$(nproc)" all unit-bins integration-bins sim-bin "${servers[@]}" || exit 1
# The tests run as root and as postgres, and both must be able to add to each file of counters.
find $build -name '*.gcno' | while read -r notes; do install -m 666 /dev/null "${notes%.gcno}.gcda"; done
status=0
"${make[@]}" unit-run || status=1
"${make[@]}" sim-run SEEDS=100 || status=1
PGREGENT_BUILD=$PWD/$build tests/run/integration.sh "$selection" || status=1
tests/run/coverage_by_folder.py $build || status=1
exit $status
