/* See command_hint.h. */
#include "common/config/validate/command_hint.h"

#include <string.h>

#include "common/config/validate/near.h"
#include "common/core/limits.h"
#include "common/core/str.h"

#define PREFIX_MIN	3
#define PREFIX_DISTANCE 2

static void offer(
	struct command_hint *h, const char *word, const char *program, const char *command)
{
	size_t len = strlen(h->typed);
	unsigned most = len < 6 ? 1 : 2, distance = near_distance(h->typed, word, most);
	if (distance > most) {
		if (len < PREFIX_MIN || !str_starts(word, h->typed))
			return;
		distance = PREFIX_DISTANCE;
	}
	if (h->command != NULL && distance >= h->distance)
		return;
	h->program = program;
	h->command = command;
	h->distance = distance;
}

void command_hint_offer(struct command_hint *h, const char *program, const char *command)
{
	offer(h, command, program, command);
}

void command_hint_complete(struct command_hint *h)
{
	/* Neither program links the other's table. A test compares these lists with --help. */
	static const char *const of_agent[] = { "init", "join", "token", "nodes", "set", "move",
		"leave", "authority" };
	static const char *const of_ctl[] = { "status", "why", "list", "events", "doctor", "ui",
		"psql", "create-app", "connect", "query", "show-config", "edit-config", "restart",
		"reload", "switchover", "failover", "reinit", "stop", "start", "pause", "resume",
		"flush", "backup", "restore", "pg-upgrade", "upgrade", "generate", "test-notify",
		"health", "report", "promote-cluster", "demote-cluster", "topology", "history",
		"dsn", "version", "remove" };
	static const char *const synonyms[][3] = { { "uninstall", "pgregent", "leave" },
		{ "install", "pgregent", "init" }, { "setup", "pgregent", "init" },
		{ "bootstrap", "pgregent", "init" }, { "add", "pgregent", "join" },
		{ "members", "pgregentctl", "list" }, { "ls", "pgregentctl", "list" },
		{ "state", "pgregentctl", "status" }, { "logs", "pgregentctl", "events" },
		{ "config", "pgregentctl", "show-config" }, { "sql", "pgregentctl", "psql" },
		{ "check", "pgregentctl", "doctor" } };
	for (unsigned i = 0; i < ARRAY_LEN(of_agent); i++)
		command_hint_offer(h, "pgregent", of_agent[i]);
	for (unsigned i = 0; i < ARRAY_LEN(of_ctl); i++)
		command_hint_offer(h, "pgregentctl", of_ctl[i]);
	for (unsigned i = 0; i < ARRAY_LEN(synonyms); i++)
		offer(h, synonyms[i][0], synonyms[i][1], synonyms[i][2]);
}
