/* init waits until its service has made the cluster, so that a script's next command works. The
 * verdict is that of pgregentctl status. pgregent-setup. */
#include <fcntl.h>
#include <stdio.h>

#include "common/core/child.h"
#include "common/ext/json.h"
#include "worker/programs/setup/setup.h"

#define PRIMARY_MS 300000
#define CLIENTS_MS 30000 /* for the pooler and the virtual IP, once the primary runs */
#define STATUS_MS  30000
#define STATUS_MAX (4 * 1024 * 1024)
#define POLL_MS	   500

/* NULL: there is no status yet. The exit status is only its level. */
static json_t *read_status(const struct setup *s)
{
	AUTO(buf) text = BUF_INIT(STATUS_MAX);
	AUTO_FD quiet = open("/dev/null", O_WRONLY | O_CLOEXEC);
	char program[LIMIT_PATH + 4];
	snprintf(program, sizeof(program), "%sctl", s->program);
	const char *argv[] = { program, "-c", s->config, "status", "--format", "json", NULL };
	struct child c = {
		.argv = argv, .errors = quiet > 0 ? quiet : 0, .prepare = drop_and_detach
	};
	enum err_code rc = child_run(&c, STATUS_MS, &text, NULL);
	return rc == ERR_OK || rc == ERR_STATE ? json_loads(buf_str(&text), 0, NULL) : NULL;
}

static bool any_member(const json_t *status, const char *path)
{
	const json_t *members = json_object_get(status, "members");
	for (size_t i = 0; i < json_array_size(members); i++) {
		if (json_is_true(json_path(json_array_get(members, i), path)))
			return true;
	}
	return false;
}

static bool has_primary(const struct setup *s)
{
	json_auto_t *status = read_status(s);
	return json_path_str(status, "leader") != NULL && any_member(status, "accepts_writes");
}

static bool serves_clients(const struct setup *s)
{
	json_auto_t *status = read_status(s);
	return json_is_true(json_path(status, "health.writes.ok")) &&
	       (json_object_get(s->tree, "vip") == NULL || any_member(status, "vip.held"));
}

/* A restore, and the base backup of a second site, can take hours. */
bool first_start_is_short(const struct setup *s)
{
	return json_path(s->tree, "backup.bootstrap_from") == NULL &&
	       json_path(s->tree, "bootstrap.dcs.standby_cluster") == NULL;
}

enum err_code first_start_await(const struct setup *s, struct err *err)
{
	alive_say(0); /* Each step has a timeout of its own. */
	int64_t agent = service_pid(s);
	printf("Waiting up to %d min until the cluster accepts writes.\n", PRIMARY_MS / 60000);
	fflush(stdout);
	for (struct wait w = wait_begin(PRIMARY_MS, POLL_MS); !has_primary(s);) {
		if (service_pid(s) != agent || (agent == 0 && node_store_pid(s) == 0))
			return err_set(err, ERR_STATE, 0,
				"the agent has exited before PostgreSQL accepted writes: correct what journalctl -u 'pgregent*' shows, and repeat this command");
		if (!wait_more(&w))
			return err_set(err, ERR_TIMEOUT, 0,
				"PostgreSQL accepts no writes after %d min, and the agent keeps trying: see pgregentctl why, and repeat this command",
				PRIMARY_MS / 60000);
	}
	for (struct wait w = wait_begin(CLIENTS_MS, POLL_MS); !serves_clients(s);) {
		if (!wait_more(&w)) {
			fprintf(stderr,
				"Warning: PostgreSQL runs, but not all clients can write after %d s: see pgregentctl why\n",
				CLIENTS_MS / 1000);
			break;
		}
	}
	return ERR_OK;
}
