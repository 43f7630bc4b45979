/* See embedded.h. */
#include "common/dcs/etcd/embedded/embedded.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/root.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v3/etcd3.h"
#include "common/ext/json.h"

#define PORT_MAX (65535 - RAFT_CLIENT_PORT)

/* ---- settings ---- */

bool raft_place_parse(const char *text, struct raft_place *out)
{
	const char *colon = strrchr(text, ':');
	uint64_t port = 0;
	if (colon == NULL || !str_to_u64(colon + 1, &port) || port < 1 || port > PORT_MAX)
		return false;
	const char *host = text;
	size_t n = (size_t)(colon - text);
	if (n > 2 && host[0] == '[' && host[n - 1] == ']') {
		host++;
		n -= 2;
	}
	out->port = (int)port;
	if (n == 0 || !str_copy_n(out->host, sizeof(out->host), host, n) ||
		strpbrk(out->host, " ,=/@[]") != NULL)
		return false;
	bool v6 = strchr(out->host, ':') != NULL;
	return str_format(
		out->text, sizeof(out->text), v6 ? "[%s]:%d" : "%s:%d", out->host, out->port);
}

static enum err_code place(
	struct raft_place *out, const char *key, const json_t *v, struct err *err)
{
	const char *text = json_string_value(v);
	memset(out, 0, sizeof(*out));
	if (v == NULL || json_is_null(v) || (text != NULL && text[0] == '\0'))
		return ERR_OK;
	if (text != NULL && raft_place_parse(text, out))
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0,
		"raft.%s %s: HOST:PORT is allowed, with a port from 1 to %d", key,
		text != NULL ? text : "(not a string)", PORT_MAX);
}

static enum err_code add_partner(struct raft_settings *s, const json_t *v, struct err *err)
{
	struct raft_place p;
	enum err_code rc = place(&p, "partner_addrs", v, err);
	if (rc != ERR_OK || p.text[0] == '\0' || str_eq(p.text, s->self.text))
		return rc;
	for (unsigned i = 0; i < s->partner_count; i++) {
		if (str_eq(s->partners[i].text, p.text))
			return ERR_OK;
	}
	if (s->partner_count == RAFT_PARTNERS_MAX)
		return err_set(err, ERR_INVAL, 0, "raft.partner_addrs: at most %d are allowed",
			RAFT_PARTNERS_MAX);
	s->partners[s->partner_count++] = p;
	return ERR_OK;
}

static enum err_code partners(struct raft_settings *s, const json_t *list, struct err *err)
{
	enum err_code rc = ERR_OK;
	if (json_is_array(list)) {
		for (size_t i = 0; rc == ERR_OK && i < json_array_size(list); i++)
			rc = add_partner(s, json_array_get(list, i), err);
		return rc;
	}
	const char *p = json_string_value(list);
	if (p == NULL && list != NULL && !json_is_null(list))
		return err_set(
			err, ERR_INVAL, 0, "raft.partner_addrs: a list of HOST:PORT is allowed");
	while (rc == ERR_OK && p != NULL && *p != '\0') {
		p += strspn(p, " ,");
		size_t n = strcspn(p, " ,");
		json_auto_t *one = json_stringn(p, n);
		if (n > 0)
			rc = add_partner(s, one, err);
		p += n;
	}
	return rc;
}

/* One directory of data_dir may serve several nodes, as it does with Patroni. A colon would end a
 * file's name for curl and others. */
static enum err_code directory(struct raft_settings *s, const json_t *section, struct err *err)
{
	const char *dir = json_path_str(section, "data_dir");
	char cwd[PATH_MAX] = "", name[280];
	const char *own = s->self.text[0] != '\0' ? s->self.text : "client";
	if (!str_copy(name, sizeof(name), own))
		return err_set(err, ERR_LIMIT, 0, "raft.self_addr is too long");
	for (char *c = name; *c != '\0'; c++)
		*c = strchr(":[]", *c) != NULL ? '_' : *c;
	if (dir == NULL || dir[0] != '/') {
		if (getcwd(cwd, sizeof(cwd)) == NULL)
			return err_set(err, ERR_INVAL, 0, "raft.data_dir: a directory is needed");
	}
	const char *base = dir != NULL ? dir : "";
	const char *slash = cwd[0] != '\0' && base[0] != '\0' ? "/" : "";
	if (!str_format(s->base, sizeof(s->base), "%s%s%s", cwd, slash, base) ||
		!str_format(s->dir, sizeof(s->dir), "%s%s%s/%s.etcd", cwd, slash, base, name) ||
		!str_format(
			s->journal, sizeof(s->journal), "%s%s%s/%s.journal", cwd, slash, base, own))
		return err_set(err, ERR_INVAL, 0, "raft.data_dir is too long");
	return ERR_OK;
}

static bool is_loopback(const char *host)
{
	bool number = host[strspn(host, "0123456789.")] == '\0';
	return str_eq(host, "localhost") || str_eq(host, "::1") ||
	       (number && str_starts(host, "127."));
}

static unsigned managed_voters(const json_t *section)
{
	int64_t voters = etcd_int(json_object_get(section, "voters"));
	return voters > 1 && voters <= RAFT_PARTNERS_MAX + 1 ? (unsigned)voters : 1;
}

/* local_load has converted the lifetime to seconds. */
static void read_managed(struct raft_settings *s, const json_t *section)
{
	int64_t lifetime_s = json_path_int(section, "certificate_lifetime");
	s->managed = json_is_true(json_object_get(section, "managed"));
	s->voters = managed_voters(section);
	str_copy_or_empty(s->names, sizeof(s->names), json_path_str(section, "names"));
	s->certificate_s =
		lifetime_s >= CERTIFICATE_MIN_S ? lifetime_s : CERTIFICATE_DEFAULT_DAYS * 86400;
}

/* Only self and partners are set, up to the first invalid address, which raft_read reports. */
static const struct raft_settings *read_places(const json_t *tree)
{
	static struct raft_settings s; /* large */
	struct err err = ERR_INIT;
	s.partner_count = 0;
	if (place(&s.self, "self_addr", json_path(tree, "raft.self_addr"), &err) == ERR_OK)
		(void)partners(&s, json_path(tree, "raft.partner_addrs"), &err);
	return &s;
}

unsigned raft_node_count(const json_t *tree)
{
	char backend[16], others[200];
	if (json_object_get(tree, "raft") == NULL ||
		dcs_choose(tree, backend, others, sizeof(others), NULL) != ERR_OK ||
		!str_eq(backend, "raft"))
		return 0;
	if (json_is_true(json_path(tree, "raft.managed")))
		return managed_voters(json_object_get(tree, "raft"));
	const struct raft_settings *s = read_places(tree);
	return (s->self.text[0] != '\0') + s->partner_count;
}

void raft_partner_list(const json_t *tree, struct buf *out)
{
	const struct raft_settings *s = read_places(tree);
	for (unsigned i = 0; i < s->partner_count; i++)
		buf_addf(out, "%s%s", i > 0 ? ", " : "", s->partners[i].text);
}

bool raft_is_local(const struct raft_settings *s)
{
	bool local = (s->self.text[0] == '\0' || is_loopback(s->self.host)) &&
		     (s->bind.text[0] == '\0' || is_loopback(s->bind.host));
	for (unsigned i = 0; i < s->partner_count; i++)
		local = local && is_loopback(s->partners[i].host);
	return local;
}

static enum err_code check(const struct raft_settings *s, struct err *err)
{
	if (s->self.text[0] == '\0' && s->partner_count == 0)
		return err_set(err, ERR_INVAL, 0,
			"raft: self_addr is needed, the HOST:PORT at which the partners reach this node");
	if (s->managed && (s->self.text[0] == '\0' || s->self.port > 65535 - RAFT_JOIN_PORT))
		return err_set(err, ERR_INVAL, 0,
			"raft.managed needs the raft.self_addr that pgregent init or join wrote");
	if (s->managed || raft_is_local(s) || strlen(s->password) >= RAFT_PASSWORD_MIN)
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0,
		"raft.password %s: other machines can reach the embedded etcd, and anyone with the password can write to it. "
		"Use at least %d characters, the same on all nodes, for example from openssl rand -hex 16",
		s->password[0] == '\0' ? "is missing" : "is too short", RAFT_PASSWORD_MIN);
}

enum err_code raft_read(struct raft_settings *s, const json_t *section, struct err *err)
{
	memset(s, 0, sizeof(*s));
	read_managed(s, section);
	enum err_code rc = place(&s->self, "self_addr", json_object_get(section, "self_addr"), err);
	if (rc == ERR_OK)
		rc = place(&s->bind, "bind_addr", json_object_get(section, "bind_addr"), err);
	if (rc == ERR_OK)
		rc = partners(s, json_object_get(section, "partner_addrs"), err);
	if (rc == ERR_OK)
		rc = etcd_text(s->password, sizeof(s->password), section, "raft", "password", err);
	if (rc == ERR_OK)
		rc = directory(s, section, err);
	return rc == ERR_OK ? check(s, err) : rc;
}

/* ---- the client's side ---- */

bool raft_file(const struct raft_settings *s, const char *name, char *out, size_t len)
{
	return str_format(out, len, "%s/%s", s->dir, name);
}

static void url_of(const char *host, int port, char out[static LIMIT_URL])
{
	bool v6 = strchr(host, ':') != NULL;
	if (!str_format(out, LIMIT_URL, v6 ? "https://[%s]:%d" : "https://%s:%d", host,
		    port + RAFT_CLIENT_PORT))
		out[0] = '\0'; /* a host has 255 bytes */
}

void raft_client_url(const struct raft_place *p, char out[static LIMIT_URL])
{
	url_of(p->host, p->port, out);
}

void raft_own_url(const struct raft_settings *s, char out[static LIMIT_URL])
{
	const struct raft_place *p = s->bind.text[0] != '\0' ? &s->bind : &s->self;
	bool all = str_eq(p->host, "0.0.0.0") || str_eq(p->host, "::") || str_eq(p->host, "*");
	/* A name listens on all addresses: worker/programs/etcd/arguments.c. */
	bool name = strchr(p->host, ':') == NULL && p->host[strspn(p->host, "0123456789.")] != '\0';
	url_of(all || name ? "127.0.0.1" : p->host, p->port, out);
}

json_t *raft_as_etcd3(const struct raft_settings *s)
{
	char url[LIMIT_URL], file[LIMIT_PATH];
	static const char *const files[][2] = { { "cacert", "ca.crt" }, { "cert", "client.crt" },
		{ "key", "client.key" } };
	json_t *hosts = json_array(), *out = json_object();
	if (s->self.text[0] != '\0') {
		raft_own_url(s, url);
		json_array_append_new(hosts, json_string(url));
	}
	for (unsigned i = 0; i < s->partner_count; i++) {
		raft_client_url(&s->partners[i], url);
		json_array_append_new(hosts, json_string(url));
	}
	bool ok = json_object_set_new(out, "hosts", hosts) == 0 &&
		  json_object_set_new(out, "protocol", json_string("https")) == 0;
	for (unsigned i = 0; ok && i < ARRAY_LEN(files); i++)
		ok = raft_file(s, files[i][1], file, sizeof(file)) &&
		     json_object_set_new(out, files[i][0], json_string(file)) == 0;
	if (ok)
		return out;
	json_decref(out);
	return NULL;
}

static enum err_code open_raft(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
	struct http *http, struct err *err)
{
	struct raft_settings s;
	enum err_code rc = raft_read(&s, cfg->section, err);
	if (rc != ERR_OK)
		return rc;
	/* An agent's own pgregent-store is about to write it. A tool is told whose it is. */
	char key[LIMIT_PATH];
	if (cfg->is_ctl && !cfg->in_agent &&
		(!raft_file(&s, "client.key", key, sizeof(key)) ||
			access(root_readable(key), R_OK) < 0))
		return err_set(err, ERR_SYS, errno,
			"%s: this file is needed to connect to the embedded etcd; it belongs to the agent's user. "
			"For access from another machine see docs/reference/embedded-etcd.md",
			key);
	json_auto_t *section = raft_as_etcd3(&s);
	if (section == NULL)
		return err_set(err, ERR_NOMEM, 0, "raft");
	struct dcs_config as = *cfg;
	as.section = section;
	rc = etcd_open(out, &as, loop, http, err);
	if (rc != ERR_OK)
		return rc;
	struct etcd3 *e = (struct etcd3 *)*out;
	e->l.base.ops = &dcs_raft;
	e->hosts.current = 0; /* this node's own */
	if (!cfg->is_ctl)
		e->client.stream.patient_ms = clock_boot_ms() + RAFT_PATIENCE_MS;
	return ERR_OK;
}

bool raft_use_own_endpoint(struct dcs *d, const struct raft_settings *s)
{
	struct etcd3 *e = (struct etcd3 *)d;
	char local[LIMIT_URL], published[LIMIT_URL];
	raft_own_url(s, local);
	raft_client_url(&s->self, published);
	for (unsigned i = 0; e->l.base.ops == &dcs_raft && i < e->hosts.count; i++) {
		unsigned at = (e->hosts.current + i) % e->hosts.count;
		if (!str_eq(e->hosts.list[at], local) && !str_eq(e->hosts.list[at], published))
			continue;
		if (i > 0)
			log_info("using the embedded etcd of this node again");
		etcd_client_use(&e->client, at);
		return i > 0;
	}
	return false;
}

/* A node that has joined is used at once, without waiting for the next list of etcd's members. */
static void add_joined(struct etcd3 *e, const json_t *section)
{
	struct raft_settings s;
	char url[LIMIT_URL];
	unsigned before = e->hosts.seed_count;
	if (!json_is_true(json_object_get(section, "managed")) ||
		raft_read(&s, section, NULL) != ERR_OK)
		return;
	for (unsigned i = 0; i < s.partner_count; i++) {
		raft_client_url(&s.partners[i], url);
		etcd_hosts_add(e->hosts.seeds, &e->hosts.seed_count, url);
	}
	if (e->hosts.seed_count != before)
		etcd_hosts_reseed(&e->hosts);
}

/* The password is not one for etcd's users, of which this store has none. */
static enum err_code reconfigure_raft(struct dcs *d, const struct dcs_config *cfg, struct err *err)
{
	struct dcs_config as = *cfg;
	as.section = NULL;
	add_joined((struct etcd3 *)d, cfg->section);
	return etcd_reconfigure(d, &as, err);
}

const struct dcs_ops dcs_raft = {
	.writes_two = true,
	.name = "raft",
	.open = open_raft,
	.reconfigure = reconfigure_raft,
	.submit = layer_submit,
	.watch = etcd_watch,
	.session = layer_session,
	.owns = layer_owns,
	.holding = layer_holding,
	.close = etcd_close,
};
