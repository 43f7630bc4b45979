/* See site_trust.h. */
#include "worker/programs/etcd/managed/site_trust.h"

#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"

#define PEM_BEGIN     "-----BEGIN CERTIFICATE-----"
#define VOUCHER_BYTES (PKI_HASH_TEXT + 32)

/* ---- who is accepted ---- */

/* No certificate begins like this, so a voucher cannot pass for the signature of one. */
static const char *voucher_text(const char *key, char out[static VOUCHER_BYTES])
{
	snprintf(out, VOUCHER_BYTES, "pgregent site node %s", key);
	return out;
}

json_t *site_vouchers(const json_t *authorities, const char *key)
{
	char text[VOUCHER_BYTES], fingerprint[PKI_HASH_TEXT];
	json_t *vouchers = json_object(), *generation;
	const char *id;
	json_object_foreach(json_object_get(authorities, "generations"), id, generation)
	{
		const json_t *authority = json_object_get(generation, "clients");
		pki_fingerprint(json_path_str(authority, "crt"), fingerprint);
		json_object_set_new(
			vouchers, fingerprint, pki_sign(authority, voucher_text(key, text)));
	}
	return vouchers;
}

/* A node that was just removed knows the older authorities, and until "rotate" ends all of them. */
static const char *voucher_authority(const json_t *registry)
{
	const char *newest = NULL, *pem = json_path_or_empty(registry, "site.clients");
	for (; (pem = strstr(pem, PEM_BEGIN)) != NULL; pem++)
		newest = pem;
	return json_is_true(json_path(registry, "site.rotate")) ? NULL : newest;
}

void site_voucher_authority(const json_t *registry, char out[static PKI_HASH_TEXT])
{
	pki_fingerprint(voucher_authority(registry), out);
}

bool site_has_key(const json_t *registry, const char *key)
{
	return registry_find(json_object_get(registry, "site"), "nodes", "key", key) != NULL;
}

enum err_code site_check_sender(
	const json_t *registry, const json_t *request, const char *peer_key, struct err *err)
{
	char text[VOUCHER_BYTES], fingerprint[PKI_HASH_TEXT];
	if (site_has_key(registry, peer_key))
		return ERR_OK;
	site_voucher_authority(registry, fingerprint);
	const char *voucher = json_string_value(
		json_object_get(json_object_get(request, "vouchers"), fingerprint));
	if (peer_key[0] != '\0' && voucher != NULL &&
		pki_verify(voucher_authority(registry), voucher_text(peer_key, text), voucher))
		return ERR_OK;
	return err_set(err, ERR_DENIED, 0, SITE_REFUSAL);
}

/* ---- who is found ---- */

json_t *site_knowledge(const json_t *description)
{
	json_t *nodes = json_object(), *node;
	const char *name;
	json_object_foreach(json_object_get(description, "nodes"), name, node)
	{
		json_object_set(
			nodes, json_path_or_empty(node, "key"), json_object_get(node, "raft"));
	}
	return json_pack("{s:o,s:b}", "nodes", nodes, "standby",
		json_is_false(json_object_get(description, "primary")) &&
			!json_is_true(json_object_get(description, "rotate")));
}

enum known { KNOWN_NOT, KNOWN_KEY, KNOWN_ADDRESS };

/* The other site may have been away since before this release. The registry lists the nodes in the
 * order in which they joined, so if that site knows any of them, it knows the first. */
static const json_t *known_address(const json_t *registry, const char *key)
{
	const json_t *first =
		json_object_iter_value(json_object_iter(json_object_get(registry, "nodes")));
	if (json_object_get(registry, "site_knows") != NULL)
		return json_object_get(json_path(registry, "site_knows.nodes"), key);
	return str_eq(json_path_str(first, "key"), key) ? json_object_get(first, "raft") : NULL;
}

static enum known best_known(const json_t *registry, const json_t *nodes)
{
	enum known best = KNOWN_NOT;
	const char *name;
	json_t *node;
	json_object_foreach((json_t *)nodes, name, node)
	{
		const json_t *address = known_address(registry, json_path_or_empty(node, "key"));
		if (json_equal(address, json_object_get(node, "raft")))
			return KNOWN_ADDRESS;
		best = address != NULL ? KNOWN_KEY : best;
	}
	return best;
}

/* Whether it is this site that has to keep a known node. */
static bool keeps_contact(const json_t *registry)
{
	return json_object_get(registry, "site") != NULL &&
	       !(json_is_true(json_path(registry, "site.primary")) &&
		       json_is_true(json_path(registry, "site_knows.standby")));
}

bool site_contact_ends(const json_t *registry, const json_t *nodes)
{
	return keeps_contact(registry) &&
	       best_known(registry, nodes) <
		       best_known(registry, json_object_get(registry, "nodes"));
}

/* A node that is down cannot keep the contact in place of one that runs. */
bool site_needs_node(const json_t *registry, const char *name, const json_t *down)
{
	json_auto_t *others = json_object();
	json_auto_t *leaving = json_pack("{s:O*}", name, registry_node(registry, name));
	const char *other;
	json_t *node;
	json_object_foreach(json_object_get(registry, "nodes"), other, node)
	{
		if (!str_eq(other, name) && (json_object_get(down, name) != NULL ||
						    json_object_get(down, other) == NULL))
			json_object_set(others, other, node);
	}
	return keeps_contact(registry) &&
	       best_known(registry, others) < best_known(registry, leaving);
}
