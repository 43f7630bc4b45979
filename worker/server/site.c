/* See site.h. */
#include "worker/server/site.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/site_json.h"

#define READ_MS	      1000
#define REFUSAL_MS    60000 /* a sender may wait for each silent node before its next attempt */
#define ASKED_READ_MS 50    /* while a promotion waits for the other site */

/* ---- this member's report ---- */

static enum site_role own_role(const struct server *srv)
{
	if (srv->host.pg.state != PG_PROC_RUNNING)
		return SITE_ROLE_NO_LEADER;
	if (srv->pg.role == PG_ROLE_PRIMARY)
		return SITE_ROLE_PRIMARY;
	return srv->pg.role == PG_ROLE_STANDBY_LEADER ? SITE_ROLE_STANDBY_LEADER
						      : SITE_ROLE_NO_LEADER;
}

static json_t *own_report(const struct server *srv, int64_t now_ms)
{
	const struct settings *set = &srv->g->set;
	const struct pg_sql *f = &srv->probe.facts;
	const struct pg_control *control = &srv->files.control;
	int64_t timeline = f->valid ? f->timeline : control->valid ? control->checkpoint_tli : 0;
	uint64_t lsn = f->valid ? pg_sql_position(f) : control->valid ? control->checkpoint_lsn : 0;
	/* The copy of the configuration in the data directory may be the other site's. */
	return json_pack("{s:o*,s:b,s:s,s:b,s:b,s:b,s:s,s:i,s:I,s:I}", "order",
		set->from_dcs ? site_order_encode(site_order_of(set)) : NULL, "current",
		set->from_dcs && !store_failing(srv->store, now_ms), "role",
		site_role_word(own_role(srv)), "streaming", f->valid && f->receiver_streaming,
		"stopped", set->stopped_cluster, "paused", set->pause, "system_id", srv->system_id,
		"major", (int)srv->files.major, "timeline", (json_int_t)timeline, "lsn",
		(json_int_t)lsn);
}

static void write_own(struct server *srv, int64_t now_ms)
{
	struct err err = ERR_INIT;
	json_auto_t *doc = json_pack("{s:I,s:I,s:o}", "written_ms", (json_int_t)now_ms, "asked_ms",
		(json_int_t)srv->site.asked_ms, "report", own_report(srv, now_ms));
	AUTO_FREE char *text = doc != NULL ? json_compact(doc) : NULL;
	bool failed = text == NULL || runfile_write(srv->g->welcome.runtime_dir, OWN_SITE_FILE,
					      text, strlen(text), &err) != ERR_OK;
	if (failed && !srv->site.write_failed)
		log_warning("could not describe this member to the other site: %s", err.text);
	srv->site.write_failed = failed;
}

/* ---- the other site's reports ---- */

static void take_report(const json_t *report, struct other_site *o)
{
	o->role = site_role_of(json_path_str(report, "role"));
	o->streaming = json_is_true(json_object_get(report, "streaming"));
	o->stopped = json_is_true(json_object_get(report, "stopped"));
	o->paused = json_is_true(json_object_get(report, "paused"));
	str_copy_or_empty(o->system_id, sizeof(o->system_id), json_path_str(report, "system_id"));
	o->major = (int32_t)json_path_int(report, "major");
	o->timeline = json_path_int(report, "timeline");
	o->lsn = (uint64_t)json_path_int(report, "lsn");
}

static bool is_within(const json_t *doc, const char *key, int64_t now_ms, int64_t age_ms)
{
	int64_t at_ms = json_path_int(doc, key);
	return at_ms > 0 && at_ms <= now_ms && now_ms - at_ms < age_ms;
}

/* A file that cannot be read changes nothing, so a promotion of the other site stays known. */
static void read_other(const struct server *srv, struct other_site *o, int64_t now_ms)
{
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(SITE_FILE_BYTES);
	o->responds = o->old_release = o->refuses = o->is_refused = false;
	if (runfile_read(srv->g->welcome.runtime_dir, OTHER_SITE_FILE, &text, &err) != ERR_OK)
		return;
	json_auto_t *doc = json_read_str(buf_str(&text));
	if (!json_is_object(doc))
		return;
	o->responds = is_within(doc, "heard_ms", now_ms, SITE_SILENT_MS);
	o->old_release = !o->responds && is_within(doc, "old_release_ms", now_ms, SITE_SILENT_MS);
	o->all_report = json_is_true(json_object_get(doc, "all_report"));
	o->refuses = is_within(doc, "refused_ms", now_ms, REFUSAL_MS);
	o->is_refused = !o->responds && is_within(doc, "stranger_ms", now_ms, REFUSAL_MS);
	o->contact_s = json_path_int(doc, "contact");
	o->answered_ms = json_path_int(doc, "answered_ms");
	o->order = site_order_decode(json_object_get(doc, "other"));
	o->own_highest = site_order_decode(json_object_get(doc, "own"));
	take_report(json_object_get(doc, "best"), o);
}

static void on_timer(struct loop *l, void *arg)
{
	(void)l; /* site_follow() runs after this turn. */
	(void)arg;
}

void site_follow(struct server *srv)
{
	struct site_link *link = &srv->site;
	struct other_site *o = &link->other;
	const char *name = json_path_str(srv->g->tree, "raft.site.name");
	int64_t now_ms = clock_boot_ms(), rank = site_rank(site_order_of(&srv->g->set));
	int64_t asked_ms = srv->g->mem->site.asked_ms, answered_ms = o->answered_ms;
	bool changed = asked_ms != link->asked_ms || rank != link->rank;
	if (name == NULL ? !o->linked : !changed && link->timer.at_ms != 0)
		return;
	enum site_standing before = site_standing(&srv->g->set, o);
	link->asked_ms = asked_ms;
	link->rank = rank;
	if (name == NULL) {
		*o = (struct other_site){ .linked = false };
	} else {
		o->linked = true;
		str_copy_or_empty(o->name, sizeof(o->name), name);
		write_own(srv, now_ms);
		read_other(srv, o, now_ms);
		bool waits = asked_ms != 0 && asked_ms != o->answered_ms &&
			     now_ms - asked_ms < SITE_SILENT_MS;
		loop_timer_set(&srv->g->loop, &link->timer,
			now_ms + (waits ? ASKED_READ_MS : READ_MS), on_timer, srv);
	}
	if (site_standing(&srv->g->set, o) != before || o->answered_ms != answered_ms)
		turn_want(srv->g, "news of the other site");
}
