/* pgregent-worker: talks to the store, to PostgreSQL, to peers; decides; asks the supervisor for
 * process actions and pgregent-files for file actions. Must not fork, touch the data
 * directory, or block. */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "common/config/access/rules_trial.h"
#include "common/config/agent_user.h"
#include "common/config/load/env.h"
#include "common/core/log.h"
#include "common/core/signals.h"
#include "common/core/str.h"
#include "worker/oneshot/check_start.h"
#include "worker/oneshot/check_subscription.h"
#include "worker/oneshot/deliver.h"
#include "worker/oneshot/oneshot.h"
#include "worker/store/keeper.h"
#include "worker/worker.h"

#define SCRIPT_ENV_MAX 24576

static struct worker worker; /* the process struct */

static void on_pg_change(struct pgctx *p, void *arg)
{
	struct worker *w = arg;
	(void)p;
	/* Role and state at once: who asks for them must not hear the old ones while the turn of
	 * the loop goes on. */
	publish_scalars(&w->publish);
	stale_page(&w->g);
	stale_member(&w->g);
	config_pg_changed(&w->config);
}

static void on_stale(bool page, bool member, void *arg)
{
	struct worker *w = arg;
	if (page)
		publish_page(&w->publish);
	if (member && !postponed_member_key(w))
		publish_member(&w->publish);
}

static void job_environment(struct worker *w)
{
	/* What an ordinary login of this user has; nothing of ours: jobs run scripts of the
	 * user, and our environment may hold passwords. */
	static const char *const keep[] = { "PATH", "HOME", "USER", "LOGNAME", "SHELL", "LANG",
		"LC_ALL", "LC_CTYPE", "LC_COLLATE", "LC_MESSAGES", "LC_MONETARY", "LC_NUMERIC",
		"LC_TIME", "TZ", "TMPDIR", "PGTZ", "PG_OOM_ADJUST_FILE", "PG_OOM_ADJUST_VALUE",
		"LD_LIBRARY_PATH", "SSL_CERT_FILE", "KRB5_CONFIG", "KRB5_KTNAME" };
	static const char *list[ARRAY_LEN(keep) + 1];
	unsigned n = 0;
	for (unsigned i = 0; i < ARRAY_LEN(keep); i++) {
		size_t len = strlen(keep[i]);
		for (char **e = environ; *e != NULL; e++) {
			if (strncmp(*e, keep[i], len) == 0 && (*e)[len] == '=') {
				list[n++] = *e;
				break;
			}
		}
	}
	w->server.host.job_env = list;
}

/* What scripts find in their environment: callbacks in a pod ask Kubernetes with KUBERNETES_*, and
 * PATRONI_* that set nothing of ours are the user's own. Our settings, and with them our passwords,
 * are not passed on. Bounded, since a job's arguments share one message with it. */
static enum err_code script_environment(struct worker *w, struct err *err)
{
	unsigned count = 0, n = 0;
	size_t bytes = 0;
	while (environ[count] != NULL)
		count++;
	const char **list = calloc(count + 1, sizeof(*list));
	if (list == NULL)
		return err_set(err, ERR_NOMEM, 0, "environment of scripts");
	for (unsigned i = 0; i < count; i++) {
		const char *entry = environ[i];
		if (!str_starts(entry, "KUBERNETES_") &&
			(!str_starts(entry, "PATRONI_") || env_is_setting(entry)))
			continue;
		size_t size = strlen(entry) + 1;
		if (bytes + size > SCRIPT_ENV_MAX) {
			log_warning("environment variable %.*s is not passed to scripts: PATRONI_* "
				    "and KUBERNETES_* exceed %d bytes",
				(int)strcspn(entry, "="), entry, SCRIPT_ENV_MAX);
			continue;
		}
		bytes += size;
		list[n++] = entry;
	}
	w->server.host.script_env = list; /* for the life of the process, as what it points to */
	return ERR_OK;
}

static void on_signal(struct loop *l, int fd, short revents, void *arg)
{
	(void)l;
	(void)revents;
	struct worker *w = arg;
	struct signalfd_siginfo info;
	while (read(fd, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
		/* Without a supervisor the worker is a witness of the dead-man's end
		 * (base/link.c). */
		if (supervised_alive(&w->g.link.sup))
			_exit(0);
	}
}

static enum err_code open_signals(struct worker *w, struct err *err)
{
	static const int taken[] = { SIGTERM, SIGINT, 0 };
	return signals_listen(&w->g.loop, taken, on_signal, w, err);
}

static enum err_code run(struct worker *w, const char *config, struct err *err)
{
	enum err_code rc;
	log_open("", 2, LOG_INFO);
	loop_init(&w->g.loop);
	w->g.loop.after_turn = after_events_run;
	w->g.loop.after_arg = w;
	w->g.stale.publish = on_stale;
	w->g.stale.arg = w;
	turn_init(w);
	inbox_open(w);
	if ((rc = open_signals(w, err)) != ERR_OK ||
		(rc = link_hello(&w->g, &inbox_events, w, err)) != ERR_OK)
		return rc;
	if ((rc = http_new(&w->g.http, &w->g.loop, err)) != ERR_OK ||
		(rc = server_init(&w->server, err)) != ERR_OK ||
		(rc = script_environment(w, err)) != ERR_OK)
		return rc;
	job_environment(w);
	host_hello(&w->server.host, &w->g.welcome, w->g.link.sup.fd);
	w->server.pg.on_change = on_pg_change;
	w->server.pg.on_change_arg = w;
	requests_init(&w->requests);
	if ((rc = config_start(&w->config, config, err)) != ERR_OK ||
		(rc = publish_start(&w->publish, err)) != ERR_OK)
		return rc;
	if ((rc = link_start(&w->g, err)) != ERR_OK || (rc = store_start(&w->store, err)) != ERR_OK)
		return rc;
	if ((rc = inbox_open_citus(w, err)) != ERR_OK)
		return rc;
	keeper_start(&w->store);
	logfile_apply(&w->config);
	log_info("pgregent-worker " PGREGENT_VERSION
		 " incarnation=%llu scope=%s name=%s ttl=%lld loop_wait=%lld",
		(unsigned long long)w->g.welcome.incarnation, w->g.welcome.scope, w->g.welcome.name,
		(long long)w->g.set.ttl_ms / 1000, (long long)w->g.set.loop_wait_ms / 1000);
	explain_start(&w->explain);
	return loop_run(&w->g.loop, err);
}

/* -1: this is the daemon. */
static int one_shot(const struct options *o)
{
	switch (o->mode) {
	case MODE_RUN: return -1;
	case MODE_LAUNCH: return oneshot_launch(o->config);
	case MODE_VALIDATE: return oneshot_validate(o);
	case MODE_EXPLAIN: return oneshot_explain(o);
	case MODE_GENERATE_SAMPLE:
	case MODE_GENERATE: return oneshot_generate(o);
	case MODE_VERSION:
		return printf(o->json ? "{\"pgregent\": \"%s\"}\n" : "pgregent %s\n",
			       PGREGENT_VERSION) < 0;
	case MODE_HELP: return fputs(options_usage, stdout) < 0;
	}
	return 2;
}

int main(int argc, char **argv)
{
	struct err err = ERR_INIT;
	struct options options;
	/* The supervisor starts a worker as the agent's user, so this concerns the other modes. */
	(void)agent_user_enter();
	if (argc == 2 && str_eq(argv[1], DELIVER_OPTION))
		return (int)oneshot_deliver();
	if (argc == 2 && str_eq(argv[1], CHECK_SUBSCRIPTION_OPTION))
		return oneshot_check_subscription();
	if (argc == 2 && str_eq(argv[1], CHECK_START_OPTION))
		return oneshot_check_start();
	if (argc == 2 + RULES_TRIAL_ARGS && str_eq(argv[1], RULES_TRIAL_OPTION))
		return rules_trial_main(argv + 2);
	if (options_parse(&options, argc, argv, &err) != ERR_OK) {
		fprintf(stderr, "%.*s\npgregent: error: %s; see pgregent --help\n",
			(int)(strstr(options_usage, "\n\n") - options_usage), options_usage,
			err.text);
		return 2;
	}
	int status = one_shot(&options);
	if (status >= 0)
		return status;
	if (run(&worker, options.config, &err) != ERR_OK) {
		log_fatal("%s", err.text);
		/* A later worker knows that the configuration works: it lacks memory, or
		 * descriptors, and the next one may have them. PostgreSQL runs, and is not to end
		 * for that. */
		if (worker.g.welcome.incarnation != 1 || worker.g.welcome.in_handover)
			return 1;
		/* A configuration that cannot work is the end of the agent, not a reason to try
		 * again for ever. */
		struct msg_shutdown_done m = { .leave_postgres = 1, .exit_code = 1 };
		link_send(&worker.g, MSG_SHUTDOWN_DONE, 0, &m, NULL, 0, NULL, 0);
		return 1;
	}
	return worker.exit_code;
}
