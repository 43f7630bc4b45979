/* TCP timeouts for connections to another server. Worker process. See source_timeouts.h. */
#include "worker/postgres/operations/source_timeouts.h"

#include "common/core/str.h"
#include "worker/postgres/client/conninfo.h"

#define TIMEOUT_MIN_S 6
#define TIMEOUT_MAX_S 3600 /* the kernel refuses very long keepalive times */

struct timeouts {
	struct {
		const char *key;
		long long value;
	} words[5];
};

static struct timeouts timeouts_of(const struct pgctx *p)
{
	long long ttl_s = p->set != NULL ? p->set->ttl_ms / 1000 : 0;
	ttl_s = ttl_s < TIMEOUT_MIN_S	? TIMEOUT_MIN_S
		: ttl_s > TIMEOUT_MAX_S ? TIMEOUT_MAX_S
					: ttl_s;
	return (struct timeouts){ {
		{ "connect_timeout", ttl_s },
		{ "keepalives_idle", ttl_s / 3 },
		{ "keepalives_interval", ttl_s / 6 },
		{ "keepalives_count", 4 },
		/* No keepalive is sent while sent data is unacknowledged. */
		{ "tcp_user_timeout", ttl_s * 1000 },
	} };
}

void source_timeouts_add(const struct pgctx *p, const char *section, int32_t major, struct buf *dsn)
{
	static struct conninfo configured; /* large */
	const struct timeouts t = timeouts_of(p);
	configured.count = 0;
	if (!pgctx_auth_words(p, section, &configured))
		return;
	for (size_t i = 0; i < ARRAY_LEN(t.words); i++) {
		if (conninfo_get(&configured, t.words[i].key) == NULL &&
			major >= conninfo_word_from(t.words[i].key))
			buf_addf(dsn, " %s=%lld", t.words[i].key, t.words[i].value);
	}
}

bool source_timeouts_set(const struct pgctx *p, struct pgc_params *params)
{
	const struct timeouts t = timeouts_of(p);
	char value[24];
	for (size_t i = 0; i < ARRAY_LEN(t.words); i++) {
		if (pgc_params_get(params, t.words[i].key) != NULL || !pgc_knows(t.words[i].key))
			continue;
		if (!str_format(value, sizeof(value), "%lld", t.words[i].value) ||
			!pgc_params_set(params, t.words[i].key, value))
			return false;
	}
	return true;
}
