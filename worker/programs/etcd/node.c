/* The steps of a node: configuration, certificates, etcd with data, without data, with a majority
 * or not. pgregent-store process. See node.h. */
#include "worker/programs/etcd/node.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/config/load/managed.h"
#include "common/config/sections/citus.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/runfile.h"
#include "common/core/signals.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"
#include "worker/programs/etcd/state_files.h"
#include "worker/programs/etcd/certificates.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/secrets.h"
#include "worker/programs/etcd/managed/site.h"

#define STEP_MS		 1000
#define REST_MS		 10000
#define SNAPSHOT_MS	 20000 /* an etcd whose log has a single entry never saves one */
#define SNAPSHOT_POLL_MS 100
#define END_MS		 2500 /* for etcd to end in order; the supervisor gives us 3 s */

void node_says(struct node *n, enum log_level level, const char *fmt, ...)
{
	char text[sizeof(n->said)];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	if (strcmp(text, n->said) != 0)
		log_line(level, "%s", text);
	memcpy(n->said, text, sizeof(n->said));
}

/* ---- configuration ---- */

/* Which key says that the PostgreSQL of this node leads. */
static void read_member(const json_t *tree, struct node *n)
{
	const char *name = json_path_str(tree, "name"), *space = json_path_str(tree, "namespace"),
		   *scope = json_path_str(tree, "scope");
	struct dcs_config cfg = { .citus_group = citus_group_of(tree) };
	struct err err = ERR_INIT;
	bool known = scope != NULL && str_copy(cfg.scope, sizeof(cfg.scope), scope) &&
		     str_copy(cfg.namespace_, sizeof(cfg.namespace_),
			     space != NULL ? space : DEFAULT_NAMESPACE) &&
		     dcs_prefix(&cfg, n->prefix, sizeof(n->prefix), &err) == ERR_OK &&
		     str_format(n->leader_key, sizeof(n->leader_key), "%sleader", n->prefix) &&
		     json_path_str(tree, "postgresql.data_dir") != NULL && name != NULL;
	if (!known || !str_copy(n->name, sizeof(n->name), name))
		n->name[0] = '\0';
}

static enum err_code take_tree(struct node *n, const json_t *tree, struct raft_settings *out,
	char scope[static LIMIT_NAME], struct err *err)
{
	const char *s = json_path_str(tree, "scope");
	const json_t *section = json_object_get(tree, "raft");
	read_member(tree, n);
	if (str_eq_nocase(json_path_str(tree, "log.level"), "DEBUG"))
		log_set_level(LOG_DEBUG);
	if (s == NULL || !str_copy(scope, LIMIT_NAME, s))
		return err_set(err, ERR_INVAL, 0, "scope is not defined.");
	if (!json_is_object(section))
		return err_set(err, ERR_INVAL, 0, "there is no section raft");
	return raft_read(out, section, err);
}

static enum err_code read_config(
	struct node *n, struct raft_settings *out, char scope[static LIMIT_NAME], struct err *err)
{
	struct local_config c;
	struct err why = ERR_INIT;
	enum err_code rc = local_load(&c, n->config, err);
	if (rc == ERR_OK) {
		local_fit(&c, NULL);
		rc = managed_check_names(c.tree, err);
	}
	if (rc == ERR_OK)
		rc = take_tree(n, c.tree, out, scope, err);
	/* As the worker does it: a typo that waits in the file, or another store there, is for the
	 * next start of the agent, and must not cost a vote before. */
	if (rc != ERR_OK && n->run_dir != NULL && local_restore(&c, n->run_dir, &why) == ERR_OK &&
		take_tree(n, c.tree, out, scope, &why) == ERR_OK) {
		log_error("%s; keeping the current configuration", err->text);
		rc = ERR_OK;
	}
	local_done(&c);
	return rc;
}

enum err_code node_read(struct node *n, struct err *err)
{
	return read_config(n, &n->set, n->scope, err);
}

static void say_what_it_is(const struct node *n)
{
	if (access(n->set.journal, F_OK) == 0)
		log_warning(
			"%s belongs to Patroni's own raft, which uses another protocol: its members cannot join the embedded etcd, and its keys are not migrated. "
			"See docs/by-hand/migrate.md",
			n->set.journal);
	if (n->set.managed)
		return;
	if (n->set.self.text[0] == '\0')
		log_info(
			"no raft.self_addr: this node runs no etcd member and connects to its partners");
	else if (n->set.partner_count == 0)
		log_warning(
			"the embedded etcd has only one member: the DCS is lost if this machine fails");
	else if (n->set.partner_count == 1)
		log_warning(
			"two nodes alone cannot fail over: when one is down, the other has no majority. "
			"Run a third voting etcd member on any small machine: pgregent --witness CONFIG");
}

static const char other_node[] =
	"scope, raft.self_addr, bind_addr and data_dir are read at the start of the agent only";

static bool is_same_node(const struct node *n, const struct raft_settings *s, const char *scope)
{
	return strcmp(n->set.self.text, s->self.text) == 0 &&
	       strcmp(n->set.bind.text, s->bind.text) == 0 && strcmp(n->set.dir, s->dir) == 0 &&
	       strcmp(n->scope, scope) == 0 && n->set.managed == s->managed;
}

/* Partners are taken over as they are; etcd starts anew when its password has changed. */
static void reload(struct node *n)
{
	struct raft_settings next;
	char scope[LIMIT_NAME];
	struct err err = ERR_INIT;
	bool changed = false;
	n->reload = false;
	if (read_config(n, &next, scope, &err) != ERR_OK) {
		log_error("%s: keeping the current configuration", err.text);
		return;
	}
	if (!is_same_node(n, &next, scope)) {
		log_error("%s", other_node);
		return;
	}
	/* Whatever is in force: after an upgrade or a full disk the files may be of another
	 * password than it. */
	if (n->managed != NULL) {
		managed_reloaded(n);
	} else if (identity_write(&next, n->scope, &changed, &err) != ERR_OK) {
		log_error("%s: not reloaded", err.text);
		return;
	}
	if (!changed && memcmp(&next, &n->set, sizeof(next)) == 0)
		return;
	n->set = next;
	partners_forget(n);
	log_info("reloaded%s", changed ? ", with another password" : "");
	greeter_close(n);
	if (changed && n->etcd.pid != 0) {
		n->wanted_end = true;
		etcd_stop(&n->etcd, SIGTERM);
	}
	n->care_ms = 0;
}

/* ---- processes ---- */

static void reap(struct node *n)
{
	int status;
	pid_t pid;
	n->reap = false;
	while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
		if (pid == n->etcd.pid) {
			etcd_ended(&n->etcd, status, n->wanted_end);
			n->wanted_end = false;
			n->care_ms = 0;
			if (n->managed != NULL)
				managed_hurry(n);
		} else if (!greeter_reaped(n, pid) && !admission_reaped(n, pid) &&
			   !site_reaped(n, pid, status)) {
			log_debug("reaped an orphaned process pid=%d", pid);
		}
	}
}

/* etcd runs again within a moment, so the worker's requests hardly ever notice an exit. */
static void tell_exits(struct node *n)
{
	struct err err = ERR_INIT;
	const struct etcd *e = &n->etcd;
	char reason[sizeof(e->reason)];
	int64_t at_ms = e->exits > 0 ? e->exited_ms : 0;
	if (n->run_dir == NULL || at_ms == n->told_exit_ms)
		return;
	n->told_exit_ms = at_ms;
	memcpy(reason, e->reason, sizeof(reason));
	utf8_repair(reason, '?');
	json_auto_t *doc = json_pack("{s:I,s:I,s:s}", EXITS_FIELD_COUNT, (json_int_t)e->exits,
		EXITS_FIELD_AT_MS, (json_int_t)at_ms, EXITS_FIELD_REASON, reason);
	AUTO_FREE char *text = doc != NULL ? json_compact(doc) : NULL;
	if (text != NULL &&
		runfile_write(n->run_dir, RAFT_EXITS_FILE, text, strlen(text), &err) != ERR_OK)
		log_warning("could not report the exit of etcd: %s", err.text);
}

static void on_signal(struct loop *l, int fd, short revents, void *arg)
{
	struct node *n = arg;
	struct signalfd_siginfo info;
	(void)l;
	(void)revents;
	while (read(fd, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
		n->stop |= info.ssi_signo == SIGTERM || info.ssi_signo == SIGINT;
		n->reload |= info.ssi_signo == SIGHUP;
		n->reap |= info.ssi_signo == SIGCHLD;
		n->renew |= info.ssi_signo == SIGUSR2;
	}
}

static enum err_code open_signals(struct node *n, struct err *err)
{
	static const int taken[] = { SIGTERM, SIGINT, SIGHUP, SIGCHLD, SIGUSR1, SIGUSR2, 0 };
	return signals_listen(&n->loop, taken, on_signal, n, err);
}

/* ---- an upgrade: the new program goes on with the etcd of the old one ---- */

#define ADOPT "PGREGENT_STORE_ADOPT" /* pid and descriptor */

/* The next program reads the configuration anew. With one that is refused it would end, and etcd
 * with it; with another self_addr it would care for an etcd that is not there. */
static bool may_renew(struct node *n)
{
	struct raft_settings next;
	char scope[LIMIT_NAME];
	struct err err = ERR_INIT;
	if (read_config(n, &next, scope, &err) != ERR_OK)
		log_error("%s: continuing with the program from before the upgrade", err.text);
	else if (!is_same_node(n, &next, scope))
		log_error("%s: continuing with the program from before the upgrade", other_node);
	else
		return true;
	return false;
}

static void renew(struct node *n)
{
	char path[LIMIT_PATH], text[40];
	static const char deleted[] = " (deleted)";
	n->renew = false;
	if (!may_renew(n))
		return;
	ssize_t len = readlink("/proc/self/exe", path, sizeof(path) - 1);
	path[len > 0 ? len : 0] = '\0';
	if (str_ends(path, deleted))
		path[strlen(path) - strlen(deleted)] = '\0';
	if (n->etcd.pid != 0 && n->etcd.out_fd >= 0 &&
		str_format(text, sizeof(text), "%d %d", n->etcd.pid, n->etcd.out_fd) &&
		setenv(ADOPT, text, 1) == 0 && fcntl(n->etcd.out_fd, F_SETFD, 0) < 0)
		return;
	log_info("executing %s", path);
	execv(path, n->argv);
	log_error("%s: %s", path, strerror(errno));
	unsetenv(ADOPT);
}

static enum err_code adopt(struct node *n, struct err *err)
{
	int pid = 0, fd = -1;
	const char *text = getenv(ADOPT);
	if (text == NULL || sscanf(text, "%d %d", &pid, &fd) != 2)
		return ERR_OK;
	unsetenv(ADOPT);
	return etcd_adopt(&n->etcd, pid, fd, err);
}

/* ---- steps ---- */

/* --force-new-cluster drops the log entries that etcd has not recorded as committed, although its
 * database may have them already. A member that joined later and replayed that log would have other
 * revisions, and so other results of each compare-and-swap. If the log begins at a snapshot, a new
 * member gets a copy of the database instead. etcd saves a snapshot without a majority too. */
static bool recovery_waits_for_snapshot(struct node *n)
{
	int64_t now_ms = clock_boot_ms();
	if (!recovery_is_due(n) || files_have_snapshot(&n->set))
		return false;
	if (n->snapshot_until_ms == 0)
		n->snapshot_until_ms = now_ms + SNAPSHOT_MS;
	return now_ms < n->snapshot_until_ms;
}

static enum etcd_begin begin_with_data(struct node *n)
{
	if (recovery_waits_for_snapshot(n))
		return ETCD_SNAPSHOTS;
	n->snapshot_until_ms = 0;
	if (!recovery_is_due(n))
		return ETCD_GOES_ON;
	log_warning(
		"recovering the embedded etcd from this node's data, without its other members; they rejoin automatically");
	if (!files_have_snapshot(&n->set))
		log_warning(
			"etcd has saved no snapshot within %d s: when the other members have rejoined, compare their revisions as docs/reference/embedded-etcd.md describes",
			SNAPSHOT_MS / 1000);
	return ETCD_ALONE;
}

static void start_with_data(struct node *n)
{
	struct err err = ERR_INIT;
	AUTO(buf) members = BUF_INIT(16384);
	enum etcd_begin begin = begin_with_data(n);
	n->alone = begin == ETCD_ALONE;
	greeter_close(n);
	etcd_all_members(&n->set, &members);
	if (n->managed != NULL)
		managed_etcd_starts(n);
	if (etcd_start(&n->etcd, &n->set, n->scope, begin, buf_str(&members), &err) == ERR_OK)
		return;
	node_waits(n, "%s", err.text);
	n->etcd.next_start_ms = clock_boot_ms() + STEP_MS;
}

/* Taken out by the others, as the configuration wants it or because its data seemed lost. Nothing
 * is in them that the others do not have. */
static void leave_old_data(struct node *n)
{
	struct err err = ERR_INIT;
	log_warning(
		"the other nodes have removed this node from the etcd cluster: renaming its old data directory");
	if (files_put_aside(&n->set, &err) != ERR_OK)
		node_waits(n, "%s", err.text);
	else
		n->etcd.removed = false;
	n->etcd.next_start_ms = clock_boot_ms() + STEP_MS;
}

static void step(struct node *n)
{
	if (n->reap)
		reap(n);
	tell_exits(n);
	if (n->reload)
		reload(n);
	if (n->renew)
		renew(n);
	if (n->set.self.text[0] == '\0')
		return;
	if (!recovery_decide(n)) {
		n->etcd.next_start_ms = n->care_ms = clock_boot_ms() + STEP_MS;
		if (n->managed != NULL)
			n->managed->next_ms = n->care_ms;
		return;
	}
	if (n->managed != NULL)
		managed_step(n);
	if (n->left)
		return;
	if (n->etcd.pid != 0) {
		if (n->snapshot_until_ms != 0 && recovery_waits_for_snapshot(n)) {
			n->care_ms = clock_boot_ms() + SNAPSHOT_POLL_MS;
			return;
		}
		if (recovery_is_due(n) && !n->wanted_end && !n->alone) {
			n->wanted_end = n->alone = true;
			etcd_stop(&n->etcd, SIGKILL);
			return;
		}
		if (n->managed == NULL || !n->wanted_end)
			care_step(n);
		return;
	}
	if (clock_boot_ms() < n->etcd.next_start_ms)
		return;
	struct err err = ERR_INIT;
	bool has_data;
	if (n->etcd.removed)
		leave_old_data(n);
	else if (etcd_has_data(&n->set, &has_data, &err) != ERR_OK)
		node_waits(n,
			"%s: this node remains a voting member, and etcd starts when it can be read",
			err.text);
	else if (has_data)
		start_with_data(n);
	else if (n->managed == NULL)
		forming_step(n);
}

static void end(struct node *n)
{
	struct err err = ERR_INIT;
	int64_t until_ms = clock_boot_ms() + END_MS;
	n->wanted_end = true;
	greeter_close(n);
	etcd_stop(&n->etcd, SIGTERM);
	while (n->etcd.pid != 0) {
		if (clock_boot_ms() >= until_ms)
			etcd_stop(&n->etcd, SIGKILL);
		if (loop_turn(&n->loop, 100, &err) != ERR_OK)
			return;
		reap(n);
	}
}

static int wait_ms(const struct node *n)
{
	if (n->reap || n->reload || n->renew || n->stop)
		return 0;
	if (n->set.self.text[0] == '\0')
		return -1;
	int64_t now_ms = clock_boot_ms();
	int64_t at_ms = n->etcd.pid != 0 ? n->care_ms : n->etcd.next_start_ms;
	if (n->managed != NULL && n->wanted_end && n->etcd.pid != 0)
		at_ms = now_ms + STEP_MS;
	int64_t left = at_ms > now_ms ? at_ms - now_ms : 0;
	/* Without etcd, the partners are asked once a second. */
	if (n->etcd.pid == 0 && left == 0)
		left = STEP_MS;
	if (n->managed != NULL && n->managed->next_ms - now_ms < left)
		left = n->managed->next_ms > now_ms ? n->managed->next_ms - now_ms : 0;
	return (int)(left < REST_MS ? left : REST_MS);
}

static bool name_process(struct node *n)
{
	unsigned long long number;
	return getrandom(&number, sizeof(number), 0) == (ssize_t)sizeof(number) &&
	       str_format(n->id, sizeof(n->id), "%016llx", number);
}

/* Before anything is written there. Whoever started this process starts it again. Data that cannot
 * be read are data, and told of later. */
static enum err_code need_disk(const struct raft_settings *s, struct err *err)
{
	struct err unread = ERR_INIT;
	bool has_data = false;
	if (s->self.text[0] == '\0' || etcd_has_data(s, &has_data, &unread) != ERR_OK || has_data)
		return ERR_OK;
	return files_mounted(s, "/etc/fstab", "/proc/self/mounts", err);
}

/* A failure must not keep the agent of a removed node running. */
static enum err_code delete_secrets(const struct node *n)
{
	struct err err = ERR_INIT;
	if (secrets_delete(&n->set, n->config, n->run_dir, &err) != ERR_OK)
		log_error("could not delete the secrets of this removed node: %s", err.text);
	return ERR_OK;
}

enum err_code node_run(struct node *n, struct err *err)
{
	bool changed = false;
	alive_say(ALIVE_S);
	loop_init(&n->loop);
	etcd_init(&n->etcd, &n->loop);
	n->greeter.fd = -1;
	enum err_code rc =
		name_process(n) ? node_read(n, err) : err_set(err, ERR_SYS, errno, "getrandom");
	if (rc == ERR_OK)
		rc = need_disk(&n->set, err);
	/* After an upgrade they are there, and are in use. */
	if (rc == ERR_OK && n->set.managed)
		rc = managed_open(n, err);
	else if (rc == ERR_OK && getenv(ADOPT) == NULL)
		rc = identity_write(&n->set, n->scope, &changed, err);
	if (n->left)
		return delete_secrets(n); /* It may have been killed before that. */
	/* Clients without a vote have nothing but certificates there, and may share them. */
	if (rc == ERR_OK && n->set.self.text[0] != '\0')
		rc = files_lock(&n->set, err);
	if (rc == ERR_OK && n->set.self.text[0] != '\0')
		rc = etcd_find(&n->etcd, err);
	if (rc == ERR_OK)
		rc = open_signals(n, err);
	if (rc == ERR_OK)
		rc = adopt(n, err);
	if (rc == ERR_OK)
		rc = http_new(&n->http, &n->loop, err);
	if (rc != ERR_OK)
		return rc;
	say_what_it_is(n);
	while (!n->stop) {
		step(n);
		events_keep(n);
		int wait = wait_ms(n);
		alive_say(wait >= 0 ? ALIVE_S : 0);
		if (loop_turn(&n->loop, wait, err) != ERR_OK)
			return err->code;
	}
	end(n);
	events_keep(n);
	return n->left ? delete_secrets(n) : ERR_OK;
}
