/* Points in time as users type or paste them: the one reader of all commands.
 * docs/reference/commands.md lists the forms. Part of pgregentctl. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/core/err.h"

#define WHEN_FORMS                                                                                 \
	"'2031-01-01 14:30:00+01', '14:30', 'yesterday 2:30 PM', 'tomorrow 03:00 Europe/Berlin', '10 minutes ago', 'in 2h', or the output of date"

struct when {
	char iso[48]; /* with its offset */
	bool has_date;
	bool zone_assumed; /* it is that of this machine */
	bool occurs_twice; /* at the end of summer time; iso is one of the two */
};

MUST_USE bool when_read(const char *text, int64_t now_us, struct when *out);
/* --scheduled to ISO 8601 with offset; "" = now. False: not understood. */
MUST_USE bool when_parse(const char *text, char *out, size_t out_len);
void when_example(char *out, size_t out_len);			 /* one hour from now */
void when_stamp(char *out, size_t out_len, int fraction_digits); /* local time, now */
