/* The retention of backups, and the mistakes that suspend a deletion. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/config/validate/deletion.h"
#include "common/config/sections/retention.h"
#include "common/core/str.h"
#include "common/ext/yaml.h"

#define DAY 86400

static void test_retention(void **state)
{
	static const struct {
		const char *section;
		int64_t count, span_s;
	} rows[] = { { "{}", 2, 14 * DAY }, { "retention: 30", 30, 0 }, { "retention: '3'", 3, 0 },
		{ "retention: 60d", 0, 60 * DAY }, { "retention: 8 w", 0, 56 * DAY },
		{ "retention: 36h", 0, 36 * 3600 }, { "retention: 60s", 0, 0 },
		{ "retention: 60 days", 0, 60 * DAY }, { "retention: 60 dais", 0, 0 },
		{ "retention: 6m", 0, 0 }, { "retention: 0", 0, 0 }, { "retention: -1", 0, 0 },
		{ "retention: 1.5", 0, 0 }, { "retention: off", 0, 0 }, { "retention: [9]", 0, 0 },
		{ "retention: ''", 0, 0 }, { "retention: 10000", 0, 0 },
		{ "{retention: 30, options: {repo1-retention-full-type: time}}", 0, 30 * DAY },
		{ "options: {repo1-retention-full: 9}", 9, 0 },
		{ "options: {expire-auto: false}", 0, 0 },
		{ "options: {repo1-retention-full-type: days}", 0, 0 },
		{ "options: {repo1-retention-ful: 9}", 0, 0 },
		{ "options: {repo1_retention_full: 9}", 0, 0 },
		{ "options: {repo1-retention-diff: 0}", 0, 0 } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) why = BUF_INIT(4096);
		struct err err = ERR_INIT;
		struct retention r;
		json_auto_t *section = yaml_read(rows[i].section, strlen(rows[i].section), &err);
		retention_read(section, &r, &why);
		if (section == NULL || r.count != rows[i].count || r.span_s != rows[i].span_s)
			fail_msg("%s: %d, %d s", rows[i].section, (int)r.count, (int)r.span_s);
	}
}

static void test_doubts(void **state)
{
	/* The document serves as the file and as the dynamic configuration. */
	static const struct {
		enum deletion what;
		const char *document, *why; /* NULL = no doubt */
	} rows[] = { { DELETION_BACKUPS, "backup: {repository: /r, interval: 6h}", NULL },
		{ DELETION_BACKUPS, "backup: {keep: 60d}", "backup.keep is not a setting" },
		{ DELETION_BACKUPS, "backup: {s3: {retention: 9}}", "backup.s3.retention is not" },
		{ DELETION_BACKUPS, "retention: 60d", "retention is not a setting" },
		{ DELETION_BACKUPS, "backup: {retention: 9}", "of the dynamic configuration" },
		{ DELETION_BACKUPS, "backup: {options: [a]}", "backup.options is invalid" },
		{ DELETION_SLOTS, "{slots: {a: null, b: {database: d, plugin: p}}, ttl: 30}",
			NULL },
		{ DELETION_SLOTS, "slots: {a: {database: d, plugn: p}}", "slots.a is invalid" },
		{ DELETION_SLOTS, "slots: [a]", "slots is not a map" },
		{ DELETION_SLOTS, "ignore_slots: [{name: a, type: logical}]", NULL },
		{ DELETION_SLOTS, "ignore_slots: {name: a}", "ignore_slots is invalid" },
		{ DELETION_SLOTS, "ignore_slots: [a]", "ignore_slots is invalid" },
		{ DELETION_SLOTS, "ignored_slots: []", "ignored_slots is not a setting" },
		{ DELETION_SLOTS, "postgresql: {slots: {}}", "postgresql.slots is not a setting" },
		{ DELETION_SLOTS, "member_slots_ttl: 1w", "member_slots_ttl is 1w" },
		{ DELETION_SLOTS, "member_slots_ttl: 2h", NULL },
		{ DELETION_DATA_DIR, "postgresql: {remove_data_directory_on_rewind_failure: never}",
			"is never: true or false" },
		{ DELETION_LOG_FILES, "log: {dir: /l, file_num: all}", "log.file_num is all" },
		{ DELETION_LOG_FILES, "log: {dir: /l, file_num: 9}", NULL } };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) why = BUF_INIT(4096);
		struct err err = ERR_INIT;
		json_auto_t *doc = yaml_read(rows[i].document, strlen(rows[i].document), &err);
		bool doubt = deletion_in_doubt(rows[i].what, doc, doc, &why);
		if (doc == NULL || doubt != (rows[i].why != NULL) ||
			(doubt && strstr(buf_str(&why), rows[i].why) == NULL))
			fail_msg("%s: %s", rows[i].document, buf_str(&why));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_retention),
		cmocka_unit_test(test_doubts) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
