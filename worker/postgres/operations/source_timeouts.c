/* TCP timeouts for pg_basebackup and pg_rewind. Worker process. See source_timeouts.h. */
#include "worker/postgres/operations/source_timeouts.h"

#include "common/core/str.h"
#include "worker/postgres/client/conninfo.h"

#define TIMEOUT_MIN_S 6
#define TIMEOUT_MAX_S 3600 /* the kernel refuses very long keepalive times */

void source_timeouts_add(const struct pgctx *p, const char *section, int32_t major, struct buf *dsn)
{
	static struct conninfo configured; /* large */
	long long ttl_s = p->set != NULL ? p->set->ttl_ms / 1000 : 0;
	ttl_s = ttl_s < TIMEOUT_MIN_S	? TIMEOUT_MIN_S
		: ttl_s > TIMEOUT_MAX_S ? TIMEOUT_MAX_S
					: ttl_s;
	const struct {
		const char *key;
		long long value;
	} defaults[] = {
		{ "connect_timeout", ttl_s },
		{ "keepalives_idle", ttl_s / 3 },
		{ "keepalives_interval", ttl_s / 6 },
		{ "keepalives_count", 4 },
		/* No keepalive is sent while sent data is unacknowledged. */
		{ "tcp_user_timeout", ttl_s * 1000 },
	};
	configured.count = 0;
	if (!pgctx_auth_words(p, section, &configured))
		return;
	for (size_t i = 0; i < ARRAY_LEN(defaults); i++) {
		if (conninfo_get(&configured, defaults[i].key) == NULL &&
			major >= conninfo_word_from(defaults[i].key))
			buf_addf(dsn, " %s=%lld", defaults[i].key, defaults[i].value);
	}
}
