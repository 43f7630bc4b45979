/* What the section of ZooKeeper says: servers, rights, logins. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/dcs/zookeeper/exhibitor.h"
#include "common/dcs/zookeeper/zookeeper.h"

static struct zookeeper *read_section(const char *text, struct err *err, enum err_code *out_rc)
{
	struct zookeeper *z = calloc(1, sizeof(*z));
	json_auto_t *section = json_loads(text, 0, NULL);
	assert_non_null(z);
	assert_non_null(section);
	z->l.base.ops = &dcs_zookeeper;
	*out_rc = zk_hosts_set(z, section, err);
	if (*out_rc == ERR_OK)
		*out_rc = zk_rights_set(z, section, err);
	return z;
}

static void how_often_exhibitor_is_asked(void **state)
{
	static const struct {
		const char *section;
		int64_t poll_ms; /* 0: refused */
	} rows[] = {
		{ "{\"hosts\": [\"a\"], \"port\": 8181}", 300000 },
		{ "{\"hosts\": [\"a\"], \"port\": 8181, \"poll_interval\": null}", 300000 },
		{ "{\"hosts\": [\"a\"], \"port\": \"8181\", \"poll_interval\": 5}", 5000 },
		{ "{\"hosts\": [\"a\"], \"port\": 8181, \"poll_interval\": 0}", 0 },
		{ "{\"hosts\": [\"a\"], \"port\": 8181, \"poll_interval\": \"often\"}", 0 },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		struct loop loop;
		struct exhibitor x = { .count = 0 };
		struct zookeeper *z = calloc(1, sizeof(*z));
		json_auto_t *section = json_loads(rows[i].section, 0, NULL);
		assert_non_null(z);
		loop_init(&loop);
		z->l.loop = &loop;
		assert_int_equal(exhibitor_set(&x, z, section, &err),
			rows[i].poll_ms != 0 ? ERR_OK : ERR_INVAL);
		assert_int_equal(x.poll_ms, rows[i].poll_ms);
		exhibitor_done(&x);
		loop_done(&loop);
		free(z);
	}
}

static void servers_and_their_ports(void **state)
{
	static const struct {
		const char *section, *root;
		struct {
			const char *host;
			int port;
		} want[4];
	} rows[] = {
		{ "{\"hosts\": [\"a:1\", \"b\"]}", "", { { "a", 1 }, { "b", 2181 } } },
		{ "{\"hosts\": \"a:1, 'b:2' ,c\"}", "", { { "a", 1 }, { "b", 2 }, { "c", 2181 } } },
		{ "{\"hosts\": \"a:1,b:2/some/path\"}", "/some/path", { { "a", 1 }, { "b", 2 } } },
		{ "{\"hosts\": [\"[::1]:7\", \"127.0.0.1:8/\"]}", "",
			{ { "::1", 7 }, { "127.0.0.1", 8 } } },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		enum err_code rc;
		struct zookeeper *z = read_section(rows[i].section, &err, &rc);
		assert_int_equal(rc, ERR_OK);
		assert_string_equal(z->root, rows[i].root);
		unsigned n = 0;
		for (; n < 4 && rows[i].want[n].host != NULL; n++) {
			assert_string_equal(z->servers[n].host, rows[i].want[n].host);
			assert_int_equal(z->servers[n].port, rows[i].want[n].port);
		}
		assert_int_equal(z->server_count, n);
		/* Without set_acls everybody may do everything. */
		assert_int_equal(z->acl.count, 1);
		assert_string_equal(z->acls[0].id.scheme, "world");
		free(z);
	}
}

static void rights_and_logins(void **state)
{
	struct err err = ERR_INIT;
	enum err_code rc;
	(void)state;
	struct zookeeper *z =
		read_section("{\"hosts\": \"a\", \"set_acls\": {\"CN=pg1\": [\"all\"], "
			     "\"digest:u:hash=\": [\"READ\", \"WRITE\"]}, "
			     "\"auth_data\": {\"digest\": \"u:secret\"}}",
			&err, &rc);
	assert_int_equal(rc, ERR_OK);
	assert_int_equal(z->acl.count, 2);
	assert_string_equal(z->acls[0].id.scheme, "x509");
	assert_string_equal(z->acls[0].id.id, "CN=pg1");
	assert_int_equal(z->acls[0].perms, 31);
	assert_string_equal(z->acls[1].id.scheme, "digest");
	assert_string_equal(z->acls[1].id.id, "u:hash=");
	assert_int_equal(z->acls[1].perms, 3);
	assert_int_equal(z->login_count, 1);
	assert_string_equal(z->logins[0].text, "u:secret");
	free(z);
}

static void what_is_refused(void **state)
{
	static const char *const rows[][2] = {
		{ "{\"hosts\": []}", "zookeeper.hosts: a list of HOST:PORT is needed" },
		{ "{\"hosts\": \"a:x\"}", "zookeeper.hosts a:x: HOST:PORT is allowed" },
		{ "{\"hosts\": \"a:70000\"}", "zookeeper.hosts a:70000: HOST:PORT is allowed" },
		{ "{\"hosts\": \"a\", \"set_acls\": {\"u\": [\"SOME\"]}}",
			"zookeeper.set_acls.u: a list of READ, WRITE," },
		{ "{\"hosts\": \"a\", \"auth_data\": {\"sasl\": \"u:p\"}}",
			"zookeeper.auth_data.sasl: SASL is not supported" },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		enum err_code rc;
		struct zookeeper *z = read_section(rows[i][0], &err, &rc);
		assert_int_not_equal(rc, ERR_OK);
		if (strstr(err.text, rows[i][1]) != err.text)
			fail_msg("%s: %s", rows[i][0], err.text);
		free(z);
	}
}

/* One more than there is room for, and what lies behind the room is as it was. */
static void too_many(void **state)
{
	char list[1024] = "";
	struct err err = ERR_INIT;
	struct zookeeper *z = calloc(1, sizeof(*z));
	(void)state;
	assert_non_null(z);
	for (int i = 0; i <= ZK_SERVERS_MAX; i++)
		snprintf(list + strlen(list), sizeof(list) - strlen(list), "%s10.0.0.%d:2181",
			i > 0 ? "," : "", i + 1);
	json_auto_t *section = json_pack("{s:s}", "hosts", list);
	z->l.base.ops = &dcs_zookeeper;
	memset(z->root, 'r', sizeof(z->root) - 1);
	assert_int_equal(zk_hosts_set(z, section, &err), ERR_LIMIT);
	assert_string_equal(err.text, "zookeeper.hosts: more than 32");
	assert_int_equal(strlen(z->root), sizeof(z->root) - 1);
	free(z);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(how_often_exhibitor_is_asked),
		cmocka_unit_test(servers_and_their_ports),
		cmocka_unit_test(rights_and_logins),
		cmocka_unit_test(what_is_refused),
		cmocka_unit_test(too_many),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
