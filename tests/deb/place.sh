#!/usr/bin/env bash
# shellcheck disable=SC2154 # count.sh and cluster.sh set them
# The main job with what was installed, and with nothing else: a node with a store of its own is set up as docs/reference/install.md says it, listed,
# changed and stopped. usage: place.sh PREFIX, below which all programs have to be. Each step has a bound.
. /debs/count.sh
. /debs/cluster.sh
prefix=$1
finish() {
	[ "$failed" -eq 0 ] || log_of pgregent | tail -n 40
	count
}
check "pgregent is not $prefix/bin/pgregent" [ "$(command -v pgregent)" = "$prefix/bin/pgregent" ]
configure pgregent node1 5432 8008
# The sample has etcd3, of which there is none here.
sed -i -e 's/^etcd3:.*/raft: {self_addr: 10.0.0.1:2222, partner_addrs: [], data_dir: \/var\/lib\/pgregent, password: 41d5dd12c1f1b0fa}/' -e '/^  hosts: /d' /etc/pgregent/pgregent.yml
check "the sample, filled in, is refused" timeout 20 pgregent --validate-config /etc/pgregent/pgregent.yml
check "the unit does not start" timeout 90 systemctl enable --now pgregent
check "no cluster comes up" within_s 60 leads node1
[ "$failed" -eq 0 ] || finish

check "the tool finds no agent" eval "timeout 20 pgregentctl list | grep -q 'node1 .*Leader.*running'"
check "a setting cannot be changed" timeout 30 pgregentctl edit-config --force -p work_mem=5MB
check "a changed setting is not in force" within_s 30 eval '[ "$(sql "SHOW work_mem")" = 5MB ]'
others=$(readlink /proc/[0-9]*/exe | grep pgregent | grep -v "^$prefix/")
check "programs run from elsewhere: $others" [ -z "$others" ]
# Supervisor, dead-man, worker, files, api and store.
check "not every program runs" [ "$(readlink /proc/[0-9]*/exe | grep pgregent | sort -u | wc -l)" -eq 6 ]
check "stop fails" timeout 60 systemctl stop pgregent
check "something runs on" eval "! readlink /proc/[0-9]*/exe | grep -E 'pgregent|/postgres$|/etcd$'"
finish
