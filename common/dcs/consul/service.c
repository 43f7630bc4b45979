/* This member as a service of the local agent (register_service): named after the scope, with its
 * role as a tag, and a health check that asks the REST interface for that role. Other programs find
 * it by DNS (primary.SCOPE.service.consul). Nothing that pgregent decides rests on it. Worker. */
#include <stdlib.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/consul/consul.h"
#include "common/dcs/consul/member_service.h"
#include "common/ext/json.h"

#define RETRY_MS 5000
#define LEAVE_MS 1000 /* that the end of a member waits for its service to go */

struct consul_service {
	struct consul *c;
	struct consul_service_words words;
	bool told_name;
	bool on, was_on; /* register_service, and whether there may be something to take back */
	char *member;	 /* as it was last written */
	char *known; /* what the agent has, with the token that it was told by; NULL = unknown */
	char *asked;
	struct consul_call *call;
	struct loop_timer timer;
	void (*fn)(void *arg); /* waits until the service is gone */
	void *arg;
};

static void update(struct consul_service *s);

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	update(arg);
}

static void on_told(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct consul_service *s = arg;
	void (*fn)(void *arg) = s->fn;
	s->call = NULL;
	s->fn = NULL;
	free(s->known);
	s->known = s->asked;
	s->asked = NULL;
	/* Unknown to the agent: it is not there, as wanted. */
	bool done = a->said->verdict == CONSUL_SAYS_OK || a->said->verdict == CONSUL_SAYS_NONE;
	if (!done) {
		log_warning("could not update the service in Consul: %s", a->said->text);
		free(s->known);
		s->known = NULL;
	}
	if (!c->l.closing)
		loop_timer_set(
			c->l.loop, &s->timer, clock_boot_ms() + (done ? 0 : RETRY_MS), on_timer, s);
	if (fn != NULL)
		fn(s->arg);
}

static void tell(struct consul_service *s, const char *path, json_t *take_body, int64_t budget_ms)
{
	struct consul_ask ask = { .method = "PUT",
		.path = path,
		.take_body = take_body,
		.what = "service in Consul",
		.deadline_ms = clock_boot_ms() + budget_ms,
		.fn = on_told,
		.arg = s };
	s->call = consul_call(s->c, &ask);
}

/* What the agent should know, as one text; "" = no service. */
static char *wanted(const struct consul_service *s, json_t **out)
{
	*out = NULL;
	if (!s->on || s->member == NULL)
		return s->was_on ? strdup("") : NULL;
	struct consul_member m;
	json_auto_t *member = json_read_str(s->member);
	if (!consul_member_read(member, &m))
		return NULL;
	if (m.state == CONSUL_MEMBER_STOPPED)
		return strdup("");
	if (m.state != CONSUL_MEMBER_RUNNING)
		return NULL; /* its health check tells of it */
	*out = consul_member_service(&m, &s->words);
	AUTO_FREE char *text = json_compact(*out);
	AUTO(buf) all = BUF_INIT(LIMIT_DCS_VALUE);
	buf_addf(&all, "%s%s", s->c->token, text);
	return strdup(buf_str(&all));
}

static void update(struct consul_service *s)
{
	json_t *body;
	char path[LIMIT_URL];
	if (s->call != NULL)
		return; /* once more when it has ended */
	char *want = wanted(s, &body);
	if (want == NULL || str_eq(want, s->known)) {
		free(want);
		json_decref(body);
		return;
	}
	s->asked = want;
	if (want[0] != '\0') {
		log_info("registered the service in Consul: %s", json_path_str(body, "name"));
		s->was_on = true;
		tell(s, "/v1/agent/service/register", body, s->c->l.retry_timeout_ms);
	} else if (consul_path(
			   "/v1/agent/service/deregister/", s->words.id, "", path, sizeof(path))) {
		log_info("deregistered the service in Consul");
		tell(s, path, NULL, LEAVE_MS);
	}
}

bool consul_service_member(struct consul *c, const char *member, void (*fn)(void *arg), void *arg)
{
	struct consul_service *s = c->service;
	if (s == NULL)
		return false;
	char *copy = strdup(member);
	INVARIANT(copy != NULL);
	free(s->member);
	s->member = copy;
	update(s);
	if (s->call == NULL || s->asked[0] != '\0' || s->fn != NULL)
		return false;
	s->fn = fn;
	s->arg = arg;
	return true;
}

void consul_service_again(struct consul *c)
{
	struct consul_service *s = c->service;
	if (s == NULL || s->known == NULL || s->known[0] == '\0')
		return;
	free(s->known);
	s->known = NULL;
	update(s);
}

enum err_code consul_service_set(struct consul *c, const json_t *section, struct err *err)
{
	struct consul_service *s = c->service;
	if (c->l.is_ctl)
		return ERR_OK;
	if (s == NULL) {
		s = c->service = calloc(1, sizeof(*s));
		INVARIANT(s != NULL);
		s->c = c;
	}
	s->on = json_truthy(json_object_get(section, "register_service"));
	s->was_on |= s->on;
	enum err_code rc = consul_service_words(
		&s->words, section, c->scope, c->l.name, (c->l.ttl_ms / 2) * 10, err);
	if (rc == ERR_OK && s->on && !s->told_name && strcmp(s->words.name, c->scope) != 0) {
		s->told_name = true;
		log_warning("the service in Consul is called %s: %s is not a valid DNS name",
			s->words.name, c->scope);
	}
	if (rc == ERR_OK && s->member != NULL)
		update(s);
	return rc;
}

void consul_service_done(struct consul *c)
{
	struct consul_service *s = c->service;
	if (s == NULL)
		return;
	loop_timer_stop(c->l.loop, &s->timer);
	consul_service_words_done(&s->words);
	free(s->member);
	free(s->known);
	free(s->asked);
	free(s);
	c->service = NULL;
}
