/* A server certificate that the user has given to pgregent set, for PostgreSQL and the pooler. The
 * registry has it as settings.certificate, and the roots that the nodes trust for it as
 * settings.server_authorities. No file or network I/O. pgregent-store and pgregent-setup. */
#pragma once
#include "worker/programs/etcd/managed/pki.h"

/* pem: the private key and the whole chain, in any order. Returns {"crt": the chain without its
 * root, "key", "root", "subject", "expires"}, or NULL with err. */
json_t *given_certificate_read(const char *pem, struct err *err);
/* as_text: as a DNS name, which libpq before 15 needs for an IP address too. */
bool given_certificate_names(const json_t *certificate, const char *host, bool as_text);
/* When the nodes stop using it. */
int64_t given_certificate_end_s(const json_t *certificate);
/* Why the node at `host` serves a certificate of the cluster's authority instead, so that the other
 * nodes can verify it. NULL: it serves this one, or `certificate` is NULL. */
const char *given_certificate_obstacle(const json_t *certificate, const char *host, int64_t now_s);
