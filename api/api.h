/* The process of api and what its parts know of each other. One struct, owned by main.c. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "api/documents.h"
#include "api/http_server.h"
#include "api/logins.h"
#include "api/names.h"
#include "api/ports.h"
#include "api/reports.h"
#include "api/settings_rest.h"
#include "api/stream.h"
#include "api/view_pages.h"
#include "common/core/ipc/ipc.h"
#include "common/core/loop.h"

#define API_PENDING 64 /* commands that wait for the worker at a time */

/* The facts of PostgreSQL, asked for at most once at a time and shared. */
struct facts {
	uint64_t id; /* of the question under way, 0 = none */
	int64_t sent_at_ms;
	bool hanging; /* the question under way took over API_FACTS_MS: nobody waits for it */
	struct request *attached; /* arrived before it was sent */
	struct request *next;	  /* arrived after it was sent: they get a question of their own */
	unsigned role_questions;  /* among both */
	int64_t slow_until_ms; /* an answer came too late for a role question: none waits till then
				*/
	struct loop_timer timer;
	struct buf text; /* of the last answer, and what it reads as */
	json_t *read;
	int64_t reuse_until_ms; /* of `read`, by role questions; 0 after a query that failed */
	int64_t second_ends_ms;
	unsigned role_count; /* role questions in the second that ends then */
};

/* Commands that wait for the worker. */
struct pending {
	struct {
		uint64_t id; /* 0 = free */
		int64_t deadline_ms;
		struct request *request;
	} rows[API_PENDING];
	struct loop_timer timer;
};

struct api {
	struct loop loop;
	struct ipc_rx rx;
	struct view view;
	struct api_settings settings;
	uint64_t settings_serial;
	int worker_fd; /* -1 = none */
	uint64_t next_id;
	struct facts facts;
	struct status_text status;
	struct pending pending;
	struct report reports[REPORT_COUNT];
	struct streams streams;
	struct logins logins;
	struct names names;
	struct http http;
	struct ports ports;
};

/* serve.c: a request is complete; every one ends in exactly one reply_*. */
void serve_request(struct request *r);
/* serve.c: the facts are there (or NULL: they are not): answer. */
void serve_with_facts(struct request *r, const json_t *facts);
/* actions.c */
void action_start(struct request *r);
void action_answer(struct api *a, const struct ipc_msg *m);
void action_worker_gone(struct api *a);
void action_forget(struct request *r);
/* facts.c */
void facts_want(struct request *r);
/* Counts a role question. Returns a recent result for its body, borrowed, or NULL when the request
 * needs a query of its own. `page` was made without a query. */
const json_t *facts_reusable(struct api *a, const struct health_facts *page);
/* A role or lease question, whose status is known: true, it waits a moment for the facts that its
 * body gains by. False: it is answered now. */
bool facts_wait_a_moment(struct request *r);
void facts_flush(struct api *a); /* after each turn: ask for those that came in it */
bool facts_answer(struct api *a, const struct ipc_msg *m); /* false: not the facts' id */
void facts_worker_gone(struct api *a);			   /* or replaced */
void facts_forget(struct request *r);
void facts_done(struct api *a);
/* link_api.c: the settings are served, or why not. */
void link_report(struct api *a, bool listening, const char *text);
/* link_api.c: send to the worker. ERR_CLOSED: there is none. */
MUST_USE enum err_code link_ask(struct api *a, enum api_kind kind, uint64_t id, int64_t deadline_ms,
	const char *tail, size_t len, struct err *err);
