#!/usr/bin/env bash
# make demo: a three-member cluster on loopback, until Ctrl-C. Its store are the members themselves (section raft), or with STORE=NAME
# a server apart from them (dcs-servers.sh). Everything it writes is below build/demo. As root the daemons run as user postgres, because
# PostgreSQL refuses to be root; where that user cannot reach build/demo, a directory in /tmp takes its place. A member that ends is
# started again, as an init system would. DEMO_DIR (made anew) and DEMO_BIN (with the programs) choose other places, DEMO_ETCD_PORT (of
# any store), DEMO_REST_PORT, DEMO_PG_PORT and DEMO_POOLER_PORT other ports.
set -u
cd "$(dirname "$0")/../.." || exit 1
bin=${DEMO_BIN:-$PWD/build/release}
base=${DEMO_DIR:-$PWD/build/demo}
store=${STORE:-raft}
store_port=${DEMO_ETCD_PORT:-12379} rest_port=${DEMO_REST_PORT:-18008} pg_port=${DEMO_PG_PORT:-15432}
pooler_port=${DEMO_POOLER_PORT:-16432}
member_pid=()
signals=(HUP INT QUIT PIPE ALRM TERM USR1 USR2)
pgbin=$(ls -d /usr/lib/postgresql/*/bin /usr/pgsql-*/bin 2>/dev/null | sort -V | tail -n 1)

fail() {
	echo "demo: $*" >&2
	exit 1
}

as_user=()
[ "$(id -u)" -eq 0 ] && as_user=(setpriv --reuid=postgres --regid=postgres --init-groups)
run() { "${as_user[@]}" "$@"; }

all_run() {
	local p
	for p in "$@"; do
		kill -0 "$p" 2>/dev/null || fail "a process ended (pid $p), see $base/*.log"
	done
}

# shellcheck source=conf/demo/dcs-servers.sh
. conf/demo/dcs-servers.sh

prepare() {
	local i p
	[ -n "$pgbin" ] || fail "no PostgreSQL in /usr/lib/postgresql or /usr/pgsql-* (package postgresql)"
	PATH=$PATH:/usr/sbin command -v pgbouncer >/dev/null || fail "no PgBouncer (package pgbouncer)"
	for p in "${store_ports[@]}" $rest_port $((rest_port + 1)) $((rest_port + 2)) $pg_port $((pg_port + 1)) $((pg_port + 2)) \
		$(seq "$pooler_port" $((pooler_port + 5))); do
		if (exec 3<>"/dev/tcp/127.0.0.1/$p") 2>/dev/null; then
			fail "port $p is taken; set DEMO_ETCD_PORT, DEMO_REST_PORT, DEMO_PG_PORT, DEMO_POOLER_PORT to other ones"
		fi
	done
	rm -rf "$base" && mkdir -p "$base" || exit 1
	# The runtime directories hold sockets, and their names have 107 bytes at most.
	if [ ${#base} -gt 60 ] || ! run test -r "$base" -a -x "$bin/pgregent"; then
		base=$(mktemp -d /tmp/pgregent-demo.XXXXXX) || exit 1
		mkdir "$base/bin" && cp "$bin"/pgregent* "$base/bin/" && bin=$base/bin
		chmod -R a+rX "$base"
	fi
	mkdir -p "$base/data" "$base/run0" "$base/run1" "$base/run2"
	for i in 0 1 2; do
		sed -e "s/127.0.0.1:$((8008 + i))/127.0.0.1:$((rest_port + i))/; s/127.0.0.1:$((5432 + i))/127.0.0.1:$((pg_port + i))/" \
			-e "s/127.0.0.1:$((6432 + i))\\b/127.0.0.1:$((pooler_port + i))/; t; s/127.0.0.1:$((6435 + i))\\b/127.0.0.1:$((pooler_port + 3 + i))/" \
			-e "/^etcd3:/,/^\$/d; s|data/pgpass$i|$base/data/pgpass$i|; s|data_dir: data/|data_dir: $base/data/|" \
			-e "s|bin_dir: .*|bin_dir: $pgbin|; s|^    wal_retrieve|    unix_socket_directories: '$base/run$i'\n    wal_retrieve|" \
			"conf/demo/pgregent$i.yml" >"$base/pgregent$i.yml"
		"${store}_section" $i >>"$base/pgregent$i.yml"
		chmod a+r "$base/pgregent$i.yml"
	done
	[ ${#as_user[@]} -eq 0 ] || chown -R postgres "$base"
}

start_member() {
	setsid "${as_user[@]}" "${store_env[@]}" env RUNTIME_DIRECTORY="$base/run$1" "$bin/pgregent" "$base/pgregent$1.yml" >>"$base/pgregent$1.log" 2>&1 &
	member_pid[$1]=$!
}

# A signal ends a wait early.
wait_ended() {
	local p
	for p in "$@"; do
		wait "$p" 2>/dev/null
		! kill -0 "$p" 2>/dev/null || return 1
	done
}

stop_all() {
	# A second signal, or a terminal that is gone, must not end this script before its processes.
	trap : "${signals[@]}"
	trap - EXIT
	local i program file
	printf '\nstopping\n'
	for i in "${!member_pid[@]}"; do
		# A supervisor that has just been killed has left PostgreSQL running, and only the next one stops it.
		if ! kill -CONT "${member_pid[i]}" 2>/dev/null && [ -e "$base/data/pgregent$i/postmaster.pid" ]; then
			start_member "$i"
			sleep 2
		fi
	done
	[ ${#member_pid[@]} -eq 0 ] || kill "${member_pid[@]}" 2>/dev/null
	until wait_ended "${member_pid[@]}"; do :; done
	# In maintenance mode an agent leaves PostgreSQL and PgBouncer running.
	while read -r i program file; do
		[[ $program != *pgbouncer || $file != "$base"/run* ]] || kill -KILL "$i"
	done < <(pgrep -ax pgbouncer)
	for i in "${!member_pid[@]}"; do
		[ ! -e "$base/data/pgregent$i/postmaster.pid" ] || run "$pgbin/pg_ctl" stop -s -m fast -D "$base/data/pgregent$i" 2>/dev/null
	done
	for ((i = ${#store_pids[@]} - 1; i >= 0; i--)); do
		kill -CONT "${store_pids[i]}" && kill "${store_pids[i]}" && until wait_ended "${store_pids[i]}"; do :; done
	done 2>/dev/null
	[ ! -e "$base" ] || echo "stopped; logs: $base/*.log"
	exit "$1"
}

ctl() { "${store_env[@]}" "$bin/pgregentctl" -c "$base/pgregent0.yml" "$@"; }

# Three members: one leader that runs, two replicas that stream.
settled() {
	ctl list -f tsv 2>/dev/null |
		awk -F '\t' '$4 == "Leader" && $5 == "running" { l++ } $4 == "Replica" && $5 == "streaming" { r++ } END { exit !(l == 1 && r == 2) }'
}

# Shows the list each time it says something else, until it is complete.
wait_settled() {
	local i now shown=
	for ((i = 0; i < 480; i++)); do
		now=$(ctl list 2>/dev/null)
		if [ -n "$now" ] && [ "$now" != "$shown" ]; then
			shown=$now
			printf '%s\n' "$now"
		fi
		settled && return 0
		all_run "${store_pids[@]}" "${member_pid[@]}"
		sleep 0.25
	done
	fail "the cluster did not come up within two minutes, see $base/*.log"
}

show_switchover() {
	"${store_env[@]}" env PATH="$pgbin:$PATH" PGHOST=127.0.0.1 PGPASSWORD_SUPERUSER=demo-super POOLER_PORT="$pooler_port" \
		PGREGENTCTL="$bin/pgregentctl -c $base/pgregent0.yml" conf/demo/switchover.sh
}

child_of() { pgrep -P "$1" -f "$2" | head -n 1; }

explain() {
	local leader i n hosts c
	leader=$(ctl list -f tsv | awk -F '\t' '$4 == "Leader" { print $2 }')
	n=${leader#pgregent}
	hosts=127.0.0.1:$pg_port,127.0.0.1:$((pg_port + 1)),127.0.0.1:$((pg_port + 2))
	c="${store_env[*]}${store_env:+ }$bin/pgregentctl -c $base/pgregent0.yml"
	cat <<T

Connect to the primary, whoever it is:
  psql 'postgresql://postgres:demo-super@$hosts/postgres?target_session_attrs=read-write'

Connect through a pooler, which keeps the session open through a switchover (ports $pooler_port to $((pooler_port + 2)) write, the next three read):
  psql 'host=127.0.0.1 port=$pooler_port user=shop password=demo-shop dbname=postgres'

Look, and work with it (in another terminal):
  ctl='$c'
  \$ctl list --watch 1
  \$ctl switchover --force
  \$ctl edit-config --set ttl=30 --force
  \$ctl pause; \$ctl resume
  curl -s http://127.0.0.1:$((rest_port + n))/patroni

Break things ($leader leads; a supervisor that ends is started again here after a second):
  kill -9 $(child_of "${member_pid[$n]}" pgregent-worker)    worker of $leader: replaced, PostgreSQL untouched
  kill -9 $(child_of "${member_pid[$n]}" bin/postgres)    its PostgreSQL: crash recovery, or another member takes over
  kill -9 ${member_pid[$n]}    its supervisor: the next one adopts the running PostgreSQL
  kill -STOP ${member_pid[$n]}    its supervisor frozen: fenced before the lease ends, another member takes over
$(break_store "$n")

Supervisors: $(for i in 0 1 2; do printf 'pgregent%d=%s ' "$i" "${member_pid[$i]}"; done)${store_pids:+${store%3}: ${store_pids[*]}}
Logs: $base/*.log
Ctrl-C stops all.
T
}

# Until the store ends or Ctrl-C.
supervise() {
	local ended i
	while :; do
		{ wait -n -p ended "${store_pids[@]}" "${member_pid[@]}"; } 2>/dev/null
		all_run "${store_pids[@]}"
		for i in 0 1 2; do
			[ "${ended:-}" = "${member_pid[$i]}" ] || continue
			sleep 1
			start_member "$i"
			echo "the supervisor of pgregent$i ended (pid $ended) and was started again (pid ${member_pid[$i]})"
		done
	done
}

trap 'stop_all 0' "${signals[@]}"
trap 'stop_all $?' EXIT
prepare
"${store}_start"
for i in 0 1 2; do start_member $i; done
echo "waiting for three members (logs: $base/*.log)"
wait_settled
show_switchover
wait_settled >/dev/null
ctl list
explain
supervise
