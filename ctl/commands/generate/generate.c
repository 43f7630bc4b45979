/* generate: prints configurations for Prometheus and HAProxy with the present members of a
 * cluster, and the files that they name. It changes nothing. Part of pgregentctl. */
#include <arpa/inet.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"
#include "ctl/access/file_tail.h"
#include "ctl/access/gather.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/commands/generate/generate.h"
#include "ctl/terminal/fail.h"

#define PLAIN	 "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
#define CA_BYTES (4 * 1024 * 1024)

void generate_print_address(const char *host, int port)
{
	printf(strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d", host, port);
}

static void copy_plain(char out[static LIMIT_NAME], const char *text)
{
	put_copy(out, LIMIT_NAME, text);
	for (char *p = out; *(p += strspn(p, PLAIN)) != '\0';)
		*p = '_';
}

/* ---- the authority ---- */

static bool is_managed(const json_t *config)
{
	return json_is_true(json_path(config, "raft.managed"));
}

/* False: the configuration names none. */
static bool find_ca(const json_t *config, char out[static LIMIT_PATH])
{
	const char *named = json_path_text(config, "ctl.cacert");
	if (is_managed(config))
		put_format(out, LIMIT_PATH, "%s/postgres-ca.crt",
			json_path_or_empty(config, "raft.data_dir"));
	else
		put_copy(out, LIMIT_PATH,
			named != NULL ? named : json_path_or_empty(config, "restapi.cafile"));
	return out[0] != '\0';
}

/* The file may also hold a private key, so only its certificates are printed. */
static void print_ca(const json_t *config)
{
	static const char begin[] = "-----BEGIN CERTIFICATE-----",
			  end[] = "-----END CERTIFICATE-----";
	AUTO(buf) pem = BUF_INIT(CA_BYTES + 1);
	char path[LIMIT_PATH];
	unsigned count = 0;
	if (!find_ca(config, path))
		fail("Neither ctl.cacert nor restapi.cafile is set, so the generated configurations need no certificate authority");
	int error = file_tail_read(path, CA_BYTES, &pem, NULL);
	if (error != 0)
		fail("Could not read %s: %s", path, strerror(error));
	for (const char *from, *to = buf_str(&pem);
		(from = strstr(to, begin)) != NULL && (to = strstr(from, end)) != NULL; count++)
		printf("%.*s%s\n", (int)(to - from), from, end);
	if (count == 0)
		fail("%s has no certificate in PEM format", path);
}

static void choose_check(const struct ctl *c, const json_t *config, struct targets *t)
{
	char path[LIMIT_PATH];
	t->client_certificate =
		str_eq_nocase(json_path_str(config, "restapi.verify_client"), "required");
	if (c->insecure || json_truthy(json_path(config, "ctl.insecure")))
		t->check = CHECK_NOTHING;
	else
		t->check = t->ca_file != NULL || find_ca(config, path) ? CHECK_CA_FILE
								       : CHECK_SYSTEM_CAS;
	if (t->check == CHECK_CA_FILE && is_managed(config))
		t->server_name = MONITORING_NAME;
	if (t->client_certificate)
		fprintf(stderr,
			"Note: restapi.verify_client is required, so create the client certificate that the configuration names\n");
}

/* ---- the members ---- */

static void warn_omitted(const char *name, const char *reason)
{
	char plain[LIMIT_NAME];
	copy_plain(plain, name);
	printf("# %s is omitted, because %s.\n", plain, reason);
	fprintf(stderr, "Warning: %s is omitted, because %s. Repeat this command when it runs\n",
		plain, reason);
}

/* A node that is down has no member key, so its ports are not known. */
static void warn_of_absent(const json_t *status, const struct view *v)
{
	static const char reason[] = "its agent is not registered in the DCS";
	bool has_registry = false;
	size_t i;
	json_t *row;
	json_array_foreach(json_path(status, "dcs.nodes"), i, row)
	{
		const char *name = json_path_str(row, "name");
		has_registry |= name != NULL;
		if (name != NULL && !json_is_true(json_object_get(row, "witness")) &&
			member_find(v, name) == NULL)
			warn_omitted(name, reason);
	}
	json_array_foreach(json_object_get(status, "conditions"), i, row)
	{
		if (!has_registry && str_eq(json_path_str(row, "name"), "member_missing"))
			warn_omitted(json_path_or_empty(row, "fields.slot"), reason);
	}
}

static bool is_address(const char *host, int64_t port)
{
	return host[0] != '\0' && host[strspn(host, PLAIN ":")] == '\0' && port > 0 && port < 65536;
}

static bool read_target(const json_t *member, struct target *out, bool *out_tls)
{
	const char *url = member_str(member, "api_url");
	char address[LIMIT_URL];
	*out_tls = str_starts(url, "https://");
	if (!*out_tls && !str_starts(url, "http://"))
		return false;
	url = strstr(url, "://") + 3;
	out->ports[TARGET_POSTGRES] = (int)json_path_int(member, "port");
	return str_copy_n(address, sizeof(address), url, strcspn(url, "/?#")) &&
	       local_split_address(address, *out_tls ? 443 : 80, out->api_host,
		       sizeof(out->api_host), &out->api_port) &&
	       str_copy(out->host, sizeof(out->host), member_str(member, "host")) &&
	       is_address(out->api_host, out->api_port) &&
	       is_address(out->host, json_path_int(member, "port"));
}

/* Two names may differ only in characters that are replaced. No plain name has a colon. */
static void name_target(struct targets *t, const char *member)
{
	char plain[LIMIT_NAME];
	struct target *row = &t->rows[t->count];
	copy_plain(plain, member);
	if (str_eq(plain, member))
		put_copy(row->name, sizeof(row->name), plain);
	else
		put_format(row->name, sizeof(row->name), "%s:%u", plain, t->count + 1);
}

static void read_pooler_ports(const json_t *status, const char *name, struct target *out)
{
	size_t i;
	json_t *report;
	json_array_foreach(json_object_get(status, "members"), i, report)
	{
		int64_t write_port = json_path_int(report, "pooler.write.port");
		int64_t read_port = json_path_int(report, "pooler.read.port");
		if (!str_eq(member_str(report, "name"), name) || !is_address(out->host, write_port))
			continue;
		out->ports[TARGET_POOLER_WRITE] = (int)write_port;
		out->ports[TARGET_POOLER_READ] =
			is_address(out->host, read_port) ? (int)read_port : 0;
	}
}

static void warn_of_absent_poolers(const json_t *config, const struct targets *t)
{
	for (unsigned i = 0; json_path(config, "pooler.listen") != NULL && i < t->count; i++) {
		if (t->rows[i].ports[TARGET_POOLER_WRITE] == 0)
			fprintf(stderr,
				"Warning: the pooler of %s is omitted, because its agent reports none. Repeat this command when it runs\n",
				t->rows[i].name);
	}
}

/* Returns whether their REST API uses TLS. */
static bool read_targets(const json_t *status, const struct view *v, struct targets *t)
{
	unsigned with_tls = 0;
	size_t i;
	json_t *member;
	json_array_foreach(json_object_get(v->doc, "members"), i, member)
	{
		bool tls;
		if (t->count == LIMIT_MEMBERS || !read_target(member, &t->rows[t->count], &tls)) {
			warn_omitted(member_str(member, "name"),
				"its api_url or conn_url has no usable host and port");
			continue;
		}
		name_target(t, member_str(member, "name"));
		read_pooler_ports(status, member_str(member, "name"), &t->rows[t->count]);
		with_tls += tls;
		t->count++;
	}
	if (t->count == 0)
		fail("Cluster %s has no member with an address", v->scope);
	if (with_tls != 0 && with_tls != t->count)
		fail("The REST API of %u of %u members uses TLS: set restapi.certfile on all or on none",
			with_tls, t->count);
	return with_tls != 0;
}

/* ---- the command ---- */

static void check_arguments(const struct args *a, const char *what)
{
	const char *ca_file = args_value(a, "ca-file"), *bind = args_value(a, "bind");
	struct in6_addr ip;
	if (!str_in_list(what, "prometheus|alerts|haproxy|ca", '|'))
		fail_usage(
			"Missing or invalid argument: prometheus, alerts, haproxy or ca is allowed.");
	if (ca_file != NULL && !str_in_list(what, "prometheus|haproxy", '|'))
		fail_usage("Option '--ca-file' is not for generate %s.", what);
	if (ca_file != NULL &&
		(ca_file[0] == '\0' || !str_is_one_line(ca_file) || strchr(ca_file, '\'') != NULL))
		fail_usage(
			"Invalid value for '--ca-file': '%s' is not a path on one line without single quotes.",
			ca_file);
	if (bind != NULL && !str_eq(what, "haproxy"))
		fail_usage("Option '--bind' is not for generate %s.", what);
	if (bind != NULL && inet_pton(AF_INET, bind, &ip) != 1 &&
		inet_pton(AF_INET6, bind, &ip) != 1)
		fail_usage(
			"Invalid value for '--bind': '%s' is not an IP address, such as 127.0.0.1.",
			bind);
}

void cmd_generate(struct ctl *c, const struct args *a)
{
	static struct view v;
	static struct targets t;
	const char *what = a->word_count > 0 ? a->words[0] : "";
	check_arguments(a, what);
	if (str_eq(what, "alerts")) {
		generate_alerts();
		return;
	}
	source_read(c, source_scope(c, a->word_count > 1 ? a->words[1] : NULL), &v);
	json_auto_t *config = c->store ? json_incref(c->tree) : agent_configuration(c);
	if (config == NULL)
		fail("Could not read the configuration of the agent at %s: give its file with -c",
			c->socket);
	if (str_eq(what, "ca")) {
		print_ca(config);
		return;
	}
	t.scope = v.scope;
	t.ca_file = args_value(a, "ca-file");
	copy_plain(t.file_stem, v.scope);
	t.bind_address = args_value(a, "bind");
	json_auto_t *status = gather_status(c, v.scope);
	if (read_targets(status, &v, &t))
		choose_check(c, config, &t);
	warn_of_absent(status, &v);
	if (str_eq(what, "haproxy"))
		warn_of_absent_poolers(config, &t);
	printf("# From pgregentctl generate %s, for the cluster %s. Repeat that command after a node has joined or left.\n",
		what, t.file_stem);
	if (str_eq(what, "prometheus"))
		generate_prometheus(&t);
	else
		generate_haproxy(&t);
}
