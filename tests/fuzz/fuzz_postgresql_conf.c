/* The two readers of postgresql.conf and postgresql.auto.conf. */
#include "common/core/buf.h"
#include "tests/fuzz/lib/fuzz.h"
#include "worker/postgres/config/sync_names.h"
#include "worker/programs/files/pgdir.h"

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	static const char names[] = "primary_conninfo\0restore_command";
	char value[64];
	AUTO(buf) kept = BUF_INIT(size + 1);
	AUTO(buf) again = BUF_INIT(size + 1);
	(void)text;
	bool found = sync_names_of_conf(bytes, size, value, sizeof(value));
	INVARIANT(FUZZ_TERMINATED(value) && (found || value[0] == '\0'));

	int64_t dropped = pgdir_drop_settings(bytes, size, names, sizeof(names), &kept);
	INVARIANT(!kept.failed && (dropped > 0 ? kept.len < size : kept.len == size));
	dropped = pgdir_drop_settings(buf_str(&kept), kept.len, names, sizeof(names), &again);
	INVARIANT(dropped == 0);
}
