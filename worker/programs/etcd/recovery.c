/* Whether a request of --recover-store may be carried out. A recovered etcd replaces that of every
 * node which it reaches, so it must not begin beside nodes that serve, or that have later data. The
 * request is a file, and may be much older than this process. pgregent-store process. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/node.h"
#include "worker/programs/etcd/state_files.h"

#define ASK_MS	    2000
#define OWN_ETCD_MS 20000 /* for this node's etcd to start and report its revision */

struct obstacle {
	const char *serving;  /* a partner whose etcd has a majority */
	const char *stranger; /* a partner that cannot be asked, and so may have one */
	const char *latest;   /* the voting partner with the highest revision */
	int64_t revision;     /* of that partner */
};

/* An etcd that has started without a majority serves no client. But the port for its members
 * reports the revision, for etcd's own check for corruption. 0: there is no response. */
static int64_t revision_at(struct node *n, const char *place)
{
	struct ask a = { .body = "{}", .get = true };
	snprintf(a.url, sizeof(a.url), "https://%s/members/hashkv", place);
	ask_all(n, &a, 1, ASK_MS);
	json_auto_t *answer = a.answer;
	double revision = json_number_value(json_path(answer, "header.revision"));
	return a.status == 200 && revision > 0 && revision < 9e18 ? (int64_t)revision : 0;
}

/* A learner's data cannot be recovered, so it does not count. */
static void note_revision(
	struct node *n, const char *place, const json_t *members, struct obstacle *found)
{
	const json_t *member = member_at(members, place);
	if (member == NULL || json_is_true(json_object_get(member, "isLearner")))
		return;
	int64_t revision = revision_at(n, place);
	if (revision > found->revision) {
		found->revision = revision;
		found->latest = place;
	}
}

static struct obstacle ask_partners(struct node *n)
{
	static struct ask asks[RAFT_PARTNERS_MAX];
	const struct raft_place *partners = n->set.partners;
	struct obstacle found = { .serving = NULL };
	unsigned count = n->set.partner_count;
	memset(asks, 0, sizeof(asks));
	for (unsigned i = 0; i < count; i++)
		snprintf(asks[i].url, sizeof(asks[i].url), "https://%s/members", partners[i].text);
	ask_all(n, asks, count, ASK_MS);
	for (unsigned i = 0; i < count; i++) {
		char base[LIMIT_URL];
		json_auto_t *members = asks[i].answer;
		raft_client_url(&partners[i], base);
		/* Only a majority can answer this read. */
		json_auto_t *read = json_is_array(members) && found.serving == NULL
					    ? care_names(n, base)
					    : NULL;
		if (read != NULL)
			found.serving = partners[i].text;
		if (found.serving == NULL)
			note_revision(n, partners[i].text, members, &found);
		if (asks[i].status == 0 && strstr(asks[i].why, "certificate") != NULL)
			found.stranger = partners[i].text;
	}
	return found;
}

/* An earlier process may have begun the recovery, and etcd would then start as the only member.
 * This node's etcd does not run, so the majority has all that was committed. */
static bool undo_beginning(struct node *n)
{
	struct err err = ERR_INIT;
	bool has_data = false;
	if (etcd_has_data(&n->set, &has_data, &err) != ERR_OK ||
		(has_data && files_put_aside(&n->set, &err) != ERR_OK)) {
		node_waits(n, "%s", err.text);
		return false;
	}
	return n->managed == NULL || managed_forget_recovery(n);
}

enum comparison { OWN_IS_LATEST, OWN_IS_OLDER, OWN_IS_AWAITED };

/* With an older /sync and /history, a later leader's commits count as written by hand, and are
 * rewound. So a node that cannot show its revision in time counts as older too. */
static enum comparison compare_data(struct node *n, const struct obstacle *found)
{
	if (found->latest == NULL)
		return OWN_IS_LATEST;
	if (n->managed != NULL && n->managed->learner)
		return OWN_IS_OLDER;
	int64_t own = n->etcd.pid != 0 ? revision_at(n, n->set.self.text) : 0;
	if (own != 0)
		return own >= found->revision ? OWN_IS_LATEST : OWN_IS_OLDER;
	if (n->compare_until_ms == 0)
		n->compare_until_ms = clock_boot_ms() + OWN_ETCD_MS;
	return clock_boot_ms() < n->compare_until_ms ? OWN_IS_AWAITED : OWN_IS_OLDER;
}

bool recovery_decide(struct node *n)
{
	char why[sizeof(n->said)];
	n->may_recover = recovery_is_due(n);
	if (n->may_recover || !files_recovery_wanted(&n->set))
		return true;
	struct obstacle found = ask_partners(n);
	enum comparison own = found.serving == NULL ? compare_data(n, &found) : OWN_IS_OLDER;
	if (n->stop)
		return false;
	if (own == OWN_IS_AWAITED)
		return true; /* The next step starts etcd as usual. */
	n->compare_until_ms = 0;
	if (found.serving != NULL) {
		if (n->etcd.pid == 0 && !undo_beginning(n))
			return false;
		snprintf(why, sizeof(why),
			"the etcd at %.280s has a majority, whose data a recovery would replace",
			found.serving);
	} else if (found.stranger != NULL) {
		snprintf(why, sizeof(why),
			"%.200s still runs, with a certificate that this node does not accept: run pgregentctl status there, and stop its agent only if the cluster does not serve",
			found.stranger);
	} else if (own == OWN_IS_OLDER) {
		snprintf(why, sizeof(why),
			"the etcd at %.280s has later data, which a recovery here would replace: run the command on that node",
			found.latest);
	} else {
		n->may_recover = true;
		return true;
	}
	log_error("not recovering the embedded etcd: %s", why);
	files_recovery_refuse(&n->set, why);
	return !files_recovery_wanted(&n->set);
}

bool recovery_is_due(const struct node *n)
{
	return n->may_recover && files_recovery_wanted(&n->set);
}
