/* One run of the control tool: where its facts come from, what it asks, how it ends. A run is short
 * and has one job: what cannot go on ends it with `fail`, and the kernel takes everything back.
 * Part of pgregentctl. */
#pragma once
#include <stdbool.h>
#include <stdio.h>
#include <jansson.h>

#include "common/config/load/local.h"
#include "common/core/err.h"
#include "common/core/limits.h"
#include "common/core/loop.h"
#include "common/dcs/dcs.h"
#include "common/ext/http.h"
#include "common/model/operations.h"
#include "common/status/reply_code.h"
#include "ctl/terminal/args.h"
#include "ctl/terminal/table.h"

struct ctl {
	const char *prog;
	const char *config_path, *dcs_url; /* as they were given; NULL = not */
	bool insecure;
	bool as_patronictl; /* called by that name: Patroni's exit statuses and arguments apply */
	struct local_config local;
	json_t *tree;	  /* of local, with --dcs-url over it */
	bool store;	  /* straight from the store; else over the local socket */
	bool store_named; /* the configuration has a section for one, whatever it says */
	char backend[16];
	char told[16]; /* the store's name in messages: as the configuration has it */
	char socket[LIMIT_PATH], socket_member[LIMIT_NAME];
	bool access_taken; /* from the agent of that socket: rest.c */
	struct loop loop;
	struct http *http;
	struct dcs *dcs;
	char dcs_scope[LIMIT_NAME];
	int dcs_group;
	enum cluster_command command; /* its row in the table of operations */
	int group;		      /* --group, -1 = none */
	int status;		      /* exit code of a run that went to its end */
};

/* The cluster as the commands need it, from either source. */
struct view {
	char scope[LIMIT_NAME], system_id[32], leader[LIMIT_NAME];
	json_t *doc;	/* as GET /cluster answers */
	json_t *config; /* NULL = no key */
	int64_t config_version;
	bool config_unreadable; /* the key is too large, so config is NULL */
	unsigned members_omitted;
	json_t *history;     /* array */
	struct cluster *c;   /* NULL over the local socket */
	int group;	     /* of Citus: -1 = none, or DCS_ALL_GROUPS */
	struct view *groups; /* of DCS_ALL_GROUPS; owned */
	unsigned group_count;
};

/* fail.c. The usage line names the command once it is known; until then command is NULL. */
void usage_set(const char *program, const char *command, const char *words);
void usage_print(FILE *to);
/* Later errors begin with this text, and exit with this status, also those of usage unless it is 1.
 */
void fail_context(const char *prefix, int exit_status);
_Noreturn void fail(const char *fmt, ...) PRINTF(1, 2);
_Noreturn void fail_usage(const char *fmt, ...) PRINTF(1, 2);
/* An action has failed or was refused, and the caller has said so. The run goes on, and exits
 * with 1; under the name patronictl with 0, as Patroni's program does. */
void fail_at_exit(struct ctl *c);
/* An option that is a duration of 1 s to max_s; 0 = not given. */
int64_t option_seconds(const struct args *a, const char *name, int64_t max_s);

/* notes.c: what --help adds; "" = of the tool itself. NULL = nothing. */
const char *command_notes(const char *command);

/* prompt.c: as str_copy and str_format; what does not fit ends the run. */
void put_copy(char *dst, size_t dst_len, const char *src);
void put_format(char *dst, size_t dst_len, const char *fmt, ...) PRINTF(3, 4);

/* dcs_url.c: changes c->tree. */
void dcs_url_apply(struct ctl *c);

/* source.c: configuration, store, local socket */
void source_open(struct ctl *c);
/* A configuration was named, or an agent runs on this node. Needs no source_open. */
bool source_is_available(const struct ctl *c);
void source_close(struct ctl *c);
/* The named cluster, the configured one with NULL. */
const char *source_scope(struct ctl *c, const char *word);
/* The same for a command whose first word is the cluster. */
const char *source_scope_of(struct ctl *c, const struct args *a);
/* The word is the configured cluster or that of an agent on this node, or no other cluster is
 * meant without a name. The DCS is not read. */
bool source_may_be_cluster(struct ctl *c, const char *word);
/* The agent of this node, whatever the configuration says; ends the run when there is none. */
void source_socket(struct ctl *c, const char *word);
/* Each agent of this node: c->socket is its own while fn runs. One that was killed has left its
 * socket. */
void source_each_agent(struct ctl *c, void (*fn)(struct ctl *c));
/* Opens the DCS or finds the socket that serves this cluster. */
void source_connect(struct ctl *c, const char *scope);
/* Reads the DCS, for a caller that can go on without it. NULL: it does not respond. */
struct cluster *source_try_read(struct ctl *c, const char *scope, struct err *err);
void source_read(struct ctl *c, const char *scope, struct view *v);
/* Fills a view that has its scope; the cluster is only read. */
void source_describe(const struct cluster *cluster, struct view *v);
void source_done(struct view *v);
/* A write to the store and its outcome; ends the run on no answer. */
enum dcs_outcome source_write(
	struct ctl *c, enum dcs_op_kind kind, const char *value, struct dcs_when when);
int64_t source_timing_ms(const struct ctl *c, const char *key, int64_t def_ms);

/* document.c: struct cluster to the document of GET /cluster */
json_t *document_make(const struct cluster *c, const char *scope, const json_t *config);
bool document_paused(const json_t *config);
/* A setting or a tag as a boolean; "off" and the like are false. */
bool document_is_on(const json_t *map, const char *key);

/* rest.c */
struct answer {
	long status; /* 0: no answer, body says why */
	char *body;  /* owned */
	enum reply_code code;
	bool reached;	 /* a connection was there: what was asked for may have been done */
	int64_t wall_us; /* when the response arrived */
};
/* member NULL: the local socket. The body is borrowed. wait_ms 0: as long as it takes. */
void rest_call(struct ctl *c, const json_t *member, const char *method, const char *path,
	const json_t *body, int64_t wait_ms, struct answer *out);
void rest_call_url(struct ctl *c, const char *url, const char *method, const json_t *body,
	int64_t wait_ms, struct answer *out);
/* The document that a GET returns; NULL unless the status is 200. */
json_t *rest_get_json(struct ctl *c, const json_t *member, const char *path, int64_t wait_ms);
/* The same GET to all members at once; out has one element for each. */
void rest_get_each(struct ctl *c, const json_t *members, const char *path, int64_t wait_ms,
	struct answer *out);
/* Starts a GET and returns; done is called from the loop. NULL: the member has no address. */
struct http_call *rest_get_start(struct ctl *c, const json_t *member, const char *path,
	int64_t wait_ms, http_done_fn done, void *arg);
/* The same for a POST, which is sent once. done is not called if the result is NULL. */
struct http_call *rest_post_start(struct ctl *c, const json_t *member, const char *path,
	const json_t *body, int64_t wait_ms, http_done_fn done, void *arg);
void rest_call_each(struct ctl *c, const json_t *members, const char *method, const char *path,
	const json_t *body, int64_t wait_ms, struct answer *out);
/* Frees the body that out had. */
void answer_take(struct answer *out, const struct http_reply *r);
void answer_done(struct answer *a);
json_t *answer_json(const struct answer *a);	/* NULL: no response, or it is not JSON */
json_t *answer_json_ok(const struct answer *a); /* the same; also NULL unless the status is 200 */
/* The configuration of the agent at c->socket, as a new reference; NULL = it cannot be read. */
json_t *agent_configuration(const struct ctl *c);
/* Login, certificate and CA of an agent's configuration into our own where that has none. */
void access_fill(json_t *own, const json_t *agent);

/* ctl/commands/pause.c: PATCH /config at the first member that answers, the leader first. */
void config_patch(struct ctl *c, const struct view *v, const json_t *body, struct answer *out);

/* prompt.c */
/* The answer, not shown on a terminal while it is typed. */
void prompt_hidden(const char *text, char *out, size_t out_len);
/* The answer to "<text> [<def>]: "; def NULL: asks until there is one. End of input ends the run.
 */
void prompt_text(const char *text, const char *def, char *out, size_t out_len);
bool prompt_confirm(const char *text);

/* when.c */
/* --scheduled to ISO 8601 with offset; "" = now. False: not understood. */
MUST_USE bool when_parse(const char *text, char *out, size_t out_len);
void when_example(char *out, size_t out_len);			 /* one hour from now */
void when_stamp(char *out, size_t out_len, int fraction_digits); /* local time, now */

/* -w, -W in seconds; 0 = once. */
double watch_interval(const struct args *a);
/* Until the next round, start to start; *at_us is kept by the caller from clock_monotonic_us(). */
void watch_sleep(double seconds, int64_t *at_us);

/* members.c: the member table */
void members_print(const struct view *v, enum table_format format, bool extended, bool tree);
void members_print_upstreams(const struct view *v);	  /* the tree as JSON, on one line */
const char *member_str(const json_t *m, const char *key); /* "" = none */
bool member_is_leader(const json_t *m);
bool member_may_lead(const json_t *m);
bool member_has_role(const json_t *m, const char *role);
const json_t *member_find(const struct view *v, const char *name);

/* Commands: argument list in, exit code in c->status. */
void cmd_list(struct ctl *c, const struct args *a);
void cmd_topology(struct ctl *c, const struct args *a);
void cmd_switchover(struct ctl *c, const struct args *a);
void cmd_failover(struct ctl *c, const struct args *a);
void cmd_pause(struct ctl *c, const struct args *a);
void cmd_resume(struct ctl *c, const struct args *a);
void cmd_stop(struct ctl *c, const struct args *a);
void cmd_start(struct ctl *c, const struct args *a);
void cmd_show_config(struct ctl *c, const struct args *a);
void cmd_edit_config(struct ctl *c, const struct args *a);
void cmd_restart(struct ctl *c, const struct args *a);
/* Waits until members have had the time to find which changed settings need a restart. */
void restart_wait_settled(struct ctl *c, const struct args *a);
void restart_check_version(const char *text); /* ends the run for a bad --pg-version */
void cmd_restart_rolling(struct ctl *c, const struct args *a);
void cmd_reload(struct ctl *c, const struct args *a);
void cmd_reinit(struct ctl *c, const struct args *a);
void cmd_rebuild(struct ctl *c, const struct args *a); /* reinit --from-remote */
void cmd_flush(struct ctl *c, const struct args *a);
void cmd_history(struct ctl *c, const struct args *a);
void cmd_dsn(struct ctl *c, const struct args *a);
void cmd_version(struct ctl *c, const struct args *a);
void cmd_remove(struct ctl *c, const struct args *a);
void cmd_doctor(struct ctl *c, const struct args *a);
void cmd_report(struct ctl *c, const struct args *a);
void cmd_query(struct ctl *c, const struct args *a);
void cmd_psql(struct ctl *c, const struct args *a);
void cmd_create_app(struct ctl *c, const struct args *a);
void cmd_pg_upgrade(struct ctl *c, const struct args *a);
void cmd_backup(struct ctl *c, const struct args *a);
void cmd_restore(struct ctl *c, const struct args *a);
void cmd_upgrade(struct ctl *c, const struct args *a);
void cmd_demote_cluster(struct ctl *c, const struct args *a);
void cmd_promote_cluster(struct ctl *c, const struct args *a);
void cmd_ui(struct ctl *c, const struct args *a);
void cmd_test_notify(struct ctl *c, const struct args *a);
void cmd_generate(struct ctl *c, const struct args *a);
void cmd_health(struct ctl *c, const struct args *a);
void cmd_status(struct ctl *c, const struct args *a);
void cmd_events(struct ctl *c, const struct args *a);
void cmd_connect(struct ctl *c, const struct args *a);
void cmd_why(struct ctl *c, const struct args *a);
