/* The answer to a request: status, headers and body as the HTTP library wants them. Api process.
 * See http_server.h. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/api.h"
#include "api/http_server.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"

static void answer(struct request *r, unsigned status, struct MHD_Response *response)
{
	INVARIANT(r->response == NULL);
	r->status = status;
	r->response = response;
	/* Out of memory: the smallest answer there is. */
	if (r->response == NULL) {
		r->status = 500;
		r->response =
			MHD_create_response_from_buffer(0, (void *)"", MHD_RESPMEM_PERSISTENT);
		INVARIANT(r->response != NULL);
	}
	if (r->suspended) {
		r->suspended = false;
		MHD_resume_connection(r->mhd);
		r->listener->kick = true;
	}
}

static void header(struct MHD_Response *response, const char *name, const char *value)
{
	if (MHD_add_response_header(response, name, value) != MHD_YES)
		log_warning("could not add HTTP header %s: libmicrohttpd rejected it", name);
}

void reply_line(struct request *r, unsigned status)
{
	answer(r, status, MHD_create_response_from_buffer(0, (void *)"", MHD_RESPMEM_PERSISTENT));
}

/* Whether a header of the http set is replaced by one of the https set. */
static bool overridden(const struct api_settings *s, const char *name)
{
	for (unsigned i = 0; i < s->https_header_count; i++) {
		if (str_eq_nocase(s->https_headers[i].name, name))
			return true;
	}
	return false;
}

static void doc_headers(struct request *r, struct MHD_Response *response, struct reply_extra extra)
{
	const struct api_settings *s = &r->api->settings;
	char lsn[24];
	if (s->server[0] != '\0')
		header(response, "Server", s->server);
	if (extra.challenge)
		header(response, "WWW-Authenticate", "Basic realm=\"Patroni\"");
	if (extra.lsn >= 0 && str_format(lsn, sizeof(lsn), "%lld", (long long)extra.lsn))
		header(response, "lsn", lsn);
	header(response, "Content-Type",
		extra.type != NULL ? extra.type
		: extra.json	   ? "application/json"
		: extra.plain	   ? "text/plain"
				   : "text/html");
	for (unsigned i = 0; i < s->http_header_count; i++) {
		if (!r->listener->tls || !overridden(s, s->http_headers[i].name))
			header(response, s->http_headers[i].name, s->http_headers[i].value);
	}
	for (unsigned i = 0; r->listener->tls && i < s->https_header_count; i++)
		header(response, s->https_headers[i].name, s->https_headers[i].value);
}

void reply_doc(
	struct request *r, unsigned status, const char *body, size_t len, struct reply_extra extra)
{
	struct MHD_Response *response =
		MHD_create_response_from_buffer(len, (void *)body, MHD_RESPMEM_MUST_COPY);
	if (response != NULL)
		doc_headers(r, response, extra);
	answer(r, status, response);
}

void reply_response(
	struct request *r, unsigned status, struct MHD_Response *response, const char *type)
{
	if (response != NULL)
		doc_headers(r, response, (struct reply_extra){ .lsn = -1, .type = type });
	answer(r, status, response);
}

void reply_header(struct request *r, const char *name, const char *value)
{
	header(r->response, name, value);
}

void reply_json(struct request *r, unsigned status, json_t *take)
{
	char *text = take != NULL ? json_python(take) : NULL;
	json_decref(take);
	struct MHD_Response *response = NULL;
	if (text != NULL)
		response =
			MHD_create_response_from_buffer(strlen(text), text, MHD_RESPMEM_MUST_FREE);
	if (response != NULL)
		doc_headers(r, response, (struct reply_extra){ .lsn = -1, .json = true });
	answer(r, status, response);
}

void reply_text(struct request *r, unsigned status, const char *text)
{
	reply_doc(r, status, text, strlen(text), (struct reply_extra){ .lsn = -1 });
}

static void add_escaped(struct buf *b, const char *text)
{
	for (const char *p = text; *p != '\0'; p++) {
		switch (*p) {
		case '<': buf_adds(b, "&lt;"); break;
		case '>': buf_adds(b, "&gt;"); break;
		case '&': buf_adds(b, "&amp;"); break;
		default: buf_add(b, p, 1);
		}
	}
}

void reply_page(struct request *r, unsigned status, const char *explanation)
{
	AUTO(buf) b = BUF_INIT(16 * 1024);
	char message[128];
	const char *reason = MHD_get_reason_phrase_for(status);
	if (status != 501 ||
		!str_format(message, sizeof(message), "Unsupported method ('%s')", r->verb))
		snprintf(message, sizeof(message), "%s", reason);
	buf_addf(&b,
		"<!DOCTYPE HTML>\n<html lang=\"en\">\n<head><meta charset=\"utf-8\">"
		"<title>Error response</title></head>\n<body>\n<h1>Error response</h1>\n"
		"<p>Error code: %u</p>\n<p>Message: ",
		status);
	add_escaped(&b, message);
	buf_addf(&b, ".</p>\n<p>Error code explanation: %u - ", status);
	add_escaped(&b, explanation);
	buf_adds(&b, ".</p>\n</body>\n</html>\n");
	struct MHD_Response *response = MHD_create_response_from_buffer(
		b.failed ? 0 : b.len, (void *)buf_str(&b), MHD_RESPMEM_MUST_COPY);
	if (response != NULL) {
		if (r->api->settings.server[0] != '\0')
			header(response, "Server", r->api->settings.server);
		header(response, "Connection", "close");
		header(response, "Content-Type", "text/html;charset=utf-8");
	}
	answer(r, status, response);
}
