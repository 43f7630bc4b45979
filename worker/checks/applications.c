/* Which databases of create-app admit other applications. See checks.h. Worker process. */
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/checks/checks.h"

#define STATEMENT_BYTES 1024

/* All members have the same catalog, so only the leader reports these. */
void checks_of_applications(struct checks *ck, const json_t *open_databases)
{
	const char *self = ck->g->welcome.name;
	if (!str_eq(ck->store->c->leader, self))
		return;
	for (size_t i = 0; i < json_array_size(open_databases); i++) {
		const json_t *row = json_array_get(open_databases, i);
		AUTO(buf) database = BUF_INIT(STATEMENT_BYTES);
		AUTO(buf) other = BUF_INIT(STATEMENT_BYTES);
		buf_add_shown(&database, json_path_or_empty(row, "database"));
		buf_add_shown(&other, json_path_or_empty(row, "other"));
		checks_found(ck->doc, FINDING_APP_DATABASE_OPEN, self,
			"every role, also the application %s, may connect to the database %s",
			buf_str(&other), buf_str(&database));
	}
}
