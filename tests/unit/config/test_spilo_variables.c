/* Each variable of Spilo's ENVIRONMENT.rst has an effect, or is named at the start. Those that only
 * docker/backup and WAL-G read are in tests/integration/ctl/test_backup_script.py. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "common/config/container/container.h"
#include "common/core/str.h"
#include "common/ext/json.h"

static const struct container_host host = {
	.name = "box", .address = "10.1.2.3", .shm_mb = 1024, .pg_version = "15"
};

/* Entries are separated by blanks. A name alone has the value 6000. The variable `beside` is set
 * with and without the entry. */
static const struct {
	enum { CHANGES_SETTINGS, IS_NAMED } what;
	const char *beside, *entries;
} rows[] = {
	{ CHANGES_SETTINGS, "X=1",
		"ETCD_HOST ETCD_HOSTS ETCD_DISCOVERY_DOMAIN ETCD_URL ETCD_PROXY PGHOME APIPORT "
		"PGROOT "
		"PGDATA PGUSER_STANDBY PGPASSWORD_STANDBY STANDBY_HOST PGPASSWORD_ADMIN "
		"PGUSER_SUPERUSER PGPASSWORD_SUPERUSER PGPORT SCOPE SSL_CA_FILE SSL_CRL_FILE "
		"SSL_CERTIFICATE_FILE SSL_PRIVATE_KEY_FILE SSL_CA SSL_CRL SSL_CERTIFICATE "
		"SSL_PRIVATE_KEY SSL_RESTAPI_CA_FILE SSL_RESTAPI_CERTIFICATE_FILE "
		"SSL_RESTAPI_PRIVATE_KEY_FILE SSL_RESTAPI_CA SSL_RESTAPI_CERTIFICATE "
		"SSL_RESTAPI_PRIVATE_KEY RESTAPI_CONNECT_ADDRESS PG_CONNECT_ADDRESS "
		"CALLBACK_SCRIPT "
		"DCS_ENABLE_KUBERNETES_API INITDB_LOCALE HUMAN_ROLE ALLOW_NOSSL=false" },
	{ CHANGES_SETTINGS, "ETCD_HOST=h", "ETCD_CACERT ETCD_CERT ETCD_KEY" },
	{ CHANGES_SETTINGS, "STANDBY_HOST=h",
		"STANDBY_PORT STANDBY_PRIMARY_SLOT_NAME STANDBY_WALE_S3_PREFIX" },
	{ CHANGES_SETTINGS, "PGPASSWORD_ADMIN=p", "PGUSER_ADMIN" },
	{ CHANGES_SETTINGS, "HUMAN_ROLE=people", "ALLOW_NOSSL=true" },
	{ CHANGES_SETTINGS, "DCS_ENABLE_KUBERNETES_API=true",
		"KUBERNETES_USE_CONFIGMAPS KUBERNETES_ROLE_LABEL KUBERNETES_LEADER_LABEL_VALUE "
		"KUBERNETES_STANDBY_LEADER_LABEL_VALUE KUBERNETES_SCOPE_LABEL "
		"KUBERNETES_LABELS={\"a\":\"b\"} KUBERNETES_BOOTSTRAP_LABELS={\"a\":\"b\"}" },
	{ IS_NAMED, "X=1",
		"CRONTAB USE_ADMIN SSL_TEST_RELOAD WALE_BACKUP_THRESHOLD_MEGABYTES "
		"WALE_BACKUP_THRESHOLD_PERCENTAGE WALE_ENV_DIR WAL_SWIFT_BUCKET WALE_SWIFT_PREFIX "
		"SWIFT_AUTHURL SWIFT_TENANT SWIFT_TENANT_ID SWIFT_USER SWIFT_USER_ID "
		"SWIFT_PASSWORD "
		"SWIFT_AUTH_VERSION SWIFT_ENDPOINT_TYPE SWIFT_REGION SWIFT_DOMAIN_NAME "
		"SWIFT_DOMAIN_ID SWIFT_USER_DOMAIN_NAME SWIFT_USER_DOMAIN_ID SWIFT_PROJECT_NAME "
		"SWIFT_PROJECT_ID SWIFT_PROJECT_DOMAIN_NAME SWIFT_PROJECT_DOMAIN_ID LOG_S3_BUCKET "
		"LOG_S3_TAGS LOG_SHIP_HOURLY LOG_SHIP_SCHEDULE LOG_ENV_DIR LOG_TMPDIR "
		"LOG_S3_ENDPOINT "
		"LOG_BUCKET_SCOPE_PREFIX LOG_BUCKET_SCOPE_SUFFIX LOG_GROUP_BY_DATE PAM_OAUTH2 "
		"USE_OLD_LOCALES=true USE_WALG_BACKUP=false USE_WALG_RESTORE=false "
		"WALG_BACKUP_FROM_REPLICA=true KUBERNETES_ROLE_LABEL PGVERSION "
		"STANDBY_WALE_SWIFT_PREFIX" },
	/* Without an archive, and with a value that is not allowed. */
	{ IS_NAMED, "X=1", "BACKUP_SCHEDULE BACKUP_NUM_TO_RETAIN WAL_RESTORE_TIMEOUT=soon" },
	{ IS_NAMED, "WAL_S3_BUCKET=b", "BACKUP_SCHEDULE=nightly BACKUP_NUM_TO_RETAIN=-1" },
};

/* The settings, or NULL. said has the warnings and the error. */
static json_t *load(const char *beside, const char *entry, struct buf *said)
{
	struct err err = ERR_INIT;
	char *env[] = { (char *)beside, (char *)entry, NULL };
	json_t *tree = NULL;
	if (container_tree(env, &host, &tree, said, &err) != ERR_OK)
		buf_adds(said, err.text);
	return tree;
}

static void check(unsigned row, const char *word, int len)
{
	AUTO(buf) said = BUF_INIT(4096);
	char entry[128], name[128];
	snprintf(name, sizeof(name), "%.*s", (int)strcspn(word, "= "), word);
	snprintf(entry, sizeof(entry), "%.*s%s", len, word,
		word[strlen(name)] == '=' ? "" : "=6000");
	json_auto_t *without = load(rows[row].beside, NULL, &said);
	buf_reset(&said);
	json_auto_t *with = load(rows[row].beside, entry, &said);
	bool named = strstr(buf_str(&said), name) != NULL;
	if (rows[row].what == IS_NAMED ? !named
				       : named || with == NULL || json_equal(with, without))
		fail_msg("%s: %s", entry, buf_str(&said));
}

static void test_each_variable(void **state)
{
	(void)state;
	for (unsigned row = 0; row < ARRAY_LEN(rows); row++) {
		for (const char *word = rows[row].entries; *word != '\0';) {
			size_t len = strcspn(word, " ");
			check(row, word, (int)len);
			word += len + (word[len] == ' ');
		}
	}
}

static void test_old_locales_end_the_start(void **state)
{
	(void)state;
	AUTO(buf) said = BUF_INIT(4096);
	json_auto_t *tree = load("USE_OLD_LOCALES=false", NULL, &said);
	assert_non_null(tree);
	assert_int_equal(said.len, 0);
	assert_null(load("USE_OLD_LOCALES=true", NULL, &said));
	assert_non_null(strstr(buf_str(&said), "REINDEX"));
}

static void test_when_backups_are_scheduled(void **state)
{
	(void)state;
	static const struct {
		char *env[4];
		int hour; /* -1: never */
	} cases[] = {
		{ { "PGREGENT_CONTAINER=1", "WAL_S3_BUCKET=b" }, 1 },
		{ { "PGREGENT_CONTAINER=1", "WALE_S3_PREFIX=b" }, 1 },
		{ { "PGREGENT_CONTAINER=1", "WAL_GS_BUCKET=b" }, 1 },
		{ { "PGREGENT_CONTAINER=1", "WALE_GS_PREFIX=b" }, 1 },
		{ { "PGREGENT_CONTAINER=1", "WALG_SSH_PREFIX=b" }, 1 },
		{ { "PGREGENT_CONTAINER=1", "WALG_AZ_PREFIX=b", "BACKUP_SCHEDULE=00 04 * * *" },
			4 },
		{ { "PGREGENT_CONTAINER=1", "WAL_S3_BUCKET=b", "BACKUP_SCHEDULE=off" }, -1 },
		{ { "PGREGENT_CONTAINER=1", "WAL_S3_BUCKET=b", "PGBACKREST_STANZA=s" }, -1 },
		{ { "PGREGENT_CONTAINER=1" }, -1 },
		{ { "WAL_S3_BUCKET=b" }, -1 },
	};
	for (unsigned i = 0; i < ARRAY_LEN(cases); i++) {
		struct cron c;
		bool on = container_schedule(cases[i].env, &c);
		assert_int_equal(on ? cron_previous(&c, 86399) / 3600 : -1, cases[i].hour);
	}
}

static void test_cron(void **state)
{
	(void)state;
	enum { H = 3600, D = 24 * H, NOW = 1924992000 + 10 * H + 17 * 60 + 5 };
	/* NOW is Wednesday, 1 January 2031, 10:17:05. The times count from that day's midnight. */
	static const struct {
		const char *text;
		int at;
	} good[] = { { "* * * * *", 10 * H + 17 * 60 }, { "00 01 * * *", H },
		{ "18 10 * * *", -D + 10 * H + 18 * 60 }, { "*/15 */4 * * *", 8 * H + 45 * 60 },
		{ "0 1,9-20/3 * * *", 9 * H }, { "0 0 * * 7", -3 * D }, { "@weekly", -3 * D },
		{ "0 0 * dec MON-tue", -D }, { "0 0 31 * fri", -D }, { "0 0 15 * fri", -5 * D },
		{ "0 0 29 2 *", -1037 * D } };
	static const char *const bad[] = { "", "* * * *", "* * * * * *", "60 * * * *", "* 24 * * *",
		"* * 0 * *", "* * * 13 *", "* * * * 8", "*/0 * * * *", "5-1 * * * *", "1, * * * *",
		"1/5 * * * *", "0 0 30 2 *", "*****", "99999999999 * * * *", "@reboot" };
	struct cron c;
	for (unsigned i = 0; i < ARRAY_LEN(good); i++) {
		if (!cron_parse(good[i].text, &c) ||
			cron_previous(&c, NOW) != NOW - NOW % D + good[i].at)
			fail_msg("%s", good[i].text);
	}
	for (unsigned i = 0; i < ARRAY_LEN(bad); i++) {
		if (cron_parse(bad[i], &c))
			fail_msg("%s is accepted", bad[i]);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_variable),
		cmocka_unit_test(test_old_locales_end_the_start),
		cmocka_unit_test(test_when_backups_are_scheduled),
		cmocka_unit_test(test_cron),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
