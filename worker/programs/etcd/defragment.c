/* Space of the store. The etcd that leads gives it back for all, one after the other: while it does
 * so an etcd answers nobody, and the others have to be a majority. So no node does it by itself,
 * and no turns are written down, which a full store would not take. pgregent-store process. */

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v3/etcd3.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/node.h"

#define UPKEEP_MS   600000
#define CALL_MS	    3000
#define DEFRAG_MS   60000
#define FULL_MS	    60000
#define DEFRAG_FROM (32 * 1024 * 1024) /* smaller files are not worth a pause */
#define BEHIND_MAX  1000 /* Raft entries; from 5000 on etcd may send a snapshot instead of them */

static void take_text(const json_t *answer, const char *path, char out[static 24])
{
	str_copy_or_empty(out, 24, json_path_str(answer, path));
}

bool member_state(struct node *n, const char *base, struct member_state *out)
{
	json_auto_t *r = ask_etcd(n, base, "/maintenance/status", NULL, CALL_MS, NULL, 0);
	take_text(r, "header.member_id", out->id);
	take_text(r, "leader", out->leader);
	take_text(r, "header.revision", out->revision);
	out->learner = json_is_true(json_object_get(r, "isLearner"));
	out->size = etcd_int(json_object_get(r, "dbSize"));
	out->used = etcd_int(json_object_get(r, "dbSizeInUse"));
	out->committed = etcd_int(json_object_get(r, "raftIndex"));
	out->applied = etcd_int(json_object_get(r, "raftAppliedIndex"));
	return out->id[0] != '\0';
}

static bool is_full(const json_t *alarm)
{
	return str_eq(json_path_str(alarm, "alarm"), "NOSPACE");
}

/* Old revisions go everywhere at the same time, and the answer comes when they have gone at that
 * member. */
static void compact(struct node *n, const char *base, const struct member_state *m)
{
	json_decref(ask_etcd(n, base, "/kv/compaction",
		json_pack("{s:s,s:b}", "revision", m->revision, "physical", 1), DEFRAG_MS, NULL,
		0));
}

/* False: it is not known whether it has ended. */
static bool defragment(struct node *n, const char *place, const char *base,
	const struct member_state *m, bool *helped)
{
	char why[200] = "";
	struct member_state left;
	json_auto_t *r =
		ask_etcd(n, base, "/maintenance/defragment", NULL, DEFRAG_MS, why, sizeof(why));
	if (r == NULL) {
		log_warning("could not defragment etcd member %s: %s", place, why);
		return false;
	}
	if (!member_state(n, base, &left))
		return true;
	log_info("defragmented %s: %lld MiB freed, %lld MiB in use", place,
		(long long)(m->size - left.size) >> 20, (long long)left.used >> 20);
	*helped = *helped || m->size - left.size >= m->size / 4;
	return true;
}

/* This node's own last: the store may get another leader by it. full: one of them is, and all have
 * the same in them. False: not all have been looked at. */
static bool give_back(struct node *n, const char *own, bool full, bool *helped)
{
	unsigned count = n->set.partner_count;
	struct member_state self, m;
	for (unsigned i = 0; i <= count; i++) {
		char base[LIMIT_URL];
		struct partner *p = &n->partners[i < count ? i : RAFT_PARTNERS_MAX];
		const struct raft_place *place = i < count ? &n->set.partners[i] : &n->set.self;
		if (n->stop || !member_state(n, own, &self) || !str_eq(self.id, self.leader))
			return false;
		if (i < count)
			raft_client_url(place, base);
		else
			raft_own_url(&n->set, base);
		/* One that is away, or belongs to another store, is not waited for. */
		if (clock_boot_ms() < p->space_ms || !member_state(n, base, &m) ||
			!str_eq(m.leader, self.id))
			continue;
		if (!full && (m.size <= DEFRAG_FROM || m.used >= m.size / 2))
			continue;
		/* In older versions a snapshot that arrives meanwhile corrupts the member. */
		if (self.committed - m.applied > BEHIND_MAX) {
			log_info(
				"could not defragment etcd member %s: it is behind the leader; trying again later entries=%lld",
				place->text, (long long)(self.committed - m.applied));
			continue;
		}
		if (full)
			compact(n, base, &m);
		if (!defragment(n, place->text, base, &m, helped)) {
			p->space_ms = clock_boot_ms() + UPKEEP_MS;
			return false;
		}
	}
	return true;
}

/* Full: nothing can be written until old revisions are gone, the files are smaller, and each alarm
 * is taken back. A member that is away raises its own again if it has to. */
static void end_alarm(struct node *n, const char *base)
{
	json_auto_t *r = ask_etcd(n, base, "/maintenance/alarm",
		json_pack("{s:s}", "action", "GET"), CALL_MS, NULL, 0);
	const json_t *list = json_object_get(r, "alarms");
	bool full = false, helped = false;
	for (size_t i = 0; i < json_array_size(list); i++)
		full = full || is_full(json_array_get(list, i));
	if (!full || clock_boot_ms() < n->full_ms)
		return;
	log_warning("etcd's disk quota is exceeded: compacting old revisions");
	/* What is stored now fills it, or one may still be at it: the same would not help in the
	 * next round either. */
	bool all = give_back(n, base, true, &helped);
	if (!all || !helped)
		n->full_ms = clock_boot_ms() + FULL_MS;
	for (size_t i = 0; all && i < json_array_size(list); i++) {
		const json_t *a = json_array_get(list, i);
		if (is_full(a))
			json_decref(ask_etcd(n, base, "/maintenance/alarm",
				json_pack("{s:s,s:s,s:s}", "action", "DEACTIVATE", "memberID",
					json_path_str(a, "memberID"), "alarm", "NOSPACE"),
				CALL_MS, NULL, 0));
	}
}

void space_step(struct node *n, const char *base)
{
	struct member_state self;
	bool helped = false;
	if (!member_state(n, base, &self) || !str_eq(self.id, self.leader))
		return;
	end_alarm(n, base);
	if (clock_boot_ms() < n->upkeep_ms)
		return;
	n->upkeep_ms =
		clock_boot_ms() + (give_back(n, base, false, &helped) ? UPKEEP_MS : DEFRAG_MS);
}
