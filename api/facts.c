/* The facts of PostgreSQL, asked of the worker once for all requests that came in before the
 * question was sent. Only a flood of role questions, whose status does not depend on the facts,
 * reuses an earlier result. Api process. */
#include <string.h>

#include "api/api.h"
#include "common/core/ipc/api_contract.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/ext/json.h"

/* A question without an answer is given up: the worker may have lost it. */
#define GIVE_UP_MS 5000

/* A balancer asks for the status and must not notice that the body is waited for; a flood of them
 * is not held up at all. */
#define ROLE_MS	 25
#define ROLE_MAX 2
#define SLOW_MS	 1000 /* so often one of them may find PostgreSQL slow */

/* This many role questions a second each get a query of their own, so that a client that commits
 * and then reads the LSN finds its commit. The others reuse a result of at most this age. */
#define ROLE_FRESH_PER_S 100
#define ROLE_REUSE_MS	 10

static void serve_all(struct request **list, const json_t *facts)
{
	while (*list != NULL) {
		struct request *r = *list;
		*list = r->next;
		r->next = NULL;
		r->api->facts.role_questions -= r->role_question;
		serve_with_facts(r, facts);
	}
}

static void on_timer(struct loop *l, void *arg);

static void arm(struct api *a)
{
	struct facts *f = &a->facts;
	int64_t at_ms = INT64_MAX;
	/* A question whose askers have all gone may still be the one that others wait behind. */
	if (f->id != 0)
		at_ms = f->sent_at_ms + (f->hanging ? GIVE_UP_MS : API_FACTS_MS);
	for (struct request *r = f->attached; r != NULL; r = r->next)
		at_ms = r->deadline_ms < at_ms ? r->deadline_ms : at_ms;
	for (struct request *r = f->next; r != NULL; r = r->next)
		at_ms = r->deadline_ms < at_ms ? r->deadline_ms : at_ms;
	if (at_ms != INT64_MAX)
		loop_timer_set(&a->loop, &f->timer, at_ms, on_timer, a);
	else
		loop_timer_stop(&a->loop, &f->timer);
}

/* Serve without facts those whose time is up; true: some needed them. */
static bool expire(struct api *a, struct request **list, int64_t now_ms)
{
	struct request *due = NULL;
	bool some = false;
	while (*list != NULL) {
		struct request *r = *list;
		if (r->deadline_ms > now_ms) {
			list = &r->next;
			continue;
		}
		*list = r->next;
		r->next = due;
		due = r;
		if (r->role_question)
			a->facts.slow_until_ms = now_ms + SLOW_MS;
		some = some || !r->role_question;
	}
	serve_all(&due, NULL);
	return some;
}

static void on_timer(struct loop *l, void *arg)
{
	struct api *a = arg;
	struct facts *f = &a->facts;
	int64_t now_ms = clock_boot_ms();
	(void)l;
	if (f->id != 0 && now_ms - f->sent_at_ms >= API_FACTS_MS && !f->hanging) {
		f->hanging = true;
		log_warning("PostgreSQL's state is overdue from the worker late_ms=%lld",
			(long long)(now_ms - f->sent_at_ms));
		/* Those that came later would only wait behind it. */
		serve_all(&f->next, NULL);
	}
	expire(a, &f->attached, now_ms);
	/* No worker for that long: those that come now do not wait for it either. */
	if (expire(a, &f->next, now_ms) && a->worker_fd < 0)
		f->hanging = true;
	if (f->id != 0 && now_ms - f->sent_at_ms >= GIVE_UP_MS)
		f->id = 0;
	arm(a);
}

static void send_question(struct api *a)
{
	struct facts *f = &a->facts;
	struct err err = ERR_INIT;
	f->id = ++a->next_id;
	f->sent_at_ms = clock_boot_ms();
	f->attached = f->next;
	f->next = NULL;
	if (link_ask(a, API_PG_FACTS, f->id, f->sent_at_ms + API_FACTS_MS, NULL, 0, &err) !=
		ERR_OK) {
		f->id = 0;
		serve_all(&f->attached, NULL);
	}
	arm(a);
}

static void wait_for_facts(struct request *r, int wait_ms)
{
	struct facts *f = &r->api->facts;
	r->deadline_ms = clock_boot_ms() + wait_ms;
	r->next = f->next;
	f->next = r;
	f->role_questions += r->role_question;
	request_wait(r);
}

const json_t *facts_reusable(struct api *a, const struct health_facts *page)
{
	struct facts *f = &a->facts;
	if (page->now_ms >= f->second_ends_ms) {
		f->second_ends_ms = page->now_ms + 1000;
		f->role_count = 0;
	}
	if (f->role_count < ROLE_FRESH_PER_S) {
		f->role_count++;
		return NULL;
	}
	if (page->now_ms >= f->reuse_until_ms || page->mem_state != PG_STATE_RUNNING)
		return NULL;
	/* A result from before a change of role must not overrule the worker (S21). */
	bool in_recovery = json_is_true(json_object_get(f->read, "in_recovery"));
	bool standby =
		page->mem_role == PG_ROLE_REPLICA || page->mem_role == PG_ROLE_STANDBY_LEADER;
	return (in_recovery ? standby : page->mem_role == PG_ROLE_PRIMARY) ? f->read : NULL;
}

bool facts_wait_a_moment(struct request *r)
{
	struct api *a = r->api;
	struct facts *f = &a->facts;
	if (!view_query_possible(&a->view) || a->worker_fd < 0)
		return false;
	if (f->hanging && f->id == 0)
		send_question(a); /* its answer tells when PostgreSQL is back */
	if (f->hanging || f->role_questions >= ROLE_MAX || clock_boot_ms() < f->slow_until_ms)
		return false;
	wait_for_facts(r, ROLE_MS);
	return true;
}

void facts_want(struct request *r)
{
	struct api *a = r->api;
	struct facts *f = &a->facts;
	if (!view_query_possible(&a->view)) {
		serve_with_facts(r, NULL);
		return;
	}
	if (f->hanging) {
		/* PostgreSQL is known not to answer: the question under way, or a new one, tells
		 * when it does again, and nobody waits for that. */
		if (f->id == 0 && a->worker_fd >= 0)
			send_question(a);
		serve_with_facts(r, NULL);
		return;
	}
	wait_for_facts(r, API_FACTS_MS);
}

void facts_flush(struct api *a)
{
	struct facts *f = &a->facts;
	if (f->next == NULL)
		return;
	if (f->id == 0 && a->worker_fd >= 0)
		send_question(a);
	else
		arm(a);
}

/* PostgreSQL at rest says the same again, and reading it costs more than the rest of an answer. */
static json_t *read_facts(struct facts *f, const char *text, size_t len, struct err *err)
{
	if (f->read != NULL && f->text.len == len && memcmp(f->text.data, text, len) == 0)
		return json_incref(f->read);
	json_decref(f->read);
	f->read = json_read(text, len, err);
	f->text.max = LIMIT_API_ANSWER;
	buf_reset(&f->text);
	buf_add(&f->text, text, len);
	return json_incref(f->read);
}

void facts_done(struct api *a)
{
	json_decref(a->facts.read);
	a->facts.read = NULL;
	buf_done(&a->facts.text);
}

bool facts_answer(struct api *a, const struct ipc_msg *m)
{
	struct facts *f = &a->facts;
	const struct msg_api_answer *head = m->payload;
	if (f->id == 0 || m->id != f->id)
		return false;
	struct err err = ERR_INIT;
	json_t *facts = NULL;
	f->id = 0;
	f->hanging = false;
	if (head->status == 200) {
		facts = read_facts(f, m->tail, m->tail_len, &err);
		if (!json_is_object(facts)) {
			log_error("could not parse PostgreSQL's state from the worker: %s",
				facts == NULL ? err.text : "not an object");
			json_decref(facts);
			facts = NULL;
		}
	}
	f->reuse_until_ms = facts != NULL ? f->sent_at_ms + ROLE_REUSE_MS : 0;
	serve_all(&f->attached, facts);
	json_decref(facts);
	arm(a);
	return true;
}

/* A new worker comes within 300 ms as a rule: those that wait get their answer from it. */
void facts_worker_gone(struct api *a)
{
	struct facts *f = &a->facts;
	struct request **tail = &f->next;
	while (*tail != NULL)
		tail = &(*tail)->next;
	*tail = f->attached;
	f->attached = NULL;
	f->id = 0;
	f->hanging = false;
	arm(a);
}

void facts_forget(struct request *r)
{
	struct request **lists[] = { &r->api->facts.attached, &r->api->facts.next };
	for (unsigned i = 0; i < ARRAY_LEN(lists); i++) {
		for (struct request **at = lists[i]; *at != NULL; at = &(*at)->next) {
			if (*at == r) {
				*at = r->next;
				r->api->facts.role_questions -= r->role_question;
				return;
			}
		}
	}
}
