/* What the help of each command adds to its list of options: how it is used, and what surprises.
 * Part of pgregentctl. */
#include <string.h>

#include "common/core/limits.h"
#include "ctl/ctl.h"

static const struct {
	const char *command, *text;
} notes[] = {
	{ "edit-config",
		"Without an option the configuration opens in $EDITOR.\n"
		"  -p max_connections=150    a setting of PostgreSQL\n"
		"  -s ttl=30                 a setting of the cluster\n"
		"  -s synchronous_mode=on    null as value removes one\n"
		"Members take a change over at once. What needs a restart is marked in `list`;\n"
		"`restart CLUSTER --pending` brings it into force. A setting in a member's own "
		"file wins." },
	{ "restart",
		"PostgreSQL restarts, the agent goes on. Replicas come first, the leader last (a\n"
		"lower max_connections the other way round), and nobody after one that failed.\n"
		"  restart CLUSTER --pending                           whoever needs it\n"
		"  restart CLUSTER MEMBER --scheduled 2031-01-01T03:00+01:00\n"
		"A time that is past today is refused, not taken for tomorrow's." },
	{ "list", "Lag is in MB. TL is the timeline: it grows with each new leader." },
	{ "topology", "Lag is in MB. Whoever stands below another one follows it." },
	{ "pause", "Nobody fails over, and an agent that stops leaves its PostgreSQL running. For "
		   "work on\n"
		   "one node that is not needed: switch over if it leads, then stop its service." },
	{ "switchover", "A planned change of the leader: nothing acknowledged is lost. It is asked "
			"for whom,\n"
			"and when; --force asks nothing. Without a leader: `failover`.\n"
			"A candidate that lacks a logical slot is refused, also with --force." },
	{ "failover", "For a cluster without a leader, or when the rules keep a member from "
		      "leading. What\n"
		      "the candidate has not received is lost." },
	{ "reinit", "The member's data directory is deleted and copied anew from another member." },
	{ "health", "Ends with 0 when the answer is 200. CHECK is a health check of the REST "
		    "interface:\n"
		    "liveness (the default), readiness, primary, replica, ..." },
	{ "why", "The log of a member ends each decision in its rule: `why X45` for rule=X45." },
	{ "history", "When each leader took over, from whom, and why." },
	{ "remove", "The cluster's keys in the store are deleted; data directories stay. Stop all "
		    "members\n"
		    "before. It needs -c." },
	{ "query", "  query -c 'SELECT pg_is_in_recovery()' -m MEMBER -U postgres" },
	{ "reload", "The member reads its configuration file again." },
	{ "", "On a node without options it asks the agent there; with -c it reads the store.\n"
	      "\n"
	      "A node is to be switched off:\n"
	      "  pgregentctl switchover        if it leads; then stop its service\n"
	      "A setting of PostgreSQL:\n"
	      "  pgregentctl edit-config -p max_connections=150\n"
	      "  pgregentctl restart CLUSTER --pending" },
};

const char *command_notes(const char *command)
{
	for (size_t i = 0; i < ARRAY_LEN(notes); i++)
		if (strcmp(notes[i].command, command) == 0)
			return notes[i].text;
	return NULL;
}
