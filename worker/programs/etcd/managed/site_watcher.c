/* Asks the nodes of the other site for their reports, in rounds (site_reports.h). A child of
 * pgregent-store, whose own rounds wait for the DCS, and must not delay a promotion. */
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "common/model/site_files.h"
#include "common/status/site_json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/etcd/managed/site.h"
#include "worker/programs/etcd/managed/site_reports.h"

#define ROUND_MS     5000 /* from one round to the next, and the time that a node has to respond */
#define LOOK_MS	     200  /* between two reads of the worker's file */
#define BUSY_LOOK_MS 20	  /* the same while the worker waits */
#define RETRY_MS     500
#define SAVE_MS	     60000
#define FD_MAX	     1024

enum asked { ASKED_CURRENT = 0, ASKED_IN_VAIN }; /* exit status of the child that asks a node */

struct watcher {
	struct node *n;
	json_t *registry;
	pid_t askers[REGISTRY_NODES_MAX]; /* 0 = none */
	int64_t began_ms, save_ms;
	int64_t saved_rank;	/* of the other site */
	int64_t asked_ms, rank; /* as in the worker's file when the round began */
	bool answer_due;	/* the worker waits for the end of this round */
};

/* ---- one node, in a child of the watcher ---- */

/* A report is current if its node can read its DCS. Another one may miss a promotion. */
static enum asked ask_node(const struct watcher *w, const json_t *node)
{
	AUTO(buf) crt = BUF_INIT(PRIVATE_FILE_MAX);
	AUTO(buf) key = BUF_INIT(PRIVATE_FILE_MAX);
	struct raft_place at;
	if (!registry_place(node, &at) ||
		private_read(w->n->set.dir, "client.crt", &crt, NULL) != ERR_OK ||
		private_read(w->n->set.dir, "client.key", &key, NULL) != ERR_OK)
		return ASKED_IN_VAIN;
	struct wire_client client = { .host = at.host,
		.port = at.port + RAFT_JOIN_PORT,
		.server_key = json_path_or_empty(node, "key"),
		.crt = buf_str(&crt),
		.key = buf_str(&key),
		.timeout_ms = ROUND_MS };
	/* After a boot or a network cut, the first attempt may find no route. */
	for (struct wait wait = wait_begin(w->answer_due ? ROUND_MS : 0, RETRY_MS);;) {
		struct err err = ERR_INIT;
		json_auto_t *request = json_pack("{s:s,s:o}", "op", "site-report", "report",
			site_own_report(w->n, w->registry));
		json_auto_t *response = site_call(w->n, &client, request, &err);
		if (response != NULL) {
			site_reports_add_node(w->n, w->registry, client.server_key,
				json_object_get(response, "report"));
			return json_is_true(json_path(response, "report." REPORT_FIELD_CURRENT))
				       ? ASKED_CURRENT
				       : ASKED_IN_VAIN;
		}
		log_debug("could not ask the other site: %s", err.text);
		/* 0.3.0 presents a certificate with another key. */
		if (err.code == ERR_DENIED)
			site_reports_mark(w->n, w->registry, HEARD_FIELD_OLD_RELEASE_MS, true);
		if (err.code == ERR_DENIED || err.code == ERR_STATE || !wait_more(&wait))
			return ASKED_IN_VAIN;
	}
}

/* ---- rounds ---- */

/* Returns whether the round has its result: a current report, or no node left to wait for. */
static bool reap_askers(struct watcher *w, bool kill_them)
{
	bool current = false, waits = false;
	for (unsigned i = 0; i < ARRAY_LEN(w->askers); i++) {
		int status = 0;
		if (w->askers[i] != 0 && kill_them)
			kill(w->askers[i], SIGKILL);
		if (w->askers[i] != 0 && waitpid(w->askers[i], &status, kill_them ? 0 : WNOHANG)) {
			current |= WIFEXITED(status) && WEXITSTATUS(status) == ASKED_CURRENT;
			w->askers[i] = 0;
		}
		waits |= w->askers[i] != 0;
	}
	return current || !waits;
}

static void begin_round(struct watcher *w)
{
	json_t *registry = private_read_json(w->n->set.base, REGISTRY_FILE, NULL), *node;
	const char *name;
	unsigned count = 0;
	if (registry != NULL) {
		json_decref(w->registry);
		w->registry = registry;
	}
	w->began_ms = clock_boot_ms();
	site_reports_add(w->n, w->registry, json_object());
	json_object_foreach(json_path(w->registry, "site.nodes"), name, node)
	{
		pid_t pid = count < ARRAY_LEN(w->askers) ? fork() : -1;
		if (pid == 0) {
			managed_in_child(w->n);
			_exit(ask_node(w, node));
		}
		if (pid > 0)
			w->askers[count++] = pid;
	}
}

static void watch_step(struct watcher *w)
{
	json_auto_t *own = site_own_file(w->n);
	int64_t asked_ms = json_path_int(own, OWN_SITE_FIELD_ASKED_MS);
	int64_t rank = site_rank(
		site_order_decode(json_path(own, OWN_SITE_FIELD_REPORT "." REPORT_FIELD_ORDER)));
	bool over = clock_boot_ms() - w->began_ms >= ROUND_MS;
	if (reap_askers(w, over) && w->answer_due) {
		w->answer_due = false;
		site_reports_add(w->n, w->registry,
			json_pack("{s:I}", HEARD_FIELD_ANSWERED_MS, (json_int_t)w->asked_ms));
	}
	bool asks = asked_ms != 0 && asked_ms != w->asked_ms;
	if (!over && !asks && rank == w->rank)
		return;
	reap_askers(w, true);
	w->answer_due |= asks;
	w->asked_ms = asks ? asked_ms : w->asked_ms;
	w->rank = rank;
	begin_round(w);
}

/* ---- the copy that outlasts a reboot ---- */

/* Boot times mean nothing after a reboot, so they are left out. A promotion is saved with the next
 * round, because this site may have no DCS in which to register it. */
static void save_reports(struct watcher *w)
{
	json_auto_t *heard = site_reports_read(w->n, w->registry);
	json_t *nodes = json_object_get(heard, HEARD_FIELD_NODES), *report;
	const char *key;
	int64_t rank = site_rank(site_order_decode(json_object_get(heard, HEARD_FIELD_OTHER)));
	if (json_object_size(nodes) == 0 || (rank == w->saved_rank && clock_boot_ms() < w->save_ms))
		return;
	w->saved_rank = rank;
	json_object_foreach(nodes, key, report)
	{
		json_object_del(report, REPORT_FIELD_HEARD_MS);
	}
	struct err err = ERR_INIT;
	if (private_write_json(w->n->set.base, OTHER_SITE_FILE, nodes, NULL, &err) != ERR_OK)
		log_debug("could not save the other site's reports: %s", err.text);
	w->save_ms = clock_boot_ms() + SAVE_MS;
}

static void load_reports(const struct watcher *w)
{
	json_auto_t *heard = site_reports_read(w->n, w->registry);
	if (json_object_size(json_object_get(heard, HEARD_FIELD_NODES)) == 0)
		site_reports_add(w->n, w->registry,
			json_pack("{s:o*}", HEARD_FIELD_NODES,
				private_read_json(w->n->set.base, OTHER_SITE_FILE, NULL)));
}

/* ---- the process ---- */

/* The pipe ends when pgregent-store executes a new release, which starts a watcher of its own. That
 * program also needs the locks whose descriptors this process has inherited. */
static void watch(struct node *n, int parent_fd)
{
	struct watcher w = { .n = n, .registry = json_deep_copy(n->managed->registry), .rank = -2 };
	managed_in_child(n);
	for (int fd = STDERR_FILENO + 1; fd < FD_MAX; fd++) {
		if (fd != parent_fd)
			close(fd);
	}
	load_reports(&w);
	for (struct wait pause = wait_begin(0, 0);
		json_object_get(w.registry, "site") != NULL && !wait_readable(&pause, parent_fd);
		pause = wait_begin(w.answer_due ? BUSY_LOOK_MS : LOOK_MS, 0)) {
		alive_say(ALIVE_S);
		int64_t began_ms = w.began_ms;
		watch_step(&w);
		if (w.began_ms != began_ms && !w.answer_due)
			save_reports(&w);
	}
}

void site_watcher_step(struct node *n)
{
	struct managed *m = n->managed;
	int ends[2];
	if (m->site.watcher != 0 || n->run_dir == NULL ||
		json_object_get(m->registry, "site") == NULL ||
		clock_boot_ms() < m->site.watcher_next_ms || pipe2(ends, O_CLOEXEC) < 0)
		return;
	m->site.watcher_next_ms = clock_boot_ms() + RETRY_MS;
	pid_t pid = fork();
	if (pid == 0) {
		watch(n, ends[0]);
		_exit(0);
	}
	close(ends[0]);
	m->site.watcher_fd = ends[1];
	m->site.watcher = pid > 0 ? pid : 0;
	if (pid < 0)
		fd_close(&m->site.watcher_fd);
}
