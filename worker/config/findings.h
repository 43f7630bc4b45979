/* What is said about the configuration: each finding once, when it comes about, and not again at
 * every change of something else. Worker process. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"
#include "common/core/log.h"
#include "common/model/cluster.h"

/* What was found last time. All is owned; NULL = nothing. */
struct findings {
	char *keys, *parameters, *overridden, *roles, *open_rest, *sizes, *container; /* lines */
	json_t *document;
};

/* Logs those of the lines that *told does not have, and remembers them in its place. */
void findings_tell(char **told, const struct buf *lines, enum log_level level, const char *prefix);
/* Has one of the settings changed of which dynamic_settings complains by itself? */
bool findings_settings_changed(struct findings *f, const json_t *doc);
/* A line for each value of the dynamic document in whose place the file has another one. */
void findings_overridden(const json_t *doc, const json_t *local, struct buf *out);
/* A line for pg_hba and pg_ident each, when the section has rules for one role and none for the
 * other. */
void findings_one_role(const json_t *section, struct buf *out);
/* A line for each limit that the keys in the DCS exceed. doc: the configuration in effect. */
void findings_sizes(const struct cluster *c, const json_t *doc, struct buf *out);
/* A line for each setting that differs between two files and that no reload brings into force. */
void findings_for_restart(const json_t *first, const json_t *now, struct buf *out);
/* The first mistake for which a default, or an old pg_hba.conf, weakens a guarantee; "" = none. */
void findings_fallback(
	const json_t *local, const json_t *doc, const json_t *section, char *out, size_t len);
