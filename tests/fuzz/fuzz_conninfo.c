/* Connection strings and URIs of libpq. */
#include "common/core/str.h"
#include "tests/fuzz/lib/fuzz.h"
#include "worker/postgres/client/conninfo.h"

#define MAJOR	       17
#define TEXT_MAX_BYTES (1 << 22)

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	static struct conninfo c, again;
	AUTO(buf) written = BUF_INIT(TEXT_MAX_BYTES);
	AUTO(buf) passfile = BUF_INIT(TEXT_MAX_BYTES);
	(void)bytes, (void)size;
	if (!conninfo_parse(text, &c)) {
		INVARIANT(c.count == 0);
		return;
	}
	/* Formatting may leave a parameter out, but must not change a value or add a parameter. */
	conninfo_format(&c, MAJOR, &written);
	INVARIANT(conninfo_parse(buf_str(&written), &again));
	for (unsigned i = 0; i < again.count; i++)
		INVARIANT(str_eq(again.words[i].value, conninfo_get(&c, again.words[i].key)));
	if (conninfo_pgpass(&c, &passfile))
		INVARIANT(!passfile.failed);
}
