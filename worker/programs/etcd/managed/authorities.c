/* See authorities.h. */
#include "worker/programs/etcd/managed/authorities.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/file.h"
#include "common/config/sections/pooler.h"
#include "common/config/load/shared.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/etcd/managed/given_certificate.h"

#define GIVEN_KEY_FILE "postgres.given" /* postgres.key is the user's */

static const char *const purposes[] = { "dcs", "rest", "clients" };

static const struct leaf {
	const char *file, *purpose;
	bool for_etcd, server, client;
	const char *role; /* a client's common name; NULL = CLIENT_NAME */
} leaves[] = {
	{ "client", "dcs", true, false, true, NULL },
	{ "node", "dcs", true, true, true, NULL },
	{ "rest", "rest", false, true, true, NULL },
	{ "postgres", "postgres", false, true, false, NULL },
	{ "postgres-client", "clients", false, false, true, NULL },
	/* PgBouncer shows it for each role, so it must not be the one that admits the superuser. */
	{ "pooler", "clients", false, false, true, POOLER_DEFAULT_USER },
	{ MONITORING_FILE, "postgres", false, true, false, NULL },
};

json_t *authorities_new(struct err *err)
{
	json_t *postgres = pki_authority_new("postgres", err);
	return postgres != NULL ? json_pack("{s:o,s:{}}", "postgres", postgres, "generations")
				: NULL;
}

void authorities_generation_id(const json_t *generation, char out[static PKI_HASH_TEXT])
{
	AUTO(buf) all = BUF_INIT(PRIVATE_FILE_MAX);
	for (unsigned i = 0; i < ARRAY_LEN(purposes); i++) {
		buf_adds(&all, json_path_or_empty(json_object_get(generation, purposes[i]), "crt"));
	}
	pki_hash(buf_str(&all), all.len, out);
}

enum err_code authorities_add_generation(
	json_t *authorities, char out_id[static PKI_HASH_TEXT], struct err *err)
{
	json_auto_t *generation = json_object();
	for (unsigned i = 0; i < ARRAY_LEN(purposes); i++) {
		json_t *authority = pki_authority_new(purposes[i], err);
		if (authority == NULL)
			return err->code;
		json_object_set_new(generation, purposes[i], authority);
	}
	authorities_generation_id(generation, out_id);
	if (json_object_size(generation) < ARRAY_LEN(purposes) ||
		json_object_set(json_object_get(authorities, "generations"), out_id, generation) <
			0)
		return err_set(err, ERR_NOMEM, 0, "could not create authorities: out of memory");
	return ERR_OK;
}

const json_t *authorities_generation(const json_t *authorities, const char *id)
{
	return id != NULL ? json_object_get(json_object_get(authorities, "generations"), id) : NULL;
}

bool authorities_complete(const json_t *authorities, const json_t *registry)
{
	const json_t *trusted = json_object_get(registry, "trusted");
	for (size_t i = 0; i < json_array_size(trusted); i++) {
		if (authorities_generation(
			    authorities, json_string_value(json_array_get(trusted, i))) == NULL)
			return false;
	}
	return authorities_generation(authorities, json_path_str(registry, "signing")) != NULL;
}

static const json_t *signer(const json_t *authorities, const json_t *registry, const char *purpose)
{
	if (str_eq(purpose, "postgres"))
		return json_object_get(authorities, purpose);
	return json_object_get(
		authorities_generation(authorities, json_path_str(registry, "signing")), purpose);
}

void authorities_pin(
	const json_t *authorities, const json_t *registry, char out[static PKI_HASH_TEXT])
{
	pki_fingerprint(json_path_str(signer(authorities, registry, "dcs"), "crt"), out);
}

void authorities_add_trusted(
	const json_t *authorities, const json_t *registry, const char *purpose, struct buf *out)
{
	const json_t *trusted = json_object_get(registry, "trusted");
	for (size_t i = 0; i < json_array_size(trusted); i++) {
		const json_t *generation = authorities_generation(
			authorities, json_string_value(json_array_get(trusted, i)));
		buf_adds(out, json_path_or_empty(json_object_get(generation, purpose), "crt"));
	}
}

static enum err_code write_trust(const struct raft_settings *s, const json_t *authorities,
	const json_t *registry, bool *changed, struct err *err)
{
	static const struct {
		const char *name, *purpose;
		const char *further[3]; /* authorities in the registry */
	} files[] = {
		{ "postgres-ca.crt", "postgres",
			{ "settings.server_authorities", "site.servers" } },
		{ "ca.crt", "dcs", { NULL } },
		{ "rest-ca.crt", "rest", { NULL } },
		{ "postgres-client-ca.crt", "clients", { "site.clients" } },
	};
	const char *postgres = json_path_str(authorities, "postgres.crt");
	if (postgres == NULL || !authorities_complete(authorities, registry))
		return err_set(
			err, ERR_STATE, 0, "%s/" AUTHORITIES_FILE " lacks an authority", s->base);
	enum err_code rc = ERR_OK;
	for (unsigned i = 0; rc == ERR_OK && i < ARRAY_LEN(files); i++) {
		AUTO(buf) all = BUF_INIT(PRIVATE_FILE_MAX);
		if (str_eq(files[i].purpose, "postgres"))
			buf_adds(&all, postgres);
		else
			authorities_add_trusted(authorities, registry, files[i].purpose, &all);
		for (const char *const *path = files[i].further; *path != NULL; path++)
			buf_adds(&all, json_path_or_empty(registry, *path));
		rc = all.failed ? err_set(err, ERR_NOMEM, 0, "could not write %s", files[i].name)
				: private_write(str_eq(files[i].purpose, "dcs") ? s->dir : s->base,
					  files[i].name, buf_str(&all), changed, err);
	}
	return rc;
}

/* A renewal keeps the key, so that a reader never finds a key and a certificate that do not match.
 * The key of the DCS client is the node's identity. */
static enum err_code leaf_key(const struct raft_settings *s, const struct leaf *leaf,
	struct buf *out, bool *changed, struct err *err)
{
	const char *dir = leaf->for_etcd ? s->dir : s->base;
	char name[32];
	snprintf(name, sizeof(name), "%s.key", leaf->file);
	bool identity = str_eq(leaf->file, "client");
	enum err_code rc = identity ? private_read(s->base, IDENTITY_FILE, out, err)
				    : private_read(dir, name, out, err);
	if (rc == ERR_NOTFOUND && !identity) {
		json_auto_t *key = pki_key_new(err);
		if (key == NULL)
			return err->code;
		buf_adds(out, json_string_value(key));
	} else if (rc != ERR_OK) {
		return rc;
	}
	return private_write(dir, name, buf_str(out), changed, err);
}

struct names {
	char own[HOST_NAME_MAX + 1], own_short[HOST_NAME_MAX + 1];
	char given[sizeof(((struct raft_settings *)NULL)->names)];
	const char *list[PKI_NAMES_MAX + 1];
};

/* The machine's host name, with and without its domain, and raft.names. */
static void list_names(const struct raft_settings *s, struct names *n)
{
	unsigned count = 0;
	memset(n, 0, sizeof(*n));
	if (gethostname(n->own, HOST_NAME_MAX) == 0 && shared_is_host_name(n->own)) {
		memcpy(n->own_short, n->own, strcspn(n->own, "."));
		n->list[count++] = n->own;
		n->list[count++] = n->own_short;
	}
	memcpy(n->given, s->names, sizeof(n->given));
	for (char *rest = n->given, *name;
		count < PKI_NAMES_MAX && (name = strsep(&rest, ",")) != NULL;) {
		if (shared_is_host_name(name))
			n->list[count++] = name;
	}
}

static enum err_code write_leaf(const struct raft_settings *s, const struct leaf *leaf,
	const json_t *authority, struct tls_refresh *out, struct err *err)
{
	AUTO(buf) key = BUF_INIT(PRIVATE_FILE_MAX);
	AUTO(buf) old = BUF_INIT(PRIVATE_FILE_MAX);
	const char *dir = leaf->for_etcd ? s->dir : s->base;
	int64_t now_s = clock_wall_us() / 1000000, due_s = 0;
	char name[32];
	snprintf(name, sizeof(name), "%s.crt", leaf->file);
	enum err_code rc = leaf_key(s, leaf, &key, &out->changed, err);
	if (rc != ERR_OK)
		return rc;
	struct names names;
	list_names(s, &names);
	bool for_monitoring = str_eq(leaf->file, MONITORING_FILE);
	const char *host = for_monitoring ? MONITORING_NAME : s->self.host;
	struct pki_subject subject = { .name = leaf->server	    ? host
					       : leaf->role != NULL ? leaf->role
								    : CLIENT_NAME,
		.host = leaf->server ? host : NULL,
		.names = leaf->for_etcd || for_monitoring ? NULL : names.list,
		.client = leaf->client,
		.host_as_name = str_eq(leaf->purpose, "postgres"),
		.lifetime_s = s->certificate_s };
	if (private_read(dir, name, &old, NULL) == ERR_OK && pki_has_names(buf_str(&old), &subject))
		due_s = pki_renewal_s(
			buf_str(&old), authority, buf_str(&key), s->certificate_s, now_s);
	if (due_s <= now_s) {
		json_auto_t *crt = pki_issue(authority, buf_str(&key), &subject, now_s, err);
		rc = crt != NULL
			     ? private_write(dir, name, json_string_value(crt), &out->changed, err)
			     : err->code;
		due_s = now_s + s->certificate_s / 2;
	}
	out->renewal_s = due_s < out->renewal_s ? due_s : out->renewal_s;
	return rc;
}

/* PostgreSQL gets the user's certificate while the other nodes can verify this one by it. */
static enum err_code write_server(const struct raft_settings *s, const struct leaf *leaf,
	const json_t *authority, const json_t *given, struct tls_refresh *out, struct err *err)
{
	if (given == NULL || given_certificate_obstacle(
				     given, s->self.host, clock_wall_us() / 1000000) != NULL) {
		if (private_exists(s->base, GIVEN_KEY_FILE))
			private_remove(s->base, "postgres.key");
		private_remove(s->base, GIVEN_KEY_FILE);
		return write_leaf(s, leaf, authority, out, err);
	}
	if (given_certificate_end_s(given) < out->renewal_s)
		out->renewal_s = given_certificate_end_s(given);
	if (private_write(s->base, GIVEN_KEY_FILE, "", NULL, err) != ERR_OK ||
		private_write(s->base, "postgres.key", json_path_or_empty(given, "key"),
			&out->changed, err) != ERR_OK)
		return err->code;
	return private_write(
		s->base, "postgres.crt", json_path_or_empty(given, "crt"), &out->changed, err);
}

enum err_code authorities_write_files(const struct raft_settings *s, const json_t *authorities,
	const json_t *registry, struct tls_refresh *out, struct err *err)
{
	*out = (struct tls_refresh){ .renewal_s = INT64_MAX };
	if (file_make_dir(s->dir, 0700, err) != ERR_OK)
		return err->code;
	enum err_code rc = write_trust(s, authorities, registry, &out->changed, err);
	for (unsigned i = 0; rc == ERR_OK && i < ARRAY_LEN(leaves); i++) {
		const json_t *authority = signer(authorities, registry, leaves[i].purpose);
		rc = str_eq(leaves[i].file, "postgres")
			     ? write_server(s, &leaves[i], authority,
				       json_path(registry, "settings.certificate"), out, err)
			     : write_leaf(s, &leaves[i], authority, out, err);
	}
	return rc;
}

void authorities_remove_keys(const struct raft_settings *s)
{
	char name[32];
	private_remove(s->base, AUTHORITIES_FILE);
	private_remove(s->base, IDENTITY_FILE);
	private_remove(s->base, SHARED_FILE);
	/* The shared settings have the keys of the backup repository. */
	json_auto_t *registry = private_read_json(s->base, REGISTRY_FILE, NULL);
	if (json_object_del(registry, "settings") == 0 &&
		private_write_json(s->base, REGISTRY_FILE, registry, NULL, NULL) != ERR_OK)
		private_remove(s->base, REGISTRY_FILE);
	for (unsigned i = 0; i < ARRAY_LEN(leaves); i++) {
		snprintf(name, sizeof(name), "%s.key", leaves[i].file);
		private_remove(leaves[i].for_etcd ? s->dir : s->base, name);
	}
}
