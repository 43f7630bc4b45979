/* How two linked sites still know each other after their nodes were replaced. No I/O.
 * pgregent-store and pgregent-setup.
 *
 * Who is accepted. A node whose key the other site lacks sends vouchers: its key, signed by each
 * authority for clients that its site has ever had. The receiver checks the one of the newest
 * authority that it has heard of. Whoever has that authority's key can log in to the receiver's
 * PostgreSQL as the superuser anyway, and a leave replaces it.
 *
 * Who is found. One site must be able to call the other, so one of them keeps a node at an address
 * that the other knows. That is the site that was the primary one when they were last in contact,
 * so that a promoted site can replace all its nodes. In any doubt both do. Releases before 0.5.0
 * take no vouchers, and do not say which site they are, so their partner keeps a node too.
 *
 * The registry has what the other site has last confirmed, as "site_knows":
 *
 *   nodes     {KEY: HOST:PORT}
 *   standby   this site was a standby cluster, and its new nodes can be vouched for */
#pragma once
#include "worker/programs/etcd/managed/pki.h"
#include "worker/programs/etcd/managed/registry.h"

/* The response to a client that is not accepted. Earlier releases have no code for it. */
#define SITE_REFUSAL "the client is not a node of a linked site"

/* {fingerprint of an authority: signature} for the node with this key; a new reference. */
json_t *site_vouchers(const json_t *authorities, const char *key);
/* The fingerprint of the other site's authority whose vouchers count; "" = none do. */
void site_voucher_authority(const json_t *registry, char out[static PKI_HASH_TEXT]);
bool site_has_key(const json_t *registry, const char *key);
/* Whether the sender of this request is a node of the linked site. */
MUST_USE enum err_code site_check_sender(
	const json_t *registry, const json_t *request, const char *peer_key, struct err *err);

/* "site_knows" after the other site has accepted this description; a new reference. */
json_t *site_knowledge(const json_t *description);
/* Whether the sites might not find each other if this site had only `nodes`, which are in the form
 * of the registry's. */
bool site_contact_ends(const json_t *registry, const json_t *nodes);
/* The same for the removal of one node. `down` has the names of the silent nodes as keys. */
bool site_needs_node(const json_t *registry, const char *name, const json_t *down);
