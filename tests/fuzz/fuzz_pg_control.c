/* The file global/pg_control, and the output of pg_controldata. */
#include "tests/fuzz/lib/fuzz.h"
#include "worker/postgres/operations/wal/controldata.h"
#include "worker/programs/files/pgcontrol.h"

#define CONTROL_MIN_BYTES 292 /* the shortest layout, with its CRC */

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	struct pg_control file = { 0 }, printed = { 0 };
	struct err err = ERR_INIT;
	pgcontrol_parse(bytes, size, &file);
	INVARIANT(file.valid == (file.fault == PG_CONTROL_GOOD));
	INVARIANT(!file.valid || (file.state <= PG_DB_IN_PRODUCTION && size >= CONTROL_MIN_BYTES));

	enum err_code rc = controldata_parse(text, &printed, &err);
	INVARIANT(printed.valid == (rc == ERR_OK) && printed.state <= PG_DB_IN_PRODUCTION);
}
