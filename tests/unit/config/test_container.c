/* The configuration of a container: image defaults, Spilo's variables, what is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/container/container.h"
#include "common/config/load/local.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"

static char dir[64];

static int scratch_make(void **state)
{
	(void)state;
	snprintf(dir, sizeof(dir), "/tmp/test_container.XXXXXX");
	return mkdtemp(dir) == NULL;
}

static int scratch_remove(void **state)
{
	(void)state;
	DIR *d = opendir(dir);
	for (struct dirent *e = d != NULL ? readdir(d) : NULL; e != NULL; e = readdir(d))
		unlinkat(dirfd(d), e->d_name, 0);
	if (d != NULL)
		closedir(d);
	return rmdir(dir);
}

static void put(const char *name, const char *text)
{
	char path[256];
	snprintf(path, sizeof(path), "%s/%s", dir, name);
	FILE *f = fopen(path, "we");
	assert_non_null(f);
	assert_true(fputs(text, f) >= 0);
	assert_int_equal(fclose(f), 0);
}

static const struct container_host host = {
	.name = "box", .address = "10.1.2.3", .memory_mb = 1000, .shm_mb = 1024, .pg_version = "15"
};

static json_t *tree_of(char *const *env, struct buf *notes, struct err *err)
{
	json_t *tree = NULL;
	return container_tree(env, &host, &tree, notes, err) == ERR_OK ? tree : NULL;
}

/* Each variable alone: the value at a path, as YAML; NULL: nothing is there. */
static const struct {
	const char *entry, *path, *value;
} rows[] = {
	{ "X=1", "name", "box" },
	{ "X=1", "scope", NULL },
	{ "X=1", "restapi.listen", "'*:8008'" },
	{ "X=1", "restapi.connect_address", "'10.1.2.3:8008'" },
	{ "X=1", "postgresql.connect_address", "'10.1.2.3:5432'" },
	{ "X=1", "postgresql.data_dir", "/home/postgres/pgdata/pgroot/data" },
	{ "X=1", "postgresql.bin_dir", "/usr/lib/postgresql/15/bin" },
	{ "X=1", "postgresql.authentication.superuser", "{username: postgres}" },
	{ "X=1", "postgresql.authentication.replication", "{username: standby}" },
	{ "X=1", "postgresql.parameters", "{shared_buffers: 250MB}" },
	{ "X=1", "bootstrap.initdb", "[{encoding: UTF8}, {locale: en_US.UTF-8}, data-checksums]" },
	{ "X=1", "bootstrap.admin", NULL },
	{ "X=1", "etcd3", NULL },
	{ "SCOPE=010", "scope", "'010'" },
	{ "SCOPE=", "scope", NULL },
	{ "NAMESPACE=default", "namespace", NULL },
	{ "NAMESPACE=blue", "namespace", "blue" },
	{ "PGVERSION=15", "postgresql.bin_dir", "/usr/lib/postgresql/15/bin" },
	{ "PGHOME=/h", "postgresql.data_dir", "/h/pgdata/pgroot/data" },
	{ "PGROOT=/r", "postgresql.data_dir", "/r/data" },
	{ "PGDATA=/d", "postgresql.data_dir", "/d" },
	{ "PGPORT=6000", "postgresql.listen", "'*:6000'" },
	{ "PGPORT=6000", "postgresql.connect_address", "'10.1.2.3:6000'" },
	{ "APIPORT=8009", "restapi.connect_address", "'10.1.2.3:8009'" },
	{ "POD_IP=fd00::1", "restapi.connect_address", "'[fd00::1]:8008'" },
	{ "PGUSER_SUPERUSER=su", "postgresql.authentication.superuser.username", "su" },
	{ "PGPASSWORD_SUPERUSER=1e3", "postgresql.authentication.superuser.password", "'1e3'" },
	{ "PGUSER_STANDBY=r", "postgresql.authentication.replication.username", "r" },
	{ "PGPASSWORD_STANDBY=p", "postgresql.authentication.replication.password", "p" },
	{ "PGPASSWORD_ADMIN=p", "bootstrap.admin", "{username: admin, password: p}" },
	{ "INITDB_LOCALE=de_DE", "bootstrap.initdb",
		"[{encoding: UTF8}, {locale: de_DE.UTF-8}, data-checksums]" },
	{ "ETCD3_HOSTS=a:1,b:2", "etcd3", "{hosts: ['a:1', 'b:2']}" },
	{ "ETCD3_HOSTS=\"a:1\",\"b:2\"", "etcd3", "{hosts: ['a:1', 'b:2']}" },
	{ "ETCD_HOST=a:1", "etcd", "{host: 'a:1'}" },
	{ "ETCD_DISCOVERY_DOMAIN=x.org", "etcd", "{srv: x.org}" },
	/* What Kubernetes sets for a service of that name. */
	{ "ETCD_PORT=tcp://10.0.0.1:2379", "etcd", NULL },
	{ "ETCD_SERVICE_HOST=10.0.0.1", "etcd", NULL },
	{ "CONSUL_HOST=c:8500", "consul", "{host: 'c:8500'}" },
	{ "ZOOKEEPER_HOSTS='a:1','b:1'", "zookeeper", "{hosts: ['a:1', 'b:1']}" },
	{ "KUBERNETES_ROLE_LABEL=role", "kubernetes", NULL },
	{ "DCS_ENABLE_KUBERNETES_API=true", "kubernetes.labels", "{application: spilo}" },
	{ "DCS_ENABLE_KUBERNETES_API=true", "kubernetes.pod_ip", "10.1.2.3" },
	{ "CALLBACK_SCRIPT=/x", "postgresql.callbacks",
		"{on_start: /x, on_stop: /x, on_role_change: /x}" },
	{ "STANDBY_HOST=h", "bootstrap.dcs.standby_cluster", "{host: h}" },
	{ "STANDBY_PORT=5432", "bootstrap.dcs.standby_cluster", NULL },
	{ "STANDBY_PORT=tcp://10.0.0.1:5432", "bootstrap.dcs.standby_cluster", NULL },
	{ "STANDBY_PRIMARY_SLOT_NAME=s", "bootstrap.dcs.standby_cluster", NULL },
	{ "SSL_CERTIFICATE_FILE=/c", "postgresql.parameters.ssl", "'on'" },
	{ "SSL_RESTAPI_CERTIFICATE_FILE=/c", "restapi.certfile", "/c" },
	{ "CLONE_TARGET_TIME=x", "bootstrap.method", NULL },
};

static void test_rows(void **state)
{
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		AUTO(buf) notes = BUF_INIT(4096);
		char *env[] = { (char *)rows[i].entry, NULL };
		json_auto_t *tree = tree_of(env, &notes, &err);
		if (tree == NULL)
			fail_msg("%s: %s", rows[i].entry, err.text);
		json_t *got = json_path(tree, rows[i].path);
		AUTO(buf) text = BUF_INIT(4096);
		buf_addf(&text, "v: %s", rows[i].value != NULL ? rows[i].value : "null");
		json_auto_t *want = yaml_read(buf_str(&text), text.len, &err);
		assert_non_null(want);
		if (rows[i].value == NULL ? got != NULL
					  : !json_equal(got, json_object_get(want, "v")))
			fail_msg("%s: %s is %s", rows[i].entry, rows[i].path,
				json_dumps(got, JSON_ENCODE_ANY));
	}
}

static void test_together(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	AUTO(buf) notes = BUF_INIT(4096);
	char *env[] = { "ETCD3_PASSWORD=p", "ETCD3_USERNAME=u", "ETCD3_HOST=h:1", "ETCD_HOST=old:1",
		"DCS_ENABLE_KUBERNETES_API=", "KUBERNETES_SERVICE_HOST=10.0.0.1", "CRONTAB=[x]",
		NULL };
	json_auto_t *tree = tree_of(env, &notes, &err);
	assert_non_null(tree);
	assert_string_equal(json_path_str(tree, "etcd3.password"), "p");
	assert_null(json_path(tree, "etcd"));
	assert_string_equal(json_path_str(tree, "postgresql.parameters.shared_buffers"), "200MB");
	assert_non_null(strstr(buf_str(&notes), "CRONTAB is ignored"));

	char *pod[] = { "DCS_ENABLE_KUBERNETES_API=true", "KUBERNETES_LABELS={\"a\": \"b\"}",
		"KUBERNETES_USE_CONFIGMAPS=true", "KUBERNETES_SCOPE_LABEL=cluster-name",
		"KUBERNETES_PORT=tcp://10.0.0.1:443", "POD_NAMESPACE=blue", "ETCD3_HOST=h:1",
		NULL };
	json_auto_t *k = tree_of(pod, &notes, &err);
	assert_non_null(k);
	assert_int_equal(json_object_size(json_path(k, "kubernetes.labels")), 1);
	assert_string_equal(json_path_str(k, "kubernetes.scope_label"), "cluster-name");
	assert_string_equal(json_path_str(k, "namespace"), "blue");
	assert_null(json_path(k, "kubernetes.use_endpoints"));
	assert_null(json_path(k, "kubernetes.port"));
	assert_null(json_path(k, "etcd3"));
}

static void test_citus_groups_need_archives_of_their_own(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	json_auto_t *citus = json_pack("{s:{s:i,s:s}}", "citus", "group", 1, "database", "d");
	json_auto_t *plain = json_object();
	char *bucket[] = { "WAL_S3_BUCKET=b", NULL }, *none[] = { NULL };
	char *suffix[] = { "WAL_S3_BUCKET=b", "WAL_BUCKET_SCOPE_SUFFIX=-1", NULL };
	assert_int_equal(container_check_archive(bucket, plain, &err), ERR_OK);
	assert_int_equal(container_check_archive(none, citus, &err), ERR_OK);
	assert_int_equal(container_check_archive(suffix, citus, &err), ERR_OK);
	assert_int_equal(container_check_archive(bucket, citus, &err), ERR_INVAL);
	assert_non_null(strstr(err.text, "WAL_BUCKET_SCOPE_SUFFIX"));
}

static void test_replication_needs_tls_under_the_operator(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	AUTO(buf) notes = BUF_INIT(4096);
	char *env[] = { "HUMAN_ROLE=people", NULL };
	json_auto_t *tree = tree_of(env, &notes, &err);
	AUTO_FREE char *hba = json_compact(json_path(tree, "postgresql.pg_hba"));
	assert_non_null(strstr(hba, "hostnossl replication all all reject\",\"host replication"));
}

/* One line names the variable, and never shows what may be a password. */
static void test_wrong(void **state)
{
	(void)state;
	static const struct {
		const char *entry, *says;
	} wrong[] = {
		{ "PGPORT=abc", "PGPORT=abc: a port from 1 to 65535 is allowed" },
		{ "APIPORT=0", "APIPORT=0: a port" },
		{ "PGVERSION=9.6", "PGVERSION=9.6: this image has PostgreSQL 15" },
		{ "PGPASSWORD_STANBY=hidden", "PGPASSWORD_STANBY is not known" },
		{ "PGUSER_ADMIN=standby", "PGUSER_ADMIN=standby is a role that the agent uses" },
		{ "CLONE_METHOD=copy", "CLONE_METHOD=copy: " },
		{ "STANDBY_WALG_S3_PREFIX=s3://hidden", "STANDBY_WALG_S3_PREFIX is set, but" },
		{ "CLONE_METHOD=CLONE_WITH_BASEBACKUP", "CLONE_HOST is not set" },
		{ "CLONE_METHOD=CLONE_WITH_WALG", "needs the location of the backup" },
		{ "WALG_S3_PREFIX=s3://hidden", "WALG_S3_PREFIX is set, but this image has no" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(wrong); i++) {
		struct err err = ERR_INIT;
		AUTO(buf) notes = BUF_INIT(4096);
		char *env[] = { (char *)wrong[i].entry, "PGPASSWORD_ADMIN=hidden", NULL };
		assert_null(tree_of(env, &notes, &err));
		if (strstr(err.text, wrong[i].says) == NULL || strchr(err.text, '\n') != NULL ||
			strstr(err.text, "hidden") != NULL)
			fail_msg("%s: %s", wrong[i].entry, err.text);
	}
}

static void test_backup(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	AUTO(buf) notes = BUF_INIT(4096);
	char path[512], *saved = strdup(getenv("PATH"));
	put("wal-g", "#!/bin/sh\n");
	assert_true(str_format(path, sizeof(path), "%s/wal-g", dir));
	assert_int_equal(chmod(path, 0755), 0);
	assert_int_equal(setenv("PATH", dir, 1), 0);
	char *env[] = { "WAL_S3_BUCKET=b", "AWS_SECRET_ACCESS_KEY=hidden",
		"CLONE_METHOD=CLONE_WITH_WALE", "CLONE_WALG_S3_PREFIX=s3://b/c",
		"CLONE_AWS_SECRET_ACCESS_KEY=hidden", "CLONE_TARGET_TIME=2031-01-01 03:00:00+01:00",
		NULL };
	json_auto_t *tree = tree_of(env, &notes, &err);
	char *bucket[] = { "CLONE_METHOD=CLONE_WITH_WALG", "CLONE_WAL_S3_BUCKET=b", NULL };
	struct err unnamed = ERR_INIT;
	assert_null(tree_of(bucket, &notes, &unnamed));
	assert_non_null(strstr(unnamed.text, "CLONE_SCOPE"));
	assert_int_equal(setenv("PATH", saved, 1), 0);
	free(saved);
	if (tree == NULL)
		fail_msg("%s", err.text);
	AUTO_FREE char *text = json_dumps(tree, 0);
	assert_null(strstr(text, "hidden"));
	assert_string_equal(json_path_str(tree, "postgresql.parameters.archive_mode"), "on");
	assert_string_equal(json_path_str(tree, "postgresql.parameters.archive_command"),
		"/usr/local/lib/pgregent/backup push \"%p\" wal-g");
	assert_non_null(json_path_str(tree, "postgresql.recovery_conf.restore_command"));
	assert_string_equal(json_path_str(tree, "bootstrap.method"), "clone");
	assert_string_equal(
		json_path_str(tree, "bootstrap.clone.recovery_conf.recovery_target_time"),
		"2031-01-01 03:00:00+01:00");
}

static void test_stored_archive_settings(void **state)
{
	(void)state;
	static const struct {
		const char *stored, *merged, *name, *value;
	} cases[] = {
		{ "{}", "{\"archive_command\": \"" CONTAINER_BACKUP_SCRIPT " push\"}",
			"archive_timeout", "1800s" },
		{ "{}",
			"{\"archive_command\": \"" CONTAINER_BACKUP_SCRIPT
			" push\", \"archive_timeout\": \"60s\"}",
			"archive_timeout", "60s" },
		{ "{\"archive_mode\": \"always\"}",
			"{\"archive_command\": \"" CONTAINER_BACKUP_SCRIPT
			" push\", \"archive_mode\": \"on\"}",
			"archive_mode", "always" },
		{ "{\"archive_mode\": \"always\", \"wal_level\": \"hot_standby\", "
		  "\"archive_timeout\": \"1800s\"}",
			"{\"archive_mode\": \"always\"}", "archive_command", "/bin/true" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(cases); i++) {
		AUTO(buf) notes = BUF_INIT(4096);
		json_auto_t *dynamic = json_pack("{s:{s:o}}", "postgresql", "parameters",
			json_loads(cases[i].stored, 0, NULL));
		json_auto_t *pg =
			json_pack("{s:o}", "parameters", json_loads(cases[i].merged, 0, NULL));
		container_amend((char *[]){ NULL }, dynamic, pg, &notes);
		assert_string_equal(json_path_str(json_object_get(pg, "parameters"), cases[i].name),
			cases[i].value);
	}
}

/* What Kubernetes adds to a directory at each mount, PostgreSQL does not take. */
static void test_data_dir_mode(void **state)
{
	(void)state;
	static const mode_t rows_of_mode[][2] = { { 0700, 0700 }, { 0750, 0750 }, { 02700, 02700 },
		{ 02770, 02750 }, { 0777, 0750 } };
	char path[128];
	struct stat st;
	struct err err = ERR_INIT;
	for (unsigned i = 0; i < ARRAY_LEN(rows_of_mode); i++) {
		assert_int_equal(chmod(dir, rows_of_mode[i][0]), 0);
		assert_int_equal(container_check_data_dir(dir, &err), ERR_OK);
		assert_int_equal(stat(dir, &st), 0);
		assert_int_equal(st.st_mode & 07777, rows_of_mode[i][1]);
	}
	/* One that is still to be made: its place stays as it is. */
	assert_int_equal(chmod(dir, 02770), 0);
	assert_true(str_format(path, sizeof(path), "%s/root/data", dir));
	assert_int_equal(container_check_data_dir(path, &err), ERR_OK);
	assert_int_equal(stat(dir, &st), 0);
	assert_int_equal(st.st_mode & 07777, 02770);
}

static void test_hosts(void **state)
{
	(void)state;
	static const char text[] =
		"127.0.0.1\tlocalhost\n# 1.1.1.1 box\n10.0.0.9 boxes box.x # box\n"
		"172.17.0.2\tfull.box box\n172.18.0.2 box\n";
	char out[64];
	assert_true(container_hosts_find(text, "box", out, sizeof(out)));
	assert_string_equal(out, "172.17.0.2");
	assert_false(container_hosts_find(text, "other", out, sizeof(out)));
	assert_false(container_hosts_find("", "box", out, sizeof(out)));
	assert_true(container_hosts_find("::1 a", "a", out, sizeof(out)));
}

/* Order: image and Spilo's variables, file, PATRONI_*, SPILO_CONFIGURATION. */
static void test_layers(void **state)
{
	(void)state;
	static const char *const env[][2] = { { "PGREGENT_CONTAINER", "1" }, { "SCOPE", "base" },
		{ "PGPORT", "6000" }, { "PGPASSWORD_SUPERUSER", "a" },
		{ "PATRONI_NAMESPACE", "patroni" }, { "PATRONI_RESTAPI_LISTEN", "patroni:1" },
		{ "SPILO_CONFIGURATION", "{restapi: {listen: 'spilo:1'}, postgresql: {listen: "
					 "null, parameters: {a.b: 1}}}" } };
	struct local_config c;
	struct err err = ERR_INIT;
	put("a.yml", "scope: file\nnamespace: file\netcd3: {host: h}\n");
	for (unsigned i = 1; i < ARRAY_LEN(env); i++)
		assert_int_equal(setenv(env[i][0], env[i][1], 1), 0);
	/* Somebody's variables, and nobody asked for a container. */
	assert_int_equal(local_load(&c, dir, &err), ERR_OK);
	assert_string_equal(json_path_str(c.tree, "scope"), "file");
	assert_null(json_path(c.tree, "postgresql"));
	local_done(&c);

	assert_int_equal(setenv(env[0][0], env[0][1], 1), 0);
	assert_int_equal(local_load(&c, dir, &err), ERR_OK);
	assert_string_equal(json_path_str(c.tree, "scope"), "file");
	assert_string_equal(json_path_str(c.tree, "namespace"), "patroni");
	assert_string_equal(json_path_str(c.tree, "restapi.listen"), "spilo:1");
	assert_string_equal(json_path_str(c.tree, "postgresql.listen"), "*:6000");
	assert_int_equal(json_integer_value(json_object_get(
				 json_path(c.tree, "postgresql.parameters"), "a.b")),
		1);
	assert_int_equal(local_check(&c, &err), ERR_INVAL);
	assert_string_equal(err.text, "PGPASSWORD_STANDBY is not set");
	local_done(&c);

	assert_int_equal(setenv("SPILO_CONFIGURATION", "[hidden", 1), 0);
	assert_int_not_equal(local_load(&c, NULL, &err), ERR_OK);
	assert_non_null(strstr(err.text, "SPILO_CONFIGURATION"));
	local_done(&c);
	for (unsigned i = 0; i < ARRAY_LEN(env); i++)
		unsetenv(env[i][0]);
}

/* What a container adds to section raft: a vote, and a place on the volume. */
static void test_raft(void **state)
{
	(void)state;
	static const struct {
		const char *given, *want;
	} raft[] = {
		{ "raft: {partner_addrs: ['b:1']}",
			"{partner_addrs: ['b:1'], self_addr: 'box:2222', data_dir: /v/root/raft}" },
		{ "raft: {self_addr: '', data_dir: /d}", "{self_addr: '', data_dir: /d}" },
		{ "raft: {self_addr: 'a:1'}", "{self_addr: 'a:1', data_dir: /v/root/raft}" },
		{ "etcd3: {host: h}", "null" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(raft); i++) {
		struct err err = ERR_INIT;
		AUTO(buf) text = BUF_INIT(4096);
		buf_addf(&text, "%s\npostgresql: {data_dir: /v/root/data/}\nwant: %s\n",
			raft[i].given, raft[i].want);
		json_auto_t *tree = yaml_read(buf_str(&text), text.len, &err);
		json_auto_t *base = json_pack("{s:s}", "name", "box");
		assert_non_null(tree);
		container_fill_raft(tree, base);
		json_t *got = json_object_get(tree, "raft"), *want = json_object_get(tree, "want");
		if (got == NULL ? !json_is_null(want) : !json_equal(got, want))
			fail_msg("%s: %s", raft[i].given, json_dumps(got, JSON_ENCODE_ANY));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_rows),
		cmocka_unit_test(test_together),
		cmocka_unit_test(test_wrong),
		cmocka_unit_test(test_citus_groups_need_archives_of_their_own),
		cmocka_unit_test(test_replication_needs_tls_under_the_operator),
		cmocka_unit_test_setup_teardown(test_backup, scratch_make, scratch_remove),
		cmocka_unit_test(test_stored_archive_settings),
		cmocka_unit_test_setup_teardown(test_data_dir_mode, scratch_make, scratch_remove),
		cmocka_unit_test(test_hosts),
		cmocka_unit_test(test_raft),
		cmocka_unit_test_setup_teardown(test_layers, scratch_make, scratch_remove),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
