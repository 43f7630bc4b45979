/* upgrade: the agent of this node executes its new program in place, in the same process;
 * PostgreSQL runs on. Over the local socket alone. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/interrupt.h"

#define ASK_MS 5000
/* The supervisor checks the new program for 5 s, and goes back when it is not up 5 s later; then
 * its helpers start. */
#define ORDER_MS 15000
#define UP_MS	 20000
#define POLL_MS	 100
/* The process behind the socket is replaced within a second when it crashes. */
#define GONE_MS 1500

#define JOBS_MS	      5000
#define JOBS_AGAIN_MS 1000

/* As fail, but the next agent gets its turn. */
static void PRINTF(2, 3) complain(struct ctl *c, const char *fmt, ...)
{
	va_list ap;
	(void)fflush(stdout);
	(void)fputs("Error: ", stderr);
	va_start(ap, fmt);
	(void)vfprintf(stderr, fmt, ap);
	va_end(ap);
	(void)fputs("\n", stderr);
	c->status = 1;
}

/* *out_reached: somebody took the connection. */
static json_t *status(struct ctl *c, bool *out_reached)
{
	struct answer a;
	rest_call(c, NULL, "POST", "/status-local", NULL, ASK_MS, &a);
	json_t *o = answer_json_ok(&a);
	*out_reached = a.reached;
	answer_done(&a);
	return o;
}

/* Waits for a process that is being restarted. The API answers 503 until it has the new worker. */
static json_t *wait_status(struct ctl *c, bool *out_reached)
{
	int64_t began_ms = clock_boot_ms();
	for (;;) {
		json_t *o = status(c, out_reached);
		if (o != NULL || clock_boot_ms() - began_ms >= (*out_reached ? ASK_MS : GONE_MS))
			return o;
		interrupt_sleep(c, POLL_MS);
	}
}

static const char *text(const json_t *o, const char *key)
{
	const char *s = json_string_value(json_object_get(o, key));
	return s != NULL ? s : "?";
}

/* The agent under another program, or under the old one again: never the one before. NULL: it did
 * not come back. */
static json_t *wait_other(struct ctl *c, const json_t *before)
{
	int64_t until_ms = clock_boot_ms() + UP_MS;
	bool reached;
	do {
		json_t *now = status(c, &reached);
		if (json_path_int(now, "supervisor_started_ms") !=
				json_path_int(before, "supervisor_started_ms") &&
			json_path_int(now, "supervisor_pid") != 0)
			return now;
		json_decref(now);
		interrupt_sleep(c, POLL_MS);
	} while (clock_boot_ms() < until_ms);
	return NULL;
}

/* An agent waits a moment for its jobs; one of an older release refuses at once instead. */
static void order(struct ctl *c, struct answer *out)
{
	int64_t until_ms = clock_boot_ms() + JOBS_MS;
	for (;;) {
		rest_call(c, NULL, "POST", "/upgrade", NULL, ORDER_MS, out);
		if (out->code != REPLY_JOBS_RUN || clock_boot_ms() >= until_ms)
			return;
		answer_done(out);
		interrupt_sleep(c, JOBS_AGAIN_MS);
	}
}

static void upgrade_from(struct ctl *c, const json_t *before)
{
	struct answer ans;
	order(c, &ans);
	/* No answer, or that of an API which ends: the old program may have gone before its last
	 * word was through. */
	bool open = ans.status == 0 || ans.status == 200 || ans.status == 503;
	json_auto_t *now = open ? wait_other(c, before) : NULL;
	bool refused = now == NULL && ans.status != 0 && ans.status != 200;
	if (refused)
		complain(c, "The upgrade is refused: %s", ans.body);
	answer_done(&ans);
	if (refused)
		return;
	if (now == NULL)
		complain(c,
			"The agent did not respond within %d s of the upgrade request; see its log "
			"for the result",
			UP_MS / 1000);
	else if (strcmp(text(now, "upgrade"), "done") != 0)
		complain(c,
			"The new program did not start; pgregent %s runs again (pid %lld), "
			"PostgreSQL was not touched",
			text(now, "version"), (long long)json_path_int(now, "supervisor_pid"));
	else
		printf("Success: %s of cluster %s runs pgregent %s now, before %s (pid %lld)\n",
			text(now, "name"), text(now, "scope"), text(now, "version"),
			text(before, "version"), (long long)json_path_int(now, "supervisor_pid"));
}

/* One of --all: a socket that nobody serves any more belongs to no running agent. */
static void upgrade_if_there(struct ctl *c)
{
	bool reached;
	json_auto_t *before = wait_status(c, &reached);
	if (before != NULL)
		upgrade_from(c, before);
	else if (reached)
		complain(c, "The agent at %s does not respond", c->socket);
}

void cmd_upgrade(struct ctl *c, const struct args *a)
{
	bool reached;
	if (args_has(a, "all")) {
		if (a->word_count > 0)
			fail_usage("--all takes no cluster name.");
		source_each_agent(c, upgrade_if_there);
		return;
	}
	source_socket(c, a->word_count > 0 ? a->words[0] : NULL);
	json_auto_t *before = wait_status(c, &reached);
	if (before == NULL)
		fail("The agent at %s does not respond", c->socket);
	upgrade_from(c, before);
}
