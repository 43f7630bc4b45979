/* Names to addresses by c-ares. See dns.h. */
#include "common/ext/dns.h"

/* The successors of the deprecated functions are missing in Debian 12 and Enterprise Linux 9. */
#define CARES_NO_DEPRECATED
#include <ares.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/core/buf.h"
#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/dns_addresses.h"

#define CACHE_MAX  64
#define REFRESH_MS 1000 /* between two background look-ups of one name, at least */
#define TRY_MS	   1000
#define TRIES	   2
#define LOOK_MS	   1000 /* at the system's files, at most so often */

/* What the system is told about names. c-ares reads all but the hosts file once, when a channel is
 * made. */
static const char *const system_files[] = { "/etc/resolv.conf", "/etc/hosts", "/etc/nsswitch.conf",
	"/etc/host.conf" };

struct entry {
	char name[256];
	struct dns_answer answer;
	int64_t expires_ms; /* the end of the TTL; 0 = the entry is free */
	int64_t asked_ms;   /* the last background look-up */
	bool pinned;	    /* by dns_lookup_cached: refreshed in the background, evicted last */
};

struct query {
	struct query *next, **prev_next; /* all of them, so that none outlives the dns */
	struct dns *d;
	char name[256];
	dns_fn fn;
	dns_srv_fn srv_fn;
	void *arg;
	bool pins; /* the entry of its name */
	struct dns_answer answer;
	struct loop_timer timer;
};

struct dns {
	struct loop *loop;
	ares_channel channel;
	struct loop_timer timer;
	struct entry cache[CACHE_MAX];
	struct query *queries;
	unsigned next;
	uint64_t generation;  /* of what the cache holds */
	char servers[256];    /* other ones than the system's; "" = none */
	char unknown[8][256]; /* names that were told of as not resolved */
	unsigned next_unknown;
	int64_t looked_ms;
	unsigned answering; /* inside a callback of c-ares: the channel must stay */
	struct file_mark {
		ino_t inode;
		off_t size;
		struct timespec changed;
	} marks[ARRAY_LEN(system_files)];
	bool closing;
};

static void free_query(struct query *q)
{
	loop_timer_stop(q->d->loop, &q->timer);
	*q->prev_next = q->next;
	if (q->next != NULL)
		q->next->prev_next = q->prev_next;
	free(q);
}

static struct query *new_query(struct dns *d)
{
	struct query *q = calloc(1, sizeof(*q));
	if (q == NULL)
		return NULL;
	q->d = d;
	q->next = d->queries;
	if (q->next != NULL)
		q->next->prev_next = &q->next;
	q->prev_next = &d->queries;
	d->queries = q;
	return q;
}

/* fn is NULL for a look-up that only refreshes what is known. */
static void deliver(struct loop *l, void *arg)
{
	(void)l;
	struct query *q = arg;
	struct dns_answer a = q->answer;
	dns_fn fn = q->fn;
	void *fn_arg = q->arg;
	free_query(q);
	if (fn != NULL)
		fn(&a, fn_arg);
}

static void on_timer(struct loop *l, void *arg);

static void arm(struct dns *d)
{
	struct timeval max = { 1, 0 }, tv;
	const struct timeval *t = ares_timeout(d->channel, &max, &tv);
	ares_socket_t socks[ARES_GETSOCK_MAXNUM];
	if (t == NULL || ares_getsock(d->channel, socks, ARES_GETSOCK_MAXNUM) == 0)
		loop_timer_stop(d->loop, &d->timer);
	else
		loop_timer_set(d->loop, &d->timer,
			clock_boot_ms() + t->tv_sec * 1000 + t->tv_usec / 1000 + 1, on_timer, d);
}

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	struct dns *d = arg;
	ares_socket_t socks[ARES_GETSOCK_MAXNUM];
	int bits = ares_getsock(d->channel, socks, ARES_GETSOCK_MAXNUM);
	/* An answer that came while this process had no time is read before it counts as late. */
	for (int i = 0; i < ARES_GETSOCK_MAXNUM; i++) {
		if (ARES_GETSOCK_READABLE(bits, i))
			ares_process_fd(d->channel, socks[i], ARES_SOCKET_BAD);
	}
	ares_process_fd(d->channel, ARES_SOCKET_BAD, ARES_SOCKET_BAD);
	arm(d);
}

static void on_fd(struct loop *l, int fd, short revents, void *arg)
{
	(void)l;
	struct dns *d = arg;
	ares_process_fd(d->channel, revents & (POLLIN | POLLERR | POLLHUP) ? fd : ARES_SOCKET_BAD,
		revents & POLLOUT ? fd : ARES_SOCKET_BAD);
	arm(d);
}

static void on_socket_state(void *arg, ares_socket_t fd, int readable, int writable)
{
	struct dns *d = arg;
	struct err err = ERR_INIT;
	if (!readable && !writable)
		loop_fd_remove(d->loop, fd);
	else if (loop_fd_set(d->loop, fd,
			 (short)((readable ? POLLIN : 0) | (writable ? POLLOUT : 0)), on_fd, d,
			 &err) != ERR_OK)
		log_warning("could not watch a DNS socket: %s", err.text);
}

static enum err_code open_channel(struct dns *d, ares_channel *out, struct err *err)
{
	struct ares_options o = { .timeout = TRY_MS,
		.tries = TRIES,
		.sock_state_cb = on_socket_state,
		.sock_state_cb_data = d };
	int mask = ARES_OPT_TIMEOUTMS | ARES_OPT_TRIES | ARES_OPT_SOCK_STATE_CB;
#ifdef ARES_OPT_QUERY_CACHE
	/* From 1.31 on c-ares has a cache of its own, unless qcache_max_ttl is set to 0. */
	mask |= ARES_OPT_QUERY_CACHE;
#endif
	int rc = ares_init_options(out, &o, mask);
	if (rc == ARES_SUCCESS && d->servers[0] != '\0') {
		rc = ares_set_servers_ports_csv(*out, d->servers);
		if (rc != ARES_SUCCESS)
			ares_destroy(*out);
	}
	return rc == ARES_SUCCESS ? ERR_OK
				  : err_set(err, ERR_SYS, 0, "c-ares: %s", ares_strerror(rc));
}

/* Look-ups that are under way end with ARES_ECANCELLED. Left to ares_destroy, c-ares 1.17.1 would
 * free one twice if it waits for both A and AAAA records. */
static void close_channel(ares_channel channel)
{
	ares_cancel(channel);
	ares_destroy(channel);
}

static bool channel_closed(int status)
{
	return status == ARES_ECANCELLED || status == ARES_EDESTRUCTION;
}

/* The name of the system's file that changed since the last look, or NULL. */
static const char *changed_file(struct dns *d)
{
	const char *found = NULL;
	for (unsigned i = 0; i < ARRAY_LEN(system_files); i++) {
		struct stat st = { 0 };
		struct file_mark now = { 0 };
		if (stat(system_files[i], &st) == 0) {
			now.inode = st.st_ino;
			now.size = st.st_size;
			now.changed = st.st_ctim;
		}
		struct file_mark *was = &d->marks[i];
		if (now.inode != was->inode || now.size != was->size ||
			now.changed.tv_sec != was->changed.tv_sec ||
			now.changed.tv_nsec != was->changed.tv_nsec)
			found = system_files[i];
		*was = now;
	}
	return found;
}

enum err_code dns_new(struct dns **out, struct loop *loop, struct err *err)
{
	static bool started;
	if (!started && ares_library_init(ARES_LIB_INIT_ALL) != ARES_SUCCESS)
		return err_set(err, ERR_NOMEM, 0, "c-ares");
	started = true;
	struct dns *d = calloc(1, sizeof(*d));
	if (d == NULL)
		return err_set(err, ERR_NOMEM, 0, "dns");
	d->loop = loop;
	(void)changed_file(d);
	d->looked_ms = clock_boot_ms();
	enum err_code rc = open_channel(d, &d->channel, err);
	if (rc != ERR_OK) {
		free(d);
		return rc;
	}
	*out = d;
	return ERR_OK;
}

enum err_code dns_set_servers(struct dns *d, const char *list, struct err *err)
{
	int rc = ares_set_servers_ports_csv(d->channel, list);
	if (rc != ARES_SUCCESS || !str_copy(d->servers, sizeof(d->servers), list))
		return err_set(err, ERR_INVAL, 0, "%s: %s", list, ares_strerror(rc));
	return ERR_OK;
}

/* Another name server, another hosts file: what is asked now is asked there, look-ups under way
 * included, and what is known serves only until there is an answer. */
static void follow_system(struct dns *d)
{
	int64_t now_ms = clock_boot_ms();
	struct err err = ERR_INIT;
	ares_channel old = d->channel, fresh;
	if (now_ms - d->looked_ms < LOOK_MS || d->answering > 0)
		return;
	d->looked_ms = now_ms;
	const char *file = changed_file(d);
	if (file == NULL)
		return;
	if (open_channel(d, &fresh, &err) != ERR_OK) {
		log_warning("%s has changed, but could not be loaded; keeping the DNS settings: %s",
			file, err.text);
		return;
	}
	log_info("%s has changed: resolving host names again", file);
	for (unsigned i = 0; i < CACHE_MAX; i++) {
		if (d->cache[i].expires_ms != 0)
			d->cache[i].expires_ms = 1;
	}
	d->channel = fresh;
	close_channel(old); /* its look-ups come back and are sent again */
}

void dns_free(struct dns *d)
{
	if (d == NULL)
		return;
	d->closing = true;
	close_channel(d->channel);
	while (d->queries != NULL)
		deliver(d->loop, d->queries);
	loop_timer_stop(d->loop, &d->timer);
	free(d);
}

static struct entry *cached(struct dns *d, const char *name)
{
	for (unsigned i = 0; i < CACHE_MAX; i++) {
		if (d->cache[i].expires_ms != 0 && strcmp(d->cache[i].name, name) == 0)
			return &d->cache[i];
	}
	return NULL;
}

static void finish(struct query *q)
{
	if (q->d->closing) {
		deliver(NULL, q);
		return;
	}
	loop_timer_set(q->d->loop, &q->timer, clock_boot_ms(), deliver, q);
}

static struct entry *keep(
	struct dns *d, const char *name, const struct dns_answer *a, int64_t expires_ms)
{
	struct entry *e = cached(d, name);
	if (e == NULL || !dns_same(&e->answer, a))
		d->generation++;
	if (e == NULL) {
		for (unsigned i = 0; i < CACHE_MAX && (e == NULL || e->pinned); i++)
			e = &d->cache[d->next++ % CACHE_MAX];
		*e = (struct entry){ 0 };
		bool fits = str_copy(e->name, sizeof(e->name), name);
		INVARIANT(fits);
	}
	e->answer = *a;
	e->answer.stale = true;
	e->expires_ms = expires_ms;
	return e;
}

/* Said once, and again when it is over. */
static void tell(struct dns *d, const char *name, const char *why)
{
	unsigned i = 0;
	while (i < ARRAY_LEN(d->unknown) && strcmp(d->unknown[i], name) != 0)
		i++;
	bool told = i < ARRAY_LEN(d->unknown);
	if (why == NULL && told) {
		log_info("name %s is resolved again", name);
		d->unknown[i][0] = '\0';
	} else if (why != NULL && !told) {
		log_warning("name %s cannot be resolved: %s", name, why);
		if (!str_copy(d->unknown[d->next_unknown++ % ARRAY_LEN(d->unknown)],
			    sizeof(d->unknown[0]), name))
			return;
	}
}

static void ask(struct dns *d, struct query *q);

static void on_addrinfo(void *arg, int status, int timeouts, struct ares_addrinfo *res)
{
	struct query *q = arg;
	struct dns *d = q->d;
	if (channel_closed(status) && !d->closing) {
		ask(d, q);
		return;
	}
	int64_t ttl_ms = status == ARES_SUCCESS ? dns_read_addresses(res, &q->answer) * 1000LL : 0;
	if (res != NULL)
		ares_freeaddrinfo(res);
	/* The former address of a name that no longer exists may belong to another host by now. */
	bool absent = (status == ARES_ENOTFOUND || status == ARES_ENODATA) && timeouts == 0;
	struct entry *e = cached(d, q->name);
	if (q->answer.count > 0) {
		keep(d, q->name, &q->answer, clock_boot_ms() + ttl_ms)->pinned |= q->pins;
		tell(d, q->name, NULL);
	} else if (e != NULL && !absent) {
		q->answer = e->answer;
	} else if (!d->closing) {
		if (e != NULL)
			e->pinned = false;
		tell(d, q->name, ares_strerror(status));
	}
	finish(q);
}

static void ask(struct dns *d, struct query *q)
{
	struct ares_addrinfo_hints hints = { .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM };
	ares_getaddrinfo(d->channel, q->name, NULL, &hints, on_addrinfo, q);
	if (!d->closing)
		arm(d);
}

/* The cached addresses go on serving while a look-up for the next caller is under way. */
static void refresh(struct dns *d, struct entry *e)
{
	int64_t now_ms = clock_boot_ms();
	struct query *q = now_ms - e->asked_ms >= REFRESH_MS ? new_query(d) : NULL;
	if (q == NULL)
		return;
	memcpy(q->name, e->name, sizeof(q->name));
	e->asked_ms = now_ms;
	ask(d, q);
}

/* The caller gets the cached addresses; the look-up goes on as a refresh. */
static void on_waited(struct loop *l, void *arg)
{
	(void)l;
	struct query *q = arg;
	const struct entry *e = cached(q->d, q->name);
	dns_fn fn = q->fn;
	if (e == NULL || fn == NULL)
		return;
	struct dns_answer a = e->answer;
	q->fn = NULL;
	fn(&a, q->arg);
}

/* NULL: there is nothing to look up, and fn has its answer or gets it in the next turn. */
static struct query *begin(struct dns *d, const char *name, dns_fn fn, void *arg)
{
	follow_system(d);
	struct query *q = new_query(d);
	struct dns_answer none = { 0 };
	if (q == NULL || !str_copy(q->name, sizeof(q->name), name)) {
		if (q != NULL)
			free_query(q);
		fn(&none, arg);
		return NULL;
	}
	q->fn = fn;
	q->arg = arg;
	if (!dns_is_address(name))
		return q;
	q->answer.count = str_copy(q->answer.addrs[0], sizeof(q->answer.addrs[0]), name);
	finish(q);
	return NULL;
}

void dns_lookup_within(struct dns *d, const char *name, int64_t wait_ms, dns_fn fn, void *arg)
{
	struct query *q = begin(d, name, fn, arg);
	if (q == NULL)
		return;
	loop_timer_set(d->loop, &q->timer, clock_boot_ms() + wait_ms, on_waited, q);
	ask(d, q);
}

void dns_lookup(struct dns *d, const char *name, dns_fn fn, void *arg)
{
	dns_lookup_within(d, name, DNS_WAIT_MS, fn, arg);
}

void dns_lookup_anew(struct dns *d, const char *name, dns_fn fn, void *arg)
{
	struct query *q = begin(d, name, fn, arg);
	if (q != NULL)
		ask(d, q);
}

void dns_lookup_cached(struct dns *d, const char *name, dns_fn fn, void *arg)
{
	struct query *q = begin(d, name, fn, arg);
	if (q == NULL)
		return;
	struct entry *e = cached(d, name);
	if (e == NULL) {
		q->pins = true;
		ask(d, q);
		return;
	}
	e->pinned = true;
	q->answer = e->answer;
	finish(q);
	/* The other servers too: their addresses are needed when this one fails. */
	int64_t now_ms = clock_boot_ms();
	for (e = d->cache; e < d->cache + CACHE_MAX; e++) {
		if (e->pinned && now_ms >= e->expires_ms)
			refresh(d, e);
	}
}

bool dns_is_expired(struct dns *d, const char *name)
{
	follow_system(d);
	const struct entry *e = cached(d, name);
	return e == NULL || clock_boot_ms() >= e->expires_ms;
}

void dns_cancel(struct dns *d, const void *arg)
{
	for (struct query *q = d->queries; q != NULL; q = q->next) {
		if (q->arg == arg)
			q->fn = NULL;
	}
}

void dns_doubt(struct dns *d, const char *name)
{
	struct entry *e = cached(d, name);
	if (e == NULL)
		return;
	e->expires_ms = 1;
	refresh(d, e);
}

uint64_t dns_known_generation(const struct dns *d)
{
	return d->generation;
}

void dns_known_write(const struct dns *d, struct buf *out)
{
	for (unsigned i = 0; i < CACHE_MAX; i++) {
		const struct entry *e = &d->cache[i];
		if (e->expires_ms == 0)
			continue;
		buf_adds(out, e->name);
		for (unsigned k = 0; k < e->answer.count; k++)
			buf_addf(out, " %s", e->answer.addrs[k]);
		buf_adds(out, "\n");
	}
}

/* Callers that wait for the server get what is known; their look-up goes on as a refresh. */
static void serve_waiting(struct dns *d, const struct entry *e)
{
	for (struct query *q = d->queries; q != NULL; q = q->next) {
		if (q->fn == NULL || q->answer.count > 0 || strcmp(q->name, e->name) != 0)
			continue;
		struct query *served = new_query(d); /* stands before q in the list */
		if (served == NULL)
			return;
		served->fn = q->fn;
		served->arg = q->arg;
		served->answer = e->answer;
		q->fn = NULL;
		finish(served);
	}
}

static bool read_line(struct dns *d, char *line)
{
	struct dns_answer a = { 0 };
	char *save = NULL, *name = strtok_r(line, " ", &save), *addr;
	if (name == NULL || strlen(name) >= sizeof(((struct entry *)0)->name))
		return false;
	while ((addr = strtok_r(NULL, " ", &save)) != NULL) {
		if (a.count == DNS_ADDRS_MAX || !dns_is_address(addr) ||
			!str_copy(a.addrs[a.count], sizeof(a.addrs[0]), addr))
			return false;
		a.count++;
	}
	if (a.count == 0 || cached(d, name) != NULL)
		return false;			/* what we asked ourselves is newer */
	serve_waiting(d, keep(d, name, &a, 1)); /* expired */
	return true;
}

void dns_known_read(struct dns *d, const char *text)
{
	AUTO_FREE char *copy = strdup(text);
	char *save = NULL;
	unsigned count = 0;
	if (copy == NULL)
		return;
	for (char *line = strtok_r(copy, "\n", &save); line != NULL && count < CACHE_MAX;
		line = strtok_r(NULL, "\n", &save))
		count += read_line(d, line);
	if (count > 0)
		log_info("restored the cached addresses of %u host names from the previous worker",
			count);
}

static void ask_srv(struct query *q);

static void on_srv(void *arg, int status, int timeouts, unsigned char *buf, int len)
{
	(void)timeouts;
	struct query *q = arg;
	if (channel_closed(status) && !q->d->closing) {
		ask_srv(q);
		return;
	}
	struct dns_srv a = { 0 };
	struct ares_srv_reply *list = NULL;
	if (status == ARES_SUCCESS && ares_parse_srv_reply(buf, len, &list) == ARES_SUCCESS) {
		for (const struct ares_srv_reply *r = list; r != NULL && a.count < 32;
			r = r->next) {
			if (str_copy(a.rows[a.count].host, sizeof(a.rows[0].host), r->host)) {
				a.rows[a.count].port = r->port;
				a.count++;
			}
		}
		ares_free_data(list);
	}
	dns_srv_fn fn = q->srv_fn;
	void *fn_arg = q->arg;
	struct dns *d = q->d;
	free_query(q);
	d->answering++;
	fn(&a, fn_arg);
	d->answering--;
}

static void ask_srv(struct query *q)
{
	struct dns *d = q->d;
	ares_query(d->channel, q->name, 1 /* class IN */, 33 /* type SRV */, on_srv, q);
	if (!d->closing)
		arm(d);
}

void dns_lookup_srv(struct dns *d, const char *name, dns_srv_fn fn, void *arg)
{
	follow_system(d);
	struct query *q = new_query(d);
	struct dns_srv none = { 0 };
	if (q == NULL || !str_copy(q->name, sizeof(q->name), name)) {
		if (q != NULL)
			free_query(q);
		fn(&none, arg);
		return;
	}
	q->srv_fn = fn;
	q->arg = arg;
	ask_srv(q);
}
