/* The output of pg_waldump. A form feed separates standard output from standard error. */
#include <stdlib.h>

#include "common/core/buf.h"
#include "tests/fuzz/lib/fuzz.h"
#include "worker/postgres/operations/rewind/waldump.h"

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	struct waldump_record r = { 0 };
	size_t out_len = strcspn(text, "\f");
	AUTO_FREE char *out = strndup(text, out_len);
	const char *errors = text + out_len + (text[out_len] != '\0');
	(void)bytes, (void)size;
	INVARIANT(out != NULL);
	bool understood = waldump_record(out, &r);
	INVARIANT(!understood || (FUZZ_TERMINATED(r.rmgr) && FUZZ_TERMINATED(r.desc)));
	INVARIANT(waldump_checkpoint_end(out, errors, r.lsn) == 0 || understood);
}
