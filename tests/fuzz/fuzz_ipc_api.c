/* pgregent-api as the receiver of what the supervisor or the worker sends (see lib/conversation.c):
 * its sockets, the settings, the facts and the commands that wait for the worker are real; HTTP,
 * ports and names are not. */
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "api/api.h"
#include "api/link_api.h"
#include "api/snapshot.h"
#include "api/validate_body.h"
#include "common/config/sections/logging.h"
#include "common/config/value.h"
#include "tests/fuzz/lib/conversation.h"

#define CLIENTS 8

static struct api api;
static struct link lnk;
static struct request clients[CLIENTS];
static int far_end = -1, other_end = -1; /* of the socket under test; of the supervisor beside it */

/* ---- the rest of api ---- */

/* Each request ends in exactly one answer. */
static void answered(struct request *r, const void *text, size_t len)
{
	INVARIANT(r->started);
	fuzz_touch(text, len);
	r->started = false;
}

void reply_text(struct request *r, unsigned status, const char *text)
{
	(void)status;
	answered(r, text, strlen(text));
}

void reply_page(struct request *r, unsigned status, const char *text)
{
	reply_text(r, status, text);
}

void reply_json(struct request *r, unsigned status, json_t *take)
{
	(void)status;
	json_decref(take);
	answered(r, "", 0);
}

void reply_doc(
	struct request *r, unsigned status, const char *body, size_t len, struct reply_extra extra)
{
	(void)extra;
	INVARIANT(status >= 200 && status <= 599);
	answered(r, body, len);
}

void reply_header(struct request *r, const char *name, const char *value)
{
	INVARIANT(!r->started);
	fuzz_touch(name, strlen(name));
	fuzz_touch(value, strlen(value));
}

void serve_with_facts(struct request *r, const json_t *facts)
{
	INVARIANT(facts == NULL || json_is_object(facts));
	answered(r, "", 0);
}

enum err_code logging_apply(const json_t *log, struct buf *notes, struct err *err)
{
	(void)log;
	(void)notes;
	(void)err;
	return ERR_OK;
}

enum err_code ports_open_local(struct ports *p, const char *runtime_dir, struct err *err)
{
	(void)p;
	(void)err;
	INVARIANT(runtime_dir[0] == '/');
	return ERR_OK;
}

#pragma GCC diagnostic ignored "-Wunused-parameter"
#define STUB(name, ...)                                                                            \
	void name(__VA_ARGS__)                                                                     \
	{                                                                                          \
	}
STUB(request_wait, struct request *r)
STUB(names_reload, struct names *n, const struct api_settings *s)
STUB(ports_apply, struct ports *p)

/* ---- the process ---- */

void target_start(void)
{
	int sup[2], pair[2];
	struct err err = ERR_INIT;
	memset(&api, 0, sizeof(api));
	memset(&lnk, 0, sizeof(lnk));
	memset(clients, 0, sizeof(clients));
	loop_init(&api.loop);
	api.worker_fd = -1;
	view_init(&api.view);
	if (ipc_pair(sup, &err) != ERR_OK || dup2(sup[1], SUPERVISOR_FD) < 0 ||
		ipc_pair(pair, &err) != ERR_OK || link_open(&lnk, &api, &err) != ERR_OK)
		abort();
	close(sup[1]);
	if (fuzz_sender == ROLE_SUPERVISOR) {
		far_end = sup[0];
		close(pair[0]);
		close(pair[1]);
		return;
	}
	struct msg_peer peer = { .role = ROLE_WORKER, .incarnation = 1 };
	fuzz_welcome(sup[0]);
	if (ipc_send(sup[0], MSG_PEER, 0, &peer, NULL, 0, &pair[1], 1, &err) != ERR_OK)
		abort();
	close(pair[1]);
	far_end = pair[0];
	other_end = sup[0];
	target_turn();
}

void target_turn(void)
{
	struct err err = ERR_INIT;
	facts_flush(&api);
	if (!lnk.sup.ended && loop_turn(&api.loop, 0, &err) != ERR_OK)
		abort();
	fuzz_drain(far_end);
	fuzz_drain(other_end);
	/* A worker gone mad ends its own connection, never us. */
	INVARIANT(fuzz_sender != ROLE_WORKER || !lnk.sup.ended);
	INVARIANT(!lnk.sup.fence || (lnk.sup.gone && lnk.sup.welcomed));
}

static void new_request(uint8_t what)
{
	static const struct route routes[] = {
		{ .action = API_CONFIG_PATCH, .body = BODY_IGNORED, .answer_ms = 500 },
		{ .action = API_RESTART, .body = BODY_IGNORED, .answer_ms = 500 },
		{ .action = API_FAILSAFE, .body = BODY_IGNORED, .answer_ms = 100 },
	};
	struct request *r = &clients[what % CLIENTS];
	if (r->started || lnk.sup.ended)
		return;
	*r = (struct request){ .api = &api,
		.verb = "POST",
		.path = "/",
		.route = &routes[what / CLIENTS % ARRAY_LEN(routes)],
		.started = true };
	if (what & 0x80)
		facts_want(r);
	else
		action_start(r);
}

/* A client comes, or leaves; the supervisor sends WELCOME, or dies. */
void target_event(uint8_t what)
{
	struct request *r = &clients[what % CLIENTS];
	if (what % 32 == 31 && fuzz_sender == ROLE_SUPERVISOR && far_end >= 0) {
		close(far_end);
		far_end = -1;
	} else if (what % 32 == 30 && fuzz_sender == ROLE_SUPERVISOR && far_end >= 0) {
		fuzz_welcome(far_end);
	} else if ((what & 0x60) == 0x60 && r->started) {
		action_forget(r);
		facts_forget(r);
		r->started = false;
	} else {
		new_request(what);
	}
}

void target_end(void)
{
	view_release(&api.view);
	settings_free(&api.settings);
	loop_done(&api.loop);
	if (far_end >= 0)
		close(far_end);
	if (other_end >= 0)
		close(other_end);
	far_end = other_end = -1;
}

int target_socket(void)
{
	return far_end;
}

const enum ipc_role target_role = ROLE_API;
const enum ipc_role target_senders[4] = { ROLE_WORKER, ROLE_SUPERVISOR, ROLE_WORKER, ROLE_WORKER };
