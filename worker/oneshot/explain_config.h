/* What the parts of --explain-config share. They run in a process that exits afterwards, so they
 * may block. They must not write to the DCS or to any file. */
#pragma once
#include <jansson.h>

#include "common/config/load/local.h"
#include "common/model/settings.h"

struct explanation {
	struct local_config local;
	json_t *files; /* of local_files(), read while the process may still be root */
	/* Set by inputs_read. */
	json_t *dynamic;	    /* owned */
	const char *dynamic_source; /* for its values; NULL: they are those of bootstrap.dcs */
	struct buf remarks;	    /* lines for the head of the output */
	bool all_pgregent;
	const char *role; /* "primary", "replica" or "standby_leader" */
	int32_t major;	  /* of PostgreSQL; 0: unknown */
	json_t *altered;  /* postgresql.auto.conf: [{"name", "value", "line"}]; owned */
	/* Computed as the agent computes them. */
	struct settings settings;
	bool timings_invalid;
	json_t *postgresql; /* the merged section; owned */
	/* Key to the list of its offers, lowest precedence first. An offer is a value that one
	 * source gives: {"value", "source", "ignored": the reason, if it has no effect}. Owned. */
	json_t *offers;
	json_t *effective; /* key to the value in effect; owned */
};

/* explain_inputs.c: reads the dynamic configuration, the role and the data directory. */
void inputs_read(struct explanation *x);

/* explain_offers.c */
#define OFFERS_PARAMETERS "postgresql.parameters."
#define OFFERS_UNUSABLE	  "the value is invalid, or a later file removes it"
/* Adds the values below tree to out, with dotted keys that begin with prefix. */
void offers_flatten(const char *prefix, const json_t *tree, json_t *out);
/* Adds an offer above all others of that key, and lends it. */
json_t *offers_add(struct explanation *x, const char *key, const json_t *value, const char *source);
/* Gives the reason why an offer has no effect, unless it has one. offer may be NULL. */
void offers_ignore(json_t *offer, const char *fmt, ...) PRINTF(2, 3);
/* Ignores the winner. It has replaced the lower offers already, so they stay without effect. */
void offers_reject(const struct explanation *x, const char *key, const char *reason);
/* The highest offer that is not ignored; NULL: none, or it was rejected. Borrowed. */
json_t *offers_winner(const struct explanation *x, const char *key);
/* Collects the offers of the dynamic configuration, the files and the environment. */
MUST_USE enum err_code offers_collect(struct explanation *x, struct err *err);

/* explain_effective.c: fills settings and postgresql, which offers_collect needs. */
void effective_prepare(struct explanation *x);
/* A part of effective_compute(): the values of the rows that have a field in struct settings. */
void effective_add_settings(struct explanation *x);
/* Fills effective, and adds the offers of defaults, of the role and of ALTER SYSTEM. */
void effective_compute(struct explanation *x);
