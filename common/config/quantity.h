/* Durations and sizes as people type them, in the settings and options that only pgregent has.
 * Those of Patroni and PostgreSQL keep the syntax of value.h, because other programs read them too.
 * Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/err.h"

/* "90s", "30m", "6H", "1 day", "1h 30min". Each number needs a unit. */
MUST_USE bool duration_parse(const char *text, int64_t *out_ms);
/* Seconds of any size as milliseconds that can be added to a time; 0 if they are not positive. A
 * plain cast of too large a number gives INT64_MIN on x86-64, and INT64_MAX on arm64. */
int64_t duration_ms_of(double seconds);
/* A duration for base_unit "s", a size such as "16mb" or "1.5 GiB" for "MB", and a plain number for
 * NULL. A number without a unit counts base_unit. All that value_parse_int() reads is read too. */
MUST_USE bool quantity_parse(const char *text, const char *base_unit, int64_t *out);
/* Examples of what quantity_parse() reads, for a refusal. */
const char *quantity_forms(const char *base_unit);
