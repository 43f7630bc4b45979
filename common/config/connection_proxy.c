/* The endpoints of a cluster behind the HAProxy of pgregentctl generate. See connection.h. */
#include "common/config/connection.h"
#include "common/ext/json.h"

/* The nodes are not in the list, because a client that had fallen back to one would not hear of its
 * loss. */
static json_t *endpoint(const char *host, bool pooled, int port)
{
	return json_pack("{s:[{s:s,s:i}],s:b,s:b}", "hosts", "host", host, "port", port,
		"through_pooler", pooled, "one_host", true);
}

void connection_use_proxy(json_t *connection, const char *host)
{
	json_t *endpoints = json_object_get(connection, "endpoints");
	if (endpoints == NULL)
		return;
	bool pooled = json_is_true(json_path(endpoints, "application.through_pooler"));
	json_object_set_new(endpoints, "application",
		endpoint(host, pooled,
			pooled ? CONNECTION_PROXY_POOLER_WRITES : CONNECTION_PROXY_WRITES));
	json_object_set_new(endpoints, "read",
		json_is_true(json_path(endpoints, "read.through_pooler"))
			? endpoint(host, true, CONNECTION_PROXY_POOLER_READS)
			: endpoint(host, false, CONNECTION_PROXY_READS));
	json_object_set_new(endpoints, "direct", endpoint(host, false, CONNECTION_PROXY_WRITES));
	/* Any driver can use direct now, so none needs a session through the pooler. */
	json_object_del(endpoints, "session");
	json_object_set_new(connection, "proxy", json_string(host));
}
