/* The protocol of the join port: one JSON request and one JSON response over TLS 1.3. All calls
 * block, each within a time limit. pgregent-store and pgregent-setup. */
#pragma once
#include "common/dcs/etcd/embedded/embedded.h"
#include "worker/programs/etcd/managed/pki.h"

#define WIRE_PORTS_MAX 5
#define WIRE_JOIN_PORT 2 /* its index in wire_ports; PostgreSQL's port follows */

struct wire_client {
	const char *host; /* an IP address */
	int port;
	const char *pins; /* fingerprints of the authorities that may have signed the server */
	bool any_server;  /* instead of pins, for a request without a secret */
	const char *server_key; /* instead of pins: the key that identifies the node */
	const char *crt, *key;	/* PEM of a client certificate; NULL = none */
	int timeout_ms;
};
/* Nothing is sent before the server has passed the check of pins. NULL with err: ERR_DENIED if it
 * has not, ERR_SYS if there was no connection, ERR_STATE if the response is {"error": TEXT}. */
json_t *wire_call(const struct wire_client *c, const json_t *request, struct err *err);

/* peer_key identifies the client's certificate, and is "" without one. */
typedef json_t *(*wire_handler)(const json_t *request, const char *peer_key, void *arg);
struct wire_server {
	const char *chain,
		*key; /* PEM of the server's certificate and its authority, and the key */
	const char *identity_crt, *identity_key; /* for a client with server_key; may be NULL */
};
void wire_serve(int fd, const struct wire_server *s, wire_handler handler, void *arg);

/* A listening socket, or -1 with errno. */
int wire_listen(const char *host, int port);
/* A connected socket that does not block, or -1 with err, which may be NULL. */
int wire_connect(const char *host, int port, struct err *err);
/* Connects to all ports at once. out_errors[i] is 0 or an errno. */
void wire_probe(const char *host, const int *ports, unsigned count, int *out_errors);
/* The ports of a node of the registry; returns their number. */
unsigned wire_ports(const json_t *node, int out[static WIRE_PORTS_MAX]);
