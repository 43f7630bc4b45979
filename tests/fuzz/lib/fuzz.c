/* The entry point of every fuzz target, for libFuzzer and for replay.c. */
#include "tests/fuzz/lib/fuzz.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/log.h"
#include "common/core/str.h"

#define INPUT_MAX_BYTES 65536
#define START_MS	1000000

/* Every log line is formatted, so that the sanitizers check its arguments. Unless FUZZ_LOG is
 * set, only the reason for an abort is printed. */
static void on_log(const struct log_record *r)
{
	if (getenv("FUZZ_LOG") != NULL || str_starts(r->text, "invariant broken"))
		fprintf(stderr, "%s\n", r->text);
}

void fuzz_touch(const void *bytes, size_t size)
{
	for (size_t i = 0; i < size; i++)
		(void)((const volatile char *)bytes)[i];
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	static bool started;
	if (!started) {
		log_set_sink(on_log);
		log_set_level(LOG_DEBUG);
		signal(SIGPIPE, SIG_IGN); /* as in our programs */
		sandbox_check();
		started = true;
	}
	if (size > INPUT_MAX_BYTES)
		return 0;
	AUTO_FREE char *text = malloc(size + 1);
	INVARIANT(text != NULL);
	memcpy(text, data, size);
	text[size] = '\0';
	sandbox_now_ms = START_MS;
	fuzz_one((const char *)data, size, text);
	return 0;
}
