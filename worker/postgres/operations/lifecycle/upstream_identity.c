/* See upstream_identity.h. Worker process. */
#include "worker/postgres/operations/lifecycle/upstream_identity.h"

#include <stdlib.h>

#include "common/core/str.h"
#include "worker/postgres/client/conninfo.h"

#define SQL_MS 5000

/* Only the address comes from the setting, because its password file may be gone. */
static bool configure(struct seq_upstream_identity *s)
{
	struct conninfo *words = calloc(1, sizeof(*words));
	struct pgc_params params = { .count = 0 };
	bool ok = words != NULL && conninfo_parse(s->setting.value, words);
	const char *host = ok ? conninfo_get(words, "host") : NULL;
	const char *port = ok ? conninfo_get(words, "port") : NULL;
	ok = host != NULL && str_copy(s->host, sizeof(s->host), host) &&
	     pgctx_params_remote(
		     s->p, &s->repl, "replication", "", host, port != NULL ? port : "5432") &&
	     pgc_params_copy(&params, &s->repl.params) &&
	     pgc_params_set(&params, "replication", "true") &&
	     pgc_params_set(&params, "options", NULL) && pgc_configure(&s->repl, &params);
	pgc_params_done(&params);
	free(words);
	return ok;
}

void seq_upstream_identity_step(struct co *co)
{
	struct seq_upstream_identity *s = (struct seq_upstream_identity *)co;
	CO_BEGIN(co);
	s->system_id = 0;
	s->setting = (struct seq_setting){ .p = s->p, .name = "primary_conninfo" };
	co_call(co, &s->setting.co, seq_setting_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	pgc_init(&s->repl, s->p->loop, "former upstream");
	if (!configure(s)) {
		pgc_done(&s->repl);
		CO_RETURN(co, false, "primary_conninfo names no host");
	}
	co_sql(co, &s->repl, "IDENTIFY_SYSTEM", NULL, 0, SQL_MS);
	CO_WAIT(co);
	bool known = co->ok && PQntuples(co->res) == 1 &&
		     str_to_u64(PQgetvalue(co->res, 0, 0), &s->system_id);
	pgc_done(&s->repl);
	CO_RETURN(co, known, "%s: %s", s->host, co->note);
	CO_END(co);
}
