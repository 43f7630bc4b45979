/* worker/programs/files/wal_scan on WAL that the test writes. The format itself is checked against
 * a real server in tests/integration/replication/test_sync_in_effect.py. */
#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "common/core/str.h"
#include "tests/unit/lib/scratch.h"
#include "worker/programs/files/crc32c.h"
#include "worker/programs/files/wal_scan.h"

#define PAGE	 8192u
#define SEGMENT	 (1024u * 1024)
#define SEGMENTS 12u
#define FIRST	 SEGMENT /* LSN of the first segment */

static struct fs fs;
static unsigned char *wal; /* indexed by LSN */
static uint64_t insert, previous;

static void put32(uint64_t lsn, uint32_t value)
{
	memcpy(wal + lsn, &value, sizeof(value));
}

static void begin_page(uint32_t continued)
{
	put32(insert, 0xd110 | (continued != 0) << 16);
	memcpy(wal + insert + 8, &insert, sizeof(insert));
	put32(insert + 16, continued);
	if (insert % SEGMENT == 0) {
		put32(insert + 32, SEGMENT);
		put32(insert + 36, PAGE);
	}
	insert += insert % SEGMENT == 0 ? 40 : 24;
}

/* Returns the end of the record. */
static uint64_t add_record(uint32_t total, uint8_t info)
{
	unsigned char *record = calloc(1, total);
	assert_non_null(record);
	memset(record + 24, 'x', total - 24);
	memcpy(record, &total, 4);
	memcpy(record + 8, &previous, 8);
	record[16] = info;
	uint32_t crc = crc32c(crc32c(0, record + 24, total - 24), record, 20);
	memcpy(record + 20, &crc, 4);
	for (uint32_t i = 0; i < total; i++) {
		if (insert % PAGE == 0)
			begin_page(i == 0 ? 0 : total - i);
		if (i == 0)
			previous = insert;
		wal[insert++] = record[i];
	}
	free(record);
	return insert = (insert + 7) / 8 * 8;
}

static void write_file(const char *name, const void *bytes, size_t len)
{
	char path[80];
	snprintf(path, sizeof(path), "pg_wal/%s", name);
	FILE *f = fopen(at(path), "w");
	assert_non_null(f);
	assert_int_equal(fwrite(bytes, 1, len, f), len);
	assert_int_equal(fclose(f), 0);
}

static void write_segments(unsigned timeline, unsigned first, unsigned last)
{
	char name[32];
	for (unsigned n = first; n <= last; n++) {
		snprintf(name, sizeof(name), "%08X%08X%08X", timeline, 0u, n);
		write_file(name, wal + (size_t)n * SEGMENT, SEGMENT);
	}
}

static struct files_wal_scan scan_from(uint64_t lsn, uint64_t last_start)
{
	struct err err = ERR_INIT;
	struct files_wal_scan scan = {
		.end = lsn, .last_start = last_start, .timeline = 1, .segment_bytes = SEGMENT
	};
	for (int slices = 0; !scan.finished; slices++) {
		assert_true(slices < 3);
		assert_int_equal(wal_scan(&fs, &scan, &err), ERR_OK);
	}
	return scan;
}

static void test_checksum(void **state)
{
	(void)state;
	assert_int_equal(crc32c(0, "123456789", 9), 0xe3069283u);
	assert_int_equal(crc32c(crc32c(0, "1234", 4), "56789", 5), 0xe3069283u);
}

static void test_records_over_pages_and_slices(void **state)
{
	(void)state;
	add_record(PAGE - 40 - 8, 0); /* the header of the next record is split */
	uint64_t end = 0;
	while (insert < FIRST + WAL_SCAN_SLICE_BYTES + SEGMENT)
		end = add_record(300001, 0);
	write_segments(1, 1, SEGMENTS - 1);
	assert_int_equal(scan_from(FIRST, 0).end, end);
	assert_int_equal(scan_from(end, previous).end, end);
}

static void expect_last(uint64_t own_timeline, uint32_t timeline, uint64_t end)
{
	struct err err = ERR_INIT;
	struct files_wal_last last;
	assert_int_equal(wal_find_last(&fs, own_timeline, &last, &err), ERR_OK);
	assert_int_equal(last.timeline, timeline);
	assert_int_equal(last.end, end);
}

static void test_the_last_wal(void **state)
{
	(void)state;
	uint64_t end = 0;
	expect_last(0, 0, 0);
	while (insert < 3 * SEGMENT + 5 * PAGE)
		end = add_record(20001, 0);
	write_segments(1, 1, 1);
	write_segments(1, 3, 3);				      /* behind a gap */
	write_file("000000010000000000000009", wal + FIRST, SEGMENT); /* recycled */
	expect_last(0, 1, end);
	/* What pg_rewind has left of a timeline does not count. */
	uint64_t later = add_record(100, 0);
	write_segments(2, 3, 3);
	expect_last(1, 1, end);
	expect_last(2, 2, later);
	write_file("00000002.history", "1\t0/300000\tx\n", 13);
	expect_last(0, 2, later);
}

static void test_a_segment_switch(void **state)
{
	(void)state;
	add_record(24, 0x40);
	write_segments(1, 1, 1);
	assert_int_equal(scan_from(FIRST, 0).end, 2 * SEGMENT);
	insert = 2 * SEGMENT;
	uint64_t end = add_record(50, 0);
	write_segments(1, 2, 2);
	assert_int_equal(scan_from(FIRST, 0).end, end);
}

static void test_an_incomplete_or_damaged_record_is_the_end(void **state)
{
	(void)state;
	uint64_t end = add_record(100, 0);
	add_record(SEGMENT, 0);
	write_segments(1, 1, 1);
	assert_int_equal(scan_from(FIRST, 0).end, end);
	wal[end + 5000] ^= 1;
	write_segments(1, 1, 2);
	assert_int_equal(scan_from(FIRST, 0).end, end);
}

static struct files_wal_written written(void)
{
	struct err err = ERR_INIT;
	struct files_wal_scan scan = scan_from(FIRST, 0);
	struct files_wal_written out = { 0 };
	assert_int_equal(wal_written_end(&fs, &scan, &out, &err), ERR_OK);
	return out;
}

static void test_whole_pages_of_an_incomplete_record_count_as_written(void **state)
{
	(void)state;
	uint64_t end = add_record(100, 0);
	write_segments(1, 1, 1);
	assert_int_equal(written().lsn, end);
	assert_int_equal(written().record_end, 0);
	end = add_record(3 * SEGMENT, 0);
	write_segments(1, 1, 1);
	assert_int_equal(written().lsn, 2 * SEGMENT);
	assert_in_range(written().record_end, end, end + PAGE);
	memset(wal + 2 * SEGMENT, 0, SEGMENT); /* a segment that was only allocated */
	write_segments(1, 2, 2);
	assert_int_equal(written().lsn, 2 * SEGMENT);
	memset(wal + FIRST + 3 * PAGE, 0, PAGE);
	write_segments(1, 1, 1);
	assert_int_equal(written().lsn, FIRST + 3 * PAGE);
}

static void test_old_content_of_a_recycled_segment(void **state)
{
	(void)state;
	uint64_t end = add_record(100, 0), last_start = previous;
	previous = 4096;
	add_record(100, 0);
	write_segments(1, 1, 1);
	assert_int_equal(scan_from(FIRST, 0).end, end);
	assert_int_equal(scan_from(end, last_start).end, end);
	write_file("000000010000000000000002", wal + SEGMENT, SEGMENT);
	assert_int_equal(scan_from(2 * SEGMENT, 0).end, 2 * SEGMENT);
}

/* A promotion fills the rest of its new segment with copies of the page on which it forked. */
static void test_a_copy_of_an_earlier_page(void **state)
{
	(void)state;
	add_record(104, 0);
	uint64_t copied = add_record(104, 0);
	add_record(104, 0);
	uint64_t end = add_record((uint32_t)(copied + PAGE - insert) - 24, 0);
	assert_int_equal(end, copied + PAGE);
	memcpy(wal + end, wal + copied, 104);
	write_segments(1, 1, 1);
	assert_int_equal(scan_from(FIRST, 0).end, end);
	assert_int_equal(scan_from(end, FIRST).end, end);
	assert_int_equal(scan_from(copied, FIRST).end, end);
}

/* The record that replaces the rest of one that a crash cut off points to an earlier page. */
static void test_a_scan_from_an_overwritten_record(void **state)
{
	(void)state;
	add_record(104, 0);
	insert = FIRST + PAGE;
	uint64_t end = add_record(104, 0);
	put32(FIRST + PAGE, 0xd110 | 0x8 << 16);
	write_segments(1, 1, 1);
	assert_int_equal(scan_from(FIRST + PAGE, 0).end, end);
}

static void test_the_newest_timeline_is_followed(void **state)
{
	char history[64];
	(void)state;
	uint64_t fork = add_record(100, 0), last_start = previous;
	uint64_t abandoned = add_record(5000, 0);
	write_segments(1, 1, 1);
	/* Timeline 2 was skipped, and 3 forks off before the end of timeline 1. */
	write_file("00000002.history", "# skipped\n", 10);
	snprintf(history, sizeof(history), "1\t0/%X\tno recovery target specified\n",
		(unsigned)fork);
	write_file("00000003.history", history, strlen(history));
	struct files_wal_scan scan = scan_from(FIRST, 0);
	assert_true(scan.end == abandoned && scan.end_timeline == 1);
	memset(wal + fork, 0, 5000);
	insert = fork;
	previous = last_start;
	uint64_t end = add_record(200, 0);
	write_segments(3, 1, 1);
	scan = scan_from(FIRST, 0);
	assert_true(scan.end == end && scan.end_timeline == 3);
}

static void test_a_file_that_cannot_be_read_is_an_error(void **state)
{
	struct err err = ERR_INIT;
	struct files_wal_scan scan = { .end = FIRST, .timeline = 1, .segment_bytes = SEGMENT };
	(void)state;
	assert_int_equal(mkdir(at("pg_wal/000000010000000000000001"), 0700), 0);
	assert_int_not_equal(wal_scan(&fs, &scan, &err), ERR_OK);
	scan.segment_bytes = 0;
	assert_int_equal(wal_scan(&fs, &scan, &err), ERR_INVAL);
}

static int setup(void **state)
{
	(void)state;
	snprintf(base, sizeof(base), "/tmp/pgregent-wal-XXXXXX");
	wal = calloc(SEGMENTS, SEGMENT);
	insert = FIRST;
	previous = 0;
	return wal == NULL || mkdtemp(base) == NULL || mkdir(at("pg_wal"), 0700) != 0 ||
	       !str_copy(fs.data_dir, sizeof(fs.data_dir), base);
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	(void)st;
	(void)type;
	(void)ftw;
	return remove(path);
}

static int teardown(void **state)
{
	(void)state;
	free(wal);
	return nftw(base, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_checksum),
		TEST(test_records_over_pages_and_slices),
		TEST(test_a_segment_switch),
		TEST(test_the_last_wal),
		TEST(test_an_incomplete_or_damaged_record_is_the_end),
		TEST(test_whole_pages_of_an_incomplete_record_count_as_written),
		TEST(test_old_content_of_a_recycled_segment),
		TEST(test_a_copy_of_an_earlier_page),
		TEST(test_a_scan_from_an_overwritten_record),
		TEST(test_the_newest_timeline_is_followed),
		TEST(test_a_file_that_cannot_be_read_is_an_error),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
