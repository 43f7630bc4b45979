/* The section kubernetes.chart: the Services in the strings, and the pods that were scaled away. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/config/connection.h"
#include "common/config/load/dynamic.h"
#include "common/config/sections/chart.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define POOLER                                                                                     \
	",\"pooler\":{\"listen\":\"*:6432\",\"read_listen\":\"*:6433\",\"list_databases\":true}"

static json_t *tree_of(int replicas, const char *in_chart, const char *at_top)
{
	char text[512];
	assert_true(str_format(text, sizeof(text),
		"{\"scope\":\"my-shop\",\"postgresql\":{\"listen\":\"*:5432\"},\"kubernetes\":{"
		"\"namespace\":\"eu\",\"chart\":{\"replicas\":%d%s}}%s}",
		replicas, in_chart, at_top));
	return json_read_str(text);
}

static void the_strings_name_services(void **state)
{
	static const char *const uses[] = { "application", "read", "direct" };
	static const struct {
		int replicas;
		const char *at_top, *hosts[3];
	} rows[] = {
		{ 3, "",
			{ "@my-shop.eu.svc:5432/", "@my-shop-repl.eu.svc:5432,my-shop.eu.svc:5432/",
				"@my-shop.eu.svc:5432/" } },
		{ 1, ",\"namespace\":\"us\"",
			{ "@my-shop.us.svc:5432/", "@my-shop.us.svc:5432/",
				"@my-shop.us.svc:5432/" } },
		{ 3, POOLER,
			{ "@my-shop-pooler.eu.svc:6432/", "@my-shop-pooler.eu.svc:6433/",
				"@my-shop.eu.svc:5432/" } },
	};
	struct member pod = { .name = "my-shop-0",
		.conn_url = "postgres://10.244.0.9:5432/postgres" };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *tree = tree_of(rows[i].replicas, "", rows[i].at_top);
		json_auto_t *connection = connection_describe(
			tree, &(struct cluster){ .members = &pod, .member_count = 1 });
		assert_true(connection_set_strings(connection, &(struct connection_options){ 0 }));
		const json_t *strings = json_object_get(connection, "strings");
		for (unsigned k = 0; k < ARRAY_LEN(uses); k++) {
			assert_non_null(strstr(json_path_str(json_array_get(strings, 0), uses[k]),
				rows[i].hosts[k]));
			for (size_t driver = 0; driver < json_array_size(strings); driver++)
				assert_non_null(
					json_path_str(json_array_get(strings, driver), uses[k]));
		}
		AUTO_FREE char *all = json_compact(connection);
		static const char *const absent[] = { "10.244", "virtual IP", "sysctl", ".session",
			"verify-full" };
		for (unsigned k = 0; k < ARRAY_LEN(absent); k++)
			assert_null(strstr(all, absent[k]));
	}
}

static void a_secret_makes_the_strings_verify(void **state)
{
	json_auto_t *tree = tree_of(3, ",\"tls_secret\":\"own\"", "");
	json_auto_t *connection = connection_describe(tree, NULL);
	const json_t *libpq = json_array_get(json_object_get(connection, "strings"), 0);
	(void)state;
	assert_non_null(strstr(
		json_path_str(libpq, "read"), "sslmode=verify-full&sslrootcert=postgres-ca.crt"));
	assert_string_equal(json_path_str(connection, "ca_command"),
		"kubectl get secret own -n eu -o jsonpath='{.data.ca\\.crt}' | base64 -d "
		">postgres-ca.crt");
}

static void only_an_absent_pod_beyond_replicas_is_removed(void **state)
{
	static const struct {
		int replicas;
		const char *slot;
		bool removed;
	} rows[] = { { 2, "my_shop_2", true }, { 2, "my_shop_10", true }, { 2, "my_shop_1", false },
		{ 2, "my_shop_3", false }, { 0, "my_shop_2", false }, { 2, "my_shop_02", false },
		{ 2, "my_shop_eu_2", false }, { 2, "other_2", false }, { 2, "my_shop_", false },
		{ 2, "2", false } };
	struct member pod = { .name = "my-shop-3" };
	const struct cluster c = { .members = &pod, .member_count = 1 };
	json_auto_t *without_chart = json_pack("{s:s}", "scope", "my-shop");
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *tree = tree_of(rows[i].replicas, "", "");
		if (chart_has_removed(tree, &c, rows[i].slot) != rows[i].removed)
			fail_msg("%s with %d replicas", rows[i].slot, rows[i].replicas);
		assert_false(chart_has_removed(without_chart, &c, rows[i].slot));
	}
}

static void the_rules_know_that_a_member_is_of_the_chart(void **state)
{
	struct settings set = { 0 };
	struct err err = ERR_INIT;
	json_auto_t *dynamic = json_object(), *tree = tree_of(3, "", "");
	(void)state;
	assert_int_equal(dynamic_settings(dynamic, tree, false, false, &set, &err), ERR_OK);
	assert_true(set.of_chart);
	assert_int_equal(set.chart_replicas, 3);
	json_object_del(json_object_get(tree, "kubernetes"), "chart");
	assert_int_equal(dynamic_settings(dynamic, tree, false, false, &set, &err), ERR_OK);
	assert_false(set.of_chart);
	settings_done(&set);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_strings_name_services),
		cmocka_unit_test(a_secret_makes_the_strings_verify),
		cmocka_unit_test(only_an_absent_pod_beyond_replicas_is_removed),
		cmocka_unit_test(the_rules_know_that_a_member_is_of_the_chart),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
