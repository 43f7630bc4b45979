#!/bin/sh
# What the Debian and the RPM packages do when they are installed, upgraded and removed. This file is not installed: expand.sh copies the
# functions that a maintainer script names into that script. They must not contain a percent sign, which a spec file would expand.

reload_units() {
	if [ -d /run/systemd/system ]; then
		systemctl daemon-reload || true
	fi
}

upgrade_agents() {
	# Each running agent executes the new program in its own process. None is restarted, so PostgreSQL and the lease stay.
	# The caller's PATRONI_* variables must not select another configuration.
	env -i PATH="$PATH" pgregentctl upgrade --all ||
		echo "pgregent: that agent goes on with the program from before; 'pgregentctl upgrade --all' tries it again." >&2
	# An agent that was started before this socket existed has not pulled it in.
	if [ -d /run/systemd/system ]; then
		systemctl start pgregent-journal.socket || true
		# A witness has no agent to upgrade, and a restart takes its vote away for a moment.
		! systemctl --quiet is-active pgregent-witness.service ||
			echo "pgregent: the witness goes on with the program from before; run 'systemctl restart pgregent-witness' while all other nodes run." >&2
	fi
}

stop_agents() {
	# The argument is systemctl, or the distribution's wrapper of it. Each agent stops its PostgreSQL and releases the leader key.
	# In maintenance mode PostgreSQL keeps running.
	if [ -d /run/systemd/system ]; then
		"$1" stop pgregent.service pgregent-witness.service 'pgregent@*.service' pgregent-journal.socket >/dev/null || true
	fi
}

remove_leftovers() {
	# Data directories stay, also the embedded etcd's in /var/lib/pgregent, and so do the administrator's files in /etc/pgregent.
	rmdir /var/lib/pgregent 2>/dev/null || true
	# A dead-man may still watch the PostgreSQL of a paused cluster from there.
	readlink /proc/[0-9]*/exe 2>/dev/null | grep -q pgregent-deadman || rm -rf /run/pgregent
}
