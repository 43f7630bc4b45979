/* The process struct of pgregent-store, and what its files call of each other. It keeps one etcd of
 * this node alive and in the group of its partners. Everything that changes something happens in a
 * step, one after the other (node.c); what comes in meanwhile only leaves a mark. */
#pragma once
#include "common/config/load/local.h"
#include "common/core/log.h"
#include "common/ext/http.h"
#include "worker/programs/etcd/process.h"

#define NAMES_MAX ((RAFT_PARTNERS_MAX + 1) * 281)

enum partner_is {
	PARTNER_UNKNOWN = 0,
	PARTNER_SILENT,
	PARTNER_STRANGER, /* it has another password, or another scope */
	PARTNER_WAITS,	  /* it has no data either, and waits for the first start */
	PARTNER_RUNS,	  /* its etcd does, with or without a majority */
	PARTNER_CONFUSED, /* this node answers at a partner's address, or another one at self_addr
			   */
};

struct partner {
	enum partner_is is;
	int64_t waits_ms;      /* when it last said that it waits; 0 = never */
	char names[NAMES_MAX]; /* WAITS: which nodes it names, as node_names */
	json_t *members;       /* RUNS: who belongs to its cluster; owned */
	char cluster[24];      /* RUNS: number of that cluster, as etcd writes it; "" = unknown */
	int64_t space_ms;      /* it did not end when it gave back space: not before then again */
};

struct greeter {
	int fd; /* -1 = does not listen */
	void *tls;
	unsigned busy; /* answers under way */
	pid_t pids[8];
};

struct managed;

struct node {
	struct loop loop;
	struct http *http;
	const char *config;  /* NULL = environment alone */
	const char *run_dir; /* of the agent, where the worker keeps what is in force; NULL = none
			      */
	char **argv;
	struct raft_settings set;
	char scope[LIMIT_NAME];
	char id[20]; /* of this process, made at random: who waits tells it */
	char leader_key[3 * LIMIT_NAME + 16], name[LIMIT_NAME]; /* of PostgreSQL; "" = a witness */
	char prefix[3 * LIMIT_NAME]; /* of the cluster's keys in the DCS */
	int64_t events_changed_ns;   /* of the events that were last copied */
	bool events_failed;
	int64_t told_exit_ms;
	struct managed *managed; /* NULL without raft.managed */
	struct etcd etcd;
	struct greeter greeter;
	struct partner
		partners[RAFT_PARTNERS_MAX + 1]; /* as in set; the last one is at self_addr */
	char said[400];				 /* the last line about why it waits */
	int64_t patient_ms; /* until then partners may still be coming up; 0 = not begun, -1 = over
			     */
	char held[280];	    /* a member that only other nodes name; told once */
	char apart[280];    /* a partner that has another store; told once */
	bool stop, reload, reap, renew; /* marks of signals */
	bool wanted_end;		/* etcd was told to end */
	bool left;			/* this node has left a managed cluster */
	bool may_recover;		/* no partner stands against the present request */
	bool alone;			/* the recovery has begun */
	int64_t compare_until_ms;  /* the request waits for this node's etcd; 0 = it does not */
	int64_t snapshot_until_ms; /* the recovery waits for a Raft snapshot; 0 = it does not */
	int64_t care_ms, upkeep_ms, apart_ms, aside_ms, full_ms; /* when they are due */
	unsigned aside_turn; /* which partner is to lead the store next */
};

/* tls_request.c: several questions at once, until all are answered or their time is over. */
struct ask {
	char url[LIMIT_URL + 64];
	const char *body;	 /* NULL: GET */
	bool get;		 /* GET, although there is a body */
	const char *unix_socket; /* NULL: TCP */
	long status;		 /* 0 = no answer, why says more */
	char why[200];
	char cluster[24]; /* as in struct partner */
	json_t *answer;	  /* owned by the caller; NULL = none, or no JSON */
	struct http_call *call;
	bool done, timed_out;
};
void ask_all(struct node *n, struct ask *list, unsigned count, int64_t timeout_ms);
/* One question to the etcd at base, an URL as raft_client_url makes it; NULL: see *out_why. */
json_t *ask_etcd(struct node *n, const char *base, const char *path, json_t *take_body,
	int64_t timeout_ms, char *out_why, size_t why_len);

/* partners.c */
bool ask_met_stranger(const struct ask *a); /* a server responded, but TLS failed */
void partners_ask(struct node *n);
void partners_forget(struct node *n);
/* What an answer says of the partner; takes its list of members. self: it came from self_addr. */
enum partner_is partner_judge(struct partner *p, struct ask *a, const char *own_id, bool self);
/* All that the configuration names, this one too, in an order that is the same on each node. */
void node_names(const struct raft_settings *s, char *out, size_t len);
/* Of a list of members as etcd tells it: where one is, as struct raft_place has it in text; "" =
 * unknown. And the one at a place, or NULL. */
const char *member_place(const json_t *member);
const json_t *member_at(const json_t *members, const char *place);

/* formation_listener.c: says to the partners that this node waits for them. */
MUST_USE enum err_code greeter_open(struct node *n, struct err *err);
void greeter_close(struct node *n);
bool greeter_reaped(struct node *n, pid_t pid);

/* formation.c: what a node without data does. */
void forming_step(struct node *n);

/* recovery.c: admits or drops a request of --recover-store. False: it is still undecided, and no
 * other step may act on it. */
bool recovery_decide(struct node *n);
bool recovery_is_due(const struct node *n); /* it was admitted, and is not complete */

/* membership.c: what a node does whose etcd runs. */
void care_step(struct node *n);
/* Which nodes each member names, by its address; NULL: no answer. Owned by the caller. */
json_t *care_names(struct node *n, const char *base);
/* A partner that runs in another store than this one, whose members these are; NULL: none. */
const struct raft_place *partners_apart(
	const struct raft_settings *s, const struct partner *partners, const json_t *members);
/* May that member be taken out? names: as of care_names. */
bool care_is_forsaken(const struct raft_settings *s, const json_t *members, const json_t *names,
	const char *place);
/* May the lead of the store be given away? While it is under way etcd takes no write, for an
 * election's time when the other one lags behind: so not in every round. */
bool care_aside_due(int64_t *next_ms, int64_t now_ms);

/* defragment.c: what a member of the store says of itself. */
struct member_state {
	char id[24], leader[24], revision[24]; /* numbers, as etcd writes them; "" = unknown */
	int64_t size, used;		       /* of its file, bytes */
	bool learner;
	int64_t committed, applied; /* Raft indexes */
};
bool member_state(struct node *n, const char *base, struct member_state *out);
void space_step(struct node *n, const char *base);

/* hang_alarm.c: a process that does not say so for one to two times this long is ended by the
 * kernel, and started again by whoever started it. 0: it may be silent from now on. */
#define ALIVE_S 30
void alive_say(unsigned silent_s);
/* Signals that mean something in the loop wait for it from here on: before, they would end us. */
void alive_hold_signals(void);

/* node.c */
MUST_USE enum err_code node_read(struct node *n, struct err *err); /* the configuration alone */
MUST_USE enum err_code node_run(struct node *n, struct err *err);
/* Why it goes no further: a line when it is another reason than before. */
void node_says(struct node *n, enum log_level level, const char *fmt, ...) PRINTF(3, 4);
#define node_waits(n, ...) node_says(n, LOG_WARNING, __VA_ARGS__)

/* kept_events.c */
void events_keep(struct node *n);
void events_move(const struct raft_settings *from, const struct raft_settings *to);
