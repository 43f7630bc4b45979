/* See stream.h. A stream has no queue: it remembers the last messages that it sent, and takes the
 * next one from the shared list. So a slow client costs one message of memory. Api process. */
#include "api/stream.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "api/access.h"
#include "api/api.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "common/status/withhold.h"

#define POLL_MS	    1000
#define STALLED_MS  10000 /* a client that accepts no byte for this long is disconnected */
#define BLOCK_BYTES 4096
/* Without a limit the kernel would keep megabytes of old messages for a client that has stopped. */
#define SEND_BUFFER_BYTES (64 * 1024)

/* Shared by the streams that are sending it; the last owner frees it. */
struct message {
	unsigned owners;
	int64_t id; /* an event's time in microseconds, or the serial number of a status */
	size_t head_len, len;
	struct message *withheld; /* for anonymous clients, once one has needed it */
	char text[];
};

/* Owned by its request. */
struct stream {
	struct stream *next;
	struct request *request;
	struct message *sending;
	size_t sent;
	int64_t event_id, status_serial; /* of the last ones that it took */
	int64_t progress_ms;
	bool suspended, ended;
};

/* ---- messages ---- */

/* The data is compact JSON, which has no line ends. NULL: no memory. */
static struct message *message_new(int64_t id, const char *head, const char *data, size_t len)
{
	size_t head_len = strlen(head);
	struct message *m = malloc(sizeof(*m) + head_len + len + 2);
	if (m == NULL)
		return NULL;
	m->owners = 1;
	m->id = id;
	m->head_len = head_len;
	m->withheld = NULL;
	m->len = head_len + len + 2;
	memcpy(m->text, head, head_len);
	memcpy(m->text + head_len, data, len);
	memcpy(m->text + head_len + len, "\n\n", 2);
	return m;
}

static void message_release(struct message **m)
{
	if (*m != NULL && --(*m)->owners == 0) {
		message_release(&(*m)->withheld);
		free(*m);
	}
	*m = NULL;
}

/* NULL: no memory. */
static struct message *message_withheld(struct message *m, const struct api_settings *s)
{
	if (m->withheld != NULL)
		return m->withheld;
	AUTO_FREE char *head = strndup(m->text, m->head_len);
	AUTO_FREE char *data =
		withhold_in_text(m->text + m->head_len, m->len - m->head_len, s->name, s->scope);
	if (head != NULL && data != NULL)
		m->withheld = message_new(m->id, head, data, strlen(data));
	return m->withheld;
}

static void release_events(struct streams *all)
{
	for (size_t i = 0; i < all->event_count; i++)
		message_release(&all->events[i]);
	free(all->events);
	all->events = NULL;
	all->event_count = 0;
}

static int64_t event_id(const json_t *row)
{
	return status_time_us(json_object_get(row, "time"));
}

static void take_events(struct streams *all, const char *body, size_t len)
{
	json_auto_t *doc = json_read(body, len, NULL);
	const json_t *rows = json_object_get(doc, "events");
	size_t count = json_array_size(rows);
	if (count == 0 ||
		(count == all->event_count &&
			all->events[count - 1]->id == event_id(json_array_get(rows, count - 1))))
		return;
	release_events(all);
	all->events = calloc(count, sizeof(all->events[0]));
	for (size_t i = 0; all->events != NULL && i < count; i++) {
		char head[64];
		int64_t id = event_id(json_array_get(rows, i));
		AUTO_FREE char *data = json_compact(json_array_get(rows, i));
		snprintf(head, sizeof(head), "event: event\nid: %" PRId64 "\ndata: ", id);
		struct message *m = data != NULL ? message_new(id, head, data, strlen(data)) : NULL;
		if (m == NULL)
			return; /* The count differs, so the next poll tries again. */
		all->events[all->event_count++] = m;
	}
}

/* The position in the list decides, because the clock may have been set back between two workers.
 * The time decides only for an ID that is not in the list. */
static struct message *event_after(const struct streams *all, int64_t id)
{
	for (size_t i = all->event_count; i > 0; i--) {
		if (all->events[i - 1]->id == id)
			return i < all->event_count ? all->events[i] : NULL;
	}
	for (size_t i = 0; i < all->event_count; i++) {
		if (all->events[i]->id > id)
			return all->events[i];
	}
	return NULL;
}

/* ---- one stream ---- */

static bool take_next(struct stream *s)
{
	const struct streams *all = &s->request->api->streams;
	struct message *m = event_after(all, s->event_id);
	if (m != NULL) {
		s->event_id = m->id;
	} else if (all->status != NULL && all->status->id != s->status_serial) {
		m = all->status;
		s->status_serial = m->id;
	} else {
		return false;
	}
	if (access_is_anonymous(s->request) &&
		(m = message_withheld(m, &s->request->api->settings)) == NULL)
		return false;
	m->owners++;
	s->sending = m;
	s->sent = 0;
	return true;
}

static ssize_t on_read(void *arg, uint64_t position, char *out, size_t max)
{
	struct stream *s = arg;
	(void)position;
	s->progress_ms = clock_boot_ms();
	if (s->ended)
		return MHD_CONTENT_READER_END_OF_STREAM;
	if (s->sending == NULL && !take_next(s)) {
		if (!s->suspended)
			MHD_suspend_connection(s->request->mhd);
		s->suspended = true;
		return 0;
	}
	size_t left = s->sending->len - s->sent, n = left < max ? left : max;
	memcpy(out, s->sending->text + s->sent, n);
	s->sent += n;
	if (n == left)
		message_release(&s->sending);
	return (ssize_t)n;
}

static void resume(struct stream *s)
{
	if (!s->suspended)
		return;
	s->suspended = false;
	s->progress_ms = clock_boot_ms();
	MHD_resume_connection(s->request->mhd);
	s->request->listener->kick = true;
}

/* ---- all streams ---- */

static void on_poll(struct loop *l, void *arg)
{
	struct api *a = arg;
	int64_t now_ms = clock_boot_ms();
	for (struct stream *s = a->streams.open; s != NULL; s = s->next) {
		/* The library closes the connection when it sees the end of the socket. */
		if (!s->suspended && now_ms - s->progress_ms >= STALLED_MS)
			shutdown(s->request->conn->fd, SHUT_RDWR);
	}
	reports_poll(a, REPORT_EVENTS);
	reports_poll(a, REPORT_STATUS);
	loop_timer_set(l, &a->streams.poll, now_ms + POLL_MS, on_poll, a);
}

void streams_report(
	struct api *a, enum report_kind kind, unsigned status, const char *body, size_t len)
{
	struct streams *all = &a->streams;
	if (all->open == NULL)
		return;
	if (kind == REPORT_STATUS) {
		message_release(&all->status);
		all->status = message_new(++all->status_serial,
			status == 200 ? "event: status\ndata: " : "event: unavailable\ndata: ",
			body, len);
	} else if (status == 200) {
		take_events(all, body, len);
	}
	for (struct stream *s = all->open; s != NULL; s = s->next) {
		if (kind == REPORT_STATUS || event_after(all, s->event_id) != NULL)
			resume(s);
	}
}

static void refuse(struct request *r, unsigned status, const char *error)
{
	reply_json(r, status, json_pack("{s:s}", "error", error));
}

static void start(struct request *r, int64_t last_id)
{
	static const int send_buffer = SEND_BUFFER_BYTES;
	struct streams *all = &r->api->streams;
	struct stream *s = calloc(1, sizeof(*s));
	struct MHD_Response *response =
		s == NULL ? NULL
			  : MHD_create_response_from_callback(
				    MHD_SIZE_UNKNOWN, BLOCK_BYTES, on_read, s, NULL);
	reply_response(r, 200, response, "text/event-stream");
	if (response == NULL) {
		free(s);
		return;
	}
	reply_header(r, "Cache-Control", "no-store");
	reply_header(r, "X-Accel-Buffering", "no"); /* nginx would hold the messages back */
	reply_header(r, "Connection", "close");
	(void)setsockopt(r->conn->fd, SOL_SOCKET, SO_SNDBUF, &send_buffer, sizeof(send_buffer));
	*s = (struct stream){
		.next = all->open, .request = r, .event_id = last_id, .progress_ms = clock_boot_ms()
	};
	r->conn->stream = all->open = s;
	if (all->count++ == 0)
		loop_timer_set(&r->api->loop, &all->poll, s->progress_ms, on_poll, r->api);
}

void stream_serve(struct request *r)
{
	char text[120];
	int64_t last_id = 0;
	const char *last = MHD_lookup_connection_value(r->mhd, MHD_HEADER_KIND, "Last-Event-ID");
	if (last != NULL && last[0] != '\0' && !str_to_i64(last, &last_id)) {
		refuse(r, 400, "invalid Last-Event-ID: expected an event's id, a whole number");
	} else if (r->listener->closing) {
		refuse(r, 503, "this listener is closing; connect again");
	} else if (r->api->streams.count == STREAMS_MAX) {
		snprintf(text, sizeof(text), "too many open streams: at most %d are allowed",
			STREAMS_MAX);
		refuse(r, 503, text);
	} else {
		start(r, last_id);
	}
}

void streams_end(struct api *a, struct listener *l)
{
	l->closing = true;
	for (struct stream *s = a->streams.open; s != NULL; s = s->next) {
		if (s->request->listener != l)
			continue;
		s->ended = true;
		resume(s);
	}
}

void stream_forget(struct request *r)
{
	struct streams *all = &r->api->streams;
	struct stream *s = r->conn->stream, **at = &all->open;
	if (s == NULL)
		return;
	while (*at != s)
		at = &(*at)->next;
	*at = s->next;
	r->conn->stream = NULL;
	message_release(&s->sending);
	free(s);
	if (--all->count > 0)
		return;
	loop_timer_stop(&r->api->loop, &all->poll);
	message_release(&all->status);
	release_events(all);
}
