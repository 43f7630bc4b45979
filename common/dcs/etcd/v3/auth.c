/* Logins at etcd: one at a time, for all calls that wait for it. To check a password
 * costs etcd more than a hundred requests, and a busy one seconds: a login has a time of its own,
 * which outlives the call that asked for it, and which grows when it was not enough. Worker and
 * ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v3/request.h"
#include "common/ext/json.h"

#define AUTH_TRIES	 2
#define LOGIN_FIRST_MS	 3000
#define LOGIN_LAST_MS	 60000
#define LOGIN_PAUSE_MS	 1000 /* after one that failed */
#define REFUSED_PAUSE_MS 10000
#define TOKEN_YOUNG_MS	 5000
#define WHAT		 "login"

static void wait_for_login(struct etcd_call *c)
{
	static const char why[] = "etcd has not responded to the login yet";
	struct etcd3 *e = c->e;
	c->next_waiter = e->auth_waiters;
	e->auth_waiters = c;
	memcpy(c->t.last_error, why, sizeof(why));
	etcd_tries_at(&c->t, c->t.deadline_ms);
}

void etcd_login_unwait(struct etcd_call *c)
{
	for (struct etcd_call **p = &c->e->auth_waiters; *p != NULL; p = &(*p)->next_waiter) {
		if (*p == c) {
			*p = c->next_waiter;
			return;
		}
	}
}

static void release_waiters(struct etcd3 *e, int64_t at_ms)
{
	struct etcd_call *list = e->auth_waiters;
	e->auth_waiters = NULL;
	while (list != NULL) {
		struct etcd_call *c = list;
		list = c->next_waiter;
		etcd_tries_at(&c->t, at_ms < c->t.deadline_ms ? at_ms : c->t.deadline_ms);
	}
}

/* What the first login may take, shared out over the endpoints that may have to be tried. */
static int64_t first_ms(const struct etcd3 *e)
{
	int64_t share = e->l.retry_timeout_ms / (e->hosts.count != 0 ? e->hosts.count : 1);
	return share > LOGIN_FIRST_MS ? share : LOGIN_FIRST_MS;
}

static void on_login(struct etcd3 *e, enum etcd_answer a, const json_t *body, int64_t sent_at_ms,
	const char *text, void *arg)
{
	(void)arg;
	int64_t now_ms = clock_boot_ms();
	const char *token = json_string_value(json_object_get(body, "token"));
	e->auth_running = false;
	e->login_refused[0] = '\0';
	if (a == ETCD_ANSWER_OK && token != NULL && str_copy(e->token, sizeof(e->token), token)) {
		e->auth_off = false;
		e->token_ms = now_ms;
		e->login_ms = 2 * (now_ms - sent_at_ms);
		trouble_ends(&e->troubles, WHAT, now_ms);
		release_waiters(e, now_ms);
	} else if (a == ETCD_ANSWER_LOGIN_OFF) {
		e->auth_off = true;
		e->token[0] = '\0';
		trouble_ends(&e->troubles, WHAT, now_ms);
		release_waiters(e, now_ms);
	} else if (a == ETCD_ANSWER_UNKNOWN) {
		/* The old token may be a good one: who asked may have been refused for other
		 * reasons. */
		memcpy(e->token, e->token_before, sizeof(e->token));
		e->auth_failed_ms = now_ms;
		e->login_ms = e->login_ms * 2 < LOGIN_LAST_MS ? e->login_ms * 2 : LOGIN_LAST_MS;
		e->login_shift++;
		trouble_begins(&e->troubles, WHAT, text, "retrying with a longer timeout", now_ms);
		/* That was no refusal. */
		for (struct etcd_call *c = e->auth_waiters; c != NULL; c = c->next_waiter)
			c->auth_tries -= c->auth_tries > 0;
		release_waiters(e, now_ms + LOGIN_PAUSE_MS);
	} else {
		const char *why = a != ETCD_ANSWER_OK ? text
				  : token == NULL     ? "the response has no token"
						      : "the token is too long";
		e->auth_failed_ms = now_ms;
		if (!str_format(e->login_refused, sizeof(e->login_refused),
			    "etcd authentication as %s failed: %.160s", e->username, why))
			e->login_refused[0] = '\0';
		trouble_begins(&e->troubles, WHAT, e->login_refused, NULL, now_ms);
		release_waiters(e, now_ms);
	}
}

/* The token is cleared first: with a stale one in the header the call itself would fail. */
static void start_login(struct etcd3 *e)
{
	if (e->auth_running)
		return;
	e->auth_running = true;
	memcpy(e->token_before, e->token, sizeof(e->token_before));
	e->token[0] = '\0';
	if (e->login_ms < first_ms(e))
		e->login_ms = first_ms(e);
	int64_t deadline_ms = clock_boot_ms() + e->login_ms * e->hosts.count;
	unsigned at = (e->hosts.current + e->login_shift) % e->hosts.count;
	struct etcd_call *c =
		etcd_call_new(e, "/auth/authenticate", deadline_ms, (int)at, on_login, NULL);
	json_auto_t *b = json_pack("{s:s,s:s}", "name", e->username, "password", e->password);
	c->body = json_compact(b);
	c->is_auth = true;
	etcd_tries_at(&c->t, clock_boot_ms());
}

bool etcd_login_first(struct etcd_call *c, int64_t now_ms)
{
	struct etcd3 *e = c->e;
	if (e->username[0] == '\0' || e->token[0] != '\0' || e->auth_off || c->is_auth ||
		e->api[0] == '\0')
		return false;
	if (e->login_refused[0] != '\0' && now_ms - e->auth_failed_ms < REFUSED_PAUSE_MS) {
		etcd_call_finish(c, ETCD_ANSWER_DENIED, NULL, e->login_refused);
		return true;
	}
	wait_for_login(c);
	start_login(e);
	return true;
}

void etcd_login_again(struct etcd_call *c, const struct etcd_said *said)
{
	struct etcd3 *e = c->e;
	char text[400];
	etcd_said_text(said, text, sizeof(text));
	/* A token that is young has not ended: then the right itself is missing. The list of
	 * members is for administrators in some versions, whatever the token. */
	bool no_right = said->verdict == ETCD_SAYS_FORBIDDEN &&
			(c->auth_tries > 0 || strcmp(c->path, ETCD_MEMBERS) == 0 ||
				clock_boot_ms() - e->token_ms <= TOKEN_YOUNG_MS);
	if (e->username[0] == '\0' || no_right || c->auth_tries++ >= AUTH_TRIES) {
		if (strcmp(c->path, ETCD_MEMBERS) != 0)
			trouble_begins(&e->troubles, etcd_call_what(c), said->text, said->hint,
				clock_boot_ms());
		etcd_call_finish(c, ETCD_ANSWER_DENIED, NULL, text);
		return;
	}
	e->auth_off = false;
	wait_for_login(c);
	start_login(e);
}
