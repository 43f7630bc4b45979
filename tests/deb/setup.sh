#!/usr/bin/env bash
# shellcheck disable=SC2154 # count.sh sets them
# pgregent init, join and leave under systemd as the first process: each finds its unit. The three nodes share this system.
. /debs/count.sh
finish() {
	[ "$failed" -eq 0 ] || journalctl -q --no-pager -u 'pgregent*' | tail -n 40
	count
}
is_service() { systemctl is-active --quiet "$1" && systemctl is-enabled --quiet "$1"; }
streams() { pgregentctl -c /etc/pgregent/pgregent.yml list -f tsv | grep -q 'second.*streaming'; }

check "init fails" eval 'pgregent init --name first --address 10.0.0.1 >/tmp/init'
token=$(grep -o 'pgr1[a-z0-9]*' /tmp/init) || finish
check "init does not start pgregent.service" within_s 60 is_service pgregent
check "join fails" pgregent join "$token" --name second --config /etc/pgregent/second.yml --port 5433 --rest-port 8009 --raft-port 2223
check "join does not start pgregent@second.service" within_s 60 is_service pgregent@second
check "join --witness fails" pgregent join "$token" --name third --witness --raft-port 2224
check "join --witness does not start its unit" is_service pgregent-witness
check "not all nodes vote when join returns" [ "$(pgregent nodes | grep -c ' yes ')" -eq 3 ]
check "the second node does not stream" within_s 60 streams
check "the token is in the journal" eval "! journalctl -q --no-pager | grep -q $token"
check "an upgrade does not say that the witness needs a restart" eval 'dpkg -i /debs/newer.deb 2>&1 | grep "systemctl restart pgregent-witness"'
check "leave fails" pgregent leave --force --config /etc/pgregent/second.yml
check "leave does not stop the unit" eval '! systemctl is-active --quiet pgregent@second && ! systemctl is-enabled --quiet pgregent@second'
finish
