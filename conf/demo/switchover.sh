#!/usr/bin/env bash
# A switchover while pgbench writes through the pooler; make demo and the compose cluster run it. The exit status is 1 if a client has seen
# an error. It creates the role shop and its table.
set -u
export PGHOST=${PGHOST:-127.0.0.1} PGDATABASE=postgres PGCONNECT_TIMEOUT=60
read -ra ctl <<<"${PGREGENTCTL:-pgregentctl}"
pooler=(-p "${POOLER_PORT:-6432}" -U shop)
work=$(mktemp -d) || exit 1
load=
trap '[ -z "$load" ] || kill "$load" 2>/dev/null; rm -rf "$work"' EXIT

fail() {
	echo "switchover.sh: $*" >&2
	exit 1
}

prepare() {
	local i leader
	leader=$("${ctl[@]}" dsn) || fail "the cluster has no leader"
	PGPASSWORD=$PGPASSWORD_SUPERUSER psql -Xq -v ON_ERROR_STOP=1 "$leader user=postgres" <<-'SQL' || fail "could not create the role shop"
		SET client_min_messages = warning;
		SELECT 'CREATE ROLE shop LOGIN PASSWORD ''demo-shop''' WHERE to_regrole('shop') IS NULL \gexec
		CREATE TABLE IF NOT EXISTS orders (placed timestamptz);
		GRANT ALL ON orders TO shop;
	SQL
	export PGPASSWORD=demo-shop
	for ((i = 0; i < 120; i++)); do
		psql -Xq "${pooler[@]}" -c '' 2>"$work/error" && return
		sleep 0.25
	done
	fail "no login through the pooler: $(cat "$work/error")"
}

count_orders() { timeout 60 psql -XAt "${pooler[@]}" -c 'SELECT count(*) FROM orders'; }

# On a busy machine, the clients need some seconds to log in.
wait_for_orders() { # more than this number
	local deadline=$((SECONDS + 60)) count
	while kill -0 "$load" 2>/dev/null && ((SECONDS < deadline)); do
		count=$(count_orders) && ((count > $1)) && return
		sleep 0.25
	done
	fail "the clients do not write: $(cat "$work/report")"
}

main() {
	local before switched=0 errors=0
	prepare
	before=$(count_orders) || fail "could not read the table orders"
	echo 'INSERT INTO orders VALUES (now())' >"$work/order.sql"
	printf '\nA switchover while 8 clients write through the pooler:\n'
	pgbench -n "${pooler[@]}" -c 8 -R 200 -T 600 -f "$work/order.sql" -l --log-prefix "$work/times" >"$work/report" 2>&1 &
	load=$!
	wait_for_orders "$before"
	"${ctl[@]}" switchover --force | grep -E 'Success|failed|result unknown' | tee "$work/switchover"
	grep -q Success "$work/switchover" && switched=1
	sleep 2
	# SIGALRM is how pgbench learns that its time is over. It finishes the transactions that it has begun.
	kill -ALRM "$load" 2>/dev/null
	wait "$load" || errors=1
	load=
	[ "$errors" -eq 0 ] || fail "pgbench has seen errors: $(cat "$work/report")"
	# The third column is the time in microseconds from when the transaction was due to its end.
	awk '$3 > longest { longest = $3 } END { printf "%d transactions, 0 errors, the longest took %d ms\n\n", NR, longest / 1000 }' "$work"/times.*
	[ "$switched" -eq 1 ]
}

# The shell may read this script from its standard input, which no command may use up.
main </dev/null
