/* The sockets of api: supervisor, dead-man, worker. A broken message costs its sender the
 * connection. Api process. */
#include "api/link_api.h"

#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "api/api.h"
#include "api/login_routes.h"
#include "common/core/ipc/api_contract.h"
#include "common/core/ipc/bigtail.h"
#include "common/config/sections/logging.h"
#include "common/core/log.h"
#include "common/core/str.h"

static bool on_welcome(void *arg, const struct msg_welcome *w)
{
	struct link *k = arg;
	struct err err = ERR_INIT;
	if (!str_copy(k->api->view.name, sizeof(k->api->view.name), w->name))
		return false;
	/* Without it the TCP port still serves. */
	if (ports_open_local(&k->api->ports, w->runtime_dir, &err) != ERR_OK)
		log_error("could not open the local socket: %s", err.text);
	supervised_ready(&k->sup);
	return true;
}

/* ---- worker ---- */

void link_report(struct api *a, bool listening, const char *text)
{
	struct err err = ERR_INIT;
	struct msg_api_state s = { .serial = a->settings_serial, .listening = listening };
	snprintf(s.text, sizeof(s.text), "%s", text);
	if (a->worker_fd >= 0 &&
		ipc_send(a->worker_fd, MSG_API_STATE, 0, &s, NULL, 0, NULL, 0, &err) != ERR_OK)
		log_warning("could not send the REST API's state to the worker: %s", err.text);
}

enum err_code link_ask(struct api *a, enum api_kind kind, uint64_t id, int64_t deadline_ms,
	const char *tail, size_t len, struct err *err)
{
	struct msg_api_req q = {
		.kind = kind, .flags = API_REQ_WARNINGS, .deadline_ms = deadline_ms
	};
	AUTO_FD fd = -1;
	if (a->worker_fd < 0)
		return err_set(err, ERR_CLOSED, 0, "no worker");
	if (len <= BIGTAIL_FROM)
		return ipc_send(a->worker_fd, MSG_API_REQ, id, &q, tail, len, NULL, 0, err);
	enum err_code rc = bigtail_make(tail, len, &fd, err);
	return rc != ERR_OK ? rc
			    : ipc_send(a->worker_fd, MSG_API_REQ, id, &q, API_BODY_IN_FD,
				      strlen(API_BODY_IN_FD), &fd, 1, err);
}

static void drop_worker(struct api *a)
{
	if (a->worker_fd < 0)
		return;
	loop_fd_remove(&a->loop, a->worker_fd);
	close(a->worker_fd);
	a->worker_fd = -1;
	/* It ended with the supervisor, perhaps for an upgrade, and so do we: "no worker" would be
	 * a refusal of what was asked for. It is our end that tells. */
	if (ipc_hung_up(SUPERVISOR_FD))
		return;
	facts_worker_gone(a);
	action_worker_gone(a);
	reports_worker_gone(a);
}

static void on_settings(struct api *a, const struct ipc_msg *m)
{
	struct err err = ERR_INIT;
	const struct msg_api_settings *head = m->payload;
	a->settings_serial = head->serial;
	AUTO(buf) big = BUF_INIT(LIMIT_CONFIG_FILE);
	bool here = m->tail_len > 0 || m->fd_count != 1;
	enum err_code rc = here ? ERR_OK : bigtail_read(m->fds[0], &big, &err);
	if (rc == ERR_OK)
		rc = settings_read(&a->settings, here && m->tail != NULL ? m->tail : buf_str(&big),
			here ? m->tail_len : big.len, &err);
	if (rc != ERR_OK) {
		log_error("could not apply the REST API settings: %s", err.text);
		link_report(a, a->ports.tcp != NULL, err.text);
		return;
	}
	AUTO(buf) notes = BUF_INIT(16384); /* the worker has told them already */
	if (logging_apply(json_object_get(a->settings.raw, "log"), &notes, &err) != ERR_OK)
		log_error("%s: keeping the current log settings", err.text);
	names_reload(&a->names, &a->settings);
	login_follow_settings(a);
	a->ports.complained = false; /* what is wrong with these is news */
	ports_apply(&a->ports);
}

/* A long body comes in a descriptor; one that cannot be read is an answer that says so. */
static void on_answer(struct api *a, const struct ipc_msg *received)
{
	struct ipc_msg m = *received;
	AUTO(buf) body = BUF_INIT(LIMIT_API_ANSWER);
	struct err err = ERR_INIT;
	struct msg_api_answer head = { .status = 500, .content = API_TEXT, .lsn = -1 };
	if (m.tail_len == 0 && m.fd_count == 1) {
		if (bigtail_read(m.fds[0], &body, &err) != ERR_OK) {
			log_error("could not read the worker's response: %s", err.text);
			buf_reset(&body);
			buf_adds(&body, err.text);
			m.payload = &head;
		}
		m.tail = buf_str(&body);
		m.tail_len = body.len;
	}
	if (!facts_answer(a, &m) && !reports_answer(a, &m))
		action_answer(a, &m);
}

static void on_worker(struct loop *l, int fd, short revents, void *arg)
{
	struct api *a = arg;
	struct err err = ERR_INIT;
	struct ipc_msg m;
	(void)l;
	(void)revents;
	/* One in a turn: they come one by one as a rule, and the loop tells of the next. */
	enum err_code rc = ipc_recv(fd, ROLE_WORKER, ROLE_API, &a->rx, &m, &err);
	if (rc == ERR_AGAIN)
		return;
	if (rc != ERR_OK) {
		if (rc != ERR_CLOSED)
			log_error(
				"could not send the REST API's state to the worker: %s", err.text);
		drop_worker(a);
		return;
	}
	if (m.type == MSG_API_SETTINGS)
		on_settings(a, &m);
	else if (m.type == MSG_API_ANSWER)
		on_answer(a, &m);
	for (int j = 0; j < m.fd_count; j++)
		close(m.fds[j]);
}

/* ---- supervisor ---- */

static void on_peer(struct api *a, struct ipc_msg *m)
{
	struct err err = ERR_INIT;
	if (((const struct msg_peer *)m->payload)->role != ROLE_WORKER || m->fd_count != 1)
		return;
	drop_worker(a);
	a->worker_fd = m->fds[0];
	m->fd_count = 0;
	a->facts.hanging = false;
	if (loop_fd_set(&a->loop, a->worker_fd, POLLIN, on_worker, a, &err) != ERR_OK)
		log_error("could not send the REST API's state to the worker: %s", err.text);
}

static void on_page(struct link *k, const struct ipc_msg *m)
{
	const struct msg_page *p = m->payload;
	struct err err = ERR_INIT;
	if (m->fd_count != 1 || (p->role != ROLE_SUPERVISOR && p->role != ROLE_WORKER))
		return;
	if (view_page(&k->api->view, (enum ipc_role)p->role, m->fds[0], &err) != ERR_OK)
		log_error("could not map the shared-memory status of %s: %s",
			ipc_role_name((enum ipc_role)p->role), err.text);
	if (p->role == ROLE_SUPERVISOR)
		supervised_ping(&k->sup); /* now that the ttl is known */
}

static void on_message(void *arg, struct ipc_msg *m)
{
	struct link *k = arg;
	if (m->type == MSG_PEER)
		on_peer(k->api, m);
	else if (m->type == MSG_PAGE)
		on_page(k, m);
}

enum err_code link_open(struct link *k, struct api *api, struct err *err)
{
	static const struct supervised_ops ops = { .welcome = on_welcome, .message = on_message };
	*k = (struct link){ .api = api };
	k->sup = (struct supervised){ .ops = &ops,
		.arg = k,
		.loop = &api->loop,
		.rx = &api->rx,
		.page = &api->view.supervisor,
		.role = ROLE_API,
		.fd = SUPERVISOR_FD };
	return supervised_open(&k->sup, err);
}
