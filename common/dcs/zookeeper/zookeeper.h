/* The ZooKeeper transport below common/dcs/layer.h, also for Exhibitor. Only the tables are
 * exported to the rest; the other declarations are shared by the files of the backend.
 *
 * A lease is a session. What it needs to be kept alive and to be proven is a connection, which is
 * opened for that and closed soon after: a server tells the ensemble's leader of a session when
 * somebody connects with it, but of other requests only now and then. All else goes over one
 * lasting connection with a session of its own, on which nothing hangs.
 *
 * The version of a key is the number of the transaction that wrote it (mzxid): one order for all
 * keys, and for all processes. */
#pragma once
#include "common/core/rng.h"
#include "common/dcs/zookeeper/backend.h"
#include "common/dcs/zookeeper/exhibitor.h"
#include "common/dcs/layer.h"
#include "common/dcs/troubles.h"
#include "common/ext/http.h"
#include "common/ext/zk.h"

#define ZK_SERVERS_MAX 32
#define ZK_LOGINS_MAX  8
#define ZK_ACLS_MAX    16
#define ZK_LEASES_MAX  3 /* mine, the one before it, one that is being granted */
#define ZK_PATH	       (5 * LIMIT_NAME)
#define ZK_KEYS	       13 /* that a scope has, without those in directories */

struct zookeeper;
struct zk_op;

struct zk_server {
	char host[256];
	int port;
	struct dns_answer found;
	int64_t gives_ms[DNS_ADDRS_MAX]; /* to a session, at each address; 0 = not known */
	struct zk_search *search;	 /* under way; NULL = none */
	int64_t searched_ms;
};

/* A session, and the connection that it has right now. */
struct zk_place {
	struct zookeeper *z;
	struct zk_line *line;	/* NULL = none */
	struct zk_line *former; /* to be closed when the new one stands */
	bool up;
	bool asks;    /* with a session of its own, what the server gives */
	bool lasting; /* opened again whenever it ends */
	bool used;    /* of the leases: this one is taken */
	clientid_t id;
	char lease[DCS_LEASE]; /* as the nodes name their owner; "" = no session yet */
	int64_t promised_ms;
	int64_t began_ms; /* the connection */
	int64_t lives_ms; /* the session, at least until then */
	unsigned server;  /* it goes to */
	char address[64]; /* of the connection: the server's name may have another one by now */
	int port;
	unsigned failed;	 /* connections in a row */
	unsigned repeats;	 /* of a renewal, that have taken another server */
	struct loop_timer timer; /* the next connection, or the end of one that nobody uses */
};

struct zookeeper {
	struct dcs_layer l;
	struct http *http;
	struct rng rng;
	struct troubles troubles;
	struct exhibitor exhibitor;
	struct zk_server servers[ZK_SERVERS_MAX];
	unsigned server_count;
	char *list;	       /* the one that Exhibitor told; owned */
	char root[LIMIT_NAME]; /* chroot: "" or "/path" */
	char scope[ZK_PATH];   /* the node below which all keys lie */
	bool use_tls;
	struct tls_files tls;
	struct zk_login logins[ZK_LOGINS_MAX];
	unsigned login_count;
	struct ACL acls[ZK_ACLS_MAX]; /* with texts in acl_texts */
	char acl_texts[ZK_ACLS_MAX][2][256];
	struct ACL_vector acl; /* of the nodes that are made */
	struct zk_place main, scout, leases[ZK_LEASES_MAX];
	int64_t told_ms; /* the promise that a warning was about */
	struct loop_timer ping;
	struct zk_op *ops;
	/* the view: watch.c */
	unsigned reading; /* keys and lists that are being read */
	int unread;	  /* why something there could not be read; 0 = all of it could */
	int64_t zxid;	  /* the newest change that was seen */
	/* Of the first reading over a connection, and what was known before it: nothing of that can
	 * have become older. */
	bool first_pass, went_back;
	int64_t pass_zxid, known_zxid, known_versions[ZK_KEYS];
};

/* session.c */
void zk_place_init(struct zookeeper *z, struct zk_place *p);
void zk_place_need(struct zk_place *p);	 /* a connection, soon */
void zk_place_found(struct zk_place *p); /* servers have other addresses now */
void zk_place_anew(struct zk_place *p, bool other_server);
void zk_place_close(struct zk_place *p);
/* One server that is not known yet is asked what it gives: who has to leave another in a hurry need
 * not do it. */
void zk_place_scout(struct zookeeper *z);
struct zk_place *zk_place_of(struct zookeeper *z, const char *lease); /* NULL: none of that name */
struct zk_place *zk_place_free(struct zookeeper *z);		      /* for a new lease */
void zk_lease_text(int64_t owner, char out[static DCS_LEASE]);
int64_t zk_share_ms(const struct zookeeper *z); /* of a budget, for one server */

/* hosts.c */
MUST_USE enum err_code zk_hosts_set(struct zookeeper *z, const json_t *section, struct err *err);
/* Another list than before. False: it is the same, or err says what is wrong. */
bool zk_hosts_replace(struct zookeeper *z, const char *list, struct err *err);
/* Resolves the names without an address or with an expired TTL. No connection waits for that. */
void zk_hosts_search(struct zookeeper *z);
void zk_hosts_doubt(struct zookeeper *z); /* a connection has failed: resolves all names again */
bool zk_hosts_have(const struct zookeeper *z, const char *address);
void zk_hosts_drop(struct zookeeper *z);
unsigned zk_hosts_count(const struct zookeeper *z); /* addresses that are known */
const char *zk_hosts_at(const struct zookeeper *z, unsigned n, int *out_port);
/* The time that the server there gives to a session; 0 = not known. NULL: there is none. */
int64_t *zk_hosts_gives(struct zookeeper *z, unsigned n);
/* The shortest that is known; 0 = none is. */
int64_t zk_hosts_shortest(const struct zookeeper *z);
void zk_hosts_ask_anew(struct zookeeper *z); /* what they give */
MUST_USE enum err_code zk_rights_set(struct zookeeper *z, const json_t *section, struct err *err);

/* request.c: a request of the layer, tried again until its time is over. */
struct zk_op {
	struct zk_op *next, **prev_next;
	struct zookeeper *z;
	struct zk_place *place;	       /* it runs there */
	void (*run)(struct zk_op *op); /* from the start, with a connection */
	dcs_said_fn fn;
	void *arg;
	int64_t deadline_ms, sent_at_ms;
	struct loop_timer timer;
	unsigned open; /* requests that have no answer yet */
	bool waits;    /* for the connection */
	bool lost;     /* the connection, under way */
	bool doomed;   /* its answer is certain, and on its way */
	bool answered;
	bool before; /* something may have been written */
	bool passed; /* READ: the barrier */
	struct zk_write *write;
};
struct zk_op *zk_op_new(struct zookeeper *z, struct zk_place *place, const struct dcs_way *way,
	void (*run)(struct zk_op *op));
void zk_op_begin(struct zk_op *op); /* as soon as there is a connection */
void zk_op_later(struct zk_op *op, int64_t ms);
/* False: its connection went between two steps, and it begins again with the next one. */
MUST_USE bool zk_op_goes_on(struct zk_op *op);
bool zk_is_lost(int rc); /* the connection, or the session */
/* A request of it has its answer. True: it was the last one, and the next step may come. */
bool zk_op_took(struct zk_op *op, int rc);
void zk_op_answer(struct zk_op *op, enum dcs_reply reply, const char *text);
void zk_op_say(struct zk_op *op, struct dcs_said *said);
void zk_ops_resume(struct zk_place *p);
void zk_ops_fail(
	struct zk_place *p, enum dcs_reply reply, const char *text); /* those that are there */
bool zk_ops_any(const struct zk_place *p);
void zk_ops_drop(struct zookeeper *z);
/* Whoever comes after it sees all that was committed when it was sent: a transaction of its own. */
void zk_barrier(struct zk_place *p, zk_reply_fn fn, void *arg);

/* write.c */
void zk_write(struct dcs_layer *l, const struct dcs_call *call, const char *guard,
	const char *lease, const struct dcs_way *way);
void zk_clear(struct dcs_layer *l, const struct dcs_way *way);

/* watch.c */
void zk_view_begin(struct zookeeper *z); /* all of it is read */
void zk_view_changed(struct zookeeper *z, int type, const char *path);
void zk_view_check(struct zookeeper *z); /* is it whole? */
void zk_view_lost(struct zookeeper *z);
void zk_begun_anew(struct zookeeper *z, const char *why);
void zk_read(struct dcs_layer *l, const struct dcs_way *way);
void zk_watch(struct dcs *d, dcs_watch_fn fn, void *arg);
