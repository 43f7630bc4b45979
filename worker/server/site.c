/* See site.h. */
#include "worker/server/site.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/site_files.h"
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
	return json_pack("{s:o*,s:b,s:s,s:b,s:b,s:b,s:s,s:i,s:I,s:I}", REPORT_FIELD_ORDER,
		set->from_dcs ? site_order_encode(site_order_of(set)) : NULL, REPORT_FIELD_CURRENT,
		set->from_dcs && !store_failing(srv->store, now_ms), REPORT_FIELD_ROLE,
		site_role_word(own_role(srv)), REPORT_FIELD_STREAMING,
		f->valid && f->receiver_streaming, REPORT_FIELD_STOPPED, set->stopped_cluster,
		REPORT_FIELD_PAUSED, set->pause, REPORT_FIELD_SYSTEM_ID, srv->system_id,
		REPORT_FIELD_MAJOR, (int)srv->files.major, REPORT_FIELD_TIMELINE,
		(json_int_t)timeline, REPORT_FIELD_LSN, (json_int_t)lsn);
}

static void write_own(struct server *srv, int64_t now_ms)
{
	struct err err = ERR_INIT;
	json_auto_t *doc = json_pack("{s:I,s:I,s:o}", OWN_SITE_FIELD_WRITTEN_MS, (json_int_t)now_ms,
		OWN_SITE_FIELD_ASKED_MS, (json_int_t)srv->site.asked_ms, OWN_SITE_FIELD_REPORT,
		own_report(srv, now_ms));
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
	o->role = site_role_of(json_path_str(report, REPORT_FIELD_ROLE));
	o->streaming = json_is_true(json_object_get(report, REPORT_FIELD_STREAMING));
	o->stopped = json_is_true(json_object_get(report, REPORT_FIELD_STOPPED));
	o->paused = json_is_true(json_object_get(report, REPORT_FIELD_PAUSED));
	str_copy_or_empty(
		o->system_id, sizeof(o->system_id), json_path_str(report, REPORT_FIELD_SYSTEM_ID));
	o->major = (int32_t)json_path_int(report, REPORT_FIELD_MAJOR);
	o->timeline = json_path_int(report, REPORT_FIELD_TIMELINE);
	o->lsn = (uint64_t)json_path_int(report, REPORT_FIELD_LSN);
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
	o->responds = is_within(doc, HEARD_FIELD_HEARD_MS, now_ms, SITE_SILENT_MS);
	o->old_release =
		!o->responds && is_within(doc, HEARD_FIELD_OLD_RELEASE_MS, now_ms, SITE_SILENT_MS);
	o->all_report = json_is_true(json_object_get(doc, HEARD_FIELD_ALL_REPORT));
	o->refuses = is_within(doc, HEARD_FIELD_REFUSED_MS, now_ms, REFUSAL_MS);
	o->is_refused = !o->responds && is_within(doc, HEARD_FIELD_STRANGER_MS, now_ms, REFUSAL_MS);
	o->contact_s = json_path_int(doc, HEARD_FIELD_CONTACT);
	o->answered_ms = json_path_int(doc, HEARD_FIELD_ANSWERED_MS);
	o->order = site_order_decode(json_object_get(doc, HEARD_FIELD_OTHER));
	o->own_highest = site_order_decode(json_object_get(doc, HEARD_FIELD_OWN));
	take_report(json_object_get(doc, HEARD_FIELD_BEST), o);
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
