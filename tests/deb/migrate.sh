#!/usr/bin/env bash
# shellcheck disable=SC2154 # count.sh and cluster.sh set them
# From Debian's patroni.service to pgregent and back, as docs/reference/install.md and docs/by-hand/migrate.md say it, with the configuration that Debian's own
# tool writes.
. /debs/count.sh
. /debs/cluster.sh
file=/etc/patroni/config.yml
finish() {
	[ "$failed" -eq 0 ] || journalctl -q --no-pager -u patroni -u pgregent@patroni | tail -n 60
	count
}
check "the store does not start" start_store
printf 'etcd3:\n  host: 10.0.0.1:2379\n' >/etc/patroni/dcs.yml
check "Debian's tool writes no configuration" pg_createconfig_patroni --hostip=10.0.0.1 --network=10.0.0.0/24 "$major" main
mv "/etc/patroni/$major-main.yml" $file
chown postgres $file
scope=$(sed -n 's/^scope: "\(.*\)"/\1/p' $file)
leads() { patronictl -c $file list -f tsv "$scope" | grep -q "Leader.*running"; }
check "patroni does not start" systemctl enable --now patroni
check "patroni makes no cluster" within_s 60 leads
sql "CREATE TABLE shop AS SELECT 1 AS kept"
[ "$failed" -eq 0 ] || finish

# Debian's file has no password for the superuser, who logs in over the socket.
differs=$(pgregent --validate-config -i $file 2>&1)
check "the open REST port is not warned of: $differs" grep -q "restapi.listen.*without authentication" <<<"$differs"
check "the file is refused: $differs" [ "$(sed '/restapi.listen.*without authentication/d; s/ (line [0-9]*)$//' <<<"$differs")" = "postgresql.authentication.superuser.password None is not a string: it is empty" ]
ln -s $file /etc/pgregent/patroni.yml
# In the wrong order: Patroni was not stopped.
pid_of() { head -n 1 "/var/lib/postgresql/$major/main/postmaster.pid"; }
server=$(pid_of)
check "pgregent starts beside Patroni" eval '! systemctl start pgregent@patroni'
check "nobody says what to do" eval 'journalctl -q --no-pager -u pgregent@patroni | grep -q "stop the other agent of this node first"'
check "a start beside Patroni ends its PostgreSQL" [ "$(pid_of)" = "$server" ]
check "a start beside Patroni changes the cluster" leads
systemctl reset-failed pgregent@patroni

over() { systemctl disable --now patroni && systemctl enable --now pgregent@patroni; }
back() { systemctl disable --now pgregent@patroni && systemctl enable --now patroni; }
works() { # name of a program: it leads, and writes reach what was there
	within_s 60 leads && within_s 10 sql "UPDATE shop SET kept = kept + 1" && readlink /proc/[0-9]*/exe | grep -q "$1"
}
check "the switch fails" over
check "pgregent does not take the cluster over" works bin/pgregent
[ "$failed" -eq 0 ] || finish
check "the way back fails" back
check "patroni does not take its cluster back" works python

# PostgreSQL runs on when the cluster is paused.
server=$(pid_of)
check "no pause" patronictl -c $file pause --wait "$scope"
check "the switch fails in maintenance mode" over
check "no resume" within_s 30 pgregentctl -c $file resume --wait "$scope"
check "pgregent does not take the running server over" works bin/pgregent
check "PostgreSQL was restarted on the way over" [ "$(pid_of)" = "$server" ]
check "no pause" pgregentctl -c $file pause --wait "$scope"
check "the way back fails in maintenance mode" back
check "no resume" within_s 30 patronictl -c $file resume --wait "$scope"
check "patroni does not take the running server back" works python
check "PostgreSQL was restarted on the way back" [ "$(pid_of)" = "$server" ]

# For good: the package with Patroni's names takes the place of Debian's, and its unit is called as before.
check "the names cannot be installed" apt-get -qy install /debs/names.deb
check "Debian's patroni is still there" eval '! dpkg -s patroni 2>/dev/null | grep -q "^Status:.* installed"'
check "the configuration is gone" [ -s $file ]
ln -s $file /etc/pgregent/pgregent.yml
check "the unit patroni does not start" systemctl enable --now patroni
check "the unit patroni is not pgregent" works bin/pgregent
finish
