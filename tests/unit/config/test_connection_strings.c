/* common/config/connection: the hosts of each use, and limits that end no healthy work. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/config/connection.h"
#include "common/config/load/shared.h"
#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define POOLER	    "\"pooler\":{\"listen\":6432,\"read_listen\":6433}"
#define VIP	    "\"vip\":{\"address\":\"10.0.0.10\"}"
#define POOLER_VIP  POOLER ",\"vip\":{\"address\":\"10.0.0.10\",\"follows\":\"pooler\"}"
#define NAME	    "\"names\":\"10.1.1.1,*.example.org,fd00::1,db.example.org,db\""
#define NODES(port) "10.0.0.1:" port ",10.0.0.2:" port
#define WRITES	    "/postgres?target_session_attrs=read-write&"
#define READS	    "/postgres?target_session_attrs=prefer-standby&"
#define POOLED	    "/postgres?connect_timeout="

static const char *const uses[] = { "application", "read", "direct" };

static json_t *describe(const char *settings)
{
	json_auto_t *shared = json_loads(settings, 0, NULL);
	json_auto_t *tree = json_pack("{s:{s:b,s:s,s:s,s:s,s:{s:{s:i},s:{s:i},s:{}}},s:{s:s}}",
		"raft", "managed", true, "data_dir", "/state", "self_addr", "10.0.0.1:2222",
		"names", "only-node1", "nodes", "10.0.0.1:2222", "postgres", 5432, "10.0.0.2:2222",
		"postgres", 5432, "10.0.0.3:2222", "postgresql", "listen",
		"127.0.0.1,10.0.0.1:5432");
	assert_non_null(shared);
	shared_apply(tree, shared);
	return connection_describe(tree, NULL);
}

static const char *string_of(const json_t *connection, const char *driver, const char *use)
{
	const json_t *strings = json_object_get(connection, "strings");
	for (size_t i = 0; i < json_array_size(strings); i++) {
		if (str_eq(json_path_str(json_array_get(strings, i), "driver"), driver))
			return json_path_str(json_array_get(strings, i), use);
	}
	return NULL;
}

static void assert_has(const char *text, const char *part)
{
	if (text == NULL || strstr(text, part) == NULL)
		fail_msg("%s lacks %s", text != NULL ? text : "(null)", part);
}

static void each_use_has_hosts_that_follow_a_failover(void **state)
{
	static const struct {
		const char *settings, *hosts[3], *one_host;
	} rows[] = {
		{ "{}",
			{ "@" NODES("5432") WRITES, "@" NODES("5432") READS,
				"@" NODES("5432") WRITES },
			"---" },
		{ "{" POOLER "}",
			{ "@" NODES("6432") POOLED "3&", "@" NODES("6433") POOLED,
				"@" NODES("5432") WRITES },
			"---" },
		{ "{" VIP "}",
			{ "@10.0.0.10:5432" WRITES, "@" NODES("5432") READS,
				"@10.0.0.10:5432" WRITES },
			"y-y" },
		{ "{" VIP "," NAME "," POOLER "}",
			{ "@db.example.org:5432" WRITES, "@" NODES("5432") READS,
				"@db.example.org:5432" WRITES },
			"y-y" },
		{ "{" POOLER_VIP "," NAME "}",
			{ "@db.example.org:6432" POOLED "10&", "@db.example.org:6433" POOLED,
				"@" NODES("5432") WRITES },
			"yyy" },
		{ "{" NAME "}",
			{ "@db.example.org:5432," NODES("5432") WRITES, "@" NODES("5432") READS,
				"@db.example.org:5432," NODES("5432") WRITES },
			"y-y" },
		{ "{\"pooler\":{\"listen\":6432}}",
			{ "@" NODES("6432") POOLED, "@" NODES("5432") READS,
				"@" NODES("5432") WRITES },
			"---" },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *connection = describe(rows[i].settings);
		assert_string_equal(string_of(connection, "libpq", "string"),
			string_of(connection, "libpq", "application"));
		for (unsigned k = 0; k < ARRAY_LEN(uses); k++) {
			assert_has(string_of(connection, "libpq", uses[k]), rows[i].hosts[k]);
			assert_has(string_of(connection, "libpq", uses[k]), "sslmode=verify-full");
			assert_int_equal(string_of(connection, "node-postgres", uses[k]) != NULL,
				rows[i].one_host[k] == 'y');
		}
	}
}

static void limits_exceed_a_minute_unless_they_are_chosen(void **state)
{
	static const struct {
		const char *driver, *parameter, *by_default, *chosen;
		bool limits_statements;
	} rows[] = {
		{ "libpq", "tcp_user_timeout=", "=65000&", "=7000&", false },
		{ "jdbc", "socketTimeout=", "=65&", "=7&", true },
		{ "npgsql", "Command Timeout=", "=65;", "=7;", true },
		{ "node-postgres", "query_timeout=", "=65000&", "=7000&", true },
	};
	json_auto_t *plain = describe("{" VIP "}"), *chosen = describe("{" VIP "}");
	(void)state;
	assert_true(connection_set_strings(chosen, &(struct connection_options){ .timeout_s = 7 }));
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		const char *driver = rows[i].driver, *parameter = rows[i].parameter;
		const char *direct = strstr(string_of(plain, driver, "direct"), parameter);
		assert_has(strstr(string_of(plain, driver, "application"), parameter),
			rows[i].by_default);
		assert_has(strstr(string_of(chosen, driver, "application"), parameter),
			rows[i].chosen);
		assert_has(strstr(string_of(chosen, driver, "direct"), parameter), rows[i].chosen);
		assert_int_equal(direct == NULL || str_starts(direct + strlen(parameter), "0;"),
			rows[i].limits_statements);
	}
}

static void keepalives_last_as_long_as_the_limit(void **state)
{
	static const struct {
		int timeout_s;
		const char *npgsql, *asyncpg;
	} rows[] = { { 0, "Time=20;Tcp Keepalive Interval=5;", "16), 20), " },
		{ 1, "Time=1;Tcp Keepalive Interval=1;", "16), 1), " },
		{ CONNECTION_TIMEOUT_MAX_S, "Time=26586;Tcp Keepalive Interval=6646;",
			"16), 26586), " } };
	json_auto_t *c = describe("{}");
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		assert_true(connection_set_strings(
			c, &(struct connection_options){ .timeout_s = rows[i].timeout_s }));
		for (unsigned k = 0; k < ARRAY_LEN(uses); k++) {
			assert_has(string_of(c, "npgsql", uses[k]), rows[i].npgsql);
			assert_has(string_of(c, "npgsql-datasource", uses[k]), rows[i].npgsql);
			assert_has(string_of(c, "asyncpg", uses[k]), rows[i].asyncpg);
		}
	}
}

static void the_strings_for_a_proxy_name_no_node(void **state)
{
	static const char *const rows[][4] = {
		{ "{}", "@[::1]:5000" WRITES, "@[::1]:5001" READS, "@[::1]:5000" WRITES },
		{ "{" POOLER "," NAME "}", "@[::1]:5002" POOLED "10&", "@[::1]:5003" POOLED,
			"@[::1]:5000" WRITES },
		{ "{\"pooler\":{\"listen\":6432}}", "@[::1]:5002" POOLED, "@[::1]:5001" READS,
			"@[::1]:5000" WRITES },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *c = describe(rows[i][0]);
		connection_use_proxy(c, "::1");
		assert_true(connection_set_strings(c, &(struct connection_options){ 0 }));
		for (unsigned k = 0; k < ARRAY_LEN(uses); k++) {
			assert_has(string_of(c, "libpq", uses[k]), rows[i][k + 1]);
			assert_has(string_of(c, "node-postgres", uses[k]), "?host=::1&port=500");
		}
	}
}

static void a_login_is_escaped_for_each_driver(void **state)
{
	json_auto_t *c = describe("{\"vip\":{\"address\":\"fd00::10\"}}");
	const struct connection_options login = {
		.user = "a@b", .password = "p&;\"", .database = "d/b"
	};
	(void)state;
	assert_true(connection_set_strings(c, &login));
	assert_has(string_of(c, "libpq", "direct"), "://a%40b:p%26%3B%22@[fd00::10]:5432/d%2Fb?");
	assert_has(string_of(c, "jdbc", "direct"),
		"[fd00:0:0:0:0:0:0:10]:5432/d%2Fb?user=a%40b&password=p%26%3B%22&");
	assert_has(string_of(c, "npgsql", "direct"),
		";Username=a@b;Password=\"p&;\"\"\";Database=d/b;");
	assert_has(string_of(c, "node-postgres", "direct"),
		"%22@/d/b?host=fd00::10&port=5432&sslmode");
	assert_has(string_of(c, "sqlalchemy", "direct"), "@[fd00::10]:5432/?dbname=d%2Fb&");
	assert_has(string_of(c, "django", "direct"),
		"\"PASSWORD\": \"p&;\\\"\", \"HOST\": \"fd00::10\", \"PORT\": \"5432\"");
}

static void a_name_that_node_postgres_would_misread_is_not_printed(void **state)
{
	static const char *const rows[][2] = { { "a+b c", ":5432/a+b%20c?" }, { "a#b", NULL },
		{ "a?b", NULL }, { "a/../b", NULL }, { ".", NULL }, { "own#", ":5432/?" } };
	json_auto_t *c = describe("{" VIP "}");
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		assert_true(connection_set_strings(
			c, &(struct connection_options){ .user = "own#", .database = rows[i][0] }));
		if (rows[i][1] != NULL)
			assert_has(string_of(c, "node-postgres", "direct"), rows[i][1]);
		else
			assert_null(string_of(c, "node-postgres", "direct"));
	}
}

static void a_data_source_of_npgsql_chooses_the_server_in_code(void **state)
{
	json_auto_t *c = describe("{" POOLER "}");
	(void)state;
	assert_true(connection_set_strings(c, &(struct connection_options){ 0 }));
	assert_has(string_of(c, "npgsql", "direct"), ";Target Session Attributes=primary;");
	assert_null(strstr(string_of(c, "npgsql-datasource", "direct"), "Session Attributes"));
	assert_has(string_of(c, "npgsql-datasource", "direct"),
		"\").BuildMultiHost().WithTargetSession(TargetSessionAttributes.Primary)");
	assert_has(string_of(c, "npgsql-datasource", "application"), "\").Build()");
}

static void each_value_of_the_option_driver_has_a_string(void **state)
{
	json_auto_t *c = describe("{" POOLER_VIP "}");
	AUTO(buf) names = BUF_INIT(1024);
	(void)state;
	assert_true(connection_set_strings(c, &(struct connection_options){ 0 }));
	for (size_t i = 0; i < json_array_size(json_object_get(c, "strings")); i++) {
		const char *driver =
			json_path_str(json_array_get(json_object_get(c, "strings"), i), "driver");
		buf_addf(&names, "%s%s", i > 0 ? "|" : "", driver);
		for (unsigned k = 0; k < ARRAY_LEN(uses); k++)
			assert_has(string_of(c, driver, uses[k]), "postgres-ca.crt");
	}
	assert_string_equal(buf_str(&names), CONNECTION_DRIVERS);
}

static void the_report_of_an_earlier_release_stays(void **state)
{
	json_auto_t *old =
		json_pack("{s:[{s:s,s:s}]}", "strings", "driver", "libpq", "string", "x");
	(void)state;
	assert_false(connection_set_strings(old, &(struct connection_options){ 0 }));
	assert_string_equal(string_of(old, "libpq", "string"), "x");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(each_use_has_hosts_that_follow_a_failover),
		cmocka_unit_test(limits_exceed_a_minute_unless_they_are_chosen),
		cmocka_unit_test(keepalives_last_as_long_as_the_limit),
		cmocka_unit_test(the_strings_for_a_proxy_name_no_node),
		cmocka_unit_test(a_login_is_escaped_for_each_driver),
		cmocka_unit_test(a_name_that_node_postgres_would_misread_is_not_printed),
		cmocka_unit_test(a_data_source_of_npgsql_chooses_the_server_in_code),
		cmocka_unit_test(each_value_of_the_option_driver_has_a_string),
		cmocka_unit_test(the_report_of_an_earlier_release_stays),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
