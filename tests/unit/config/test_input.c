/* common/config and common/ext: input that is too large, or legal and hardly meant. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdlib.h>
#include <string.h>

#include "common/config/validate/auth_lines.h"
#include "common/config/validate/change.h"
#include "common/config/load/local.h"
#include "common/config/show.h"
#include "common/core/limits.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"

/* want: a part of the text; "": the text is empty. */
static void expect(const char *input, const char *text, const char *want)
{
	if (want[0] == '\0' ? text[0] != '\0' : strstr(text, want) == NULL)
		fail_msg("%s\ngave: %s\nnot: %s", input, text, want);
}

static void test_notes(void **state)
{
	(void)state;
	static const char *const rows[][2] = {
		{ "scope: shop\xc2\xa0\n", "line 1: scope contains a no-break space" },
		{ "a:\n- host\xe2\x80\x8b all\n", "line 2: a.0 contains a zero-width space" },
		{ "scope: 'shop\xc2\xa0'\nb: caf\xc3\xa9\n", "" },
		{ "dcs: {ttl: 030}",
			"line 1: dcs.ttl is 24, because YAML reads a number with a leading" },
		{ "ttl: 1:30", "ttl is 90, because YAML reads a number with a colon" },
		{ "log: {mode: 0644}\nunix_socket_permissions: 0770\na: 0\nb: 07\nc: 0x10\nd: 09",
			"" },
		{ "a:\n  password: &Green tea\n", "line 2: a.password loses its first word" },
		{ "a: &x tea\nb: *x\nc: &unused {d: 1}\ne: &quoted 'f'", "" },
		{ "a:\n  b: 1\n  b: 2\n", "line 3: a.b is given twice" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		AUTO(buf) notes = BUF_INIT(4096);
		struct yaml_source want = { .notes = &notes };
		json_auto_t *v = yaml_read_source(rows[i][0], strlen(rows[i][0]), &want, &err);
		assert_non_null(v);
		expect(rows[i][0], buf_str(&notes), rows[i][1]);
	}
}

/* The text of 100 kB is a value or a key, and is repeated so often. */
static json_t *read_aliases(const char *anchored, unsigned count, struct err *err)
{
	AUTO(buf) text = BUF_INIT(LIMIT_CONFIG_FILE);
	buf_addf(&text, anchored, 1);
	buf_adds(&text, "\nb:\n");
	for (unsigned i = 0; i < count; i++)
		buf_adds(&text, "- *x\n");
	return yaml_read(buf_str(&text), text.len, err);
}

static void test_sizes(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	json_auto_t *few = read_aliases("a: &x t%0100000d", 30, &err);
	assert_non_null(few);
	assert_null(read_aliases("a: &x t%0100000d", 50, &err));
	expect("values", err.text, "aliases expand to too many bytes: at most 4194304 are allowed");
	assert_null(read_aliases("a: &x {t%0900d: 1}", 5000, &err));
	expect("keys", err.text, "too many bytes");
	static const char deep[] = "a: &x [[[[[[[[[[[[[[[[[[[[1]]]]]]]]]]]]]]]]]]]]\n"
				   "b: [[[[[[[[[[[[[[[[[[[[*x]]]]]]]]]]]]]]]]]]]]";
	assert_null(yaml_read(deep, strlen(deep), &err));
	expect("depth", err.text, "nested too deeply");
	assert_null(yaml_read_file("/dev/zero", &err));
	expect("endless file", err.text, "/dev/zero: larger than 4194304 bytes");
}

static unsigned allocations_left;

static void *scarce(size_t size)
{
	return allocations_left-- == 0 ? NULL : malloc(size);
}

/* Whichever allocation fails, the result is the whole configuration or an error that says so. */
static void test_out_of_memory(void **state)
{
	(void)state;
	unsigned failed = 0;
	setenv("PATRONI_CONFIGURATION", "a: &x [t, {u: v}]\nb: *x\nname: n", 1);
	json_set_alloc_funcs(scarce, free);
	for (unsigned n = 1;; n++) {
		struct err err = ERR_INIT;
		struct local_config c;
		allocations_left = n;
		enum err_code rc = local_load(&c, NULL, &err);
		bool enough = allocations_left <= n;
		local_done(&c);
		if (enough) {
			assert_int_equal(rc, ERR_OK);
			break;
		}
		assert_int_equal(rc, ERR_NOMEM);
		expect("memory", err.text, "out of memory");
		failed++;
	}
	json_set_alloc_funcs(malloc, free);
	unsetenv("PATRONI_CONFIGURATION");
	assert_true(failed > 10);
}

/* What a start logs, followed by its refusal. */
static void load(const char *variable, const char *value, struct buf *notes, struct err *err)
{
	struct local_config c;
	setenv(variable, value, 1);
	assert_int_equal(local_load(&c, NULL, err), ERR_OK);
	unsetenv(variable);
	local_fit(&c, NULL);
	buf_adds(notes, buf_str(&c.notes));
	assert_int_equal(local_check(&c, err), ERR_INVAL);
	local_done(&c);
}

static void test_start(void **state)
{
	(void)state;
	static const char *const rows[][3] = {
		{ "etcd3: {username: u}", "etcd3.username (line 1) logs in with an empty password",
			NULL },
		{ "etcd: {password: p}",
			"etcd.password (line 1) has no effect without etcd.username", NULL },
		{ "consul: {key: k}", "has no effect without consul.cert", NULL },
		{ "restapi: {keyfile: k}", "has no effect without restapi.certfile", NULL },
		{ "etcd3: {username: u, password: p, cert: c, key: k}", "", NULL },
		{ "bootstrap: {dcs: {standby_cluster: {port: '5432,5433'}}}", "", NULL },
		{ "bootstrap: {dcs: {standby_cluster: {port: 5432}}}", "", NULL },
		{ "bootstrap: {dcs: {standby_cluster: {port: [5432]}}}", "port (line 1) is invalid",
			NULL },
		{ "bootstrap: {dcs: {standby_cluster: {port: '1,70000'}}}", "is invalid", NULL },
		{ "postgresql:\n pg_hba:\n - local all all peer\n - host all all all md6",
			"postgresql.pg_hba.1 (line 4) \"host all all all md6\"", NULL },
		{ "postgresql: {pg_hba: \"host all \\\\\\n all all md5\\n\\n# c\"}", "", NULL },
		{ "postgresql: {pg_hba: ['host all all \\', 'all md5']}", "", NULL },
		{ "postgresql: {pg_hba: \"local all all peer\\nlocal all\"}", "\"local all\"",
			NULL },
		{ "postgresql: {pg_ident: [map root]}", "ignore pg_ident.conf: a field is missing",
			NULL },
		{ "name: \"a\\nb\"", "", "name \"a\\nb\" contains a control character" },
		{ "scope: \"a\\eb\"", "", "scope \"a\\x1bb\" contains a control character" },
		{ "postgresql: {data_dir: \"/a\\n\"}", "",
			"data_dir \"/a\\n\" contains a control" },
	};
	struct err err = ERR_INIT;
	AUTO(buf) notes = BUF_INIT(4096);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		load("PATRONI_CONFIGURATION", rows[i][0], &notes, &err);
		expect(rows[i][0], buf_str(&notes), rows[i][1]);
		if (rows[i][2] != NULL)
			expect(rows[i][0], err.text, rows[i][2]);
		buf_reset(&notes);
	}
	load("PATRONI_ETCD3_USERNAME", "u", &notes, &err);
	expect("variable", buf_str(&notes),
		"PATRONI_ETCD3_USERNAME has no effect without another variable of its section, "
		"such as PATRONI_ETCD3_HOSTS");
}

/* tests/integration/ctl/test_input.py compares many more rules with PostgreSQL's verdict. */
static void test_rules(void **state)
{
	(void)state;
	static const char *const rows[][2] = {
		{ "include_dir rules.d", "" },
		{ "host @dbs all @hosts @method", "" },
		{ "hostssl all all all cert clientcert=verify-full", "" },
		{ "hosts all all all md5",
			"invalid connection type \"hosts\"; did you mean host?" },
		{ "host all all all kerberos",
			"\"kerberos\"; allowed: trust, reject, scram-sha-256, " },
		{ "host all all md5", "the form is host DATABASE USER ADDRESS METHOD" },
		{ "host all all ::1 md5", "needs a mask, such as ::1/128" },
		{ "host all all 10.0.0.0/40 md5", "allowed: 0 to 32" },
		{ "local all all 127.0.0.1/32 md5", "local has no address" },
		{ "host all all all ldapbindpasswd=hidden", "method \"ldapbindpasswd\";" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) why = BUF_INIT(1024);
		bool ok = auth_line_ok(SCHEMA_PG_HBA, rows[i][0], &why);
		expect(rows[i][0], ok ? "" : buf_str(&why), rows[i][1]);
	}
}

/* A configuration of exactly so many bytes. */
static json_t *config_of(size_t bytes)
{
	return json_pack("{s:o}", "a", json_sprintf("%0*d", (int)(bytes - strlen("{'a':''}")), 0));
}

static void test_dynamic_limit(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	json_auto_t *full = config_of(LIMIT_DYNAMIC), *over = config_of(LIMIT_DYNAMIC + 1);
	json_auto_t *larger = config_of(LIMIT_DYNAMIC + 2);
	json_object_set_new(full, "pause", json_true());
	assert_int_equal(change_check_size(NULL, full, &err), ERR_OK);
	assert_int_equal(change_check_size(full, over, &err), ERR_LIMIT);
	assert_int_equal(change_check_size(larger, over, &err), ERR_OK);
	assert_int_equal(change_check_size(over, larger, &err), ERR_LIMIT);
	json_auto_t *file = json_pack("{s:{s:O}}", "bootstrap", "dcs", over);
	AUTO(buf) lines = BUF_INIT(4096);
	validate_keys(file, "", &(struct validate_options){ 0 }, &lines);
	expect("bootstrap.dcs", buf_str(&lines),
		"262145 bytes as JSON, at most 262144 are allowed");
}

static void test_secrets(void **state)
{
	(void)state;
	static const char *const rows[][3] = {
		{ "a", "ldap ldapbindpasswd=\"s t\" x=1", "ldap ldapbindpasswd=***\" x=1" },
		{ "a", "ldap \"ldapbindpasswd=s t\" x=1", "ldap \"ldapbindpasswd=***\" x=1" },
		{ "a", "radiussecrets=s API_TOKEN=t b --password u c",
			"radiussecrets=*** API_TOKEN=*** b --password *** c" },
		{ "a", "host all all all password map=m", "host all all all password map=m" },
		{ "wale.aws_secret_access_key", "s", "***" },
		{ "parameters.ssl_passphrase_command", "echo s", "***" },
		{ "parameters.password_encryption", "md5", "md5" },
		{ "postgresql.pgpass", "/p", "/p" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) out = BUF_INIT(1024);
		json_auto_t *value = json_string(rows[i][1]);
		show_value(rows[i][0], value, &out);
		assert_string_equal(buf_str(&out), rows[i][2]);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_notes),
		cmocka_unit_test(test_sizes), cmocka_unit_test(test_out_of_memory),
		cmocka_unit_test(test_start), cmocka_unit_test(test_rules),
		cmocka_unit_test(test_dynamic_limit), cmocka_unit_test(test_secrets) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
