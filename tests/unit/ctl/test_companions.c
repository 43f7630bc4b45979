/* Patroni's companion programs: addresses, wal-e's list of backups and what is weighed, EC2's
 * answers, files of credentials, the pauses between attempts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "ctl/companions/aws.h"
#include "ctl/companions/wale_list.h"
#include "ctl/companions/web.h"

static void test_join(void **state)
{
	(void)state;
	static const char *const rows[][2] = { { "http://h:7480", "http://h:7480/status" },
		{ "http://h:7480/", "http://h:7480/status" },
		{ "https://h/api", "https://h/status" },
		{ "https://h/api/", "https://h/api/status" },
		{ "https://h/a/b?c=/d/", "https://h/a/status" },
		{ "https://me:p@ss@h/", "https://h/status" },
		{ "https://h?x=a@b", "https://h/status" },
		{ "https://[::1]:1/", "https://[::1]:1/status" }, { "h:7480", NULL },
		{ "ftp://h/", NULL }, { "http://", NULL }, { "http:///x", NULL },
		{ "http://me@/", NULL } };
	char url[64];
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		bool ok = web_join(rows[i][0], "status", url, sizeof(url));
		assert_int_equal(ok, rows[i][1] != NULL);
		if (ok)
			assert_string_equal(url, rows[i][1]);
	}
	assert_false(web_join("http://h", "status", url, 8));
	AUTO(buf) out = BUF_INIT(100);
	buf_add_percent_encoded(&out, "a-b_c.~9/&= \xc3\xa9", "");
	assert_string_equal(buf_str(&out), "a-b_c.~9%2F%26%3D%20%C3%A9");
}

#define TITLES                                                                                     \
	"name\texpanded_size_bytes\twal_segment_backup_start\twal_segment_offset_backup_start"

static void test_wale_list(void **state)
{
	(void)state;
	struct wale_backup b;
	struct err err = ERR_INIT;
	assert_int_equal(wale_read_list(TITLES "\r\n\nb\t167772160\t00000001000000020000007F\t"
					       "00000040\n",
				 &b, &err),
		ERR_OK);
	assert_int_equal(b.size, 167772160);
	assert_true(b.start_lsn == 0x27F000028);
	static const struct {
		const char *text;
		enum err_code code;
	} rows[] = { { "", ERR_NOTFOUND }, { TITLES "\n", ERR_NOTFOUND },
		{ TITLES "\nb\nb\n", ERR_NOTFOUND }, { "name\nb\n", ERR_PROTO },
		{ TITLES "\nb\n", ERR_PARSE }, { TITLES "\nb\t1\t\t\n", ERR_PARSE },
		{ TITLES "\nb\t-1\t00000001000000020000007F\t0\n", ERR_PARSE },
		{ TITLES "\nb\t1\t0000000100000002000000\t0\n", ERR_PARSE },
		{ TITLES "\nb\t1\t000000010000000200000100\t0\n", ERR_PARSE },
		{ TITLES "\nb\t1\t00000001000000020000007F\t16777216\n", ERR_PARSE } };
	for (size_t i = 0; i < ARRAY_LEN(rows); i++)
		assert_int_equal(wale_read_list(rows[i].text, &b, &err), rows[i].code);
	assert_int_equal(b.size, 167772160);
}

static void test_weigh(void **state)
{
	(void)state;
	struct wale_weight w;
	char text[32];
	wale_weigh(&w, 1000, 299, 1, 30);
	assert_true(w.size_ok && w.percent_ok && w.percent_bytes == 300);
	wale_weigh(&w, 1000, 300, 1, 30);
	assert_true(w.size_ok && !w.percent_ok);
	wale_weigh(&w, INT64_MAX, 1048576, 1, INT32_MAX);
	assert_true(!w.size_ok && w.percent_ok);
	wale_weigh(&w, 0, 0, 0, 0);
	assert_true(!w.size_ok && !w.percent_ok);
	wale_size_text(1000, text);
	assert_string_equal(text, "1000 Bytes");
	wale_size_text(8257332324597, text);
	assert_string_equal(text, "7.5 TiB");
	wale_size_text(INT64_MAX, text);
	assert_string_equal(text, "8.0 EiB");
}

static void test_aws_retry(void **state)
{
	(void)state;
	struct aws_retry r = { 100, 300000 };
	int64_t now_ms = 0, wait_ms;
	int count = 0;
	assert_int_equal(aws_retry_ms(&r, 0, 7), 107);
	assert_int_equal(r.delay_ms, 200);
	while ((wait_ms = aws_retry_ms(&r, now_ms, 0)) >= 0) {
		assert_true(wait_ms <= 30000);
		now_ms += wait_ms;
		count++;
	}
	assert_true(now_ms < 300000 && now_ms >= 270000 && count < 30);
}

static void test_aws_answers(void **state)
{
	(void)state;
	char word[16];
	AUTO(buf) form = BUF_INIT(10000);
	assert_int_equal(aws_add_volumes(&form, "<html>"), -1);
	assert_int_equal(aws_add_volumes(&form, "<DescribeVolumesResponse/>"), 0);
	assert_int_equal(
		aws_add_volumes(&form, "<DescribeVolumesResponse x=''><volumeId>vol-1</volumeId>"
				       "<volumeId>vol-1</volumeId><volumeId>v&2</volumeId>"
				       "<volumeId>vol-1</volumeId><volumeId>cut"),
		3);
	assert_string_equal(
		buf_str(&form), "&ResourceId.1=vol-1&ResourceId.2=v%262&ResourceId.3=cut");
	assert_true(aws_xml_word("<Error><Code>Throttled</Code>", "Code", word, sizeof(word)));
	assert_string_equal(word, "Throttled");
	assert_false(aws_xml_word("<Code>two words</Code>", "Code", word, sizeof(word)));
	assert_false(aws_xml_word("<Code>0123456789abcdef</Code>", "Code", word, sizeof(word)));
	assert_false(aws_xml_word("<Code></Code>", "Code", word, sizeof(word)));
	assert_true(aws_is_word("a+/=") && !aws_is_word("") && !aws_is_word("a\r\nX: y"));
}

static void test_ini(void **state)
{
	(void)state;
	static const char text[] = "key = no\n[default]\n key=a=b \r\n# key = c\n[two]\nkeys = x\n"
				   "key =\n[ three]\n=\nkey = last";
	char value[16];
	assert_true(aws_ini_value(text, "default", "key", value, sizeof(value)));
	assert_string_equal(value, "a=b");
	assert_true(aws_ini_value(text, "two", "key", value, sizeof(value)));
	assert_string_equal(value, "");
	assert_true(aws_ini_value(text, " three", "key", value, sizeof(value)));
	assert_string_equal(value, "last");
	assert_false(aws_ini_value(text, "four", "key", value, sizeof(value)));
	assert_false(aws_ini_value(text, "default", "keys", value, sizeof(value)));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_join),
		cmocka_unit_test(test_wale_list), cmocka_unit_test(test_weigh),
		cmocka_unit_test(test_aws_retry), cmocka_unit_test(test_aws_answers),
		cmocka_unit_test(test_ini) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
