/* See upstream_identity.h. Worker process. */
#include "worker/postgres/operations/lifecycle/upstream_identity.h"

#include <stdlib.h>

#include "common/core/str.h"
#include "worker/postgres/client/conninfo.h"

/* Only the address comes from the setting, because its password file may be gone. */
static bool take_address(const char *conninfo, struct pg_target *out)
{
	struct conninfo *words = calloc(1, sizeof(*words));
	bool ok = words != NULL && conninfo_parse(conninfo, words);
	const char *host = ok ? conninfo_get(words, "host") : NULL;
	const char *port = ok ? conninfo_get(words, "port") : NULL;
	if (ok && host == NULL)
		host = conninfo_get(words, "hostaddr");
	ok = ok && str_copy(out->host, sizeof(out->host), host != NULL ? host : "") &&
	     str_copy(out->port, sizeof(out->port), port != NULL ? port : "5432");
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
	if (!take_address(s->setting.value, &s->upstream))
		CO_RETURN(co, false, "primary_conninfo is not valid");
	if (s->upstream.host[0] == '\0')
		CO_RETURN(co, true, "primary_conninfo names no host");
	pgc_init(&s->repl, s->p->loop, "former upstream");
	s->identify = (struct seq_identify){ .p = s->p, .conn = &s->repl, .member = &s->upstream };
	co_call(co, &s->identify.co, seq_identify_step);
	CO_WAIT(co);
	buf_done(&s->identify.history);
	pgc_done(&s->repl);
	bool known = str_to_u64(s->identify.system_id, &s->system_id) || !s->identify.responded;
	CO_RETURN(co, known, "%s: %s", s->upstream.host, co->note);
	CO_END(co);
}
