/* --dcs-url: lays the DCS of a URL over the configuration. Part of pgregentctl. */
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/model/defaults.h"
#include "common/model/stores.h"
#include "ctl/access/source.h"
#include "ctl/terminal/fail.h"

static void set_host(json_t *section, const char *scheme, const char *host, int port)
{
	char text[LIMIT_URL];
	bool v6 = strchr(host, ':') != NULL;
	if (!str_format(text, sizeof(text), "%s%s%s:%d", v6 ? "[" : "", host, v6 ? "]" : "", port))
		fail("Host name in --dcs-url is too long: %s", host);
	static const char *const other[] = { "url", "srv", "proxy", "host", "hosts", "port" };
	for (size_t i = 0; i < ARRAY_LEN(other); i++)
		(void)json_object_del(section, other[i]);
	if (strcmp(scheme, "zookeeper") == 0)
		(void)json_object_set_new(section, "hosts", json_pack("[s]", text));
	else if (strcmp(scheme, "exhibitor") == 0) {
		(void)json_object_set_new(section, "hosts", json_pack("[s]", host));
		(void)json_object_set_new(section, "port", json_integer(port));
	} else {
		(void)json_object_set_new(section, "host", json_string(text));
	}
}

/* Another node of the store that the nodes are themselves: the file has the certificates. */
static void set_raft(struct ctl *c, const char *host, int port)
{
	struct raft_settings s;
	struct err err = ERR_INIT;
	char place[LIMIT_URL];
	bool v6 = strchr(host, ':') != NULL;
	if (raft_read(&s, json_object_get(c->tree, "raft"), &err) != ERR_OK)
		fail("--dcs-url: the section raft of the configuration is needed, too: %s",
			err.text);
	json_t *section = raft_as_etcd3(&s);
	if (section == NULL ||
		!str_format(place, sizeof(place), v6 ? "https://[%s]:%d" : "https://%s:%d", host,
			port + RAFT_CLIENT_PORT))
		fail("--dcs-url: %s is too long", host);
	(void)json_object_set_new(section, "hosts", json_pack("[s]", place));
	(void)json_object_set_new(section, "use_proxies", json_true()); /* this one alone */
	for (unsigned i = 0; i < store_name_count; i++)
		(void)json_object_del(c->tree, store_names[i].name);
	(void)json_object_set_new(c->tree, "etcd3", section);
	put_copy(c->told, sizeof(c->told), "raft");
}

/* [scheme://][host][:port][/namespace] over the file; settings of the same store stay. */
void dcs_url_apply(struct ctl *c)
{
	const char *rest = c->dcs_url, *mark = strstr(rest, "://");
	char scheme[16] = "", address[LIMIT_URL], host[LIMIT_URL];
	if (mark != NULL) {
		if (!str_copy_n(scheme, sizeof(scheme), rest, (size_t)(mark - rest)))
			fail("Unknown dcs scheme: %.*s", (int)(mark - rest), rest);
		rest = mark + 3;
	}
	size_t len = strcspn(rest, "/");
	const char *space = rest + len;
	if (!str_copy_n(address, sizeof(address), rest, len))
		fail("--dcs-url is too long");
	const char *at = strrchr(address, '@');
	const char *place = at != NULL ? at + 1 : address;
	int port = -1;
	if (place[0] == ':') {
		char with_host[LIMIT_URL];
		if (!str_format(with_host, sizeof(with_host), "localhost%s", place) ||
			!local_split_address(with_host, -1, host, sizeof(host), &port))
			fail("--dcs-url: %s is not an address", place);
	} else if (place[0] == '\0') {
		put_copy(host, sizeof(host), "localhost");
	} else if (!local_split_address(place, -1, host, sizeof(host), &port)) {
		fail("--dcs-url: %s is not an address", place);
	}
	const struct store_name *s = NULL;
	for (unsigned i = 0; i < store_name_count && s == NULL; i++) {
		const struct store_name *n = &store_names[i];
		if (n->port != 0 &&
			(scheme[0] != '\0' ? strcmp(scheme, n->name) == 0 : port == n->port))
			s = n;
	}
	if (s == NULL && scheme[0] != '\0')
		fail("Unknown dcs scheme: %s", scheme);
	/* Without a scheme the port decides; pgregent and etcd of today speak the v3 interface. */
	const char *name = s != NULL ? s->name : "etcd";
	if (scheme[0] == '\0' && strcmp(name, "etcd") == 0)
		name = json_object_get(c->tree, "etcd") == NULL ? "etcd3" : "etcd";
	if (space[0] == '/' && space[1] != '\0')
		(void)json_object_set_new(c->tree, "namespace", json_string(space + 1));
	if (strcmp(name, "raft") == 0) {
		set_raft(c, host, port > 0 ? port : s->port);
		return;
	}
	json_t *section = json_deep_copy(json_object_get(c->tree, name));
	if (!json_is_object(section)) {
		json_decref(section);
		section = json_object();
	}
	set_host(section, name, host, port > 0 ? port : s != NULL ? s->port : DEFAULT_ETCD_PORT);
	for (unsigned i = 0; i < store_name_count; i++)
		(void)json_object_del(c->tree, store_names[i].name);
	(void)json_object_set_new(c->tree, name, section);
}
