/* The worker as the receiver of what the supervisor, pgregent-files or api sends (see
 * lib/conversation.c): its sockets, the requests under way on them
 * (worker/base/supervisor_client.c) and what api asks for (requests.c) are real, what follows from
 * a message in the rest of the worker is not. */
#include <poll.h>
#include <setjmp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "tests/fuzz/lib/conversation.h"
#include "worker/base/link.h"
#include "worker/postgres/operations/argv.h"
#include "worker/requests/parts.h"
#include "worker/server/health/service_checks.h"
#include "worker/server/observe.h"
#include "worker/server/slots/slots.h"
#include "worker/server/upkeep.h"
#include "worker/server/watchdog_orders.h"
#include "worker/store/keeper.h"
#include "worker/server/backup/backup.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/worker.h"

#define SUBMITTED_MAX 64

static struct worker w;
static bool exited;
static int far_end = -1, other_end = -1; /* of the socket under test; of the supervisor beside it */
static struct {
	enum dcs_op_kind kind;
	dcs_done_fn fn;
	void *arg;
} submitted[SUBMITTED_MAX];

static jmp_buf turn_began;

__typeof__(_exit) __wrap__exit;
__typeof__(poll) __real_poll;
int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms);

void __wrap__exit(int code)
{
	(void)code;
	exited = true;
	longjmp(turn_began, 1);
}

/* A worker without a supervisor waits for the dead-man to exit, which happens at once. */
int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms)
{
	if (timeout_ms >= 0)
		return __real_poll(fds, n, timeout_ms);
	INVARIANT(n == 1);
	shutdown(fds->fd, SHUT_RDWR);
	return 1;
}

/* ---- the rest of the worker ---- */

uint64_t dcs_submit(struct dcs *d, const struct dcs_op *op, dcs_done_fn fn, void *arg)
{
	struct dcs_event full = { .kind = op->kind, .outcome = DCS_DENIED, .text = "full" };
	(void)d;
	INVARIANT((op->value == NULL) == (op->kind == DCS_READ));
	for (unsigned i = 0; i < SUBMITTED_MAX; i++) {
		if (submitted[i].fn != NULL)
			continue;
		submitted[i].kind = op->kind;
		submitted[i].fn = fn;
		submitted[i].arg = arg;
		return i + 1;
	}
	fn(&full, arg);
	return 0;
}

static void answer_of_store(unsigned slot, enum dcs_outcome outcome)
{
	struct dcs_event e = { .kind = submitted[slot].kind,
		.outcome = outcome,
		.version = 7,
		/* the view stays as it is: store_take_read is a stub */
		.cluster = submitted[slot].kind == DCS_READ ? w.store.c : NULL,
		.text = "as the fuzzer wants" };
	dcs_done_fn fn = submitted[slot].fn;
	submitted[slot].fn = NULL;
	if (fn != NULL)
		fn(&e, submitted[slot].arg);
}

bool peers_ask_aside(struct peers *x, const char (*names)[LIMIT_NAME], unsigned count,
	void (*done)(void *arg), bool (*heard)(void *arg), void *arg)
{
	if (x->aside.running)
		return false;
	for (unsigned i = 0; i < count; i++)
		INVARIANT(memchr(names[i], '\0', LIMIT_NAME) != NULL);
	x->aside.running = true;
	x->aside.count = count < LIMIT_PEERS ? count : LIMIT_PEERS;
	x->aside.done = done;
	x->aside.heard = heard;
	x->aside.arg = arg;
	return true;
}

static void answer_of_peers(bool good)
{
	if (!w.peers.aside.running)
		return;
	w.peers.aside.running = false;
	for (unsigned i = 0; i < w.peers.aside.count; i++)
		w.peers.aside.peers[i].answered = good;
	w.peers.aside.done(w.peers.aside.arg);
}

enum err_code failsafe_word_read(
	const json_t *body, int64_t ttl_ms, struct failsafe_word *out, struct err *err)
{
	(void)ttl_ms;
	*out = (struct failsafe_word){ .slots = json_object_get(body, "slots") };
	return json_object_size(body) % 2 == 0 ? ERR_OK : err_set(err, ERR_INVAL, 0, "odd");
}

static void do_nothing(void)
{
}

/* For functions that return nothing. An alias does not have to follow changes of the parameters. */
#pragma GCC diagnostic ignored "-Wattribute-alias"
#define STUB(name) __typeof__(name) name __attribute__((alias("do_nothing")))
STUB(publish_take_over);
STUB(config_send_api);
STUB(config_load_cache);
STUB(dynamic_file_mark_known);
STUB(config_reload);
STUB(observe_keep_proving);
STUB(observe_files_new);
STUB(store_answered);
STUB(store_take_word);
STUB(store_want_members);
STUB(store_take_read);
STUB(ha_memory_begin);
STUB(upkeep_catch_up);
STUB(watchdog_on_state);
STUB(view_snapshot);
STUB(view_for_forecast);
STUB(forecaster_got_facts);
STUB(config_take_dynamic);
STUB(execute_exit_due);
STUB(requests_facts);
STUB(requests_on_status);
STUB(status_init);
STUB(pgctx_params_local);
STUB(keeper_event);
STUB(keeper_ack);
STUB(probe_ask);
STUB(slots_said_member);
STUB(slots_said_leader);
STUB(requests_ask_facts);
STUB(turn_start);
STUB(local_upgrade);
STUB(local_status);

bool argv_failed(const struct argv *a)
{
	return a->count == 0;
}

int64_t keeper_lease_until_ms(const struct keeper *k)
{
	return k->lease_until_ms;
}

const char *ha_task_word(enum ha_task task)
{
	return task == TASK_NONE ? "" : "task";
}

/* ---- the worker ---- */

static void fill_cluster(void)
{
	static const char *const names[] = { "n1", "n2", "n3" };
	struct cluster *c = cluster_new();
	if (c == NULL || (c->members = calloc(3, sizeof(*c->members))) == NULL)
		abort();
	for (unsigned i = 0; i < 3; i++)
		memcpy(c->members[i].name, names[i], 3);
	c->member_count = 3;
	c->leader_present = c->config_present = c->config_valid = true;
	memcpy(c->leader, "n1", 3);
	c->config_json = strdup("{\"ttl\":30,\"postgresql\":{\"parameters\":{\"a\":1}}}");
	c->config_version = 3;
	w.store.c = c;
}

void target_start(void)
{
	int sup[2], pair[2];
	struct err err = ERR_INIT;
	memset(&w, 0, sizeof(w));
	memset(submitted, 0, sizeof(submitted));
	exited = false;
	loop_init(&w.g.loop);
	host_init(&w.server.host, &w.g.loop);
	static struct pgu pg_upgrade;
	pg_upgrade = (struct pgu){ .srv = &w.server };
	w.server.pg_upgrade = &pg_upgrade;
	static struct backup *backup;
	backup = backup != NULL ? backup : backup_new(&w.server);
	w.server.backup = backup;
	static struct service_checks service;
	w.server.service = &service;
	inbox_open(&w);
	w.store.fresh = true;
	w.g.set.ttl_ms = 30000;
	w.g.set.failsafe_mode = true;
	fill_cluster();
	if (ipc_pair(sup, &err) != ERR_OK || ipc_pair(pair, &err) != ERR_OK)
		abort();
	fuzz_welcome(sup[0]);
	if (dup2(sup[1], SUPERVISOR_FD) < 0 || link_hello(&w.g, &inbox_events, &w, &err) != ERR_OK)
		abort();
	close(sup[1]);
	memcpy(w.g.welcome.name, "n2", 3);
	w.server.host.next_id = 1;
	host_set_supervisor(&w.server.host, w.g.link.sup.fd);
	if (link_start(&w.g, &err) != ERR_OK)
		abort();
	if (fuzz_sender == ROLE_SUPERVISOR) {
		far_end = sup[0];
		host_set_files(&w.server.host, pair[1]);
		other_end = pair[0];
		return;
	}
	if (fuzz_sender == ROLE_FILES)
		host_set_files(&w.server.host, pair[1]);
	else
		link_take_api(&w.g, pair[1]);
	far_end = pair[0];
	other_end = sup[0];
}

void target_turn(void)
{
	struct err err = ERR_INIT;
	if (!exited && setjmp(turn_began) == 0 && loop_turn(&w.g.loop, 0, &err) != ERR_OK)
		abort();
	fuzz_drain(far_end);
	fuzz_drain(other_end);
	/* The word of files or api ends its own connection, never us. */
	INVARIANT(fuzz_sender == ROLE_SUPERVISOR || (!exited && w.g.link.sup.fd >= 0));
}

static void on_reply(struct host *h, const struct host_reply *r, void *arg)
{
	(void)h;
	(void)arg;
	/* What a caller does with it: reads the texts to their ends, and the data by its length. */
	if (r->text != NULL)
		fuzz_touch(r->text, strlen(r->text));
	fuzz_touch(r->data, r->data_len);
}

static void start_job(uint8_t what)
{
	struct host_cmd cmd = HOST_CMD_INIT;
	host_cmd_arg(&cmd, "true");
	host_job(&w.server.host, "initdb", &cmd, NULL, what, 1000, 100, on_reply, NULL);
	host_cmd_done(&cmd);
}

/* Requests of our own, whose answers the sender may invent; answers of store and peers. */
void target_event(uint8_t what)
{
	unsigned free_slots = 0;
	for (unsigned i = 0; i < HOST_REQUESTS_MAX; i++)
		free_slots += w.server.host.requests[i].id == 0;
	if (exited || free_slots == 0)
		return;
	switch (what % 9) {
	case 0: host_files(&w.server.host, what, 0, 0, 0, 0, "", 1, 5000, on_reply, NULL); break;
	case 1: start_job(what / 9); break;
	case 2: host_pg_stop(&w.server.host, PG_STOP_FAST, 1000, on_reply, NULL); break;
	case 3:
		host_pg_promote(&w.server.host, INT64_MAX, clock_boot_ms() + 500, on_reply, NULL);
		break;
	case 4: host_job_adopt(&w.server.host, "initdb", on_reply, NULL); break;
	case 5: host_job_cancel(&w.server.host, what / 9); break;
	case 6: answer_of_store(what / 9 % 4, (enum dcs_outcome)(what % 4)); break;
	case 7: answer_of_peers(what & 0x80); break;
	case 8: requests_progress(&w.requests); break;
	default: break;
	}
}

void target_end(void)
{
	for (unsigned i = 0; i < SUBMITTED_MAX; i++)
		answer_of_store(i, DCS_UNKNOWN);
	/* The worker exits without freeing the requests that are under way. */
	for (unsigned i = 0; i < HOST_REQUESTS_MAX; i++) {
		buf_done(&w.server.host.requests[i].data);
		buf_done(&w.server.host.requests[i].out2);
	}
	free(w.requests.reinit_check);
	loop_done(&w.g.loop);
	cluster_free(w.store.c);
	close(far_end);
	close(other_end);
	far_end = other_end = -1;
}

int target_socket(void)
{
	return far_end;
}

const enum ipc_role target_role = ROLE_WORKER;
const enum ipc_role target_senders[4] = { ROLE_API, ROLE_SUPERVISOR, ROLE_FILES, ROLE_API };
