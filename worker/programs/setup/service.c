/* Starts and stops the agent of a node, with systemd or without. pgregent-setup. */
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/child.h"
#include "common/core/fd.h"
#include "common/core/file.h"
#include "common/core/str.h"
#include "worker/programs/setup/setup.h"

#define UNIT_MAX     (LIMIT_NAME + 32)
#define SYSTEMCTL_MS 120000
#define UNIT_STOP_MS 3600000 /* it includes the shutdown checkpoint */

static int run_within(int64_t timeout_ms, struct child *c, struct buf *out)
{
	enum err_code rc = child_run(c, timeout_ms, out, NULL);
	if (rc == ERR_TIMEOUT)
		fprintf(stderr, "pgregent: %s did not finish within %d s\n", c->argv[0],
			(int)(timeout_ms / 1000));
	return (rc == ERR_OK || rc == ERR_STATE) && c->status >= 0 ? c->status
	       : rc == ERR_NOTFOUND				   ? 127
								   : -1;
}

static int systemctl(char *const argv[], int64_t timeout_ms, struct buf *out)
{
	AUTO_ROOT root = root_for(ROOT_MANAGES_SERVICES);
	return run_within(timeout_ms, &(struct child){ .argv = (const char *const *)argv }, out);
}

/* In a session of its own, the program cannot type into root's terminal. */
bool drop_and_detach(const void *unused)
{
	(void)unused;
	return setsid() >= 0 && drop_to_user();
}

int run_as_user(char *const argv[], struct buf *out)
{
	struct child c = { .argv = (const char *const *)argv,
		.prepare = drop_and_detach,
		.death_signal = SIGINT };
	return run_within(WAIT_FOREVER, &c, out);
}

static void name_unit(const struct setup *s, char out[static UNIT_MAX])
{
	const char *form = s->o.witness			     ? "pgregent-witness.service"
			   : str_eq(s->instance, "pgregent") ? "pgregent.service"
							     : "pgregent@%s.service";
	snprintf(out, UNIT_MAX, form, s->instance);
}

/* The installed unit that reads this configuration, if systemd runs. ERR_NOTFOUND: there is none.
 */
static enum err_code find_unit(const struct setup *s, char out[static UNIT_MAX])
{
	AUTO(buf) command = BUF_INIT(16384);
	char wanted[LIMIT_PATH + 2];
	name_unit(s, out);
	snprintf(wanted, sizeof(wanted), " %s ", s->config);
	char *argv[] = { "systemctl", "show", "--property=ExecStart", out, NULL };
	if (!root_has_started_us() || access("/run/systemd/system", F_OK) != 0)
		return ERR_NOTFOUND;
	int status = systemctl(argv, SYSTEMCTL_MS, &command);
	if (status < 0)
		return ERR_TIMEOUT;
	return status == 0 && strstr(buf_str(&command), wanted) != NULL ? ERR_OK : ERR_NOTFOUND;
}

#define DROP_IN_DIR  "/etc/systemd/system/%s.d"
#define DROP_IN_FILE DROP_IN_DIR "/virtual-ip.conf"

/* With this file a virtual IP can be added without a restart of the agent. A unit that asks for a
 * capability which its container lacks would not start. */
static enum err_code grant_capabilities(const struct setup *s, const char *unit, struct err *err)
{
	static const char text[] = "# Written by pgregent. Only pgregent-vip gets these; "
				   "PostgreSQL and scripts do not.\n"
				   "[Service]\nAmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW\n";
	char dir[UNIT_MAX + 32], path[UNIT_MAX + 64];
	if (s->o.witness || prctl(PR_CAPBSET_READ, CAP_NET_ADMIN, 0, 0, 0) != 1 ||
		prctl(PR_CAPBSET_READ, CAP_NET_RAW, 0, 0, 0) != 1)
		return ERR_OK;
	snprintf(dir, sizeof(dir), DROP_IN_DIR, unit);
	snprintf(path, sizeof(path), DROP_IN_FILE, unit);
	AUTO_ROOT root = root_for(ROOT_MANAGES_SERVICES);
	if (access(path, F_OK) == 0)
		return ERR_OK;
	if (file_make_dir(dir, 0755, err) != ERR_OK)
		return err->code;
	return file_write(path, text, strlen(text), (struct file_options){ .mode = 0644 }, err);
}

/* systemctl does not sync the links that enable a unit, so a power cut could undo its work. */
static enum err_code sync_units(struct err *err)
{
	AUTO_ROOT root = root_for(ROOT_MANAGES_SERVICES);
	AUTO_FD dir = open("/etc/systemd/system", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return dir < 0 || syncfs(dir) == 0
		       ? ERR_OK
		       : err_set(err, ERR_SYS, errno, "could not sync /etc/systemd/system");
}

bool service_is_used(const struct setup *s)
{
	char unit[UNIT_MAX];
	return !s->o.foreground && str_eq(s->user, "postgres") && find_unit(s, unit) == ERR_OK;
}

int64_t service_pid(const struct setup *s)
{
	AUTO(buf) text = BUF_INIT(64);
	char unit[UNIT_MAX];
	name_unit(s, unit);
	char *argv[] = { "systemctl", "show", "--value", "--property=MainPID", unit, NULL };
	return systemctl(argv, SYSTEMCTL_MS, &text) == 0 ? strtoll(buf_str(&text), NULL, 10) : 0;
}

bool unit_is_active(const char *unit)
{
	char *argv[] = { "systemctl", "--quiet", "is-active", (char *)unit, NULL };
	return systemctl(argv, SYSTEMCTL_MS, NULL) == 0;
}

enum err_code unit_turn_off(const char *unit, struct err *err)
{
	char *argv[] = { "systemctl", "--quiet", "disable", "--now", (char *)unit, NULL };
	if (systemctl(argv, SYSTEMCTL_MS, NULL) == 0)
		return ERR_OK;
	return err_set(err, ERR_STATE, 0,
		"could not stop %s: run systemctl disable --now %s, and repeat this command", unit,
		unit);
}

enum err_code service_start(const struct setup *s, bool *out_runs, struct err *err)
{
	char unit[UNIT_MAX];
	*out_runs = node_store_pid(s) != 0;
	/* The units run as postgres. */
	if (*out_runs || s->o.foreground || s->o.no_start || !str_eq(s->user, "postgres"))
		return ERR_OK;
	enum err_code found = find_unit(s, unit);
	if (found == ERR_NOTFOUND)
		return ERR_OK;
	if (found == ERR_OK && grant_capabilities(s, unit, err) != ERR_OK)
		return err->code;
	/* Enabling also reloads the unit. Its own start has no time limit, so it is not waited for.
	 */
	char *enable[] = { "systemctl", "--quiet", "enable", unit, NULL };
	char *start[] = { "systemctl", "--no-block", "start", unit, NULL };
	if (found != ERR_OK || systemctl(enable, SYSTEMCTL_MS, NULL) != 0 ||
		systemctl(start, SYSTEMCTL_MS, NULL) != 0)
		return err_set(err, ERR_STATE, 0,
			"could not start %s: see journalctl -u %s, and repeat this command", unit,
			unit);
	printf("Started %s; its log: journalctl -u %s\n", unit, unit);
	*out_runs = true;
	return sync_units(err);
}

enum err_code service_foreground(struct setup *s, struct err *err)
{
	char *argv[6] = { s->program };
	unsigned count = 1;
	if (s->o.witness)
		argv[count++] = "--witness";
	if (root_has_started_us() && !str_eq(s->user, "postgres")) {
		argv[count++] = "--user";
		argv[count++] = s->user;
	}
	argv[count++] = s->config;
	printf(s->o.no_start ? "Start the agent with: pgregent"
			     : "The agent runs here until Ctrl-C. To start it again: pgregent");
	for (unsigned i = 1; i < count; i++)
		printf(" %s", argv[i]);
	printf("\n");
	if (s->o.no_start)
		return ERR_OK;
	/* The log of a container is what its first process prints, also on a terminal. */
	bool on_terminal = isatty(STDERR_FILENO) && getpid() != 1;
	char log[LIMIT_PATH + 16];
	snprintf(log, sizeof(log), "%s/agent.log", s->state_dir);
	if (on_terminal)
		printf("Its errors appear here, and its whole log is in %s.\n"
		       "In another terminal, pgregentctl status shows when PostgreSQL is ready.\n",
			log);
	fflush(stdout);
	alive_say(0);
	if (on_terminal && terminal_log_start(log, err) != ERR_OK)
		return err->code;
	signal(SIGPIPE, SIG_DFL);
	AUTO_ROOT root = root_for(ROOT_STARTS_AGENT);
	execvp(s->program, argv);
	return err_set(err, ERR_SYS, errno, "could not execute %s", s->program);
}

enum err_code service_disable(const struct setup *s, struct err *err)
{
	char unit[UNIT_MAX];
	char *argv[] = { "systemctl", "--quiet", "disable", "--now", unit, NULL };
	char path[UNIT_MAX + 64];
	enum err_code found = find_unit(s, unit);
	/* An agent with another configuration would pass the capabilities on to PostgreSQL. */
	snprintf(path, sizeof(path), DROP_IN_FILE, unit);
	AUTO_ROOT root = root_for(ROOT_MANAGES_SERVICES);
	if (found == ERR_OK && unlink(path) < 0 && errno != ENOENT)
		fprintf(stderr, "Warning: could not remove %s: %s\n", path, strerror(errno));
	if (found == ERR_NOTFOUND)
		return ERR_OK;
	if (found == ERR_OK && systemctl(argv, UNIT_STOP_MS, NULL) == 0)
		return sync_units(err);
	return err_set(err, ERR_STATE, 0,
		"could not disable the service: run systemctl disable --now %s", unit);
}
