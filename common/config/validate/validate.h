/* Documents of settings against the table of schema.h.
 * validate_tree: all of --validate-config. Run by a process of its own that ends
 * afterwards: its checks resolve names, connect and read directories.
 * validate_keys: one walk over every key of a document, for each start, reload and change of the
 * dynamic configuration too; pure. It names keys that have no effect and values that cannot be
 * used. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

#include "common/config/schema.h"
#include "common/core/buf.h"

#define VALIDATE_DYNAMIC "bootstrap.dcs" /* where the dynamic configuration stands in the table */

/* PostgreSQL's own settings: their table is not known here. Who has it hangs its checks in; either
 * function may be NULL. */
struct validate_pg {
	/* Is it the name of a setting? Then a key that stands outside of `parameters` is told so.
	 */
	bool (*is_setting)(const char *name);
	/* Judges one value, which may be of any type. Findings by validate_add and validate_fail
	 * (--validate-config ends with 1) or validate_warn. path: "postgresql.parameters". */
	void (*check)(
		struct validate *v, enum schema_pg what, const char *path, const json_t *value);
};

struct validate_options {
	bool ignore_listen_port;
	bool partial;	     /* a patch: a key that it lacks may be set all the same */
	const json_t *lines; /* of yaml.h; NULL: messages without lines */
	const struct validate_pg *pg;
};

struct validate {
	const json_t *root;
	const struct validate_options *options;
	const char *base;     /* "", or VALIDATE_DYNAMIC: root is the document itself */
	bool fit;	      /* values are made usable in place */
	bool whole;	      /* validate_tree: what its checks refuse is not told twice */
	struct buf *out;      /* findings, one line each: path, value, message */
	struct buf *warnings; /* the same; they are no errors */
	unsigned errors;
	unsigned budget, unknown; /* keys that may still be looked at; those without a row */
};

/* Number of findings; their lines stand in out, those of what works, but not everywhere, in
 * warnings. */
unsigned validate_tree(const json_t *root, const struct validate_options *options, struct buf *out,
	struct buf *warnings);
/* Lines about a document, errors of the hook among them. base: "" for a member's configuration,
 * VALIDATE_DYNAMIC for the dynamic one (bootstrap.dcs, PATCH /config, edit-config). */
void validate_keys(const json_t *root, const char *base, const struct validate_options *options,
	struct buf *lines);
/* The same for a member's configuration that is going to be used: a value of another type is
 * converted where its meaning is plain and taken out else, so that no part of a section takes the
 * rest with it. */
void validate_fit(json_t *root, const struct validate_options *options, struct buf *lines);

/* One finding. value NULL: none to show. */
void validate_add(struct validate *v, const char *path, const json_t *value, const char *fmt, ...)
	PRINTF(4, 5);
/* "didn't pass validation: <reason>" for a value. */
void validate_fail(struct validate *v, const char *path, const json_t *value, const char *fmt, ...)
	PRINTF(4, 5);
/* "restapi.username (line 3) <text>" */
void validate_warn(struct validate *v, const char *path, const char *fmt, ...) PRINTF(3, 4);
/* A list of texts, not empty; findings are added. */
void validate_texts(struct validate *v, const char *path, const json_t *value, bool maps);
/* For validate_tree and validate_keys: every key of the tree, see above. */
void validate_walk(struct validate *v, json_t *root);
