/* What a node does for the group while its etcd runs: says which nodes it names, takes out members
 * that nobody names any more. pgregent-store process. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v3/etcd3.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/state_files.h"
#include "worker/programs/etcd/node.h"

#define EVERY_MS    5000
#define ELECTION_MS 20000 /* after a start nobody is missed for so long */
#define CALL_MS	    3000
#define APART_MS    60000
#define ASIDE_MS    60000
#define NAMES	    "/pgregent/raft/" /* SCOPE/SELF_ADDR: which nodes that one names */

static char *key_of(const struct node *n, const char *name)
{
	char key[LIMIT_NAME + 400];
	return str_format(key, sizeof(key), NAMES "%s/%s", n->scope, name)
		       ? b64_encode(key, strlen(key))
		       : NULL;
}

json_t *care_names(struct node *n, const char *base)
{
	AUTO_FREE char *from = key_of(n, ""), *to = key_of(n, "\x7f");
	json_auto_t *r = ask_etcd(n, base, "/kv/range",
		json_pack("{s:s,s:s}", "key", from, "range_end", to), CALL_MS, NULL, 0);
	if (r == NULL)
		return NULL;
	json_t *out = json_object(), *kvs = json_object_get(r, "kvs");
	for (size_t i = 0; i < json_array_size(kvs); i++) {
		const json_t *kv = json_array_get(kvs, i);
		size_t len;
		const char *k = json_path_str(kv, "key"), *v = json_path_str(kv, "value");
		AUTO_FREE char *key = k != NULL ? b64_decode(k, &len) : NULL;
		AUTO_FREE char *value = v != NULL ? b64_decode(v, &len) : NULL;
		const char *name = key != NULL ? strrchr(key, '/') : NULL;
		if (name != NULL && value != NULL)
			json_object_set_new(out, name + 1, json_string(value));
	}
	return out;
}

/* Written again after a change of the configuration, and when somebody has emptied the store. */
static void publish(struct node *n, const char *base, const json_t *names)
{
	char own[NAMES_MAX];
	node_names(&n->set, own, sizeof(own));
	if (str_eq(json_string_value(json_object_get(names, n->set.self.text)), own))
		return;
	AUTO_FREE char *key = key_of(n, n->set.self.text), *value = b64_encode(own, strlen(own));
	json_decref(ask_etcd(n, base, "/kv/put", json_pack("{s:s,s:s}", "key", key, "value", value),
		CALL_MS, NULL, 0));
}

/* Nobody names it: not this node, nor any other member that this one names, nor most of the others.
 * So a node whose configuration has lost its partners cannot take them out by itself. What a member
 * says of itself does not count. */
bool care_is_forsaken(const struct raft_settings *s, const json_t *members, const json_t *names,
	const char *place)
{
	char own[NAMES_MAX];
	unsigned others = 0, agree = 0;
	node_names(s, own, sizeof(own));
	if (place[0] == '\0' || str_in_list(place, own, ','))
		return false;
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		const char *other = member_place(m);
		const char *theirs = json_string_value(json_object_get(names, other));
		bool named = theirs == NULL || str_in_list(place, theirs, ',');
		if (strcmp(other, place) == 0)
			continue;
		if (named && str_in_list(other, own, ','))
			return false;
		if (json_is_true(json_object_get(m, "isLearner")))
			continue;
		others++;
		agree += !named;
	}
	return 2 * agree > others;
}

/* Else the one who took it out of the configuration here would wait for ever. */
static void tell_held(struct node *n, const char *place)
{
	if (strcmp(place, n->held) == 0)
		return;
	if (place[0] != '\0')
		log_info(
			"%s is not in raft.partner_addrs here, but remains a voting member until the other nodes remove it too",
			place);
	str_copy_or_empty(n->held, sizeof(n->held), place);
}

/* Nodes that did not name each other at their first start have founded two stores. */
static void tell_apart(struct node *n, const json_t *members)
{
	int64_t now_ms = clock_boot_ms();
	bool complete = true;
	for (unsigned i = 0; i < n->set.partner_count; i++)
		complete = complete && member_at(members, n->set.partners[i].text) != NULL;
	if (complete || now_ms < n->apart_ms)
		return;
	n->apart_ms = now_ms + APART_MS;
	partners_ask(n);
	const struct raft_place *p = partners_apart(&n->set, n->partners, members);
	const char *place = p != NULL ? p->text : "";
	if (place[0] != '\0' && strcmp(place, n->apart) != 0)
		log_error(
			"%s belongs to a separate etcd cluster, and two cannot be merged: stop the agent of one, remove *.etcd from its raft.data_dir, and start it again",
			place);
	str_copy_or_empty(n->apart, sizeof(n->apart), place);
}

/* etcd refuses as long as it has not caught up. */
static void promote(struct node *n, const char *base, const char *id, const char *place)
{
	json_auto_t *done = ask_etcd(
		n, base, "/cluster/member/promote", json_pack("{s:s}", "ID", id), CALL_MS, NULL, 0);
	if (done != NULL)
		log_info("%s is now a voting etcd member", place);
}

static void members(struct node *n, const char *base, const json_t *names)
{
	json_auto_t *r = ask_etcd(n, base, "/cluster/member/list", NULL, CALL_MS, NULL, 0);
	const json_t *list = json_object_get(r, "members");
	char own[NAMES_MAX];
	const char *held = "";
	if (r == NULL)
		return;
	node_names(&n->set, own, sizeof(own));
	for (size_t i = 0; i < json_array_size(list); i++) {
		const json_t *m = json_array_get(list, i);
		const char *place = member_place(m), *id = json_path_str(m, "ID");
		char why[200] = "";
		bool forsaken = care_is_forsaken(&n->set, list, names, place);
		if (!forsaken && held[0] == '\0' && !str_in_list(place, own, ','))
			held = place;
		if (id != NULL && !forsaken && json_is_true(json_object_get(m, "isLearner")))
			promote(n, base, id, place);
		if (id == NULL || !forsaken)
			continue;
		json_auto_t *done = ask_etcd(n, base, "/cluster/member/remove",
			json_pack("{s:s}", "ID", id), CALL_MS, why, sizeof(why));
		if (done != NULL)
			log_info("removed etcd member %s: no node lists it in raft.partner_addrs",
				place);
		else
			log_debug("could not remove etcd member %s yet: %s", place, why);
		return; /* one at a time */
	}
	tell_held(n, held);
	tell_apart(n, list);
}

/* ---- its leader ---- */

bool care_aside_due(int64_t *next_ms, int64_t now_ms)
{
	if (now_ms < *next_ms)
		return false;
	*next_ms = now_ms + ASIDE_MS;
	return true;
}

/* False: that node cannot lead etcd now. */
static bool hand_over(
	struct node *n, const char *base, const struct raft_place *to, const char *why)
{
	char other[LIMIT_URL];
	struct member_state m;
	raft_client_url(to, other);
	if (!member_state(n, other, &m) || m.learner)
		return false;
	if (!care_aside_due(&n->aside_ms, clock_boot_ms()))
		return true;
	json_auto_t *done = ask_etcd(n, base, "/maintenance/transfer-leadership",
		json_pack("{s:s}", "targetID", m.id), CALL_MS, NULL, 0);
	if (done != NULL)
		log_info("%s is now the etcd leader, because %s", to->text, why);
	return true;
}

/* The member that has the virtual IP, or NULL. The text belongs to *key. */
static const char *vip_holder(struct node *n, const char *base, struct entry *key)
{
	char name[4 * LIMIT_NAME];
	bool is_held = n->managed != NULL && str_format(name, sizeof(name), "%svip", n->prefix) &&
		       entry_get(n, base, name, key) &&
		       !json_is_true(json_object_get(key->doc, "released"));
	return is_held ? json_path_str(key->doc, "member") : NULL;
}

/* Tries the partners in turn, except for the node of the member `but`, which may be NULL. */
static bool hand_over_to_any(struct node *n, const char *base, const char *but, const char *why)
{
	for (unsigned i = 0; i < n->set.partner_count; i++) {
		const struct raft_place *to =
			&n->set.partners[n->aside_turn++ % n->set.partner_count];
		const char *name = n->managed != NULL ? registry_find(n->managed->registry, "nodes",
								"raft", to->text)
						      : NULL;
		if ((name == NULL || !str_eq(name, but)) && hand_over(n, base, to, why))
			return true;
	}
	return false;
}

/* After the loss of its own leader etcd gives each lease its whole time again. So that one is
 * better on another machine than the primary, which is lost with it: then nobody need wait longer.
 * The same holds for a replica that has the virtual IP, if there is a third node. */
static void step_aside(struct node *n, const char *base)
{
	struct member_state m;
	struct raft_place witness;
	if (n->name[0] == '\0' || !member_state(n, base, &m) || !str_eq(m.id, m.leader))
		return;
	if (witness_should_lead(n, base, &witness) &&
		hand_over(n, base, &witness, "fast_failover is on, and it is the witness"))
		return;
	AUTO_FREE char *key = b64_encode(n->leader_key, strlen(n->leader_key));
	json_auto_t *r =
		ask_etcd(n, base, "/kv/range", json_pack("{s:s}", "key", key), CALL_MS, NULL, 0);
	const char *value = json_path_str(json_array_get(json_object_get(r, "kvs"), 0), "value");
	size_t len;
	AUTO_FREE char *primary = value != NULL ? b64_decode(value, &len) : NULL;
	AUTO(entry) vip = { .doc = NULL };
	if (primary == NULL)
		return;
	const char *holder = vip_holder(n, base, &vip);
	if (str_eq(primary, n->name)) {
		const char *why = "the primary runs on this node";
		if (!hand_over_to_any(n, base, holder, why) && holder != NULL)
			(void)hand_over_to_any(n, base, NULL, why);
	} else if (str_eq(holder, n->name)) {
		(void)hand_over_to_any(n, base, primary, "this node has the virtual IP");
	}
}

/* ---- the round ---- */

static void without_majority(struct node *n, const char *base)
{
	/* What it knows by itself. One that refuses lives, too. */
	struct ask a = { .body = "{}" };
	const char *why = "a majority of the etcd members is unreachable";
	if (!str_format(a.url, sizeof(a.url), "%s/v3/maintenance/status", base))
		return;
	ask_all(n, &a, 1, CALL_MS);
	bool learner = json_is_true(json_object_get(a.answer, "isLearner"));
	if (a.timed_out)
		why = "this node's etcd does not respond";
	else if (learner)
		why = "this node becomes a voting etcd member when it has caught up";
	json_decref(a.answer);
	if (n->stop || etcd_end_hung(&n->etcd, !a.timed_out, clock_boot_ms()))
		return;
	if (learner && n->set.managed) {
		node_says(n, LOG_INFO, "this node is an etcd learner, and has no vote yet");
		return;
	}
	partners_ask(n); /* who is missing? */
	node_waits(n, "%s", why);
}

/* One that has just joined need not wait for the next round of the others. */
static void ask_for_vote(struct node *n, const char *base)
{
	json_auto_t *state = ask_etcd(n, base, "/maintenance/status", NULL, CALL_MS, NULL, 0);
	const char *id = json_path_str(state, "header.member_id");
	if (id == NULL || !json_is_true(json_object_get(state, "isLearner")))
		return;
	for (unsigned i = 0; i < n->set.partner_count; i++) {
		char other[LIMIT_URL];
		raft_client_url(&n->set.partners[i], other);
		json_auto_t *done = ask_etcd(n, other, "/cluster/member/promote",
			json_pack("{s:s}", "ID", id), CALL_MS, NULL, 0);
		if (done != NULL) {
			log_info("this node is now a voting etcd member");
			return;
		}
	}
}

void care_step(struct node *n)
{
	char base[LIMIT_URL];
	int64_t now_ms = clock_boot_ms();
	if (now_ms < n->care_ms)
		return;
	raft_own_url(&n->set, base);
	json_auto_t *names = care_names(n, base);
	n->care_ms = clock_boot_ms() + EVERY_MS;
	if (names == NULL && now_ms - n->etcd.started_ms < ELECTION_MS) {
		if (!n->set.managed)
			ask_for_vote(n, base);
		n->care_ms = clock_boot_ms() + ELECTION_MS / 20;
		return;
	}
	if (names == NULL) {
		without_majority(n, base);
		return;
	}
	etcd_serves(&n->etcd);
	if (n->said[0] != '\0')
		log_info("the embedded etcd has a majority");
	n->said[0] = '\0';
	if (n->alone)
		files_recovery_done(&n->set);
	n->alone = false;
	if (!n->set.managed) {
		publish(n, base, names);
		members(n, base, names);
	}
	if (!n->set.managed || n->set.voters >= 3)
		step_aside(n, base);
	space_step(n, base);
}
