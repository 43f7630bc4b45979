/* What the help of each command adds to its list of options: how it is used, and what surprises.
 * Part of pgregentctl. */
#include <string.h>

#include "ctl/help.h"

static const struct {
	const char *command, *text;
} notes[] = {
	{ "edit-config",
		"Without an option the configuration opens in $EDITOR.\n"
		"  -p max_connections=150    set a PostgreSQL parameter\n"
		"  -s ttl=30                 set a cluster setting\n"
		"  -s synchronous_mode=on    the value null removes a setting\n"
		"  --add-hba 'hostssl shop shop 10.0.0.0/24 scram-sha-256'\n"
		"Members apply a change at once. `list` marks the members that need a restart;\n"
		"`restart --pending` restarts them. A member's own file takes "
		"precedence." },
	{ "restart",
		"Restarts PostgreSQL, not the agent. Replicas restart first and the leader last\n"
		"(the reverse after lowering max_connections). Stops at the first failure.\n"
		"  restart --pending               only members with a pending restart\n"
		"  restart --rolling               a new minor version or pending "
		"settings,\n"
		"                                  with a switchover for the leader\n"
		"  restart MEMBER --scheduled 2031-01-01T03:00+01:00\n"
		"A time in the past is refused; it does not mean tomorrow." },
	{ "list", "Lag is in MB. TL is the timeline ID, which increases with each promotion." },
	{ "topology",
		"Lag is in MB. Each replica is indented below the member that it streams from." },
	{ "pause", "Turns on maintenance mode: there is no automatic failover, and an agent that "
		   "stops\n"
		   "leaves PostgreSQL running. Work on a single node does not need it: switch over "
		   "if\n"
		   "the node is the leader, then stop its service." },
	{ "stop", "Without member names, the leader stops first and then the replicas, with no "
		  "failover.\n"
		  "The leader cannot be stopped alone: switch over first. The agents keep running, "
		  "and\n"
		  "PostgreSQL stays down until `start`, also after a reboot." },
	{ "start",
		"Without member names, starts a stopped cluster, and its former leader leads again.\n"
		"Members that were stopped by name are started by name." },
	{ "switchover",
		"A planned change of the leader: no acknowledged commit is lost. Prompts for the\n"
		"candidate and the time unless --force is given. Without a leader, use "
		"`failover`.\n"
		"A candidate that lacks a logical slot is refused, even with --force." },
	{ "failover",
		"Promotes a replica when the cluster has no leader, or when the replica would not be\n"
		"chosen automatically. Commits that the candidate has not received are lost." },
	{ "pg-upgrade",
		"--to checks all members, asks, and upgrades the cluster with pg_upgrade --link.\n"
		"One replica stays on the old version, for --back, until --finish. Without "
		"options\n"
		"the state of the upgrade is shown. The members go on if this command is "
		"interrupted." },
	{ "backup", "  now      take a backup on the leader, and wait for it\n"
		    "  list     the backups, and the span of time that can be recovered\n"
		    "  verify   restore the newest backup into a scratch directory, and check it" },
	{ "restore",
		"--to restores a copy on each member while the cluster serves, shows what will\n"
		"be lost, and asks. Times: '2031-01-01 14:30:00+01', '14:30', 'yesterday 14:30',\n"
		"'10 minutes ago'. The old data is kept until --finish. Without options the state\n"
		"of the restore is shown.\n"
		"To get one table back, add --copy: the cluster keeps its data, and a temporary\n"
		"server with the data of that time starts on this node. --copy-back TABLE then\n"
		"loads the table into the cluster, with the rights of the table's owner." },
	{ "reinit",
		"Deletes the member's data directory and clones it again from another member.\n"
		"--force also cancels an operation that is running on that member.\n"
		"--from-remote builds a whole standby cluster again, after a restore or a major\n"
		"upgrade of its remote primary." },
	{ "health",
		"Exits with 0 if the HTTP status is 200. CHECK is a health check of the REST API:\n"
		"liveness (the default), readiness, primary, replica, ..." },
	{ "why", "  why                 what is wrong in the cluster, and why the leader last "
		 "changed\n"
		 "  why MEMBER          why that member does not stream or was not promoted\n"
		 "  why X45             the meaning of rule=X45 in the log\n"
		 "  why not_streaming   the meaning of a condition or an event" },
	{ "status",
		"The exit status is 0 for OK, 1 for WARNING, 2 for CRITICAL, and 3 if the status is\n"
		"unknown. Without the DCS, the members' own reports are shown." },
	{ "events",
		"Each member keeps its last few hundred events. They outlast a reboot only on a\n"
		"node with an embedded etcd, as in a cluster of `pgregent init`." },
	{ "doctor",
		"Every member checks its settings and its connections to the others. Files,\n"
		"certificates and memory are checked on this node only, so run it on each node.\n"
		"Exits with 0 if all findings are of level info, 1 if there is a warning or a\n"
		"critical finding, and 3 after an error." },
	{ "report",
		"Writes a tar archive with mode 0600; its file MANIFEST lists the content.\n"
		"Passwords, query text and the values of rows are masked. Names and the output\n"
		"of your own scripts are not: read the archive before you send it." },
	{ "ui", "The link works once, within 5 minutes, and only for the page of this node. The\n"
		"login allows what the page's buttons do, and does not replace restapi.allowlist." },
	{ "generate",
		"  prometheus   prometheus.yml, with the present members as targets\n"
		"  alerts       pgregent-alerts.yml, the alerting rules that it names\n"
		"  haproxy      haproxy.cfg: port 5000 for the primary, 5001 for the replicas;\n"
		"               5002 and 5003 for the pooler. connect --proxy prints its strings\n"
		"  ca           CLUSTER-ca.crt, with which both verify a REST API that has TLS\n"
		"Repeat the command after a node has joined or left." },
	{ "history", "Shows when each leader was promoted, which leader it replaced, and why." },
	{ "remove", "Deletes the cluster's keys from the DCS; data directories are kept. Stop all\n"
		    "members first. Requires -c." },
	{ "psql", "  psql -d shop -c 'SELECT 1'\n"
		  "  psql -- -v ON_ERROR_STOP=1 < roles.sql\n"
		  "Under root, psql runs as the agent's user, who cannot read root's files.\n"
		  "In a database of an ordinary role, search_path is empty. Change that role's\n"
		  "tables and load its dumps with its own login: they can run its code." },
	{ "create-app",
		"Creates the role NAME with a random password, and a database that it owns.\n"
		"Prints the password, the connection strings and the certificate authority.\n"
		"Repeating the command changes nothing." },
	{ "query", "  query -c 'SELECT pg_is_in_recovery()' -m MEMBER -U postgres" },
	{ "reload", "Makes the member read its configuration file again." },
	{ "", "Without options, pgregentctl uses the agent on this node; with -c it reads the "
	      "DCS.\n"
	      "The cluster's name is needed only where there are several.\n"
	      "COMMAND --help describes a command. `pgregent --help` lists the commands that\n"
	      "create a cluster, and that add and remove nodes." },
};

const char *command_notes(const char *command)
{
	for (size_t i = 0; i < ARRAY_LEN(notes); i++)
		if (strcmp(notes[i].command, command) == 0)
			return notes[i].text;
	return NULL;
}
