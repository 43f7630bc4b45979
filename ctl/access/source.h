/* Reads and writes the cluster: in the DCS of the configuration, or through the local socket of the
 * agent on this node. Part of pgregentctl. */
#pragma once
#include "ctl/access/view.h"
#include "ctl/terminal/args.h"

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

/* dcs_url.c: changes c->tree. */
void dcs_url_apply(struct ctl *c);
