#!/usr/bin/env bash
# make kube-test: the Helm chart on a Kubernetes of the test's own. It ends with "N passed, N failed, N skipped".
# usage: tests/kube/run.sh [PROGRAM ARGUMENT...]: with a program, such as a benchmark, that runs on the node instead of the tests.
# K= chooses tests (pytest -k), and JOBS= is how many run at a time. PGREGENT_KUBE_NODE: a directory in which the node stays for the next run.
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/run/totals.sh
node=tests/kube/node.sh
work=$(mktemp -d /tmp/pgregent-kube.XXXXXX) || exit 1
dir=${PGREGENT_KUBE_NODE:-$work/node}
clean() {
	[ -n "${PGREGENT_KUBE_NODE:-}" ] || $node stop "$dir"
	rm -rf "$work"
}
trap clean EXIT
trap 'exit 130' INT TERM
chmod 755 "$work"

lacking=$($node lacks | paste -s -d ';' | sed 's/;/; /g')
if [ -n "$lacking" ]; then
	report "skip 1 the Helm chart on a real node: this machine lacks $lacking"
	echo "kube: THE HELM CHART IS NOT TESTED, because this machine lacks $lacking"
	echo "kube: 0 passed, 0 failed, 1 skipped"
	exit 0
fi
load() { tests/kube/image.sh agent "$work/image.tar" "$@" && $node load "$dir" "$work/image.tar"; }
if [ ! -e "$dir/pid" ]; then
	$node start "$dir" && load build/released/0e334254/build/release localhost/pgregent:0.4.0 || exit 1
fi
load "${PGREGENT_BUILD:-build/release}" localhost/pgregent:{1,2} || exit 1

on_node=("$node" run "$dir" env PYTHONDONTWRITEBYTECODE=1 "PYTHONPATH=$PWD/tests/kube:$PWD/tests/integration/lib:$PWD/tests/integration/guide")
if [ $# -gt 0 ]; then
	"${on_node[@]}" "$@"
	exit
fi
pytest=("${on_node[@]}" /usr/bin/python3 -m pytest -p no:cacheprovider -q --no-header -rfEs --tb=short --durations=0 ${K:+-k "$K"} tests/kube)
"${pytest[@]}" -n "${JOBS:-3}" --dist loadgroup -m "not alone" 2>&1 | tee "$work/out"
"${pytest[@]}" -m alone 2>&1 | tee -a "$work/out"
passed=0 failed=0 skipped=0
count_pytest "$work/out"
report "$passed $failed"
echo "kube: $passed passed, $failed failed, $skipped skipped"
[ "$failed" -eq 0 ]
