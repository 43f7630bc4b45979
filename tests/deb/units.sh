#!/usr/bin/env bash
# shellcheck disable=SC2154 # count.sh and cluster.sh set them
# The units, under systemd as the first process: when they are ready, what a reload, a restart, a crash, a hang and a stop do to PostgreSQL,
# and the rights that they give.
. /debs/count.sh
. /debs/cluster.sh
finish() {
	[ "$failed" -eq 0 ] || log_of pgregent | tail -n 40
	count
}
property() { systemctl show -P "$1" "${2:-pgregent}"; }
is_state() { [ "$(property ActiveState)/$(property SubState)" = "$1" ]; }
runs_again() { is_state active/running && [ "$(property MainPID)" != "$1" ]; } # the process before
logged() { log_of pgregent | grep -q "$1"; }

systemd-analyze verify --man=no pgregent.service pgregent@shop.service pgregent-witness.service >/tmp/verify 2>&1
check "systemd complains: $(cat /tmp/verify)" [ ! -s /tmp/verify ]
configure pgregent node1 5432 8008

# Ready when the store has answered, however late.
check "the unit does not start" systemctl start --no-block pgregent
check "nobody is told that the store is away" within_s 30 logged etcd
check "it is ready without a store" is_state activating/start
check "systemctl status does not say what it waits for" eval "systemctl status pgregent | grep -q 'Status: .*waiting for the DCS to respond'"
check "the store does not start" start_store
check "it is not ready with the store" within_s 60 is_state active/running
check "no cluster comes up" within_s 60 leads node1
leads node1 || finish
server=$(postmaster pgregent)
keeps_server() { [ "$(postmaster pgregent)" = "$server" ] && kill -0 "$server" && [ "$(sql 'SELECT pg_is_in_recovery()')" = f ]; }

# Rights: the supervisor runs in real time, in memory, and is the last one to go when memory is short; sessions go first.
main=$(property MainPID)
score() { cat "/proc/$1/oom_score_adj"; }
check "memory is not locked" eval "awk '/^VmLck/ { exit !(\$2 > 0) }' /proc/$main/status"
check "one killed session stops the unit" [ "$(property OOMPolicy)" = continue ]
if setpriv --dump | grep -q '^Capability bounding set:.*sys_resource'; then
	check "no real-time scheduling: $(chrt -p "$main")" eval "chrt -p $main | grep -q SCHED_FIFO"
	check "the supervisor's OOM score is $(score "$main")" [ "$(score "$main")" -le -900 ]
	check "the postmaster's OOM score is $(score "$server")" [ "$(score "$server")" -le -900 ]
	of_session=$(sql "SELECT trim(E'\n' FROM pg_read_file('/proc/self/oom_score_adj'))")
	check "a session's OOM score is $of_session" [ "$of_session" = 0 ]
	check "rights are missing at the start" eval '! log_of pgregent | grep -E "supervisor: .*(scheduling|could not lock memory|OOM)"'
else
	echo "packages: REAL-TIME SCHEDULING AND OOM SCORES ARE NOT TESTED: root has no CAP_SYS_RESOURCE here, so systemd cannot give them"
	check "the unit does not ask for its rights" [ "$(property LimitRTPRIO)/$(property OOMScoreAdjust)" = 99/-900 ]
fi

sed -i 's/^  parameters:$/&\n    work_mem: 5MB/' /etc/pgregent/pgregent.yml
check "reload fails" systemctl reload pgregent
check "reload does not read the configuration" within_s 20 eval '[ "$(sql "SHOW work_mem")" = 5MB ]'
check "reload restarts something" eval "[ \"\$(property MainPID)\" = $main ] && keeps_server && is_state active/running"

# A crash: the next agent takes the server over.
kill -9 "$main"
check "a killed agent is not started again" within_s 30 runs_again "$main"
check "a killed agent takes PostgreSQL along" within_s 30 leads node1
check "the next agent restarts PostgreSQL" keeps_server

# In maintenance mode a restart of the unit leaves the server alone.
mkdir -p /etc/systemd/system/pgregent.service.d
printf '[Service]\nWatchdogSec=3\n' >/etc/systemd/system/pgregent.service.d/override.conf
systemctl daemon-reload
main=$(property MainPID)
check "no pause" pgregentctl pause --wait
check "restart fails" systemctl restart pgregent
check "restart in maintenance mode keeps the old agent" runs_again "$main"
check "no resume" pgregentctl resume --wait
check "no leader after a restart in maintenance mode" within_s 30 leads node1
check "restart in maintenance mode restarts PostgreSQL" keeps_server

# WatchdogSec=: answered in time, and one that hangs is replaced.
main=$(property MainPID)
first=$(property WatchdogTimestampMonotonic)
check "the watchdog is not answered" within_s 20 eval "[ \$(property WatchdogTimestampMonotonic) -gt $((first + 7000000)) ]"
check "the agent was replaced though it answered" [ "$(property MainPID)" = "$main" ]
kill -STOP "$main"
check "an agent that hangs is not replaced" within_s 30 runs_again "$main"
check "no leader after a hang" within_s 30 leads node1
check "a hang restarts PostgreSQL" keeps_server

# An ordinary restart takes PostgreSQL along.
check "restart fails" systemctl restart pgregent
check "no leader after a restart" within_s 60 leads node1
check "restart leaves the old server" [ "$(postmaster pgregent)" != "$server" ]

# A second instance, which is another cluster here.
configure shop node1 5433 8009
sed -i 's/^scope: main/scope: shop/' /etc/pgregent/shop.yml
check "pgregent@shop does not start" systemctl enable --now pgregent@shop
shop_leads() { pgregentctl list -f tsv shop | grep -q "Leader.*running"; }
check "pgregent@shop has no cluster" within_s 60 shop_leads
check "pgregentctl does not ask which cluster is meant" eval '! pgregentctl list && pgregentctl list 2>&1 | grep -q shop'

# Somebody's open session does not hold a stop up.
sql "SELECT pg_sleep(3600)" >/dev/null 2>&1 &
server=$(postmaster pgregent)
began=$SECONDS
check "stop fails" systemctl stop pgregent
check "stop took $((SECONDS - began)) s" [ $((SECONDS - began)) -lt 30 ]
check "stop ends with $(property Result)" [ "$(property Result)" = success ]
check "stop leaves the server" eval "! kill -0 $server"
check "stop leaves the leader key" [ -z "$(ETCDCTL_API=3 etcdctl --endpoints $store get /service/main/leader)" ]
check "stopping one instance ends the other" shop_leads
finish
