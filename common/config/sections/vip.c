/* See vip.h. */
#include "common/config/sections/vip.h"

#include <arpa/inet.h>
#include <string.h>

#include "common/config/load/local.h"
#include "common/core/str.h"
#include "common/core/vip_client.h"
#include "common/ext/json.h"

static enum err_code read_address(const json_t *section, struct vip_settings *out, struct err *err)
{
	char text[LIMIT_URL] = "";
	struct in6_addr ip;
	const json_t *value = json_object_get(section, "address");
	if (value == NULL)
		return err_set(err, ERR_INVAL, 0, "vip.address is not defined.");
	if (!json_text(value, text, sizeof(text)) || !str_is_one_line(text))
		text[0] = '\0';
	int family = strchr(text, ':') != NULL ? AF_INET6 : AF_INET;
	if (inet_pton(family, text, &ip) != 1 || !vip_is_unicast(family, ip.s6_addr) ||
		inet_ntop(family, &ip, out->address, sizeof(out->address)) == NULL)
		return err_set(err, ERR_INVAL, 0,
			"vip.address \"%.80s\": a free IPv4 or IPv6 address of the members' subnet is allowed, without a prefix length or port",
			text);
	return ERR_OK;
}

static enum err_code read_section(const json_t *tree, struct vip_settings *out, struct err *err)
{
	const json_t *section = json_object_get(tree, "vip");
	const char *interface = json_path_or_empty(section, "interface");
	const char *follows = json_path_text(section, "follows");
	if (read_address(section, out, err) != ERR_OK)
		return err->code;
	if (!str_is_one_line(interface) ||
		!str_copy(out->interface, sizeof(out->interface), interface))
		return err_set(err, ERR_INVAL, 0,
			"vip.interface: the name of a network interface is allowed, of at most %zu bytes",
			sizeof(out->interface) - 1);
	out->follows_pooler = str_eq_nocase(follows, "pooler");
	if (follows != NULL && !out->follows_pooler && !str_eq_nocase(follows, "leader"))
		return err_set(err, ERR_INVAL, 0,
			"vip.follows \"%.40s\": leader and pooler are allowed",
			str_is_one_line(follows) ? follows : "");
	if (out->follows_pooler && json_object_size(json_object_get(tree, "pooler")) == 0)
		return err_set(err, ERR_INVAL, 0,
			"vip.follows \"pooler\": only leader is allowed without the section pooler");
	return ERR_OK;
}

enum err_code vip_settings_read(const json_t *tree, struct vip_settings *out, struct err *err)
{
	struct vip_settings set;
	memset(&set, 0, sizeof(set));
	*out = set;
	if (json_object_size(json_object_get(tree, "vip")) == 0)
		return ERR_OK;
	enum err_code rc = read_section(tree, &set, err);
	if (rc == ERR_OK)
		*out = set;
	return rc;
}

bool vip_reaches(const struct vip_settings *set, const char *listen)
{
	const char *wildcard = strchr(set->address, ':') != NULL ? "::" : "0.0.0.0";
	char hosts[LIMIT_URL], *rest = hosts;
	int port;
	if (listen == NULL || !local_split_address(listen, 0, hosts, sizeof(hosts), &port))
		return false;
	for (const char *host; (host = strsep(&rest, ",")) != NULL;) {
		if (str_eq(host, "*") || str_eq(host, wildcard))
			return true;
	}
	return false;
}
