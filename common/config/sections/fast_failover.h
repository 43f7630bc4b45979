/* The dynamic setting fast_failover: off, auto, observe, or the length of the short lease. Pure. */
#pragma once
#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#define FAST_FAILOVER_SETTING "fast_failover"
#define FAST_FAILOVER_VALUES  "off, auto, observe, or a duration from 1s to 10s, such as 1500ms"

struct fast_failover_setting {
	int64_t lease_ms; /* 0 = off, auto, or only observing */
	bool observes, is_auto;
};

/* False: the value is not allowed, and *out says off. A missing value is off. */
bool fast_failover_parse(const char *text, struct fast_failover_setting *out);
bool fast_failover_read(const json_t *value, struct fast_failover_setting *out);
