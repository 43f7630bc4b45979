/* pgregentctl connect: connection strings for the addresses that the members report. Part of
 * pgregentctl. */
#include "ctl/commands/connect/connect.h"

#include <unistd.h>

#include "common/config/connection.h"
#include "common/config/load/shared.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/access/gather.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"
#include "ctl/terminal/watch.h"

#define INDENT 4

static const struct use {
	const char *name, *purpose;
} uses[] = {
	{ "application", "reads and writes" },
	{ "read", "a replica, or the leader if there is none" },
	{ "direct", "dumps, migrations and logical replication" },
};

/* The leader's, because a member that is cut off may know fewer members. A member of release 0.3.0
 * reports no endpoints, and is the last choice. */
static json_t *connection_of(const json_t *status)
{
	json_t *found = NULL, *m;
	int best = 0;
	size_t index;
	json_array_foreach(json_object_get(status, "members"), index, m)
	{
		int rank = 1 + str_eq(member_str(m, "name"), json_path_str(status, "leader")) +
			   2 * (json_path(m, "connection.endpoints") != NULL);
		if (json_array_size(json_path(m, "connection.strings")) > 0 && rank > best) {
			found = json_object_get(m, "connection");
			best = rank;
		}
	}
	if (found == NULL)
		fail("No member reports connection strings: that needs a running agent of pgregent 0.3.0 or later");
	return found;
}

static void print_line(const char *text)
{
	text_print(COLOUR_NONE, text);
	printf("\n");
}

static void print_paragraph(unsigned indent, const struct buf *text)
{
	if (text->len > 0)
		text_paragraph(COLOUR_NONE, "", indent, buf_str(text));
}

static const char *string_of(const json_t *entry, const char *use)
{
	return json_path_str(entry, str_eq(use, "application") ? "string" : use);
}

/* What a client that takes one host can do for this use. */
static const char *one_host_advice(const json_t *connection, const char *use)
{
	if (str_eq(use, "read"))
		return "Use the string for the application, or the pooler's read port at a virtual IP.";
	if (json_path_str(connection, "vip") == NULL)
		return "It needs a virtual IP, the name of a load balancer, or --proxy.";
	return json_path_str(connection, "ca_file") != NULL
		       ? "It needs a virtual IP that follows the leader: pgregent set vip.follows=leader. A switchover then disconnects its clients."
		       : "It needs a virtual IP that follows the leader (vip.follows). A switchover then disconnects its clients.";
}

static void add_why_none(
	const json_t *connection, const char *driver, const char *use, struct buf *out)
{
	const json_t *endpoint = json_object_get(json_object_get(connection, "endpoints"), use);
	if (str_eq(driver, "asyncpg"))
		buf_adds(out,
			"asyncpg cannot log in as a role with a comma in its name. Choose another name.");
	else if (json_is_true(json_object_get(endpoint, "one_host")))
		buf_addf(out,
			"%s cannot read the name of this database from a string. Use its option database.",
			driver);
	else
		buf_addf(out,
			"%s cannot follow a failover of this cluster, because it takes only one host. %s",
			driver, one_host_advice(connection, use));
}

static void add_direct_note(const json_t *connection, const char *database, struct buf *note)
{
	char session[CONNECTION_DATABASE_BYTES];
	connection_session_database(database, session);
	if (json_is_true(json_path(connection, "endpoints.direct.one_host")))
		return;
	if (json_is_true(json_path(connection, "endpoints.session.one_host")))
		buf_addf(note,
			"A client that takes only one host can run migrations with the string application and the database %s.",
			session);
	else
		buf_addf(note, "A client that takes only one host cannot use this list. %s",
			one_host_advice(connection, "direct"));
}

static void print_use(
	const json_t *connection, const json_t *entry, const struct use *use, const char *database)
{
	bool is_libpq = str_eq(member_str(entry, "driver"), "libpq");
	AUTO(buf) note = BUF_INIT(LIMIT_PATH);
	if (string_of(entry, use->name) == NULL && is_libpq)
		return;
	text_print(COLOUR_BOLD, use->name);
	printf(" (%s)\n", use->purpose);
	if (string_of(entry, use->name) == NULL) {
		add_why_none(connection, member_str(entry, "driver"), use->name, &note);
	} else {
		printf("%*s", INDENT, "");
		print_line(string_of(entry, use->name));
	}
	if (note.len == 0 && str_eq(use->name, "application") &&
		json_is_true(json_object_get(connection, "through_pooler")))
		buf_addf(&note,
			"This leads through the pooler, where a SET can reach other clients. Do not use it for pg_dump, pg_restore or migrations.%s",
			is_libpq ? " In psycopg 3, set prepare_threshold=None." : "");
	if (is_libpq && str_eq(use->name, "direct"))
		add_direct_note(connection, database, &note);
	print_paragraph(INDENT, &note);
	printf("\n");
}

static void print_other_drivers(void)
{
	AUTO(buf) text = BUF_INIT(LIMIT_PATH);
	buf_adds(&text, "Other drivers need other strings. Add --driver with one of: ");
	for (const char *c = strchr(CONNECTION_DRIVERS, '|') + 1; *c != '\0'; c++)
		buf_add(&text, *c == '|' ? ", " : c, *c == '|' ? 2 : 1);
	buf_adds(&text, ".");
	print_paragraph(0, &text);
}

static const json_t *strings_of(const json_t *connection, const char *driver)
{
	const json_t *strings = json_object_get(connection, "strings");
	for (size_t i = 0; i < json_array_size(strings); i++) {
		if (str_eq(member_str(json_array_get(strings, i), "driver"), driver))
			return json_array_get(strings, i);
	}
	fail("The members report no string for %s", driver);
}

void connect_print_uses(const json_t *connection, const char *driver, const char *database)
{
	const json_t *entry = strings_of(connection, driver != NULL ? driver : "libpq");
	for (unsigned i = 0; i < ARRAY_LEN(uses); i++)
		print_use(connection, entry, &uses[i], database);
	if (driver != NULL)
		text_paragraph(COLOUR_NONE, "", 0, member_str(entry, "note"));
	else
		print_other_drivers();
	printf("\n");
}

void connect_print_ca_command(const json_t *connection)
{
	const char *command = json_path_str(connection, "ca_command");
	if (command == NULL)
		return;
	printf("Each client needs the cluster's CA in its working directory:\n%*s", INDENT, "");
	print_line(command);
	printf("In a pod, mount the key ca.crt of that Secret, and give sslrootcert its path.\n");
}

static void print_how_to_use(const json_t *connection)
{
	const char *name = json_path_str(connection, "host_name");
	const char *vip = json_path_str(connection, "vip");
	bool has_proxy = json_path_str(connection, "proxy") != NULL;
	AUTO(buf) text = BUF_INIT(LIMIT_PATH);
	buf_adds(&text,
		"Replace USER and the database postgres, and give the password separately. ");
	if (json_is_true(json_object_get(connection, "services")) && !has_proxy)
		buf_adds(&text, "The hosts are Services, and resolve only inside Kubernetes.");
	else
		buf_addf(&text, "%s after a node has joined or left.",
			has_proxy ? "Repeat pgregentctl generate haproxy"
				  : "Print the strings again");
	if (name != NULL && !has_proxy)
		buf_addf(&text, " The name %s must resolve to %s.", name,
			vip != NULL ? vip : "a load balancer or to the nodes");
	print_paragraph(0, &text);
	if (json_path_str(connection, "ca_file") != NULL)
		printf("Each client needs the cluster's CA in its working directory:\n"
		       "%*spgregentctl generate ca >" CONNECTION_CA_FILE "\n",
			INDENT, "");
	connect_print_ca_command(connection);
}

static void print_all(const json_t *connection)
{
	const json_t *strings = json_object_get(connection, "strings");
	AUTO(buf) limit = BUF_INIT(LIMIT_PATH);
	connect_print_uses(connection, NULL, "postgres");
	print_how_to_use(connection);
	printf("\n");
	if (json_path_int(connection, "timeout_s") != 0)
		buf_addf(&limit,
			"A client can wait %lld s for a lost machine. --timeout changes that; keep it above your longest statement. "
			"Without it, direct strings let a statement wait for any time. --driver and --for print one string.",
			(long long)json_path_int(connection, "timeout_s"));
	print_paragraph(0, &limit);
	for (size_t i = 0; i < json_array_size(strings); i++) {
		const json_t *entry = json_array_get(strings, i);
		printf("\n");
		text_print(COLOUR_BOLD, member_str(entry, "driver"));
		printf("%s\n",
			json_is_true(json_object_get(entry, "tested")) ? "" : " (not tested)");
		if (i > 0 && string_of(entry, "application") != NULL) {
			printf("%*s", INDENT, "");
			print_line(string_of(entry, "application"));
		}
		text_paragraph(COLOUR_NONE, "", INDENT, member_str(entry, "note"));
	}
}

/* A script gets the string alone, and a person also its limits. */
static void print_one(const json_t *connection, const char *driver, const char *use, bool json)
{
	const json_t *entry = strings_of(connection, driver);
	AUTO(buf) why = BUF_INIT(LIMIT_PATH);
	if (string_of(entry, use) == NULL) {
		add_why_none(connection, driver, use, &why);
		fail("%s", buf_str(&why));
	}
	if (json) {
		text_print_json(entry, false);
		return;
	}
	print_line(string_of(entry, use));
	if (isatty(STDOUT_FILENO))
		text_paragraph(COLOUR_NONE, "", INDENT, member_str(entry, "note"));
}

json_t *connect_describe(struct ctl *c, const char *scope)
{
	json_auto_t *status = gather_status(c, scope);
	return json_incref(connection_of(status));
}

const char *connect_proxy_option(const struct args *a)
{
	const char *host = args_value(a, "proxy");
	if (host != NULL && (host[0] == '*' || !shared_is_host_name(host)))
		fail_usage(
			"Invalid value for '--proxy': '%s' is not a host name or an IP address without a port, such as 127.0.0.1.",
			host);
	return host;
}

void cmd_connect(struct ctl *c, const struct args *a)
{
	const char *driver = args_value(a, "driver"), *use = args_value(a, "for");
	bool json = str_eq(args_value(a, "format"), "json");
	const struct connection_options options = { .timeout_s = (int)option_seconds(
							    a, "timeout", CONNECTION_TIMEOUT_MAX_S),
		.only_basic_drivers = driver == NULL && !json };
	const char *proxy = connect_proxy_option(a);
	json_auto_t *connection = connect_describe(c, source_scope_of(c, a));
	if (proxy != NULL)
		connection_use_proxy(connection, proxy);
	if (!connection_set_strings(connection, &options)) {
		if (options.timeout_s != 0 || use != NULL || proxy != NULL)
			fail("--timeout, --for and --proxy need a member that runs this release. Run: pgregentctl upgrade");
		fprintf(stderr,
			"The members run pgregent 0.3.0, whose strings can end a statement or a COPY after a few seconds. Run: pgregentctl upgrade\n");
	}
	if (driver != NULL || use != NULL)
		print_one(connection, driver != NULL ? driver : "libpq",
			use != NULL ? use : "application", json);
	else if (json)
		text_print_json(connection, false);
	else
		print_all(connection);
}
