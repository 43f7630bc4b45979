/* Decides whether restapi needs the warning of open_rest.h. */
#include "common/config/validate/open_rest.h"

#include <arpa/inet.h>

#include "common/config/load/local.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"

static bool is_loopback(const char *host)
{
	struct in_addr v4;
	struct in6_addr v6;
	if (inet_pton(AF_INET, host, &v4) == 1)
		return ntohl(v4.s_addr) >> 24 == IN_LOOPBACKNET;
	if (inet_pton(AF_INET6, host, &v6) == 1)
		return IN6_IS_ADDR_LOOPBACK(&v6);
	return str_eq_nocase(host, "localhost");
}

static bool is_set(const json_t *tree, const char *path)
{
	const json_t *value = json_path(tree, path);
	return value != NULL && json_truthy(value);
}

bool rest_is_open(const json_t *tree)
{
	char host[LIMIT_URL];
	int port;
	const char *listen = json_path_str(tree, "restapi.listen");
	const char *verify = json_path_str(tree, "restapi.verify_client");
	bool certificates = is_set(tree, "restapi.certfile") &&
			    (str_eq(verify, "required") || str_eq(verify, "optional"));
	return listen != NULL && local_split_address(listen, -1, host, sizeof(host), &port) &&
	       !is_loopback(host) && !certificates && !is_set(tree, "restapi.authentication") &&
	       !is_set(tree, "restapi.auth") && !is_set(tree, "restapi.allowlist") &&
	       !is_set(tree, "restapi.allowlist_include_members");
}
