/* HTTP for programs that wait for each answer: one request at a time over common/ext/http.h. Part
 * of pgregentctl. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"
#include "common/ext/http.h"

#define WEB_ANSWER_MAX (1024 * 1024)
#define WEB_URL_MAX    2048

struct web {
	struct loop loop;
	struct http *http;
};

struct web_answer {
	long status;	/* 0: no answer, why says the reason */
	bool unsent;	/* it certainly was not carried out */
	bool timed_out; /* somebody may be there */
	struct buf body;
	char why[256];
};

MUST_USE enum err_code web_open(struct web *w, struct err *err);
void web_done(struct web *w);
/* Sends the request and waits for wait_ms at most. An answer is used again and again;
 * web_answer_done ends it. */
void web_call(struct web *w, struct http_request *req, int64_t wait_ms, struct web_answer *out);
void web_answer_done(struct web_answer *a);
/* path seen from base, as a browser follows a relative link: it takes the place of what stands
 * behind the last slash. A login in base is left out. False: base is no URL of HTTP, or too long.
 */
MUST_USE bool web_join(const char *base, const char *path, char *out, size_t out_len);
