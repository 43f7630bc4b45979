/* A log for pgregentctl report. It is read as a plain file, the journal, csvlog and jsonlog. */
#include "common/core/buf.h"
#include "ctl/commands/report/log_formats.h"
#include "ctl/commands/report/rows.h"
#include "tests/fuzz/lib/fuzz.h"

#define TEXT_BYTES (1024 * 1024)

static size_t count_lines(const char *text)
{
	size_t count = 0;
	for (; (text = strchr(text, '\n')) != NULL; text++)
		count++;
	return count;
}

static void mask(const char *log, bool journal)
{
	AUTO(buf) masked = BUF_INIT(TEXT_BYTES);
	rows_mask_log(log, journal, &masked);
	INVARIANT(count_lines(buf_str(&masked)) <= count_lines(log));
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	AUTO(buf) of_csv = BUF_INIT(TEXT_BYTES);
	AUTO(buf) of_json = BUF_INIT(TEXT_BYTES);
	(void)bytes, (void)size;
	mask(text, false);
	mask(text, true);
	log_formats_from_csv(text, &of_csv);
	mask(buf_str(&of_csv), false);
	log_formats_from_json(text, &of_json);
	mask(buf_str(&of_json), false);
}
