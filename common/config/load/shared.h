/* The settings that all nodes of a cluster of pgregent init share. pgregent set changes them in the
 * registry, and pgregent-store copies them to SHARED_FILE on each node:
 *
 *   backup, pooler, vip   sections as in a configuration file. pooler.listen and read_listen may
 *                         be a port alone
 *   notify                that section
 *   names                 the host names of the certificates, with commas
 *   certificate, server_authorities   see given_certificate.h; the first is not in the file
 *   serial                counts the changes
 *   replaced              {"backup": ..}: the section that the nodes' files had before. A key of a
 *                         file that still has this value overrides nothing
 *   pooler_password       only in the file: this node's own
 *
 * A node's file takes precedence, and raft.overridden then names the keys that differ. */
#pragma once
#include <jansson.h>
#include <stdbool.h>

#include "common/core/err.h"

#define SHARED_NAMES_MAX 16

/* *out: NULL, or a new reference. */
MUST_USE enum err_code shared_read(const json_t *tree, json_t **out, struct err *err);
/* Applies the file of a node with raft.managed, if there is one. */
MUST_USE enum err_code shared_fill(json_t *tree, struct err *err);
/* shared may be NULL. Also turns raft.names into one text with commas, with the virtual IP last,
 * and sets raft.host_name to the name for connection strings. */
void shared_apply(json_t *tree, const json_t *shared);
/* names: a list, a text with commas, or NULL. key names it in the error. */
MUST_USE enum err_code shared_check_names(const char *key, const json_t *names, struct err *err);
bool shared_is_host_name(const char *name); /* of the DNS, or an IP address */
/* A file of the state directory, or NULL. Root reads these too, so no symbolic link is followed. */
json_t *shared_load_json(const char *path);
