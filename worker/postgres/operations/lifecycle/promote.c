/* The promotion of the local server: from pre_promote over the number of the new timeline to "in
 * production". Worker process. See control.h. */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/postgres/client/state_query.h"

#define PROMOTE_ORDER_MS 3000 /* the promote file must exist by then, or the order is void */
#define WAKE_EVERY_MS	 300
#define WAKE_FOR_MS	 5000 /* the default of wal_retrieve_retry_interval */
#define NAMES_ASK_MS	 1000
#define CHECKPOINTER_MS	 60000 /* the leader steps down sooner if another member can lead */
#define NAMES_LOOK_MS	 20    /* a reload takes a few milliseconds */

static bool fresh(const struct pgctx *p, int64_t asked_ms)
{
	return p->probe->facts.valid && p->probe->facts.asked_at_ms >= asked_ms;
}

/* X56: the upstream was taken away; its walreceiver ends when the startup process has read that. */
static bool cut_off(const struct pgctx *p, int64_t asked_ms)
{
	return fresh(p, asked_ms) && !p->probe->facts.receiver_streaming;
}

/* S4, S5: the first commit must already wait for whom /sync promises. The setting is ordered just
 * before, and its reload may be queued behind another one. */
static bool names_in_force(const struct pgctx *p, int64_t asked_ms)
{
	return !p->ssn_managed ||
	       (fresh(p, asked_ms) &&
		       strcmp(p->probe->facts.synchronous_standby_names, p->ssn) == 0);
}

/* What stands in postgresql.auto.conf or on the command line no reload of ours changes. */
static void ask_who_sets_names(struct co *co, struct pgctx *p)
{
	pgctx_params_local(p, &p->sql, "1000");
	co_sql(co, &p->sql,
		"SELECT 1 FROM pg_catalog.pg_settings WHERE name = 'synchronous_standby_names' AND "
		"(source NOT IN ('default', 'configuration file') OR "
		"sourcefile LIKE '%/postgresql.auto.conf')",
		NULL, 0, NAMES_ASK_MS);
}

/* One name that it does not know, or a line that it does not understand, and PostgreSQL applies
 * nothing at all of its files. */
static void ask_what_is_wrong(struct co *co, struct pgctx *p)
{
	pgctx_params_local(p, &p->sql, "1000");
	co_sql(co, &p->sql,
		"SELECT sourcefile, sourceline, error FROM pg_catalog.pg_file_settings "
		"WHERE error IS NOT NULL AND (name = 'synchronous_standby_names' OR NOT EXISTS "
		"(SELECT 1 FROM pg_catalog.pg_file_settings WHERE applied)) ORDER BY seqno LIMIT 1",
		NULL, 0, NAMES_ASK_MS);
}

static void seq_names_step(struct co *co)
{
	struct seq_names *s = (struct seq_names *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	s->asked_ms = clock_boot_ms();
	while (!names_in_force(p, s->asked_ms) && !co->cancelled && !control_gone(p) &&
		clock_boot_ms() < s->asked_ms + PROMOTE_ORDER_MS) {
		probe_ask(p->probe);
		co_wait_pg(co, clock_boot_ms() + NAMES_LOOK_MS);
		CO_WAIT(co);
	}
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	if (names_in_force(p, s->asked_ms))
		CO_RETURN(co, true, "in force");
	ask_who_sets_names(co, p);
	CO_WAIT(co);
	if (co->ok && PQntuples(co->res) > 0) {
		log_warning(
			"synchronous_standby_names is set by ALTER SYSTEM or the command line: commits wait for '%s', not for '%s'",
			p->probe->facts.synchronous_standby_names, p->ssn);
		CO_RETURN(co, true, "overridden by another setting");
	}
	if (co->ok && !co->cancelled) {
		ask_what_is_wrong(co, p);
		CO_WAIT(co);
	}
	/* Our own file has not changed, so nobody else tells it that a mistake was corrected. */
	host_pg_signal(p->h, SIGHUP, 0, NULL, NULL);
	if (!co->ok || PQntuples(co->res) == 0)
		CO_RETURN(co, false, "synchronous_standby_names = '%.200s' is not in effect yet",
			p->ssn);
	CO_RETURN(co, false,
		"synchronous_standby_names = '%.100s' is not in effect, because PostgreSQL refuses its configuration: %.200s line %s: %.100s",
		p->ssn, PQgetvalue(co->res, 0, 0), PQgetvalue(co->res, 0, 1),
		PQgetvalue(co->res, 0, 2));
	CO_END(co);
}

/* Commits wait only once the checkpointer has read the names. A standby normally has them from its
 * start on, so this waits only shortly after a change of the mode or of the worker (X280). */
static void seq_checkpointer_step(struct co *co)
{
	struct seq_names *s = (struct seq_names *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	s->asked_ms = clock_boot_ms();
	log_info(
		"waiting for the checkpointer to read synchronous_standby_names before the promotion rule=X280");
	while (!pgctx_commits_would_wait(p)) {
		if (co->cancelled || control_gone(p) ||
			clock_boot_ms() >= s->asked_ms + CHECKPOINTER_MS)
			CO_RETURN(co, false,
				"the checkpointer has not read synchronous_standby_names, so commits would not wait for a standby");
		probe_ask(p->probe);
		co_wait_pg(co, clock_boot_ms() + NAMES_LOOK_MS);
		CO_WAIT(co);
	}
	CO_RETURN(co, true, "read");
	CO_END(co);
}

/* A startup process that gets the signal while its walreceiver is starting goes to sleep for
 * wal_retrieve_retry_interval all the same. A reload wakes it. */
static void wake_startup_process(struct seq_promote *s)
{
	int64_t now_ms = clock_boot_ms();
	if (now_ms - s->asked_ms < WAKE_EVERY_MS || now_ms > s->signalled_ms + WAKE_FOR_MS)
		return;
	s->asked_ms = now_ms;
	host_pg_signal(s->p->h, SIGHUP, 0, NULL, NULL);
}

static bool left_recovery(const struct pgctx *p)
{
	return p->probe->facts.valid && !p->probe->facts.in_recovery;
}

void seq_promote_step(struct co *co)
{
	struct seq_promote *s = (struct seq_promote *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	s->refused_by_script = s->unable = false;
	pgctx_set_promote_committed(p, false);
	/* Before pre_promote: the script is not run for a promotion that cannot be. */
	s->names = (struct seq_names){ .p = p };
	co_call(co, &s->names.co, seq_names_step);
	CO_WAIT(co);
	if (co->ok && !co->cancelled && s->commits_must_wait && p->ssn[0] != '\0' &&
		p->probe->facts.synchronous_standby_names[0] != '\0' &&
		!pgctx_commits_would_wait(p)) {
		s->names = (struct seq_names){ .p = p };
		co_call(co, &s->names.co, seq_checkpointer_step);
		CO_WAIT(co);
	}
	if (!co->ok || co->cancelled) {
		s->unable = !control_gone(p);
		CO_RETURN(co, false, "%s", co->note);
	}
	if (control_hook(p, "pre_promote") != NULL) {
		/* No limit of its own: the lease is renewed meanwhile, and a lost lease cancels the
		 * task. */
		control_hook_start(co, "pre_promote", control_hook(p, "pre_promote"), 0);
		CO_WAIT(co);
		if (!co->ok) {
			s->refused_by_script = !co->cancelled;
			CO_RETURN(co, false, "pre_promote: %s", co->note);
		}
	}
	/* X44: while pre_promote ran, WAL may have come from an upstream that is a dead end. */
	s->asked_ms = clock_boot_ms();
	while (s->lsn_limit != 0 && !co->cancelled && !cut_off(p, s->asked_ms)) {
		if (control_gone(p) || clock_boot_ms() >= s->asked_ms + PROMOTE_ORDER_MS) {
			s->unable = !control_gone(p);
			CO_RETURN(co, false,
				"PostgreSQL is still streaming, or does not report its LSN");
		}
		probe_ask(p->probe);
		co_wait_pg(co, clock_boot_ms() + 50);
		CO_WAIT(co);
	}
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	if (s->lsn_limit != 0 && pg_sql_position(&p->probe->facts) > s->lsn_limit)
		CO_RETURN(co, false, "the local WAL extends past the end of the timeline");
	/* X80: first the store, then the files: whatever is lost in between costs a number. */
	if (s->taken_tli < p->probe->facts.timeline)
		s->taken_tli = p->probe->facts.timeline;
	s->claim(co, co_ticket(co), s->taken_tli + 1, s->arg);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not record the new timeline ID: %s", co->note);
	co_files(co, FILES_TIMELINES_HOLD, 0, s->taken_tli, (uint64_t)p->probe->facts.timeline,
		NULL, 0, PROMOTE_ORDER_MS);
	CO_WAIT(co);
	s->missing = "could not skip the timeline IDs that are in use";
	s->unable = !co->ok;
	if (!co->ok || co->cancelled)
		goto not_promoted;
	if (co->value > 0)
		log_info(
			"%lld timelines up to ID %lld were created by other members: the promotion uses the next ID rule=X80",
			(long long)co->value, (long long)s->taken_tli);
	co_pg_promote(co, s->lease_until(s->arg), clock_boot_ms() + PROMOTE_ORDER_MS);
	CO_WAIT(co);
	s->missing = "promotion refused";
	if (!co->ok || co->cancelled)
		goto not_promoted;
	/* From here on the file may exist: there is no way back but a stop. */
	pgctx_set_promote_committed(p, true);
	co_files(co, FILES_CREATE_EMPTY, 0, 0, FILES_F_FLEETING, "promote", sizeof("promote"),
		PROMOTE_ORDER_MS);
	CO_WAIT(co);
	/* A request that failed may have created the file all the same, and PostgreSQL looks for it
	 * at every SIGUSR1. So the outcome decides: an immediate stop of a server that has been
	 * promoted would only cost a crash recovery. */
	s->file_in_doubt = !co->ok;
	snprintf(s->why, sizeof(s->why), "%s", co->note);
	if (s->file_in_doubt && co->cancelled)
		goto stop;
	co_pg_signal(co, SIGUSR1, s->lease_until(s->arg));
	CO_WAIT(co);
	if (!co->ok && s->file_in_doubt)
		goto stop;
	if (!co->ok)
		CO_RETURN(co, false, "promotion signal refused: %s", co->note);
	s->asked_ms = s->signalled_ms = clock_boot_ms();
	while (s->file_in_doubt && !left_recovery(p)) {
		if (clock_boot_ms() >= s->signalled_ms + PROMOTE_ORDER_MS || co->cancelled ||
			control_gone(p))
			goto stop;
		wake_startup_process(s);
		probe_ask(p->probe);
		co_wait_pg(co, clock_boot_ms() + 50);
		CO_WAIT(co);
	}
	if (s->file_in_doubt)
		log_warning(
			"PostgreSQL was promoted, although the request for the promote file failed: %s",
			s->why);
	pgctx_set_role(p, PG_ROLE_PROMOTED);
	control_defer_promotion_callback(p);
	while (clock_boot_ms() < s->signalled_ms + s->wait_ms && !co->cancelled &&
		!control_gone(p)) {
		probe_ask(p->probe);
		co_wait_pg(co, clock_boot_ms() + 50);
		CO_WAIT(co);
		if (left_recovery(p)) {
			pgctx_set_role(p, PG_ROLE_PRIMARY);
			pgctx_follow_nobody(p);
			CO_RETURN(co, true, "promoted");
		}
		wake_startup_process(s);
	}
	/* Not yet: the next cycles see it (G3, G4). */
	CO_RETURN(co, true, "promotion under way");
stop:
	log_error("could not create the promote file: %s: stopping PostgreSQL", s->why);
	co_pg_stop(co, PG_STOP_IMMEDIATE, 5000);
	CO_WAIT(co);
	CO_RETURN(co, false, "could not create the promote file");
not_promoted:
	snprintf(s->why, sizeof(s->why), "%s", co->note);
	/* A standby that has a file of that number never fetches the true one, and stays behind. */
	co_files(co, FILES_TIMELINES_DROP, 0, 0, (uint64_t)p->probe->facts.timeline, NULL, 0,
		PROMOTE_ORDER_MS);
	CO_WAIT(co);
	if (!co->ok)
		log_warning("could not remove the history files of an abandoned promotion: %s",
			co->note);
	CO_RETURN(co, false, "%s: %s", s->missing, s->why);
	CO_END(co);
}
