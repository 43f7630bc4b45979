/* Conditions of disk space and replication slots. Worker process. */
#include <stdio.h>

#include "worker/explain/explain.h"
#include "worker/ha/slots/slot_budget.h"
#include "worker/server/slots/reader_slots.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slot_report.h"
#include "worker/server/slots/slots.h"

#define DATA_FREE_MIN_BYTES	(256 * SPACE_MB)
#define INACTIVE_SLOT_MAX_BYTES (256 * SPACE_MB)

static void detect_space(struct explain *ex)
{
	const struct pg_space *space = &ex->server->disk.space;
	char text[HA_SPACE_TEXT_LEN];
	ha_space_warning(ex->view, ex->g->mem, text);
	if (text[0] != '\0')
		condition_holds(&ex->conditions, CONDITION_WAL_VOLUME_LOW, .reason = text);
	AUTO(buf) temporary = BUF_INIT(FIELD_TEXT_BYTES);
	if (ex->server->disk.temporary_bytes >= DATA_FREE_MIN_BYTES / 4)
		text_of_bytes(ex->server->disk.temporary_bytes, &temporary);
	if (space->wal_total != 0 && !space->same_volume && space->data_free < DATA_FREE_MIN_BYTES)
		condition_holds(&ex->conditions, CONDITION_DATA_VOLUME_LOW,
			.bytes = space->data_free, .limit_bytes = DATA_FREE_MIN_BYTES,
			.reason = buf_str(&temporary));
}

/* A standby's copies of slots are never active, and they retain what the primary's slots do. */
static void detect_slots(struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	struct slot_budget_in in = { .set = &ex->g->set, .space = &ex->server->disk.space };
	int64_t limit_bytes = slot_warning_bytes(&in);
	if (!f->valid || !str_eq(ex->store->c->leader, ex->g->welcome.name))
		return;
	for (unsigned i = 0; i < f->slot_count; i++) {
		const struct pg_slot *slot = &f->slots[i];
		int64_t bytes = slot_retained_bytes(f, slot);
		if (slot->invalidated && slot->logical)
			condition_holds(
				&ex->conditions, CONDITION_SLOT_INVALIDATED, .slot = slot->name);
		else if (limit_bytes > 0 && bytes >= limit_bytes)
			condition_holds(&ex->conditions, CONDITION_SLOT_NEAR_LIMIT,
				.slot = slot->name, .bytes = bytes, .limit_bytes = limit_bytes);
		else if (!slot->active && bytes > INACTIVE_SLOT_MAX_BYTES)
			condition_holds(&ex->conditions, CONDITION_SLOT_INACTIVE,
				.slot = slot->name, .bytes = bytes,
				.limit_bytes = INACTIVE_SLOT_MAX_BYTES);
		if (slot_report_is_only_here(ex->server, slot))
			condition_holds(&ex->conditions, CONDITION_SLOT_NOT_PERMANENT,
				.slot = slot->name, .database = slot->database,
				.setting = slot->plugin);
	}
}

static const char *advice_for_consumer(
	const struct explain *ex, const char *slot, char out[static FIELD_TEXT_BYTES])
{
	char drop[FIELD_TEXT_BYTES / 2] = "";
	if (pg_sql_slot_peek(&ex->server->probe.facts, slot) != NULL)
		snprintf(drop, sizeof(drop),
			"Run SELECT pg_drop_replication_slot('%.63s') on %.63s, to remove the placeholder that keeps the consumer from skipping changes. ",
			slot,
			ex->server->probe.facts.in_recovery ? ex->g->welcome.name : "the primary");
	snprintf(out, FIELD_TEXT_BYTES,
		"For a subscription, run DROP SUBSCRIPTION, empty its tables and run CREATE SUBSCRIPTION. Stop any other consumer, and make it forget its position. %sThen give it a new slot and a new snapshot.",
		drop);
	return out;
}

static const char *advice_for(
	const struct explain *ex, const struct slot_record *lost, char out[static FIELD_TEXT_BYTES])
{
	if (lost->physical && settings_permanent_peek(&ex->g->set, lost->name) != NULL)
		return "The agent keeps a slot of that name. If its client cannot continue, give it a new base backup, or an empty directory. "
		       "This warning ends when a client streams from the slot, or after a day.";
	if (lost->physical)
		return "Its client gets an error if WAL is missing, and then needs a new base backup. "
		       "Declare the slot under slots, with the type physical, so that every member has it. "
		       "Otherwise this warning ends when its client streams again, or after a day.";
	if (!slot_records_blocks(ex->server, lost))
		return "To keep the slot, declare it under slots, or turn postgresql.keep_logical_slots on. "
		       "Then create it again, and give its consumer a new snapshot. If it is no longer needed, this warning ends after a day.";
	return advice_for_consumer(ex, lost->name, out);
}

static void detect_lost_reader_slots(struct explain *ex)
{
	char advice[FIELD_TEXT_BYTES];
	const char *name;
	for (unsigned at = 0; (name = reader_slots_next_lost(ex->server, &at)) != NULL;)
		condition_holds(&ex->conditions, CONDITION_SLOT_LOST, .slot = name,
			.state = "logical",
			.reason =
				"on this member, whose data was replaced or whose agent dropped it",
			.action = advice_for_consumer(ex, name, advice));
}

static void detect_lost_slots(struct explain *ex)
{
	const struct slot_record *lost;
	char total[64] = "", reason[FIELD_TEXT_BYTES], advice[FIELD_TEXT_BYTES];
	unsigned count = 0;
	for (unsigned at = 0; slot_records_next_lost(ex->server, &at) != NULL;)
		count++;
	/* Only a few are reported, and pg_replication_slots does not show the others. */
	if (count > CONDITIONS_PER_ENTRY)
		snprintf(total, sizeof(total), " (one of %u lost slots)", count);
	for (unsigned at = 0; (lost = slot_records_next_lost(ex->server, &at)) != NULL;) {
		const struct permanent_slot *p = settings_permanent_peek(&ex->g->set, lost->name);
		const struct pg_sql *f = &ex->server->probe.facts;
		const char *kind = lost->physical ? "physical" : "logical";
		snprintf(reason, sizeof(reason), "%s%s",
			slot_loss_cause(lost, ex->store->c, f->timeline), total);
		condition_holds(&ex->conditions, CONDITION_SLOT_LOST, .slot = lost->name,
			.setting = p != NULL && p->logical ? p->plugin : NULL, .reason = reason,
			.state = kind, .action = advice_for(ex, lost, advice));
	}
}

static void detect_slot_copies(struct explain *ex)
{
	const struct member *me = cluster_member_peek(ex->store->c, ex->g->welcome.name);
	if (me == NULL || !ex->server->probe.facts.in_recovery)
		return;
	for (unsigned i = 0; i < me->slot_count; i++) {
		const char *reason = slot_state_reason(me->slots[i].state);
		/* The leader reports an undeclared slot, as slot_not_permanent. */
		if (reason != NULL && me->slots[i].state != SLOT_UNDECLARED)
			condition_holds(&ex->conditions, CONDITION_SLOT_COPY_UNUSABLE,
				.slot = me->slots[i].name, .reason = reason);
	}
}

void detect_resources(struct explain *ex)
{
	detect_space(ex);
	detect_slots(ex);
	detect_lost_slots(ex);
	detect_lost_reader_slots(ex);
	detect_slot_copies(ex);
}
