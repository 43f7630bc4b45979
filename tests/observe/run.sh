#!/usr/bin/env bash
# make observe-test: the files in conf/ for Prometheus, Grafana, HAProxy, PgBouncer and keepalived, with the real programs of Debian in
# front of two real members. Ends with "N passed, N failed". K= chooses tests (pytest -k).
set -u
cd "$(dirname "$0")/../.." || exit 1
tests=(/usr/bin/python3 -B -m pytest -p no:cacheprovider -q --no-header -rfs tests/observe ${K:+-k "$K"})
export PYTHONDONTWRITEBYTECODE=1
# keepalived sets an address, so root gives all of them a network of their own.
if [ "${1:-}" = inside ]; then
	ip link set lo up && ip link add eth0 type veth peer name peer0 && ip addr add 192.0.2.1/24 dev eth0 &&
		ip link set eth0 up && ip link set peer0 up || exit 99
	PGREGENT_OWN_NETWORK=yes exec "${tests[@]}"
fi
tests/deps-install.sh prometheus haproxy pgbouncer keepalived curl iproute2 || { echo "0 passed, 1 failed"; exit 1; }
# Debian has programs for root where others do not look.
export PATH=$PATH:/usr/sbin:/sbin
out=$(mktemp)
trap 'rm -f "$out"' EXIT
if [ "$(id -u)" -eq 0 ]; then tests=(unshare -n "$0" inside); fi
"${tests[@]}" 2>&1 | tee "$out"
. tests/run/totals.sh
count_pytest "$out"
report "$passed $failed"
echo "$passed passed, $failed failed, $skipped skipped"
[ "$failed" -eq 0 ]
