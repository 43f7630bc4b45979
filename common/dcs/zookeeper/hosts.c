/* Where ZooKeeper is, who we are there, and who may do what with the nodes that we make. Worker and
 * ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/dcs/zookeeper/zookeeper.h"
#include "common/ext/json.h"

#define PORT	      2181
#define SEARCH_GAP_MS 500 /* between two look-ups of one name, at least */

/* Of the section, for messages. */
static const char *word(const struct zookeeper *z)
{
	return z->l.base.ops->name;
}

/* ---- addresses ---- */

struct zk_search {
	struct zookeeper *z; /* NULL: closed meanwhile */
	unsigned server;
};

unsigned zk_hosts_count(const struct zookeeper *z)
{
	unsigned n = 0;
	for (unsigned i = 0; i < z->server_count; i++)
		n += z->servers[i].found.count;
	return n;
}

/* n becomes the one of its addresses. */
static const struct zk_server *server_of(const struct zookeeper *z, unsigned *n)
{
	unsigned all = zk_hosts_count(z);
	*n = all != 0 ? *n % all : 0;
	for (unsigned i = 0; i < z->server_count; i++) {
		if (*n < z->servers[i].found.count)
			return &z->servers[i];
		*n -= z->servers[i].found.count;
	}
	return NULL;
}

const char *zk_hosts_at(const struct zookeeper *z, unsigned n, int *out_port)
{
	const struct zk_server *s = server_of(z, &n);
	if (s == NULL)
		return NULL;
	*out_port = s->port;
	return s->found.addrs[n];
}

bool zk_hosts_have(const struct zookeeper *z, const char *address)
{
	for (unsigned i = 0; i < z->server_count; i++) {
		if (dns_has(&z->servers[i].found, address))
			return true;
	}
	return false;
}

int64_t *zk_hosts_gives(struct zookeeper *z, unsigned n)
{
	struct zk_server *s = (struct zk_server *)server_of(z, &n);
	return s != NULL ? &s->gives_ms[n] : NULL;
}

int64_t zk_hosts_shortest(const struct zookeeper *z)
{
	int64_t shortest_ms = 0;
	for (unsigned i = 0; i < z->server_count; i++) {
		for (unsigned k = 0; k < z->servers[i].found.count; k++) {
			int64_t ms = z->servers[i].gives_ms[k];
			if (ms != 0 && (shortest_ms == 0 || ms < shortest_ms))
				shortest_ms = ms;
		}
	}
	return shortest_ms;
}

void zk_hosts_ask_anew(struct zookeeper *z)
{
	for (unsigned i = 0; i < z->server_count; i++)
		memset(z->servers[i].gives_ms, 0, sizeof(z->servers[i].gives_ms));
}

static void on_found(const struct dns_answer *a, void *arg)
{
	struct zk_search ended = *(struct zk_search *)arg;
	struct zookeeper *z = ended.z;
	free(arg);
	if (z == NULL)
		return;
	struct zk_server *s = &z->servers[ended.server];
	s->search = NULL;
	if (a->count == 0 || dns_same(a, &s->found))
		return;
	s->found = *a;
	memset(s->gives_ms, 0, sizeof(s->gives_ms));
	zk_place_found(&z->main);
	for (unsigned i = 0; i < ZK_LEASES_MAX; i++)
		zk_place_found(&z->leases[i]);
}

static void search(struct zookeeper *z, unsigned server)
{
	struct zk_server *s = &z->servers[server];
	int64_t now_ms = clock_boot_ms();
	if (s->search != NULL || dns_is_address(s->host) || now_ms - s->searched_ms < SEARCH_GAP_MS)
		return;
	s->search = malloc(sizeof(*s->search));
	if (s->search == NULL)
		return;
	*s->search = (struct zk_search){ z, server };
	if (s->found.count == 0) {
		/* The previous worker may have left an address. */
		dns_lookup_cached(http_dns(z->http), s->host, on_found, s->search);
		return;
	}
	s->searched_ms = now_ms;
	dns_lookup_anew(http_dns(z->http), s->host, on_found, s->search);
}

void zk_hosts_search(struct zookeeper *z)
{
	for (unsigned i = 0; i < z->server_count; i++) {
		const struct zk_server *s = &z->servers[i];
		if (!dns_is_address(s->host) &&
			(s->found.count == 0 || dns_is_expired(http_dns(z->http), s->host)))
			search(z, i);
	}
}

void zk_hosts_doubt(struct zookeeper *z)
{
	for (unsigned i = 0; i < z->server_count; i++)
		search(z, i);
}

void zk_hosts_drop(struct zookeeper *z)
{
	for (unsigned i = 0; i < z->server_count; i++) {
		if (z->servers[i].search != NULL)
			z->servers[i].search->z = NULL;
		z->servers[i].search = NULL;
	}
}

/* "host", "host:port", "[v6]:port"; blanks and quotes around it do not count. */
static enum err_code add_host(struct zookeeper *z, const char *text, size_t n, struct err *err)
{
	while (n > 0 && strchr(" '\"", text[0]) != NULL) {
		text++;
		n--;
	}
	while (n > 0 && strchr(" '\"", text[n - 1]) != NULL)
		n--;
	if (n == 0)
		return ERR_OK;
	if (z->server_count == ZK_SERVERS_MAX)
		return err_set(
			err, ERR_LIMIT, 0, "%s.hosts: more than %d", word(z), ZK_SERVERS_MAX);
	struct zk_server *s = &z->servers[z->server_count];
	char port[8] = "";
	int64_t number = PORT;
	const char *end = text + n, *colon = NULL;
	for (const char *p = text; p < end; p++)
		colon = *p == ':' ? p : *p == ']' ? NULL : colon;
	const char *stop = colon != NULL ? colon : end;
	if (text[0] == '[' && stop > text && stop[-1] == ']') {
		text++;
		stop--;
	}
	memset(s, 0, sizeof(*s));
	if ((colon != NULL &&
		    (!str_copy_n(port, sizeof(port), colon + 1, (size_t)(end - colon - 1)) ||
			    !str_to_i64(port, &number))) ||
		number < 1 || number > 65535 ||
		!str_copy_n(s->host, sizeof(s->host), text, (size_t)(stop - text)) ||
		s->host[0] == '\0')
		return err_set(err, ERR_INVAL, 0, "%s.hosts %.*s: HOST:PORT is allowed", word(z),
			(int)n, text);
	s->port = (int)number;
	if (dns_is_address(s->host)) {
		s->found.count = 1;
		memcpy(s->found.addrs[0], s->host, sizeof(s->found.addrs[0]));
	}
	z->server_count++;
	return ERR_OK;
}

/* "h1:p1,h2:p2/path": all keys lie below that path. */
static enum err_code add_hosts(struct zookeeper *z, const char *text, struct err *err)
{
	size_t n = strcspn(text, "/");
	const char *root = text + n;
	enum err_code rc = ERR_OK;
	size_t len = strlen(root);
	while (len > 0 && strchr("/ '\"", root[len - 1]) != NULL)
		len--;
	if (len > 0 && !str_copy_n(z->root, sizeof(z->root), root, len))
		return err_set(
			err, ERR_LIMIT, 0, "%s.hosts: the path is too long: %s", word(z), root);
	for (size_t at = 0; rc == ERR_OK && at < n;) {
		size_t one = strcspn(text + at, ",/");
		rc = add_host(z, text + at, one, err);
		at += one + 1;
	}
	return rc;
}

static enum err_code read_hosts(struct zookeeper *z, const json_t *hosts, struct err *err)
{
	enum err_code rc = ERR_OK;
	if (json_is_string(hosts))
		rc = add_hosts(z, json_string_value(hosts), err);
	for (size_t i = 0; rc == ERR_OK && i < json_array_size(hosts); i++) {
		const char *one = json_string_value(json_array_get(hosts, i));
		if (one != NULL)
			rc = add_hosts(z, one, err);
	}
	if (rc == ERR_OK && z->server_count == 0)
		rc = err_set(err, ERR_INVAL, 0,
			"%s.hosts: a list of HOST:PORT is needed, or a comma-separated string",
			word(z));
	return rc;
}

bool zk_hosts_replace(struct zookeeper *z, const char *list, struct err *err)
{
	if (str_eq(z->list, list))
		return false;
	unsigned count = z->server_count;
	struct zk_server *old = malloc(sizeof(z->servers));
	char *own = strdup(list);
	INVARIANT(old != NULL && own != NULL);
	zk_hosts_drop(z);
	memcpy(old, z->servers, sizeof(z->servers));
	z->server_count = 0;
	bool good = add_hosts(z, list, err) == ERR_OK && z->server_count > 0;
	if (good) {
		free(z->list);
		z->list = own;
	} else {
		memcpy(z->servers, old, sizeof(z->servers));
		z->server_count = count;
		free(own);
	}
	free(old);
	zk_hosts_search(z);
	zk_place_found(&z->main);
	return good;
}

/* ---- rights ---- */

static enum err_code read_logins(struct zookeeper *z, const json_t *map, struct err *err)
{
	const char *scheme;
	json_t *text;
	z->login_count = 0;
	json_object_foreach((json_t *)map, scheme, text)
	{
		if (z->login_count == ZK_LOGINS_MAX)
			return err_set(err, ERR_LIMIT, 0, "%s.auth_data: more than %d", word(z),
				ZK_LOGINS_MAX);
		/* It is a dialogue of its own, which a server refuses when it comes as a login. */
		if (str_eq(scheme, "sasl"))
			return err_set(err, ERR_INVAL, 0,
				"%s.auth_data.sasl: SASL is not supported; digest: USER:PASSWORD and client certificates are",
				word(z));
		struct zk_login *one = &z->logins[z->login_count++];
		if (!str_copy(one->scheme, sizeof(one->scheme), scheme) ||
			!json_text(text, one->text, sizeof(one->text)))
			return err_set(err, ERR_INVAL, 0,
				"%s.auth_data.%s: a string of at most %zu bytes is allowed",
				word(z), scheme, sizeof(one->text) - 1);
	}
	return ERR_OK;
}

static int perms_of(const json_t *list)
{
	static const struct {
		const char *word;
		int bits;
	} words[] = { { "READ", 1 }, { "WRITE", 2 }, { "CREATE", 4 }, { "DELETE", 8 },
		{ "ADMIN", 16 }, { "ALL", 31 } };
	int perms = 0;
	for (size_t i = 0; i < json_array_size(list); i++) {
		const char *word = json_string_value(json_array_get(list, i));
		int bits = 0;
		for (unsigned k = 0; word != NULL && k < ARRAY_LEN(words); k++)
			bits |= str_eq_nocase(word, words[k].word) ? words[k].bits : 0;
		if (bits == 0)
			return -1;
		perms |= bits;
	}
	return perms != 0 ? perms : -1;
}

static enum err_code add_acl(struct zookeeper *z, const char *who, int perms, struct err *err)
{
	const char *colon = strchr(who, ':');
	unsigned i = (unsigned)z->acl.count;
	char *scheme = z->acl_texts[i][0], *id = z->acl_texts[i][1];
	bool fits = colon != NULL ? str_copy_n(scheme, sizeof(z->acl_texts[i][0]), who,
					    (size_t)(colon - who)) &&
					    str_copy(id, sizeof(z->acl_texts[i][1]), colon + 1)
				  : str_copy(scheme, sizeof(z->acl_texts[i][0]), "x509") &&
					    str_copy(id, sizeof(z->acl_texts[i][1]), who);
	if (!fits)
		return err_set(err, ERR_LIMIT, 0, "%s.set_acls: too long: %s", word(z), who);
	z->acls[i] = (struct ACL){ .perms = perms, .id = { .scheme = scheme, .id = id } };
	z->acl.count++;
	return ERR_OK;
}

static enum err_code read_tls(struct zookeeper *z, const json_t *section, struct err *err)
{
	const json_t *verify = json_object_get(section, "verify");
	const struct {
		const char *key;
		char *text;
		size_t len;
	} rows[] = { { "cacert", z->tls.cacert, sizeof(z->tls.cacert) },
		{ "cert", z->tls.cert, sizeof(z->tls.cert) },
		{ "key", z->tls.key, sizeof(z->tls.key) },
		{ "key_password", z->tls.key_password, sizeof(z->tls.key_password) } };
	z->use_tls = json_truthy(json_object_get(section, "use_ssl"));
	z->tls.unverified = verify != NULL && !json_is_null(verify) && !json_truthy(verify);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		const json_t *v = json_object_get(section, rows[i].key);
		rows[i].text[0] = '\0';
		if (v != NULL && !json_is_null(v) && !json_text(v, rows[i].text, rows[i].len))
			return err_set(err, ERR_INVAL, 0,
				"%s.%s: a string of at most %zu bytes is allowed", word(z),
				rows[i].key, rows[i].len - 1);
	}
	return ERR_OK;
}

enum err_code zk_rights_set(struct zookeeper *z, const json_t *section, struct err *err)
{
	const json_t *map = json_object_get(section, "set_acls");
	const char *who;
	json_t *rights;
	enum err_code rc = read_tls(z, section, err);
	if (rc == ERR_OK)
		rc = read_logins(z, json_object_get(section, "auth_data"), err);
	z->acl = (struct ACL_vector){ 0, z->acls };
	json_object_foreach((json_t *)map, who, rights)
	{
		int perms = perms_of(rights);
		if (rc == ERR_OK && perms < 0)
			rc = err_set(err, ERR_INVAL, 0,
				"%s.set_acls.%s: a list of READ, WRITE, CREATE, DELETE, ADMIN, ALL is allowed",
				word(z), who);
		else if (rc == ERR_OK && z->acl.count == ZK_ACLS_MAX)
			rc = err_set(err, ERR_LIMIT, 0, "%s.set_acls: more than %d", word(z),
				ZK_ACLS_MAX);
		if (rc == ERR_OK)
			rc = add_acl(z, who, perms, err);
	}
	if (rc == ERR_OK && z->acl.count == 0)
		rc = add_acl(z, "world:anyone", 31, err);
	return rc;
}

enum err_code zk_hosts_set(struct zookeeper *z, const json_t *section, struct err *err)
{
	return read_hosts(z, json_object_get(section, "hosts"), err);
}
