/* Evidence that the clock of this node or of another one is wrong. Its effects would otherwise be
 * reported as expired certificates, a node that is down, or failing backups. Worker process. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"
#include "worker/server/backup/backup.h"

static void utc_text(int64_t wall_s, char out[static 32])
{
	time_t at = (time_t)wall_s;
	struct tm tm;
	if (strftime(out, 32, "%Y-%m-%d %H:%M UTC", gmtime_r(&at, &tm)) == 0)
		out[0] = '\0';
}

/* The certificates of a cluster of init renew themselves by the clock of their node. A certificate
 * of the user's may really have expired. */
static bool by_certificates(const struct explain *ex, struct buf *out)
{
	const struct etcd_nodes *en = ex->etcd_nodes;
	for (unsigned i = 0; i < en->count; i++) {
		const struct etcd_node *n = &en->rows[i];
		if (n->state != NODE_DOWN || n->own || n->certificate == CERTIFICATE_IN_TIME ||
			(n->certificate == CERTIFICATE_EXPIRED && !en->set.managed))
			continue;
		bool early = n->certificate == CERTIFICATE_EARLY;
		buf_addf(out, "the clock of %s seems to be %s this one, because its certificate %s",
			n->name[0] != '\0' ? n->name : n->place.text, early ? "ahead of" : "behind",
			early ? "is not yet valid" : "has expired");
		return true;
	}
	if (!store_failing(ex->store, clock_boot_ms()) ||
		strstr(ex->store->words, CERTIFICATE_EARLY_WORDS) == NULL)
		return false;
	buf_adds(out,
		"this clock seems to be behind, because the certificate of the DCS is not yet valid");
	return true;
}

/* A message can be late, but it cannot arrive before it was sent. So each side of a replication
 * connection can prove only that the other one is ahead. */
static bool by_replication(const struct explain *ex, struct buf *out)
{
	const json_t *ahead = json_object_get(ex->vitals.sample, "clock_ahead");
	if (json_path_str(ahead, "name") == NULL)
		return false;
	buf_addf(out, "the clock of %s is more than %s ahead of this one",
		json_path_str(ahead, "name"), CLOCK_SKEW_MAX);
	return true;
}

static bool by_backups(const struct explain *ex, struct buf *out)
{
	const struct backup *b = ex->server->backup;
	char when[32];
	if (!backup_configured(ex->server) || !backup_is_primary(ex->server) ||
		!b->seen.as_primary || !backup_is_in_future(b->seen.last_s))
		return false;
	utc_text(b->seen.last_s, when);
	buf_addf(out, "the last backup is dated %s, so this clock is behind, or one was ahead then",
		when);
	return true;
}

void detect_clock(struct explain *ex)
{
	AUTO(buf) reason = BUF_INIT(ENTRY_TEXT_BYTES);
	bool of_nodes = by_certificates(ex, &reason) || by_replication(ex, &reason);
	if (of_nodes || by_backups(ex, &reason))
		condition_holds(&ex->conditions, CONDITION_CLOCK_WRONG, .reason = buf_str(&reason),
			.state = of_nodes ? "" : "backup");
}
