/* See zk.h. */
#include "common/ext/zk.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/str.h"

struct zk_line {
	struct zk_line_config cfg;
	struct loop *loop;
	zhandle_t *zh;
	int fd;		       /* in the loop; -1 = none */
	struct tls_pump *pump; /* NULL = no TLS */
	struct loop_timer timer;
	int64_t opened_ms;
	int64_t heard_ms; /* since when the oldest request waits */
	unsigned open;	  /* requests without an answer */
	unsigned inside;  /* the library runs, and must not be closed */
	bool up, ended, closing, muted;
};

struct question {
	struct zk_line *l;
	zk_reply_fn fn;
	void *arg;
};

static void step(struct zk_line *l);

/* ---- life ---- */

static void forget_fd(struct zk_line *l)
{
	if (l->fd >= 0)
		loop_fd_remove(l->loop, l->fd);
	l->fd = -1;
}

/* An open connection would be asked to end the session, and that answer waited for. */
static void cut(struct zk_line *l)
{
	int fd = -1, interest = 0;
	struct timeval tv;
	if (zk.zoo_state(l->zh) != *zk.ZOO_CONNECTED_STATE)
		return;
	(void)zk.zookeeper_interest(l->zh, &fd, &interest, &tv);
	if (fd >= 0)
		(void)shutdown(fd, SHUT_RDWR);
	/* Answers that are here already are delivered first; then comes the end. */
	while (zk.zoo_state(l->zh) == *zk.ZOO_CONNECTED_STATE)
		(void)zk.zookeeper_process(l->zh, *zk.ZOOKEEPER_READ);
}

static void destroy(struct zk_line *l)
{
	forget_fd(l);
	loop_timer_stop(l->loop, &l->timer);
	l->inside++;
	cut(l);
	(void)zk.zookeeper_close(l->zh);
	tls_pump_close(l->pump);
	INVARIANT(l->open == 0);
	free(l);
}

void zk_line_close(struct zk_line *l)
{
	if (l == NULL || l->closing)
		return;
	l->closing = true;
	if (l->inside == 0)
		destroy(l);
}

/* False: it was closed in there, and is gone. Not a turn later: its last answers go to an owner who
 * may be gone by then. */
static bool leave(struct zk_line *l)
{
	bool stays = !l->closing;
	l->inside--;
	if (!stays && l->inside == 0)
		destroy(l);
	return stays;
}

void zk_line_finish(struct zk_line *l)
{
	/* TLS needs the loop, and the library would wait outside of it. */
	if (l != NULL && l->up && !l->ended && l->open == 0 && l->inside == 0 && l->pump == NULL) {
		l->closing = true;
		forget_fd(l);
		loop_timer_stop(l->loop, &l->timer);
		(void)zk.zookeeper_close(l->zh);
		free(l);
	} else {
		zk_line_close(l);
	}
}

void zk_line_mute(struct zk_line *l)
{
	l->muted = true;
}

static void end(struct zk_line *l, enum zk_end why, const char *text)
{
	if (l->ended || l->closing)
		return;
	l->ended = true;
	forget_fd(l);
	loop_timer_stop(l->loop, &l->timer);
	if (l->muted)
		return;
	l->inside++;
	l->cfg.ended(why, text, l->cfg.arg);
	(void)leave(l);
}

static void end_by(struct zk_line *l, int rc)
{
	int state = zk.zoo_state(l->zh);
	const char *said = tls_pump_text(l->pump);
	if (state == *zk.ZOO_EXPIRED_SESSION_STATE)
		end(l, ZK_END_EXPIRED, "the session has expired");
	else if (state == *zk.ZOO_AUTH_FAILED_STATE)
		end(l, ZK_END_REFUSED, "authentication failed");
	else
		end(l, ZK_END_LOST,
			said[0] != '\0' ? said
			: l->up		? zk.zerror(rc)
					: "no connection");
}

/* ---- in the loop ---- */

/* The library closes its descriptor inside of its functions, and the number may be another's by
 * then: the loop does not know it meanwhile. */
static void process(struct zk_line *l, int events)
{
	forget_fd(l);
	l->inside++;
	int rc = zk.zookeeper_process(l->zh, events);
	if (!leave(l))
		return;
	if (rc != ZOK && rc != ZNOTHING) {
		end_by(l, rc);
		return;
	}
	if (!l->up && !l->muted && zk.zoo_state(l->zh) == *zk.ZOO_CONNECTED_STATE) {
		l->up = true;
		l->inside++;
		l->cfg.up(l->cfg.arg);
		if (!leave(l))
			return;
	}
	step(l);
}

static void on_fd(struct loop *loop, int fd, short revents, void *arg)
{
	(void)loop;
	(void)fd;
	process(arg, (revents & (POLLIN | POLLHUP | POLLERR) ? *zk.ZOOKEEPER_READ : 0) |
			     (revents & POLLOUT ? *zk.ZOOKEEPER_WRITE : 0));
}

static int64_t silent_at(const struct zk_line *l)
{
	if (!l->up)
		return l->opened_ms + l->cfg.connect_ms;
	return l->open > 0 ? l->heard_ms + l->cfg.silent_ms : INT64_MAX;
}

static void on_time(struct loop *loop, void *arg)
{
	struct zk_line *l = arg;
	(void)loop;
	if (clock_boot_ms() >= silent_at(l))
		end(l, ZK_END_LOST, l->up ? "no answer" : "no connection in time");
	else
		step(l);
}

/* The library is connecting, or has only just begun. What it has a descriptor of becomes one end of
 * a pair, and its connection ours: all that it says is carried there. */
static enum err_code slip_tls(struct zk_line *l, int fd, struct err *err)
{
	int pair[2], server = fcntl(fd, F_DUPFD_CLOEXEC, 3);
	if (zk.zoo_state(l->zh) != *zk.ZOO_CONNECTING_STATE || server < 0 ||
		socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0) {
		if (server >= 0)
			(void)close(server);
		return err_set(err, ERR_SYS, errno, "TLS");
	}
	int rc = dup3(pair[0], fd, O_CLOEXEC);
	(void)close(pair[0]);
	if (rc < 0) {
		(void)close(pair[1]);
		(void)close(server);
		return err_set(err, ERR_SYS, errno, "TLS");
	}
	return tls_pump_open(&l->pump, l->loop, server, pair[1], l->cfg.tls, err);
}

/* What the library waits for. */
static void step(struct zk_line *l)
{
	struct timeval tv = { 0, 0 };
	struct err err = ERR_INIT;
	int fd = -1, interest = 0;
	if (l->ended || l->inside > 0)
		return;
	forget_fd(l);
	l->inside++;
	int rc = zk.zookeeper_interest(l->zh, &fd, &interest, &tv);
	if (!leave(l))
		return;
	if (rc != ZOK || fd < 0) {
		end_by(l, rc);
		return;
	}
	if (l->cfg.tls != NULL && l->pump == NULL && slip_tls(l, fd, &err) != ERR_OK) {
		end(l, ZK_END_LOST, err.text);
		return;
	}
	short events = (short)((interest & *zk.ZOOKEEPER_READ ? POLLIN : 0) |
			       (interest & *zk.ZOOKEEPER_WRITE ? POLLOUT : 0));
	if (loop_fd_set(l->loop, fd, events, on_fd, l, &err) != ERR_OK) {
		end(l, ZK_END_LOST, err.text);
		return;
	}
	l->fd = fd;
	int64_t at_ms = clock_boot_ms() + tv.tv_sec * 1000 + tv.tv_usec / 1000 + 1;
	int64_t silent_ms = silent_at(l);
	/* Asked what it waits for, the library sends a sign of life when it is time for one. */
	if (l->up && l->cfg.quiet && l->open == 0)
		loop_timer_stop(l->loop, &l->timer);
	else
		loop_timer_set(
			l->loop, &l->timer, at_ms < silent_ms ? at_ms : silent_ms, on_time, l);
}

/* ---- open ---- */

static void on_event(zhandle_t *zh, int type, int state, const char *path, void *arg)
{
	struct zk_line *l = arg;
	(void)zh;
	(void)state;
	if (type != *zk.ZOO_SESSION_EVENT && !l->ended && !l->closing && !l->muted && path != NULL)
		l->cfg.changed(type, path, l->cfg.arg);
}

/* The state says what came of it. */
static void on_login(int rc, const void *arg)
{
	(void)rc;
	(void)arg;
}

static void on_begin(struct loop *loop, void *arg)
{
	(void)loop;
	step(arg);
}

enum err_code zk_line_open(
	struct zk_line **out, const struct zk_line_config *cfg, struct loop *loop, struct err *err)
{
	char where[80];
	struct zk_line *l = calloc(1, sizeof(*l));
	if (l == NULL || !str_format(where, sizeof(where), "%s:%d", cfg->address, cfg->port)) {
		free(l);
		return err_set(err, ERR_NOMEM, 0, "connection to ZooKeeper");
	}
	l->cfg = *cfg;
	l->loop = loop;
	l->fd = -1;
	l->opened_ms = clock_boot_ms();
	l->zh = zk.zookeeper_init2(
		where, on_event, cfg->session_ms, cfg->id, l, ZOO_NO_LOG_CLIENTENV, NULL);
	if (l->zh == NULL) {
		free(l);
		return err_set(err, ERR_SYS, 0, "the ZooKeeper client library rejected %s", where);
	}
	(void)zk.zoo_set_servers_resolution_delay(l->zh, -1);
	for (unsigned i = 0; i < cfg->login_count; i++)
		(void)zk.zoo_add_auth(l->zh, cfg->logins[i].scheme, cfg->logins[i].text,
			(int)strlen(cfg->logins[i].text), on_login, NULL);
	l->cfg.logins = NULL;
	l->cfg.id = NULL;
	l->cfg.address = NULL;
	loop_timer_set(loop, &l->timer, l->opened_ms, on_begin, l);
	*out = l;
	return ERR_OK;
}

const clientid_t *zk_line_session(const struct zk_line *l)
{
	return zk.zoo_client_id(l->zh);
}

int zk_line_session_ms(const struct zk_line *l)
{
	return zk.zoo_recv_timeout(l->zh);
}

/* ---- requests ---- */

static struct question *ask(struct zk_line *l, zk_reply_fn fn, void *arg)
{
	struct question *q = malloc(sizeof(*q));
	INVARIANT(q != NULL);
	*q = (struct question){ l, fn, arg };
	if (l->open++ == 0)
		l->heard_ms = clock_boot_ms();
	return q;
}

static void answer(const struct question *asked, const struct zk_reply *r)
{
	struct question q = *asked;
	free((void *)asked);
	q.l->open--;
	q.l->heard_ms = clock_boot_ms();
	q.fn(r, q.arg);
}

static void on_void(int rc, const void *q)
{
	answer(q, &(struct zk_reply){ .rc = rc });
}

static void on_string(int rc, const char *text, const void *q)
{
	(void)text;
	on_void(rc, q);
}

static void on_stat(int rc, const struct Stat *stat, const void *q)
{
	answer(q, &(struct zk_reply){ .rc = rc, .stat = rc == ZOK ? stat : NULL });
}

static void on_data(int rc, const char *value, int len, const struct Stat *stat, const void *q)
{
	struct zk_reply r = { .rc = rc };
	if (rc == ZOK) {
		r.stat = stat;
		r.value = len > 0 ? value : "";
		r.len = len > 0 ? len : 0;
	}
	answer(q, &r);
}

static void on_names(
	int rc, const struct String_vector *names, const struct Stat *stat, const void *q)
{
	struct zk_reply r = { .rc = rc };
	if (rc == ZOK) {
		r.names = names;
		r.stat = stat;
	}
	answer(q, &r);
}

/* It was sent at once; if not, the rest waits for the socket. Nothing may end in here: the caller
 * has more to ask. */
static void asked(struct zk_line *l, struct question *q, int rc)
{
	if (rc != ZOK)
		on_void(rc, q);
	else if (!l->ended && !l->closing)
		loop_timer_set(l->loop, &l->timer, clock_boot_ms(), on_time, l);
}

void zk_exists(struct zk_line *l, const char *path, bool watch, zk_reply_fn fn, void *arg)
{
	struct question *q = ask(l, fn, arg);
	asked(l, q, zk.zoo_awexists(l->zh, path, watch ? on_event : NULL, l, on_stat, q));
}

void zk_get(struct zk_line *l, const char *path, bool watch, zk_reply_fn fn, void *arg)
{
	struct question *q = ask(l, fn, arg);
	asked(l, q, zk.zoo_awget(l->zh, path, watch ? on_event : NULL, l, on_data, q));
}

void zk_list(struct zk_line *l, const char *path, bool watch, zk_reply_fn fn, void *arg)
{
	struct question *q = ask(l, fn, arg);
	asked(l, q, zk.zoo_awget_children2(l->zh, path, watch ? on_event : NULL, l, on_names, q));
}

void zk_sync(struct zk_line *l, zk_reply_fn fn, void *arg)
{
	struct question *q = ask(l, fn, arg);
	asked(l, q, zk.zoo_async(l->zh, "/", on_string, q));
}

void zk_multi(struct zk_line *l, const zoo_op_t *ops, unsigned count, zoo_op_result_t *results,
	zk_reply_fn fn, void *arg)
{
	struct question *q = ask(l, fn, arg);
	asked(l, q, zk.zoo_amulti(l->zh, (int)count, ops, results, on_void, q));
}
