/* The certificate authorities of a managed cluster, and the TLS files that a node derives from
 * them. Every node has the authorities' keys, so that it renews its certificates without any other
 * node. pgregent-store and pgregent-setup.
 *
 * AUTHORITIES_FILE is {"postgres": AUTHORITY, "generations": {ID: {"dcs", "rest", "clients"}}}.
 * "postgres" signs the servers' certificates and never changes, because applications trust it. A
 * generation has the authorities that grant access, and is replaced after a node has left. */
#pragma once
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/model/managed.h"
#include "worker/programs/etcd/managed/pki.h"

#define AUTHORITIES_FILE "authorities.json"
#define IDENTITY_FILE	 "identity.key" /* the key by which the registry knows this node */

json_t *authorities_new(struct err *err); /* without a generation */
MUST_USE enum err_code authorities_add_generation(
	json_t *authorities, char out_id[static PKI_HASH_TEXT], struct err *err);
/* The ID is a hash of the generation's certificates. */
void authorities_generation_id(const json_t *generation, char out[static PKI_HASH_TEXT]);
const json_t *authorities_generation(const json_t *authorities, const char *id);
/* Whether all generations that the registry trusts are there. */
bool authorities_complete(const json_t *authorities, const json_t *registry);
/* Appends the certificate of that purpose of each trusted generation. */
void authorities_add_trusted(
	const json_t *authorities, const json_t *registry, const char *purpose, struct buf *out);
/* Of the DCS authority that signs at present; a token pins it. */
void authorities_pin(
	const json_t *authorities, const json_t *registry, char out[static PKI_HASH_TEXT]);

struct tls_refresh {
	bool changed;	   /* a file was written */
	int64_t renewal_s; /* the next certificate is due then, on the wall clock */
};
/* Writes the trusted authorities, and the keys and certificates that are missing or due. */
MUST_USE enum err_code authorities_write_files(const struct raft_settings *s,
	const json_t *authorities, const json_t *registry, struct tls_refresh *out,
	struct err *err);
void authorities_remove_keys(const struct raft_settings *s);
