/* What a client of etcd does by either of its interfaces: a request goes from endpoint to endpoint
 * until one answers or its time is up (retry.c), and the stream of news begins with a read of
 * all keys, breaks, and begins anew (stream.c). What is asked, and what an answer means, is
 * the business of the interface. Worker and ctl. */
#pragma once
#include "common/dcs/etcd/cluster_history.h"
#include "common/dcs/etcd/endpoints.h"
#include "common/dcs/layer.h"

/* Of an answer, or of one message of the stream: it is parsed in one turn of the loop, in which no
 * lease is renewed. A stream that has fallen behind tells all that was missed in one message; one
 * that is longer ends it, and the keys are read as they are now. */
#define ETCD_AT_ONCE_MAX (4 * 1024 * 1024)

/* From the start until etcd's members are listed. The first read of the keys goes ahead, but until
 * the list is known, the loss of the one configured host cannot be survived. */
#define ETCD_FIRST_LIST_MS 100

struct etcd_client;

/* One request under way. The struct that an interface has for it begins with this one. */
struct etcd_tries {
	struct etcd_tries *next, **prev_next;
	struct etcd_client *client;
	int64_t deadline_ms, sent_at_ms, pause_ms;
	unsigned endpoint, tried;
	bool fresh;	 /* on connections of its own, each endpoint once */
	bool undivided;	 /* an attempt may take all the time that is left */
	bool maybe_done; /* by an attempt that has no clear answer */
	bool waits;	 /* for a first endpoint */
	bool failed_over;
	bool unlisted; /* the attempt under way went to an endpoint that has since left the list */
	struct http_call *http;
	struct loop_timer timer;
	char last_error[200];
	bool told_what; /* to do: a time-out after it does not hide that */
};

struct etcd_interface {
	void (*attempt)(struct etcd_tries *t); /* the request is sent to t->endpoint */
	void (*give_up)(struct etcd_tries *t, const char *why); /* it ends: nobody knows how */
	void (*ask_members)(struct dcs_layer *l);		/* where else is etcd? */
	void (*read_all)(struct dcs_layer *l);	  /* for etcd_stream_begin or _unread */
	void (*open_stream)(struct dcs_layer *l); /* by etcd_stream_open, after view.revision */
	/* One line of the stream; false: that stream is over. */
	bool (*take_line)(struct dcs_layer *l, const char *line, size_t len);
};

struct etcd_client {
	struct dcs_layer *l;
	struct etcd_hosts *hosts;
	struct etcd_history *history;
	const struct etcd_interface *speaks;
	struct etcd_tries *tries;
	unsigned renewed_at; /* endpoint of the last renewal; a repeat goes to the next one */
	struct etcd_stream {
		struct http_call *http;
		struct buf buf;
		struct loop_timer timer;
		int64_t pause_ms, began_ms;
		int64_t patient_ms; /* until then a first answer that does not come is no fault */
		bool reading, read_failed;
	} stream;
};

/* retry.c */
void etcd_client_init(struct etcd_client *c, struct dcs_layer *l, struct etcd_hosts *hosts,
	struct etcd_history *history, const struct etcd_interface *speaks);
void etcd_client_close(struct etcd_client *c); /* after the last request has ended */
/* What every request to etcd has: certificates, and how long a dead connection may last. */
void etcd_client_http(const struct etcd_client *c, struct http_request *req);
/* Where a renewal goes; other: not where the one before it went. */
int etcd_client_route(struct etcd_client *c, bool other);
/* New requests and the watch go to this endpoint. */
void etcd_client_use(struct etcd_client *c, unsigned endpoint);
/* Another list of endpoints: what is under way keeps its own. */
void etcd_client_renumber(struct etcd_client *c, char (*list)[LIMIT_URL], unsigned count);
/* The store is another one than before. */
void etcd_client_anew(struct etcd_client *c);

/* t is zeroed. endpoint: there first, and every one at most once; or DCS_ANYWHERE. The first
 * attempt is made by etcd_tries_at. */
void etcd_tries_begin(
	struct etcd_client *c, struct etcd_tries *t, int64_t deadline_ms, int endpoint);
void etcd_tries_at(struct etcd_tries *t, int64_t at_ms); /* the next attempt, or the end */
void etcd_tries_go(struct etcd_tries *t);		 /* the same now */
/* Part of an attempt. req->deadline_ms 0: the share of one endpoint. */
void etcd_tries_send(struct etcd_tries *t, struct http_request *req, http_done_fn fn);
const char *etcd_tries_endpoint(const struct etcd_tries *t);
/* An attempt brought nothing: another endpoint, then a pause, until the time is up. */
void etcd_tries_again(struct etcd_tries *t, bool next_endpoint, const char *why);
/* The same with the next endpoint. has_hint: why says what to do. */
void etcd_tries_elsewhere(struct etcd_tries *t, bool has_hint, const char *why);
/* An endpoint gave an answer that counts: if the one in use is silent, this one is used. */
void etcd_tries_answered(struct etcd_tries *t);
void etcd_tries_end(struct etcd_tries *t);
void etcd_tries_drop(struct etcd_client *c); /* each is given up */
void etcd_tries_kick(void *client);	     /* those that wait for a first endpoint go on */

/* stream.c */
void etcd_stream_watch(struct etcd_client *c, dcs_watch_fn fn, void *arg); /* NULL: it ends */
bool etcd_stream_is_wanted(struct etcd_client *c); /* asked when the keys come */
/* All keys, as of that revision: the stream goes on from there. Takes kvs over. */
void etcd_stream_begin(struct etcd_client *c, struct dcs_kv *kvs, unsigned count, int64_t revision);
void etcd_stream_unread(struct etcd_client *c, const char *why); /* the keys cannot be read */
void etcd_stream_open(struct etcd_client *c, struct http_request *req);
void etcd_stream_reopen(struct etcd_client *c); /* from where it is now */
/* It is over; the view is none until the next one has begun. */
void etcd_stream_lost(struct etcd_client *c, const char *why);
/* Requests go unanswered: a stream that says nothing may be dead, too. */
void etcd_stream_doubt(struct etcd_client *c, const char *why);
/* Something may be missing in the view, which is read anew. */
void etcd_stream_restart(struct etcd_client *c, const char *why);
