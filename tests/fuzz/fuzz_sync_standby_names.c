/* synchronous_standby_names: what the HA rules read (ssn_parse) and the worker writes
 * (sync_names_write). */
#include "common/core/str.h"
#include "tests/fuzz/lib/fuzz.h"
#include "worker/ha/sync/ssn.h"
#include "worker/postgres/config/sync_names.h"

#define SERVER_VERSION 150000

static unsigned times_listed(const struct ssn *s, const char *name)
{
	unsigned n = 0;
	for (unsigned i = 0; i < s->count; i++)
		n += str_eq_nocase(s->names[i], name);
	return n;
}

/* The setting that is written for a set of names reads back as that set. */
static void check_round_trip(const struct ssn *s)
{
	static struct ssn again;
	AUTO(buf) written = BUF_INIT(4 * sizeof(s->names));
	INVARIANT(sync_names_write(s->names, s->count, s->n, s->quorum, SERVER_VERSION, &written));
	INVARIANT(!written.failed && ssn_parse(buf_str(&written), &again));
	INVARIANT(again.count == s->count && again.quorum == s->quorum);
	INVARIANT(again.n == (s->n < 1 ? 1 : s->n > (int)s->count ? (int)s->count : s->n));
	for (unsigned i = 0; i < s->count; i++)
		INVARIANT(times_listed(&again, s->names[i]) == 1);
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	static struct ssn s;
	(void)bytes, (void)size;
	if (!ssn_parse(text, &s)) {
		INVARIANT(s.n == 0 && s.count == 0 && !s.quorum);
		return;
	}
	INVARIANT(s.n >= 0 && s.n <= SSN_COUNT_MAX && s.count <= LIMIT_SYNC_NAMES);
	for (unsigned i = 0; i < s.count; i++)
		INVARIANT(FUZZ_TERMINATED(s.names[i]) && times_listed(&s, s.names[i]) == 1);
	/* A star is parsed as the placeholder, which reads back as no name. */
	if (s.count > 0 && times_listed(&s, SSN_PLACEHOLDER) == 0)
		check_round_trip(&s);
}
