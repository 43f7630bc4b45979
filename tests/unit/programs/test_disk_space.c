/* pgregent-files: recycled and unarchived segments in a pg_wal that is a symbolic link. */
#include "common/model/disk_space.h"
#include "tests/unit/lib/files_rig.h"

#define SEGMENT (16 * SPACE_MB)

/* The header of segment `number` with the address of segment `content`. */
static void put_segment(unsigned timeline, uint64_t number, uint64_t content)
{
	char name[64];
	uint64_t header[3] = { 0, content * SEGMENT, 0 };
	snprintf(name, sizeof(name), "wal/%08X%08X%08X", timeline, (unsigned)(number / 256),
		(unsigned)(number % 256));
	FILE *f = fopen(at(name), "w");
	assert_non_null(f);
	assert_int_equal(fwrite(header, sizeof(header), 1, f), 1);
	assert_int_equal(fclose(f), 0);
}

static struct pg_space measured(void)
{
	struct pg_space space;
	assert_int_equal(request(REQ(.op = FILES_SPACE), NULL, NULL), ERR_OK);
	assert_int_equal(out.data.len, sizeof(space));
	memcpy(&space, out.data.data, sizeof(space));
	return space;
}

static void test_segments(void **state)
{
	(void)state;
	assert_int_equal(request(REQ(.op = FILES_SPACE), NULL, NULL), ERR_SYS);
	make("wal");
	make("wal/archive_status");
	assert_int_equal(symlink("../wal", at("data/pg_wal")), 0);
	assert_true(measured().wal_total > 0 && measured().same_volume);
	assert_int_equal(measured().wal_recycled, 0);
	/* No header fits its name, as in encrypted WAL. */
	for (uint64_t n = 250; n <= 260; n++)
		put_segment(2, n, n - 100);
	assert_int_equal(measured().wal_recycled, 0);
	/* What is left of an older timeline is not reused under these names. */
	put_segment(1, 300, 7);
	for (uint64_t n = 250; n <= 260; n++) {
		put_segment(2, n, n);
		assert_int_equal(measured().wal_recycled, (260 - n) * SEGMENT);
	}
	put("wal/archive_status/0000000200000000000000FA.done", "");
	put("wal/archive_status/0000000200000000000000FB.ready", "");
	assert_int_equal(measured().unarchived, 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = { CASE(test_segments) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
