/* Finds the address of the server that a task streams or copies from. Worker process. */
#include <string.h>

#include "common/core/str.h"
#include "common/model/defaults.h"
#include "worker/server/task/task.h"

bool task_target_of(struct server *srv, const char *name, struct pg_target *out)
{
	memset(out, 0, sizeof(*out));
	if (name[0] == '\0')
		return true;
	if (strcmp(name, HA_TARGET_REMOTE) == 0) {
		out->kind = TARGET_REMOTE;
		return str_copy(out->name, sizeof(out->name), name) &&
		       str_copy(out->host, sizeof(out->host), srv->g->set.standby_host) &&
		       str_copy(out->port, sizeof(out->port),
			       srv->g->set.standby_port[0] != '\0'
				       ? srv->g->set.standby_port
				       : DEFAULT_AS_TEXT(DEFAULT_STANDBY_CLUSTER_PORT));
	}
	const struct member *m = cluster_member_peek(srv->store->c, name);
	const char *url = m != NULL ? m->conn_url : "";
	if (m == NULL && str_eq(name, srv->store->word.name))
		url = srv->store->word.conn_url;
	out->kind = TARGET_MEMBER;
	if (!str_copy(out->name, sizeof(out->name), name) ||
		!pgctx_parse_url(url, out->host, sizeof(out->host), out->port, sizeof(out->port))) {
		memset(out, 0, sizeof(*out));
		return false;
	}
	return true;
}
