/* The configuration file that init and join write. Its only secrets are those of a backup
 * repository. pgregent-setup. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/file.h"
#include "common/ext/yaml.h"
#include "common/model/defaults.h"
#include "worker/programs/etcd/managed/secrets.h"
#include "worker/programs/setup/setup.h"

#define COMMENT_COLUMN 52
#define TEXT_MAX       (1024 * 1024)

/* A text is quoted unless YAML reads it back as it is. */
void config_add_text(struct buf *out, const char *text)
{
	static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
				    "0123456789/._-:,= ";
	size_t len = strlen(text);
	json_auto_t *as_read = yaml_scalar(text), *value = json_string(text);
	if (len > 0 && strspn(text, plain) == len && strchr("-:,= ", text[0]) == NULL &&
		strchr(": ", text[len - 1]) == NULL && strstr(text, ": ") == NULL &&
		json_equal(as_read, value)) {
		buf_adds(out, text);
		return;
	}
	AUTO_FREE char *quoted = json_dumps(value, JSON_ENCODE_ANY);
	if (quoted != NULL)
		buf_adds(out, quoted);
	else
		out->failed = true;
}

/* head: indentation and key. text and comment may be NULL. */
static void line(struct buf *out, const char *head, const char *text, const char *comment)
{
	size_t start = out->len + (head[0] == '\n');
	buf_addf(out, "%s%s", head, text != NULL ? " " : "");
	if (text != NULL)
		config_add_text(out, text);
	int pad = COMMENT_COLUMN - (int)(out->len - start);
	if (comment != NULL)
		buf_addf(out, "%*s# %s", pad > 2 ? pad : 2, "", comment);
	buf_adds(out, "\n");
}

static void state_file(const struct setup *s, struct buf *out, const char *head, const char *name)
{
	char path[LIMIT_PATH + 32];
	snprintf(path, sizeof(path), "%s/%s", s->state_dir, name);
	line(out, head, path, NULL);
}

static void write_head(const struct setup *s, struct buf *out)
{
	buf_addf(out,
		"# Written by pgregent %s. After a change, run pgregent --validate-config -i FILE and\n"
		"# reload the agent. pgregent.yml(5) describes every key.\n",
		s->o.command);
	line(out, "scope:", s->node.scope, "the cluster's name");
	line(out, "name:", s->name, "this node's name");
}

static void write_raft(const struct setup *s, struct buf *out)
{
	line(out, "\nraft:", NULL, "the embedded etcd");
	line(out, "  managed: true", NULL, "pgregent join and leave change its members");
	line(out, "  self_addr:", address_text(s->host, s->o.raft_port),
		"also uses this port + 100 and + 200");
	line(out, "  partner_addrs: []", NULL, "read from the DCS");
	line(out, "  data_dir:", s->state_dir, "etcd's data, all keys and certificates");
	line(out, "  # certificate_lifetime: 90d", NULL, "renewed after half of this time");
}

static void write_log(const struct setup *s, struct buf *out)
{
	if (s->o.witness)
		return;
	line(out, "\nlog:", NULL, NULL);
	line(out, "  deduplicate_heartbeat_logs: true", NULL, "no line for each idle cycle");
}

static void write_rest(const struct setup *s, struct buf *out)
{
	if (s->o.witness)
		return;
	line(out, "\nrestapi:", NULL, NULL);
	line(out, "  listen:", address_text(s->host, s->o.rest_port), NULL);
	line(out, "  connect_address:", address_text(s->host, s->o.rest_port), NULL);
	state_file(s, out, "  certfile:", "rest.crt");
	state_file(s, out, "  keyfile:", "rest.key");
	state_file(s, out, "  cafile:", "rest-ca.crt");
	line(out, "  verify_client: optional", NULL,
		"changes need a certificate, health checks none");
	line(out, "\nctl:", NULL, "how this node calls the REST API of the others");
	state_file(s, out, "  certfile:", "rest.crt");
	state_file(s, out, "  keyfile:", "rest.key");
	state_file(s, out, "  cacert:", "rest-ca.crt");
}

static void write_login(const struct setup *s, struct buf *out, const char *head, const char *role)
{
	line(out, head, NULL, NULL);
	line(out, "      username:", role, NULL);
	line(out, "      sslmode: verify-full", NULL, NULL);
	state_file(s, out, "      sslrootcert:", "postgres-ca.crt");
	state_file(s, out, "      sslcert:", "postgres-client.crt");
	state_file(s, out, "      sslkey:", "postgres-client.key");
}

static void write_sizes(const struct setup *s, struct buf *out)
{
	const char *name;
	json_t *value;
	if (s->sizes == NULL)
		return;
	line(out, "  default_parameters:", NULL, "for this machine; edit-config overrides them");
	json_object_foreach(s->sizes, name, value)
	{
		buf_addf(out, "    %s: %s\n", name, json_string_value(value));
	}
}

static void write_postgresql(const struct setup *s, struct buf *out)
{
	if (s->o.witness)
		return;
	line(out, "\npostgresql:", NULL, NULL);
	line(out, "  listen:", s->listen, NULL);
	line(out, "  connect_address:", address_text(s->host, s->o.port), NULL);
	line(out, "  bin_dir:", s->bin_dir, NULL);
	line(out, "  data_dir:", s->data_dir, NULL);
	state_file(s, out, "  pgpass:", "pgpass");
	line(out, "  use_unix_socket: true", NULL, NULL);
	if (s->wal_dir[0] != '\0') {
		buf_adds(out, "  basebackup:\n  - checkpoint: fast\n");
		line(out, "  - waldir:", s->wal_dir, NULL);
	}
	write_sizes(s, out);
	line(out, "  authentication:", NULL, "by certificate; these roles have no password");
	write_login(s, out, "    superuser:", s->user);
	write_login(s, out, "    replication:", REPLICATION_ROLE);
	write_login(s, out, "    rewind:", REWIND_ROLE);
	line(out, "  parameters:", NULL, "of this node; pgregentctl edit-config has the others");
	line(out, "    unix_socket_directories:", s->socket_dir, NULL);
	line(out, "    ssl: on", NULL, NULL);
	state_file(s, out, "    ssl_cert_file:", "postgres.crt");
	state_file(s, out, "    ssl_key_file:", "postgres.key");
	state_file(s, out, "    ssl_ca_file:", "postgres-client-ca.crt");
}

static void write_backup(const struct setup *s, struct buf *out)
{
	if (s->backup == NULL)
		return;
	json_auto_t *tree = json_pack("{s:O}", "backup", s->backup);
	buf_adds(out, SHARED_BACKUP_HEAD);
	out->failed |= tree == NULL || !yaml_write(tree, out);
}

static void write_list(struct buf *out, const char *head, const json_t *list)
{
	for (size_t i = 0; i < json_array_size(list); i++)
		line(out, head, json_string_value(json_array_get(list, i)), NULL);
}

/* The rules of an adopted server come before ours for the superuser, so that its logins stay.
 * They may ask the superuser for a password, so pgregent leave has a role of its own there. */
static void write_access_rules(const struct setup *s, struct buf *out)
{
	char text[2 * LIMIT_NAME];
	line(out, "      pg_hba:", NULL, NULL);
	buf_adds(out, "      - hostssl replication " REPLICATION_ROLE " all cert map=pgregent\n"
		      "      - hostssl all " REWIND_ROLE " all cert map=pgregent\n");
	if (s->adopted != NULL)
		buf_adds(out, "      - hostssl all " ADMIN_ROLE " all cert map=pgregent\n");
	write_list(out, "      -", json_object_get(s->adopted, "pg_hba"));
	snprintf(text, sizeof(text), "hostssl all %s all cert map=pgregent", s->user);
	line(out, "      -", text, NULL);
	if (s->adopted == NULL) {
		line(out, "      - local all all peer", NULL, NULL);
		line(out, "      - hostssl all all all scram-sha-256", NULL, "applications");
	}
	line(out, "      pg_ident:", NULL, "the roles that a node's certificate may use");
	const char *roles[] = { s->user, REPLICATION_ROLE, REWIND_ROLE };
	for (unsigned i = 0; i < ARRAY_LEN(roles); i++) {
		snprintf(text, sizeof(text), "pgregent " CLIENT_NAME " %s", roles[i]);
		line(out, "      -", text, NULL);
	}
	if (s->adopted != NULL)
		line(out, "      - pgregent " CLIENT_NAME " " ADMIN_ROLE, NULL, NULL);
	write_list(out, "      -", json_object_get(s->adopted, "pg_ident"));
}

static bool creates_data(const struct setup *s)
{
	return s->adopted == NULL && s->o.from_backup == NULL;
}

static void write_new_parameters(const struct setup *s, struct buf *out)
{
	line(out, "        log_line_prefix:", "%m [%p] %q%u@%d %a ",
		"with user, database and application");
	if (software_has_library(s, STATISTICS_LIBRARY))
		line(out, "        shared_preload_libraries:", STATISTICS_LIBRARY, NULL);
	line(out, "        pg_stat_statements.track_utility: off", NULL,
		"it would keep the passwords in CREATE ROLE");
	line(out, "        wal_level: logical", NULL, "for subscriptions and CDC tools");
	line(out, "        cron.use_background_workers: on", NULL,
		"pg_cron has no certificate to log in with");
}

static void write_parameters(const struct setup *s, struct buf *out)
{
	const char *name;
	json_t *value;
	line(out, "      parameters:", NULL, NULL);
	if (s->adopted == NULL)
		line(out, "        password_encryption: scram-sha-256", NULL, NULL);
	if (creates_data(s))
		write_new_parameters(s, out);
	if (s->adopted == NULL && s->o.pooler)
		line(out, "        max_connections: 200", NULL, "the poolers share them");
	json_object_foreach(json_object_get(s->adopted, "parameters"), name, value)
	{
		buf_adds(out, "        ");
		config_add_text(out, name);
		line(out, ":", json_string_value(value), NULL);
	}
}

/* The server's messages stay English, so that they can be searched for. */
static void write_initdb(const struct setup *s, struct buf *out)
{
	char psql[LIMIT_PATH + 8], command[2 * LIMIT_PATH];
	json_auto_t *wal_dir = json_string(s->wal_dir);
	AUTO_FREE char *quoted = json_dumps(wal_dir, JSON_ENCODE_ANY);
	/* The agent replaces initdb's pg_hba.conf, so its warning of "trust" would only mislead. */
	buf_adds(out,
		"  initdb: [data-checksums, encoding: UTF8, auth-local: peer, auth-host: reject, lc-messages: C, locale: ");
	config_add_text(out, s->locale);
	if (s->wal_dir[0] != '\0' && quoted != NULL)
		buf_addf(out, ", waldir: %s", quoted);
	buf_adds(out, "]\n");
	out->failed |= quoted == NULL;
	snprintf(psql, sizeof(psql), "%s/psql", s->bin_dir);
	snprintf(command, sizeof(command),
		"'%s' -Xqc 'CREATE EXTENSION IF NOT EXISTS " STATISTICS_LIBRARY "'", psql);
	if (software_has_library(s, STATISTICS_LIBRARY) && access(psql, X_OK) == 0 &&
		strchr(psql, '\'') == NULL)
		line(out, "  post_bootstrap:", command, NULL);
}

/* Only the first node has this section, so no other node can ever create a cluster. */
static void write_bootstrap(const struct setup *s, struct buf *out)
{
	const json_t *slots = json_object_get(s->adopted, "slots");
	if (!s->first)
		return;
	if (s->standby_config != NULL) {
		json_auto_t *tree = json_pack("{s:{s:O}}", "bootstrap", "dcs", s->standby_config);
		buf_adds(out,
			"\n# Used once, for the new cluster; afterwards: pgregentctl edit-config.\n");
		out->failed |= tree == NULL || !yaml_write(tree, out);
		return;
	}
	line(out, "\nbootstrap:", NULL, "used once, for the new cluster");
	if (creates_data(s))
		write_initdb(s, out);
	line(out, "  dcs:", NULL,
		s->o.from_backup != NULL ? "the original's settings take precedence"
					 : "afterwards: pgregentctl edit-config");
	line(out, "    ttl: " DEFAULT_AS_TEXT(INIT_TTL_S), NULL,
		"seconds until a failover without fast_failover");
	buf_adds(out, "    loop_wait: 1\n    retry_timeout: 3\n");
	line(out, "    fast_failover:", s->o.fast_failover != NULL ? s->o.fast_failover : "auto",
		"needs UDP on the REST API's port");
	if (machine_has_commit_module(s))
		line(out, "    protect_commits: true", NULL,
			"each node needs the module pgregent_commits");
	if (json_array_size(slots) > 0)
		line(out, "    ignore_slots:", NULL, "the adopted server's; they are not dropped");
	write_list(out, "    - name:", slots);
	buf_adds(out, "    postgresql:\n      use_pg_rewind: true\n      use_slots: true\n"
		      "      keep_logical_slots: true\n"
		      "      reinit_broken_replica: true\n"
		      "      remove_data_directory_on_diverged_timelines: true\n      basebackup: "
		      "[checkpoint: fast]\n");
	write_parameters(s, out);
	write_access_rules(s, out);
}

static void (*const sections[])(const struct setup *s, struct buf *out) = { write_head, write_raft,
	write_log, write_rest, write_postgresql, write_backup, write_bootstrap };

enum err_code config_file_write(const struct setup *s, struct err *err)
{
	AUTO(buf) text = BUF_INIT(TEXT_MAX);
	for (unsigned i = 0; i < ARRAY_LEN(sections); i++)
		sections[i](s, &text);
	if (text.failed)
		return err_set(err, ERR_LIMIT, 0,
			"could not write %s: a value is too long, or not UTF-8", s->config);
	struct file_options o = { .no_replace = true, .uid = s->uid, .gid = s->gid };
	AUTO_ROOT root = root_for_new_file(ROOT_CREATES_NODE, s->config);
	return file_write(s->config, text.data, text.len, o, err);
}
