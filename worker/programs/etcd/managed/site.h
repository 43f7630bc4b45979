/* Two clusters of pgregent init that are linked as sites, of which one is a standby cluster. They
 * share the authority of the servers' certificates. Each keeps its own authorities for clients, and
 * its registry has the other's description as "site":
 *
 *   scope, rotate  as in that site's registry
 *   epoch          grows with that registry's epoch, and with each recovery of its DCS
 *   primary        whether it is not a standby cluster; missing before 0.5.0, or if not known
 *   nodes          {NAME: {raft, host, postgres, key}}
 *   clients        PEM of the authorities whose client certificates may log in to PostgreSQL
 *   servers        PEM of the authorities of a certificate that the user has given that site
 *
 * A node sends its site's description to the other's join port when it changes, and is known there
 * by its key or a voucher (site_trust.h). pgregent-store and pgregent-setup. */
#pragma once
#include "worker/programs/etcd/managed/site_trust.h"
#include "worker/programs/etcd/managed/wire.h"

/* site.c: no I/O. Each json_t is a new reference. `config` is the dynamic one, or NULL. */
json_t *site_describe(const json_t *registry, const json_t *authorities, const json_t *config);
/* The slot from which the site of this scope streams. */
void site_slot_name(const char *scope, char out[static 64]);
/* The entry of that slot in the dynamic configuration of the other site. */
json_t *site_slot(void);
/* The section standby_cluster with which this cluster follows the other site; NULL = none. */
json_t *site_standby_section(const json_t *registry);
/* Whether the site `scope`, whose first node has this name and key, may be linked. */
MUST_USE enum err_code site_may_link(const json_t *registry, const char *scope, const char *name,
	const char *key, struct err *err);
/* Stores the description of the linked site, or of a first one. */
MUST_USE enum err_code site_store(json_t *registry, const json_t *description, struct err *err);

/* site_exchange.c */
/* Adds the slot of the site `scope` to the dynamic configuration, or removes it. *out_config is
 * that configuration. */
MUST_USE enum err_code site_set_slot(struct node *n, const char *scope, bool wanted,
	const json_t *known, json_t **out_config, struct err *err);
/* As wire_call(), and once more with this node's vouchers if the other site does not know it. */
json_t *site_call(
	const struct node *n, const struct wire_client *c, json_t *request, struct err *err);
/* A request of the other site at the join port. */
json_t *site_receive(struct node *n, const json_t *request, const char *peer_key, struct err *err);
/* The part of a round: sends the description, and keeps standby_cluster at the site's nodes. */
void site_step(struct node *n, const struct entry *registry);
bool site_reaped(struct node *n, pid_t pid, int status);
