/* The connection strings of a cluster: one for the application, one for reading, and a direct one
 * for dumps, migrations and logical replication. */
#pragma once
#include <jansson.h>

#include "common/model/cluster.h"

/* For how long a client or a pooler waits for a server that does not respond. Drivers and the
 * kernel cannot always tell a lost machine from a busy server, so this must outlast ordinary
 * statements, whatever ttl is. */
#define CONNECTION_TIMEOUT_S	  65
#define CONNECTION_TIMEOUT_MAX_S  86400
#define CONNECTION_CA_FILE	  "postgres-ca.crt"
#define CONNECTION_SESSION_SUFFIX ".session"
#define CONNECTION_DATABASE_BYTES 64
/* The ports of the HAProxy that pgregentctl generate configures. */
#define CONNECTION_PROXY_WRITES	       5000
#define CONNECTION_PROXY_READS	       5001
#define CONNECTION_PROXY_POOLER_WRITES 5002
#define CONNECTION_PROXY_POOLER_READS  5003
/* The values of --driver. */
#define CONNECTION_DRIVERS                                                                         \
	"libpq|jdbc|pgx|npgsql|node-postgres|psycopg|asyncpg|sqlalchemy|django|rails|hikaricp|"    \
	"npgsql-datasource"

struct connection_options {
	const char *user;     /* NULL = the placeholder USER */
	const char *password; /* NULL = none in the strings */
	const char *database; /* NULL = postgres */
	int timeout_s; /* 0 = the default, and no limit on the statements of direct strings */
	bool only_basic_drivers; /* which keeps a member's report small */
};

/* The object "connection" of a member's report, as a new reference:
 *
 *   through_pooler, ca_file, host_name, vip, timeout_s
 *   in a pod of the Helm chart also services: true, and with a Secret ca_command, which saves
 *              CONNECTION_CA_FILE
 *   endpoints: {application, read, direct: {hosts: [{host, port}], through_pooler, one_host}}
 *              and session, if the pooler serves connection_session_database() there
 *   strings: [{driver, application, read, direct, string, note, tested}]
 *
 * "string" is the released name of "application". A string is null if the driver takes one host
 * and no single address follows a failover. The first entry is that of libpq. The nodes are those
 * of raft.nodes, or else the members of c, which may be NULL. */
json_t *connection_describe(const json_t *tree, const struct cluster *c);

/* The name under which the pooler's write port serves a database in session pooling: NAME.session.
 * A name that is too long for that, or needs quotes, is shortened and gets a hash. */
void connection_session_database(const char *database, char out[static CONNECTION_DATABASE_BYTES]);

/* connection_proxy.c. Leads the endpoints of such an object to the HAProxy at host, and adds
 * "proxy". Its strings must then be set again. */
void connection_use_proxy(json_t *connection, const char *host);

/* connection_strings.c. Replaces "strings" and "timeout_s" in such an object. False: it has no
 * endpoints, because a member of release 0.3.0 has reported it. */
bool connection_set_strings(json_t *connection, const struct connection_options *options);
