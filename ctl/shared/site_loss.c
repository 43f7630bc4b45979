/* Measures the WAL that a demotion discards, from the timeline histories of both sites. Part of
 * pgregentctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/history.h"
#include "ctl/access/view.h"
#include "ctl/shared/site_servers.h"
#include "ctl/terminal/fail.h"

#define ROWS_MAX       4096
#define TIME_BYTES     32
#define UTC_TEXT(time) "pg_catalog.to_char(" time " AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS')"

struct lineage {
	char host[LIMIT_URL], port[24];
	struct position end;
	struct history_row *rows; /* owned */
	unsigned count;
	uint64_t parting; /* of a member: where its WAL leaves the other site's */
	bool twin;	  /* its timeline has the ID of the other site's, and other WAL */
};

static void lineage_done(struct lineage *l)
{
	free(l->rows);
	*l = (struct lineage){ .rows = NULL };
}

static struct address address_of(const struct lineage *l)
{
	return (struct address){ l->host, l->port };
}

static bool lineage_read(const json_t *tree, struct address at, struct lineage *out)
{
	char sql[64];
	put_copy(out->host, sizeof(out->host), at.host);
	put_copy(out->port, sizeof(out->port), at.port);
	if (at.host[0] != '\0')
		out->end = site_server_position(tree, at, NULL);
	if (out->end.timeline <= 1)
		return out->end.timeline == 1;
	put_format(sql, sizeof(sql), "TIMELINE_HISTORY %lld", (long long)out->end.timeline);
	PGresult *r = site_server_ask(tree, at, "replication", sql, NULL);
	out->rows = calloc(ROWS_MAX, sizeof(*out->rows));
	if (r != NULL && PQnfields(r) > 1 && out->rows != NULL)
		out->count = history_parse(
			PQgetvalue(r, 0, 1), strlen(PQgetvalue(r, 0, 1)), out->rows, ROWS_MAX);
	PQclear(r);
	return out->count > 0;
}

static uint64_t bytes_after_parting(const struct lineage *l)
{
	return l->end.lsn > l->parting ? l->end.lsn - l->parting : 0;
}

/* Finds the member that loses most. Those that could not be measured are added to out_unknown. */
static void measure_members(const json_t *tree, const struct view *v, const struct lineage *other,
	struct lineage *out, struct buf *out_unknown)
{
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(v->doc, "members"), index, m)
	{
		char port[24];
		AUTO(lineage) l = { .rows = NULL };
		if (lineage_read(tree, site_member_address(m, port), &l))
			l.parting = history_parting(l.rows, l.count, l.end.timeline, other->rows,
				other->count, other->end.timeline);
		/* A promotion whose timeline the other site had followed would have left one of
		 * them a standby cluster. So each has begun a timeline of its own under this ID. */
		l.twin = l.parting == UINT64_MAX && l.count > 0;
		if (l.twin)
			l.parting = l.rows[l.count - 1].lsn;
		l.parting = l.parting < other->end.lsn ? l.parting : other->end.lsn;
		if (l.parting == 0) {
			buf_adds(out_unknown, out_unknown->len > 0 ? ", " : "");
			buf_add_shown(out_unknown, member_str(m, "name"));
		} else if (out->parting == 0 ||
			   bytes_after_parting(&l) > bytes_after_parting(out)) {
			struct lineage before = *out;
			*out = l;
			l = before;
		}
	}
}

bool site_has_parted(const json_t *tree, struct address primary, struct address standby)
{
	AUTO(lineage) own = { .rows = NULL };
	AUTO(lineage) other = { .rows = NULL };
	if (!lineage_read(tree, primary, &own) || !lineage_read(tree, standby, &other))
		return false;
	return !str_eq(own.end.system_id, other.end.system_id) ||
	       history_parting(own.rows, own.count, own.end.timeline, other.rows, other.count,
		       other.end.timeline) < other.end.lsn;
}

/* ---- since when ---- */

static void take_time(const json_t *tree, const struct lineage *l, const char *sql,
	char earliest[static TIME_BYTES])
{
	PGresult *r = site_server_ask(tree, address_of(l), "rewind", sql, NULL);
	const char *time = r != NULL ? PQgetvalue(r, 0, 0) : "";
	if (time[0] != '\0' && (earliest[0] == '\0' || strcmp(time, earliest) < 0))
		str_copy_or_empty(earliest, TIME_BYTES, time);
	PQclear(r);
}

/* A promoted server remembers its last replayed commit until it is restarted. */
static void time_of_last_shared_commit(
	const json_t *tree, const struct lineage *l, uint64_t parting, char out[static TIME_BYTES])
{
	char sql[400], lsn[20];
	str_from_lsn(parting, lsn);
	put_format(sql, sizeof(sql),
		"SELECT " UTC_TEXT(
			"pg_catalog.pg_last_xact_replay_timestamp()") " WHERE "
								      "pg_catalog.pg_last_wal_"
								      "replay_lsn() = '%s'",
		lsn);
	take_time(tree, l, sql, out);
}

/* A promotion writes the history file of its timeline. */
static void time_of_promotion(
	const json_t *tree, const struct lineage *l, uint64_t parting, char out[static TIME_BYTES])
{
	char sql[400];
	unsigned i = 0;
	while (i < l->count && l->rows[i].lsn < parting)
		i++;
	if (i == l->count || l->rows[i].lsn != parting)
		return;
	put_format(sql, sizeof(sql),
		"SELECT " UTC_TEXT(
			"modification") " FROM pg_catalog.pg_stat_file('pg_wal/%08llX.history', "
					"true)",
		(long long)(i + 1 < l->count ? l->rows[i + 1].timeline : l->end.timeline));
	take_time(tree, l, sql, out);
}

static void print_since(const json_t *tree, const struct lineage *own, const struct lineage *other,
	const char *name)
{
	char shared[TIME_BYTES] = "", promoted[TIME_BYTES] = "";
	const struct lineage *both[] = { own, other };
	for (unsigned i = 0; i < ARRAY_LEN(both); i++) {
		time_of_last_shared_commit(tree, both[i], own->parting, shared);
		time_of_promotion(tree, both[i], own->parting, promoted);
	}
	if (shared[0] != '\0')
		printf("its commits since %s UTC are lost.\n", shared);
	else if (promoted[0] != '\0')
		printf("its commits since %s UTC are lost, and earlier ones that had not reached %s.\n",
			promoted, name);
	else
		printf("its commits since the sites parted are lost.\n");
}

static int64_t timeline_at_parting(const struct lineage *l)
{
	for (unsigned i = 0; i < l->count; i++) {
		if (l->rows[i].lsn >= l->parting)
			return l->rows[i].timeline;
	}
	return l->end.timeline;
}

void site_loss_print(const json_t *tree, const struct view *v, const char *name, struct address at)
{
	AUTO(lineage) other = { .rows = NULL };
	AUTO(lineage) own = { .rows = NULL };
	AUTO(buf) unknown = BUF_INIT(SITE_TEXT_BYTES);
	char lsn[20];
	bool other_known = lineage_read(tree, at, &other);
	if (other_known)
		measure_members(tree, v, &other, &own, &unknown);
	if (own.parting == 0) {
		printf("The demotion discards an unknown amount of WAL: no server of %s%s could be asked. "
		       "Every commit that %s lacks is lost once this site follows it.\n",
			other_known ? "this site" : "the site ", other_known ? "" : name, name);
		return;
	}
	str_from_lsn(own.parting, lsn);
	if (bytes_after_parting(&own) == 0) {
		printf("The demotion discards nothing: the site %s has all WAL of %s.\n", name,
			unknown.len > 0 ? "the members that respond" : "this site");
	} else {
		printf("The demotion discards %llu bytes of WAL that only this site has (after %s on timeline %lld): ",
			(unsigned long long)bytes_after_parting(&own), lsn,
			(long long)timeline_at_parting(&own));
		print_since(tree, &own, &other, name);
	}
	if (own.twin)
		printf("Warning: both sites have begun a timeline %lld, which pg_rewind cannot tell apart. "
		       "After the demotion, run pgregentctl reinit for each member.\n",
			(long long)own.end.timeline);
	if (unknown.len > 0)
		printf("Warning: could not ask %s, which may lose more.\n", buf_str(&unknown));
}
