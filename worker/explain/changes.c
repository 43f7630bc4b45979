/* Events that follow from comparing the present state with the last one. Worker process. */
#include <stdio.h>
#include <string.h>

#include "common/core/ipc/shm_layout.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/status/eligibility.h"
#include "worker/explain/explain.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/observe.h"

/* ---- the cluster ---- */

static void leader_changes(struct explain *ex, const struct cluster *c)
{
	struct last_seen *seen = &ex->seen;
	bool unlocked = cluster_unlocked(c);
	if (unlocked && !seen->unlocked)
		event(ex->g, EVENT_LEADER_KEY_FREED, .previous = seen->leader);
	if (unlocked || (!seen->unlocked && str_eq(c->leader, seen->leader)))
		return;
	event(ex->g, EVENT_LEADER_CHANGED, .member = c->leader,
		.previous = seen->leader[0] != '\0' ? seen->leader : "none");
	ex->race.ended = seen->leader[0] != '\0' && !str_eq(seen->leader, ex->g->welcome.name) &&
			 !str_eq(c->leader, ex->g->welcome.name) &&
			 !str_eq(c->leader, seen->leader);
	if (!ex->race.ended)
		ex->race.reason[0] = '\0';
}

static void member_changes(struct explain *ex, const struct cluster *c, bool first)
{
	const char *name;
	json_t *value;
	void *next;
	for (unsigned i = 0; i < c->member_count; i++) {
		name = c->members[i].name;
		if (json_object_get(ex->seen.members, name) == NULL &&
			json_object_set_nocheck(ex->seen.members, name, json_true()) == 0 && !first)
			event(ex->g, EVENT_MEMBER_JOINED, .member = name);
	}
	if (json_object_size(ex->seen.members) == c->member_count ||
		cluster_has_too_many_members(c))
		return;
	json_object_foreach_safe(ex->seen.members, next, name, value)
	{
		if (cluster_member_peek(c, name) != NULL)
			continue;
		event(ex->g, EVENT_MEMBER_LEFT, .member = name);
		json_object_del(ex->seen.members, name);
	}
}

/* Patroni and pgregent both write one row when a timeline ends. */
static void history_changes(struct explain *ex, const struct cluster *c, bool first)
{
	const struct history_row *row =
		c->history_count > 0 ? &c->history[c->history_count - 1] : NULL;
	static const char unhelpful[] = "no recovery target specified; ";
	char lsn[20];
	if (row == NULL || row->timeline == ex->seen.history_timeline)
		return;
	ex->seen.history_timeline = row->timeline;
	str_from_lsn(row->lsn, lsn);
	if (!first)
		event(ex->g, EVENT_TIMELINE_STARTED, .timeline = row->timeline, .lsn = lsn,
			.member = row->new_leader[0] != '\0' ? row->new_leader : "a member",
			.reason = row->reason +
				  (str_starts(row->reason, unhelpful) ? strlen(unhelpful) : 0));
}

static void sync_changes(struct explain *ex, const struct cluster *c, bool first)
{
	AUTO(buf) names = BUF_INIT(LIMIT_MEMBERS * (LIMIT_NAME + 2));
	char text[FIELD_TEXT_BYTES];
	sync_standbys_text(c, &names);
	utf8_copy(text, sizeof(text), buf_str(&names));
	if (!first && !str_eq(text, ex->seen.sync_standbys))
		event(ex->g, EVENT_SYNC_STANDBYS_CHANGED,
			.member = text[0] != '\0' ? text : "none");
	memcpy(ex->seen.sync_standbys, text, strlen(text) + 1);
}

static void request_changes(struct explain *ex, const struct cluster *c, bool first)
{
	if (!c->failover_present || c->failover_version == ex->seen.failover_version)
		return;
	ex->seen.failover_version = c->failover_version;
	if (!first)
		event(ex->g, EVENT_SWITCHOVER_REQUESTED,
			.operation = c->failover_leader[0] != '\0' ? "switchover" : "failover",
			.member = c->failover_candidate[0] != '\0' ? c->failover_candidate
								   : "any replica",
			.reason = c->failover_cause);
	if (c->failover_candidate[0] != '\0' && !c->failover_scheduled)
		snprintf(ex->race.reason, sizeof(ex->race.reason), "the request named %s",
			c->failover_candidate);
}

static void cluster_changes(struct explain *ex)
{
	const struct cluster *c = ex->store->c;
	struct last_seen *seen = &ex->seen;
	bool first = seen->snapshot_serial == 0;
	if (!ex->store->fresh || seen->snapshot_serial == ex->store->serial)
		return;
	seen->snapshot_serial = ex->store->serial;
	if (first)
		seen->members = json_object();
	request_changes(ex, c, first);
	member_changes(ex, c, first);
	if (!first)
		leader_changes(ex, c);
	history_changes(ex, c, first);
	sync_changes(ex, c, first);
	pg_upgrade_changes(ex, c, first);
	restore_changes(ex, c, first);
	seen->unlocked = cluster_unlocked(c);
	if (!seen->unlocked)
		memcpy(seen->leader, c->leader, sizeof(seen->leader));
}

/* Only names are recorded, because a value may be a secret. */
static void add_changed_keys(
	struct buf *out, const char *prefix, const json_t *old, const json_t *new, const char *but)
{
	const json_t *sides[] = { new, old };
	const char *key;
	json_t *value;
	for (unsigned i = 0; i < ARRAY_LEN(sides); i++) {
		json_object_foreach((json_t *)sides[i], key, value)
		{
			const json_t *other = json_object_get(sides[1 - i], key);
			if (!str_eq(key, but) &&
				(other == NULL || (i == 0 && !json_same(value, other))))
				buf_addf(out, "%s%s%s", out->len > 0 ? ", " : "", prefix, key);
		}
	}
}

static void config_changes(struct explain *ex)
{
	json_t *old = ex->seen.config, *new = ex->config->dynamic;
	if (!ex->config->dynamic_from_store || old == new)
		return;
	AUTO(buf) keys = BUF_INIT(ENTRY_TEXT_BYTES);
	add_changed_keys(&keys, "", old, new, "postgresql");
	add_changed_keys(&keys, "postgresql.", json_object_get(old, "postgresql"),
		json_object_get(new, "postgresql"), "parameters");
	add_changed_keys(&keys, "postgresql.parameters.", json_path(old, "postgresql.parameters"),
		json_path(new, "postgresql.parameters"), NULL);
	if (old != NULL && keys.len > 0)
		event(ex->g, EVENT_CONFIG_CHANGED, .setting = buf_str(&keys));
	ex->seen.config = json_incref(new);
	json_decref(old);
}

/* ---- this member ---- */

static void postgres_changes(struct explain *ex)
{
	const struct msg_pg_event *pg = &ex->server->host.pg;
	enum pg_role role = ex->server->pg.role;
	char reason[48];
	bool settled = role == PG_ROLE_PRIMARY || role == PG_ROLE_REPLICA ||
		       role == PG_ROLE_STANDBY_LEADER;
	if (settled && role != ex->seen.role && ex->server->pg.state == PG_STATE_RUNNING) {
		if (ex->seen.role != PG_ROLE_UNINITIALIZED)
			event(ex->g, EVENT_ROLE_CHANGED, .previous = pg_role_word(ex->seen.role),
				.state = pg_role_word(role));
		ex->seen.role = role;
	}
	if (pg->state != PG_PROC_NONE || pg->generation == ex->seen.exited_generation)
		return;
	ex->seen.exited_generation = pg->generation;
	if (pg->stop_mode != 0 || pg->generation == ex->server->pg_upgrade->generation ||
		(pg->exit_class != EXIT_CLASS_CODE && pg->exit_class != EXIT_CLASS_SIGNAL))
		return;
	if (pg->exit_class == EXIT_CLASS_CODE && pg->exit_code == 0) {
		bool lost = ex->seen.lock_file_lost_generation == pg->generation;
		event(ex->g, EVENT_POSTGRES_STOPPED,
			.reason = lost ? "its postmaster.pid was removed or overwritten" : "");
		return;
	}
	snprintf(reason, sizeof(reason), "%s %d",
		pg->exit_class == EXIT_CLASS_SIGNAL ? "killed by signal" : "exit status",
		pg->exit_code);
	event(ex->g, EVENT_POSTGRES_EXITED, .reason = reason);
}

static void supervisor_changes(struct explain *ex)
{
	static const struct {
		enum shm_sup_scalar counter;
		const char *process;
	} helpers[ARRAY_LEN(ex->seen.restarts)] = { { SUP_FILES_FAULTS, "pgregent-files" },
		{ SUP_API_RESTARTS, "pgregent-api" }, { SUP_DEADMAN_RESTARTS, "pgregent-deadman" },
		{ SUP_STORE_RESTARTS, "pgregent-store" } };
	const struct shm *page = &ex->g->link.page;
	struct last_seen *seen = &ex->seen;
	if (page->region == NULL)
		return;
	for (unsigned i = 0; i < ARRAY_LEN(helpers); i++) {
		int64_t restarts = shm_scalar_get(page, helpers[i].counter);
		/* The supervisor also counts the exits that it asks for at its own end. */
		if (seen->supervisor_known && !seen->shutdown && restarts > seen->restarts[i])
			event(ex->g, EVENT_PROCESS_RESTARTED, .process = helpers[i].process);
		seen->restarts[i] = restarts;
	}
	/* A worker that hung is the usual cause of fencing, so its successor records it. */
	int64_t fences = shm_scalar_get(page, SUP_FENCES);
	const struct msg_pg_event *pg = &ex->server->host.pg;
	if (!ex->server->host.told)
		return;
	if (seen->supervisor_known
			? fences > seen->fences
			: pg->state == PG_PROC_NONE && pg->exit_class == EXIT_CLASS_FENCED)
		event(ex->g, EVENT_POSTGRES_FENCED, .count = 0);
	seen->fences = fences;
	seen->supervisor_known = true;
}

void changes_record(struct explain *ex)
{
	cluster_changes(ex);
	config_changes(ex);
	postgres_changes(ex);
	supervisor_changes(ex);
	if (ex->view->request.shutdown && !ex->seen.shutdown)
		event(ex->g, EVENT_AGENT_STOPPING, .count = 0);
	ex->seen.shutdown = ex->view->request.shutdown;
}

/* ---- decisions ---- */

static bool plan_has(const struct ha_plan *plan, enum ha_action_kind kind)
{
	for (unsigned i = 0; i < plan->count; i++) {
		if (plan->actions[i].kind == kind)
			return true;
	}
	return false;
}

/* The reason is kept from the time without a leader, because the winner changes the facts. */
static void remember_race(struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	const struct settings *set = &ex->g->set;
	struct obstacle obstacle = { .id = ENTRY_NONE };
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	if (ex->store->c->failover_present && ex->store->c->failover_candidate[0] != '\0')
		return;
	if (!f->valid)
		obstacle = (struct obstacle){ .id = CONDITION_INELIGIBLE_DOWN,
			.fields.state = state_without_facts(ex) };
	else
		eligibility_of_standby(ex->store->c, set, ex->g->welcome.name, f,
			observe_timeline(ex->server), &obstacle);
	if (obstacle.id != ENTRY_NONE) {
		json_auto_t *fields = entry_fields(obstacle.id, &obstacle.fields);
		entry_render(entry_of(obstacle.id)->message, fields, "", "", &text);
	}
	/* The message of an obstacle begins with "cannot be promoted: ". */
	const char *cause = strstr(buf_str(&text), ": ");
	if (cause != NULL || ex->notes[0] != '\0')
		utf8_copy(ex->race.reason, sizeof(ex->race.reason),
			cause != NULL ? cause + 2 : ex->notes);
}

/* The last note of a refusal only says that the request is removed. */
static void record_refusal(struct explain *ex, const struct ha_plan *plan)
{
	char reason[FIELD_TEXT_BYTES];
	utf8_copy(reason, sizeof(reason), ex->notes[0] != '\0' ? ex->notes : plan->reason);
	char *removal = strstr(reason, "; Cleaning up failover key");
	if (removal != NULL)
		*removal = '\0';
	event(ex->g, EVENT_SWITCHOVER_REFUSED, .reason = reason);
}

void changes_decided(struct explain *ex, const struct ha_plan *plan)
{
	struct race_notes *race = &ex->race;
	bool leads = str_eq(ex->store->c->leader, ex->g->welcome.name);
	if (leads && !race->open && plan_has(plan, HA_CLEAR_FAILOVER) &&
		!str_eq(ex->store->c->failover_candidate, ex->g->welcome.name))
		record_refusal(ex, plan);
	bool unlocked = ex->store->fresh && cluster_unlocked(ex->store->c);
	if (unlocked)
		remember_race(ex);
	else if (race->open && race->reason[0] == '\0')
		utf8_copy(race->reason, sizeof(race->reason), ex->notes);
	race->open |= unlocked;
	if (plan->await != AWAIT_NONE || unlocked)
		return;
	/* A member that may not lead need not have decided anything while the key was free. */
	if (race->ended && ex->g->set.tags.nofailover)
		remember_race(ex);
	if (race->ended)
		event(ex->g, EVENT_LEADER_RACE_LOST,
			.reason = race->reason[0] != '\0'
					  ? race->reason
					  : "another eligible member took the leader key first");
	if (race->open || race->ended || !ex->store->c->failover_present)
		*race = (struct race_notes){ .open = false };
}
