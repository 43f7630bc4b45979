/* See formation.h. pgregent-store process. */
#include "worker/programs/etcd/formation.h"

#include <gnutls/crypto.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/known_bugs.h"

#define VERSION_AGAIN_MS 3000
#define CHANGE_MS	 5000

void forming_list_members(const json_t *members, struct buf *out)
{
	for (size_t i = 0; i < json_array_size(members); i++) {
		const char *at = member_place(json_array_get(members, i));
		buf_addf(out, "%s%s=https://%s", i > 0 ? "," : "", at, at);
	}
}

static void wait_for(struct forming_plan *out, const char *fmt, ...) PRINTF(2, 3);
static void wait_for(struct forming_plan *out, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(out->why, sizeof(out->why), fmt, ap);
	va_end(ap);
	out->what = FORM_WAIT;
}

static bool never_ran(const json_t *members, const char *place)
{
	const json_t *m = member_at(members, place);
	return m != NULL && json_array_size(json_object_get(m, "clientURLs")) == 0;
}

static bool all_agree(const struct raft_settings *s, const struct partner *partners)
{
	for (unsigned i = 0; i < s->partner_count; i++) {
		const struct partner *p = &partners[i];
		if (p->is != PARTNER_WAITS &&
			(p->is != PARTNER_RUNS || !never_ran(p->members, s->self.text)))
			return false;
	}
	return true;
}

/* A cluster is there. */
static void decide_known(const struct raft_settings *s, const struct partner *p,
	const struct partner *self, struct forming_plan *out)
{
	const json_t *me = member_at(p->members, s->self.text);
	const char *name = json_path_str(me, "name");
	if (self->is == PARTNER_RUNS) {
		wait_for(out,
			"another etcd responds at raft.self_addr %s: two nodes have the same one, or its port belongs to another program",
			s->self.text);
		return;
	}
	forming_list_members(p->members, &out->members);
	if (me == NULL)
		out->what = FORM_ENTER;
	else if (!never_ran(p->members, s->self.text))
		out->what = FORM_REPLACE;
	else
		/* Those that were there from the beginning have a name before they run. */
		out->what = name != NULL && name[0] != '\0' ? FORM_FOLLOW : FORM_JOIN;
}

/* A configuration that was copied from another node with its self_addr: there would be two with the
 * same vote. */
static bool is_confused(const struct raft_settings *s, const struct partner *partners,
	const struct partner *self, struct forming_plan *out)
{
	for (unsigned i = 0; i < s->partner_count; i++) {
		if (partners[i].is != PARTNER_CONFUSED)
			continue;
		wait_for(out,
			"%s of raft.partner_addrs is this node itself, but raft.self_addr is %s: each node needs its own address there",
			s->partners[i].text, s->self.text);
		return true;
	}
	if (self->is == PARTNER_CONFUSED)
		wait_for(out,
			"another node responds at raft.self_addr %s: each needs its own address there",
			s->self.text);
	return self->is == PARTNER_CONFUSED;
}

void forming_decide(const struct raft_settings *s, const struct partner *partners,
	const struct partner *self, struct forming_plan *out)
{
	char own[NAMES_MAX];
	AUTO(buf) away = BUF_INIT(1024);
	node_names(s, own, sizeof(own));
	out->members = (struct buf)BUF_INIT(16384);
	out->why[0] = '\0';
	out->absent = false;
	if (is_confused(s, partners, self, out))
		return;
	for (unsigned i = 0; i < s->partner_count; i++) {
		out->through = i;
		if (partners[i].is == PARTNER_RUNS) {
			decide_known(s, &partners[i], self, out);
			out->sure = all_agree(s, partners);
			return;
		}
	}
	for (unsigned i = 0; i < s->partner_count; i++) {
		const struct partner *p = &partners[i];
		if (p->is != PARTNER_WAITS) {
			buf_addf(&away, "%s%s", away.len > 0 ? ", " : "", s->partners[i].text);
		} else if (strcmp(p->names, own) != 0) {
			wait_for(out,
				"the nodes have different member lists: %s at %s, %s here. Each needs its own address in raft.self_addr and all others in raft.partner_addrs",
				p->names, s->partners[i].text, own);
			return;
		}
	}
	if (away.len > 0) {
		wait_for(out, "the first start needs all nodes: waiting for %s", buf_str(&away));
		out->absent = true;
		return;
	}
	out->what = FORM_FOUND;
	etcd_all_members(s, &out->members);
}

/* The first 8 bytes of a hash, as etcd numbers members and clusters; 0: this machine has none. */
static uint64_t number_of(const void *data, size_t len)
{
	unsigned char hash[20] = { 0 };
	uint64_t out = 0;
	if (gnutls_hash_fast(GNUTLS_DIG_SHA1, data, len, hash) != 0)
		return 0;
	for (unsigned i = 0; i < 8; i++)
		out = out << 8 | hash[i];
	return out;
}

static int by_bytes(const void *a, const void *b)
{
	return memcmp(a, b, 8);
}

bool forming_is_first(const json_t *members, const char *scope, const char *cluster)
{
	unsigned char all[RAFT_PARTNERS_MAX + 1][8];
	size_t count = json_array_size(members);
	if (cluster[0] == '\0')
		return true;
	if (count > ARRAY_LEN(all))
		return false;
	for (size_t i = 0; i < count; i++) {
		AUTO(buf) text = BUF_INIT(1024);
		buf_addf(&text, "https://%s" RAFT_TOKEN "%s",
			member_place(json_array_get(members, i)), scope);
		uint64_t id = number_of(buf_str(&text), text.len);
		for (unsigned k = 0; k < 8; k++)
			all[i][k] = (unsigned char)(id >> (56 - 8 * k));
	}
	qsort(all, count, sizeof(*all), by_bytes);
	uint64_t began = number_of(all, count * sizeof(*all));
	return began == 0 || began == strtoull(cluster, NULL, 16);
}

/* ---- the steps ---- */

static void start(struct node *n, enum etcd_begin begin, const char *members)
{
	struct err err = ERR_INIT;
	greeter_close(n);
	n->patient_ms = -1;
	if (etcd_start(&n->etcd, &n->set, n->scope, begin, members, &err) != ERR_OK) {
		node_waits(n, "%s", err.text);
		n->etcd.next_start_ms = clock_boot_ms() + 1000;
	}
}

/* Members are added by configuration: each that runs has to name this node first, and this one has
 * to name all that belong to the cluster, or it would be a vote that nobody counted on. */
static bool is_agreed(struct node *n, const json_t *members, const json_t *names)
{
	for (size_t i = 0; i < json_array_size(members); i++) {
		const char *at = member_place(json_array_get(members, i));
		char own[NAMES_MAX];
		node_names(&n->set, own, sizeof(own));
		if (strcmp(at, n->set.self.text) == 0)
			continue;
		if (!str_in_list(at, own, ',')) {
			node_waits(n,
				"%s is an etcd member, but is not in raft.partner_addrs here: add it, or remove it from raft.partner_addrs on the other nodes",
				at);
			return false;
		}
		const char *theirs = json_string_value(json_object_get(names, at));
		if (theirs == NULL || !str_in_list(n->set.self.text, theirs, ',')) {
			node_waits(n, "%s does not name %s in its raft.partner_addrs yet", at,
				n->set.self.text);
			return false;
		}
	}
	return true;
}

/* What a majority knows. Its newest state is there after a read that needed one. */
static json_t *ask_majority(
	struct node *n, unsigned through, json_t **out_names, char why[static 200])
{
	char base[LIMIT_URL];
	raft_client_url(&n->set.partners[through], base);
	*out_names = care_names(n, base);
	json_t *list = *out_names == NULL ? NULL
					  : ask_etcd(n, base, "/cluster/member/list", NULL,
						    CHANGE_MS, why, 200);
	if (list == NULL)
		node_waits(n, "the embedded etcd has no majority, or %s does not respond: %s", base,
			why);
	return list;
}

static bool is_confirmed(struct node *n, const struct forming_plan *plan)
{
	char why[200] = "";
	json_t *names = NULL;
	if (plan->sure)
		return true;
	json_auto_t *list = ask_majority(n, plan->through, &names, why);
	json_decref(names);
	return never_ran(json_object_get(list, "members"), n->set.self.text);
}

/* The identifier of this node in the cluster, as text; NULL: it is no member. */
static const char *own_id(const struct node *n, const json_t *list)
{
	return json_path_str(member_at(json_object_get(list, "members"), n->set.self.text), "ID");
}

/* One change at a time: the next step sees what has come of it. */
static void enter(struct node *n, const struct forming_plan *plan)
{
	char base[LIMIT_URL], url[300], why[200] = "";
	raft_client_url(&n->set.partners[plan->through], base);
	json_t *theirs = NULL;
	json_auto_t *list = ask_majority(n, plan->through, &theirs, why);
	json_auto_t *names = theirs;
	if (list == NULL || !is_agreed(n, json_object_get(list, "members"), names))
		return;
	json_auto_t *done = NULL;
	const char *id = own_id(n, list);
	if (id != NULL) {
		log_warning(
			"%s has lost its etcd data: removing it, so that it rejoins as a new member",
			n->set.self.text);
		done = ask_etcd(n, base, "/cluster/member/remove", json_pack("{s:s}", "ID", id),
			CHANGE_MS, why, sizeof(why));
	} else if (str_format(url, sizeof(url), "https://%s", n->set.self.text)) {
		/* Without a vote at first: one that has to catch up must not cost a small cluster
		 * its majority. The others give it one when it has (membership.c). */
		done = ask_etcd(n, base, "/cluster/member/add",
			json_pack("{s:[s],s:b}", "peerURLs", url, "isLearner", 1), CHANGE_MS, why,
			sizeof(why));
		if (done != NULL)
			log_info(
				"%s has joined as an etcd learner, and becomes a voting member when it has caught up",
				n->set.self.text);
	}
	/* For some seconds after each change etcd refuses the next. */
	if (done == NULL)
		log_debug("could not change the etcd membership of %s: %s", n->set.self.text, why);
}

void forming_patience(struct node *n, int64_t now_ms)
{
	if (n->patient_ms == 0)
		n->patient_ms = now_ms + RAFT_PATIENCE_MS;
	if (n->patient_ms < 0 || now_ms < n->patient_ms)
		return;
	n->patient_ms = -1;
	n->said[0] = '\0';
	for (unsigned i = 0; i < n->set.partner_count; i++) {
		if (n->partners[i].is == PARTNER_SILENT)
			n->partners[i].is = PARTNER_UNKNOWN;
	}
}

/* A cluster that exists starts with any version: a refusal would take its majority away. */
bool forming_may_found(struct node *n)
{
	struct err err = ERR_INIT;
	if (etcd_find(&n->etcd, &err) != ERR_OK)
		node_waits(n, "%s", err.text);
	else if (etcd_version_is_unsafe(n->etcd.version))
		node_waits(n,
			"could not create the embedded etcd cluster: etcd %s can lose data in a crash; waiting until 3.5.6 or later is installed as %s",
			n->etcd.version, n->etcd.program);
	else
		return true;
	n->etcd.next_start_ms = clock_boot_ms() + VERSION_AGAIN_MS;
	return false;
}

void forming_step(struct node *n)
{
	struct forming_plan plan = { .what = FORM_WAIT };
	struct err err = ERR_INIT;
	if (greeter_open(n, &err) != ERR_OK) {
		node_waits(n, "%s", err.text);
		return;
	}
	forming_patience(n, clock_boot_ms());
	partners_ask(n);
	if (n->stop)
		return;
	forming_decide(&n->set, n->partners, &n->partners[RAFT_PARTNERS_MAX], &plan);
	const struct partner *through = &n->partners[plan.through];
	if (plan.what == FORM_FOLLOW &&
		!forming_is_first(through->members, n->scope, through->cluster))
		plan.what = FORM_REPLACE;
	const char *members = buf_str(&plan.members);
	switch (plan.what) {
	case FORM_WAIT:
		node_says(n, plan.absent && n->patient_ms > 0 ? LOG_INFO : LOG_WARNING, "%s",
			plan.why);
		break;
	case FORM_FOUND:
		if (!forming_may_found(n))
			break;
		log_info("all nodes have started, creating the etcd cluster: %s", members);
		start(n, ETCD_FOUNDS, members);
		break;
	case FORM_FOLLOW:
	case FORM_JOIN:
		if (is_confirmed(n, &plan))
			start(n, plan.what == FORM_JOIN ? ETCD_JOINS : ETCD_FOUNDS, members);
		break;
	case FORM_ENTER:
	case FORM_REPLACE: enter(n, &plan); break;
	}
	buf_done(&plan.members);
}
