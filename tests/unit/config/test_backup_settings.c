/* The section backup, and the target of a restore as it is typed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#include "common/config/sections/backup.h"
#include "common/core/str.h"
#include "ctl/commands/restore/target.h"

#define S3 "'repository':'s3://b/p/','s3':{'access_key':'k','secret_key':'hidden','endpoint':"

/* expected: a part of the error, or of pgbackrest.conf. */
static const struct {
	const char *section, *expected;
} sections[] = {
	{ "'repository':'/r/'", "repo1-path=/r\n" },
	{ "'repository':'/r','options':{'process-max':8,'repo1-bundle':true}", "process-max=8\n" },
	{ S3 "'https://h:9000'}", "repo1-s3-endpoint=h\nrepo1-storage-port=9000\n" },
	{ S3 "'http://h'}", "backup.s3.endpoint \"http://h\": HOST or HOST:PORT" },
	{ "'repository':'s3://b','s3':{'endpoint':'h'}", "are not both defined" },
	{ "'repository':'r'", "backup.repository \"r\": an absolute path" },
	{ "'retention':2", "backup.repository is not defined" },
	{ "'repository':'/r','cipher_pass':'hidden\\n[x]'", "has a control character" },
	{ "'repository':'/r','options':{'pg1-path':'/x'}", "\"pg1-path\" is not allowed" },
	{ "'repository':'/r','stanza':'a b'", "backup.stanza \"a b\"" },
	{ "'repository':'/r','interval':'daily'", "backup.interval \"daily\": 0 to" },
	{ "'repository':'/r','start_time':'24:00'", "HH:MM" },
	{ "'repository':'/r','bootstrap_from':{'repository':'/r/'}",
		"the new cluster would archive" },
	{ "'repository':'/r','bootstrap_from':{'stanza':'o','to':'2031-01-01 03:00'}",
		"a time with its zone" },
};

static void test_sections(void **state)
{
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(sections); i++) {
		AUTO(buf) text = BUF_INIT(4096);
		struct backup_settings set;
		struct err err = ERR_INIT;
		buf_addf(&text, "{'scope':'shop','bootstrap':{},'backup':{%s}}",
			sections[i].section);
		for (char *c = text.data; (c = strchr(c, '\'')) != NULL;)
			*c = '"';
		json_auto_t *tree = json_loads(text.data, 0, NULL);
		buf_reset(&text);
		if (backup_settings_read(tree, &set, &err) == ERR_OK)
			backup_write_conf(&set.own, "/data", "/run", &text);
		else
			buf_adds(&text, err.text);
		backup_settings_done(&set);
		if (strstr(buf_str(&text), sections[i].expected) == NULL ||
			strstr(err.text, "hidden") != NULL)
			fail_msg("%s: %s", sections[i].section, buf_str(&text));
	}
}

static void test_targets(void **state)
{
	static const struct {
		const char *typed, *read; /* NULL = refused */
		bool assumed;
	} rows[] = { { "Latest", "latest", false }, { "0/3000148", "0/3000148", false },
		{ "2031-01-02 14:30", "2031-01-02T14:30:00+01:00", true },
		{ "2031-07-02 14:30", "2031-07-02T14:30:00+02:00", true },
		{ "2031-01-02 14:30:01.25+03", "2031-01-02T14:30:01.25+03:00", false },
		{ "2031-01-02 14:30:00 UTC", "2031-01-02T14:30:00+00:00", false },
		{ "2031-01-02 14:30:00 CET", "2031-01-02T14:30:00+01:00", false },
		{ "2030-10-27 02:30 CET", "2030-10-27T02:30:00+01:00", false },
		{ "2030-10-27 02:30 CEST", "2030-10-27T02:30:00+02:00", false },
		{ "9:05 CET", "2031-01-01T09:05:00+01:00", false },
		{ "2031-07-02 14:30 CET", NULL, false },
		{ "yesterday 9:05", "2030-12-31T09:05:00+01:00", true },
		{ "90 min ago", "2031-01-01T10:30:00.000000+00:00", false },
		{ "2h ago", "2031-01-01T10:00:00.000000+00:00", false },
		{ "1h 30min ago", "2031-01-01T10:30:00.000000+00:00", false },
		{ "in 2 hours", "2031-01-01T14:00:00.000000+00:00", false },
		{ "2030-10-27 02:30", "2030-10-27T02:30:00+01:00", true },
		{ "tomorrow 03:00", "2031-01-02T03:00:00+01:00", true },
		{ "2:30 PM", "2031-01-01T14:30:00+01:00", true },
		{ "yesterday 12:05am", "2030-12-31T00:05:00+01:00", true },
		{ "today 3 pm", "2031-01-01T15:00:00+01:00", true },
		{ "2031-07-02 14:30 Asia/Tokyo", "2031-07-02T14:30:00+09:00", false },
		{ "2031-07-02 14:30 +0530", "2031-07-02T14:30:00+05:30", false },
		{ "Wed Jan  1 09:05:07 CET 2031", "2031-01-01T09:05:07+01:00", false },
		{ "Wed 01 Jan 2031 09:05:07 PM UTC", "2031-01-01T21:05:07+00:00", false },
		{ "Wed, 01 Jan 2031 09:05:07 -0800", "2031-01-01T09:05:07-08:00", false },
		{ "Wed 2031-01-01 09:05:07 CET", "2031-01-01T09:05:07+01:00", false },
		{ "Dec 31 23:59:01", "2030-12-31T23:59:01+01:00", true },
		{ "Thu Jan 1 09:05:07 CET 2031", NULL, false }, { "monday 09:00", NULL, false },
		{ "14:30 PM", NULL, false }, { "14:30 Europe/Nowhere", NULL, false },
		{ "14:30 15:30", NULL, false }, { "Feb 30 10:00", NULL, false },
		{ "yesterday", NULL, false }, { "2 months ago", NULL, false },
		{ "2031-01-02 14:30:00 IST", NULL, false },
		{ "20310101-000003F", "20310101-000003F", false },
		{ "20310101-000003F_20310102-000003I", "20310101-000003F_20310102-000003I", false },
		{ "20310101-000003D", NULL, false }, { "20310101-000003F_", NULL, false },
		{ "now", NULL, false }, { "0/0", NULL, false }, { "", NULL, false } };
	const int64_t now_us = INT64_C(1925035200) * 1000000; /* 2031-01-01 12:00 UTC */
	(void)state;
	setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
	tzset();
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		char out[48] = "";
		struct when when;
		bool ok = restore_read_target(rows[i].typed, now_us, out, sizeof(out), &when);
		if (!str_eq(ok ? out : NULL, rows[i].read) ||
			(ok && when.zone_assumed != rows[i].assumed) ||
			when.occurs_twice != str_eq(rows[i].typed, "2030-10-27 02:30"))
			fail_msg("%s: %s", rows[i].typed, out);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_sections),
		cmocka_unit_test(test_targets) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
