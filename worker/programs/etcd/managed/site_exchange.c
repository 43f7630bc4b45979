/* Keeps the two sites of site.h informed of each other. pgregent-store process; pgregent-setup
 * removes the slot. */
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "common/config/load/dynamic.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "common/model/site_files.h"
#include "common/status/site_json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/etcd/managed/site.h"
#include "worker/programs/etcd/managed/site_reports.h"

#define DCS_MS	  8000
#define RETRY_MS  200
#define CALL_MS	  15000
#define FAILED_MS 5000
#define REPEAT_MS 60000 /* in case the other site has lost the description with its DCS */

/* ---- the dynamic configuration ---- */

static const char *config_key(const struct node *n, char out[static 4 * LIMIT_NAME])
{
	snprintf(out, 4 * LIMIT_NAME, "%sconfig", n->prefix);
	return out;
}

enum err_code site_set_slot(struct node *n, const char *scope, bool wanted, const json_t *known,
	json_t **out_config, struct err *err)
{
	char key[4 * LIMIT_NAME], slot[64];
	AUTO(entry) registry = { .doc = NULL };
	AUTO(entry) config = { .doc = NULL };
	site_slot_name(scope, slot);
	for (struct wait w = wait_begin(DCS_MS, RETRY_MS); wait_more(&w);) {
		if (!registry_get(n, known, false, &registry) ||
			!entry_get(n, registry.base, config_key(n, key), &config) ||
			json_object_size(config.doc) == 0)
			continue;
		bool has = json_object_get(json_object_get(config.doc, "slots"), slot) != NULL;
		if (wanted && !has)
			json_object_set_new(json_map_at(config.doc, "slots"), slot, site_slot());
		if (!wanted)
			json_object_del(json_object_get(config.doc, "slots"), slot);
		if (has == wanted || entry_put(n, key, &config, NULL) == ERR_OK) {
			*out_config = json_incref(config.doc);
			return ERR_OK;
		}
	}
	return err_set(err, ERR_TIMEOUT, 0,
		"could not change the slot %s in the dynamic configuration of %s: see pgregentctl status there, and repeat this command",
		slot, n->scope);
}

/* A section with another slot is the user's, and may name any server. */
static void follow_nodes(struct node *n, const struct entry *registry, struct entry *config)
{
	char key[4 * LIMIT_NAME];
	json_auto_t *wanted = site_standby_section(registry->doc);
	json_t *section = json_object_get(config->doc, "standby_cluster");
	if (wanted != NULL &&
		json_equal(json_object_get(section, "primary_slot_name"),
			json_object_get(wanted, "primary_slot_name")) &&
		json_patch(section, wanted) &&
		entry_put(n, config_key(n, key), config, NULL) == ERR_OK)
		log_info("standby_cluster now names the nodes of the other site host=%s",
			json_path_or_empty(wanted, "host"));
}

/* An edit-config that replaces `slots` removes the other site's slot, without which that site
 * cannot stream. pgregent leave --site removes the site before its slot, so the registry is read
 * again after the configuration. */
static void keep_slot(struct node *n, const struct entry *registry, struct entry *config)
{
	char key[4 * LIMIT_NAME], slot[64];
	const char *scope = json_path_or_empty(registry->doc, "site.scope");
	AUTO(entry) fresh = { .doc = NULL };
	site_slot_name(scope, slot);
	if (json_object_get(json_object_get(config->doc, "slots"), slot) != NULL ||
		!registry_get(n, registry->doc, false, &fresh) ||
		!str_eq(json_path_str(fresh.doc, "site.scope"), scope))
		return;
	if (json_object_set_new(json_map_at(config->doc, "slots"), slot, site_slot()) == 0 &&
		entry_put(n, config_key(n, key), config, NULL) == ERR_OK)
		log_warning(
			"added the other site's slot to the setting slots again; pgregent leave --site removes it for good slot=%s",
			slot);
}

/* Keeps site_promotion in the configuration, and the highest order of each site in the registry. A
 * write that fails is repeated by the next round. */
static void keep_order(struct node *n, const struct entry *registry, struct entry *config)
{
	char key[4 * LIMIT_NAME];
	json_auto_t *heard = site_reports_read(n, registry->doc);
	struct site_order other = site_order_decode(json_object_get(heard, HEARD_FIELD_OTHER));
	struct site_order own = { .known = true,
		.primary = !dynamic_is_standby_cluster(config->doc),
		.promotion = dynamic_site_promotion(config->doc),
		.minimum_timeline = json_path_int(config->doc, "minimum_timeline") };
	int64_t due = site_promotion_due(
		own, site_order_decode(json_object_get(heard, HEARD_FIELD_OWN)), other);
	if (!other.known)
		return;
	if (due != own.promotion &&
		json_object_set_new(config->doc, SITE_PROMOTION_KEY, json_integer(due)) == 0 &&
		entry_put(n, config_key(n, key), config, NULL) == ERR_OK)
		own.promotion = due;
	json_auto_t *present = site_order_encode(own);
	site_order_raise(heard, HEARD_FIELD_OWN, present);
	json_auto_t *order =
		json_pack("{s:O,s:O}", HEARD_FIELD_OWN, json_object_get(heard, HEARD_FIELD_OWN),
			HEARD_FIELD_OTHER, json_object_get(heard, HEARD_FIELD_OTHER));
	if (order == NULL || json_equal(order, json_object_get(registry->doc, "site_order")))
		return;
	AUTO(entry) next = *registry;
	next.doc = json_copy(registry->doc);
	if (json_object_set(next.doc, "site_order", order) == 0 &&
		registry_put(n, &next, NULL) == ERR_OK)
		managed_hurry(n);
}

/* ---- receiving ---- */

struct update {
	const json_t *request;
	const char *peer_key;
};

static enum err_code take_update(json_t *registry, void *arg, struct err *err)
{
	const struct update *u = arg;
	return site_check_sender(registry, u->request, u->peer_key, err) == ERR_OK
		       ? site_store(registry, json_object_get(u->request, "site"), err)
		       : err->code;
}

/* A site that runs a release before 0.5.0 cannot vouch for its new nodes, and does not report that
 * they are refused. The claim is not proved, so it leads to nothing but a condition. A removed node
 * that still runs has an older epoch. */
static void note_stranger(const struct node *n, const json_t *request, bool refused)
{
	const json_t *known = n->managed->registry;
	if (json_equal(json_path(request, "site.scope"), json_path(known, "site.scope")) &&
		json_path_int(request, "site.epoch") >= json_path_int(known, "site.epoch"))
		site_reports_mark(n, known, HEARD_FIELD_STRANGER_MS, refused);
}

json_t *site_receive(struct node *n, const json_t *request, const char *peer_key, struct err *err)
{
	const json_t *known = n->managed->registry;
	struct update u = { request, peer_key };
	AUTO(entry) e = { .doc = NULL };
	bool refused = site_check_sender(known, request, peer_key, err) != ERR_OK;
	note_stranger(n, request, refused);
	return !refused && registry_change(n, known, DCS_MS, take_update, &u, &e, err) == ERR_OK
		       ? json_object()
		       : NULL;
}

/* ---- sending ---- */

static bool is_refusal(const struct err *err)
{
	return err->code == ERR_STATE && str_eq(err->text, SITE_REFUSAL);
}

json_t *site_call(
	const struct node *n, const struct wire_client *c, json_t *request, struct err *err)
{
	json_t *response = wire_call(c, request, err);
	if (response != NULL || !is_refusal(err))
		return response;
	json_object_set_new(
		request, "vouchers", site_vouchers(n->managed->authorities, n->managed->key));
	*err = (struct err)ERR_INIT;
	return wire_call(c, request, err);
}

/* The description has no secret, and the receiver's authority may have been replaced since it was
 * last heard of. So the receiver's certificate is not checked. */
static bool send_description(const struct node *n, const json_t *description, bool *out_refused)
{
	AUTO(buf) crt = BUF_INIT(PRIVATE_FILE_MAX);
	AUTO(buf) key = BUF_INIT(PRIVATE_FILE_MAX);
	json_auto_t *request = json_pack("{s:s,s:O}", "op", "site-update", "site", description);
	const char *name;
	json_t *node;
	if (private_read(n->set.dir, "client.crt", &crt, NULL) != ERR_OK ||
		private_read(n->set.dir, "client.key", &key, NULL) != ERR_OK)
		return false;
	json_object_foreach(json_path(n->managed->registry, "site.nodes"), name, node)
	{
		struct raft_place at;
		struct err err = ERR_INIT;
		if (!registry_place(node, &at))
			continue;
		struct wire_client client = { .host = at.host,
			.port = at.port + RAFT_JOIN_PORT,
			.any_server = true,
			.crt = buf_str(&crt),
			.key = buf_str(&key),
			.timeout_ms = CALL_MS };
		alive_say(ALIVE_S);
		json_auto_t *response = site_call(n, &client, request, &err);
		if (response != NULL)
			return true;
		*out_refused |= is_refusal(&err);
		log_debug("could not inform the other site: %s", err.text);
	}
	return false;
}

static bool inform_site(const struct node *n, const json_t *description)
{
	bool refused = false, accepted = send_description(n, description, &refused);
	site_reports_mark(n, n->managed->registry, HEARD_FIELD_REFUSED_MS, refused && !accepted);
	return accepted;
}

/* A write that fails is repeated by the next round. */
static void keep_knowledge(struct node *n, const struct entry *registry, const json_t *description)
{
	json_auto_t *knows = site_knowledge(description);
	if (json_equal(knows, json_object_get(registry->doc, "site_knows")))
		return;
	AUTO(entry) next = *registry;
	next.doc = json_copy(registry->doc);
	if (json_object_set(next.doc, "site_knows", knows) == 0 &&
		registry_put(n, &next, NULL) == ERR_OK)
		managed_hurry(n);
}

/* A child process sends, because a site that is down must not delay the rounds. */
void site_step(struct node *n, const struct entry *registry)
{
	struct managed *m = n->managed;
	char key[4 * LIMIT_NAME];
	AUTO(entry) config = { .doc = NULL };
	if (json_object_get(registry->doc, "site") == NULL)
		return;
	if (entry_get(n, registry->base, config_key(n, key), &config) &&
		json_object_size(config.doc) > 0) {
		follow_nodes(n, registry, &config);
		keep_order(n, registry, &config);
		keep_slot(n, registry, &config);
	}
	if (m->site.pid != 0 || !authorities_complete(m->authorities, registry->doc))
		return;
	json_t *description = site_describe(registry->doc, m->authorities, config.doc);
	bool changed = !json_equal(description, m->site.sent);
	bool is_due = changed || clock_boot_ms() >= m->site.next_ms;
	m->site.accepted &= !changed;
	if (m->site.accepted)
		keep_knowledge(n, registry, description);
	json_decref(m->site.sent);
	m->site.sent = description;
	pid_t pid = is_due ? fork() : -1;
	if (pid == 0) {
		managed_in_child(n);
		_exit(!inform_site(n, description));
	}
	m->site.pid = pid > 0 ? pid : 0;
}

bool site_reaped(struct node *n, pid_t pid, int status)
{
	struct managed *m = n->managed;
	if (m != NULL && m->site.watcher == pid) {
		m->site.watcher = 0;
		fd_close(&m->site.watcher_fd);
		return true;
	}
	if (m == NULL || m->site.pid != pid)
		return false;
	if (status != 0 && !m->site.failed)
		log_warning(
			"no node of the site %s accepts this site's addresses and authorities at its join port: after a join, leave or move, replication between the sites can fail until one does",
			json_path_or_empty(m->registry, "site.scope"));
	if (status == 0 && m->site.failed)
		log_info("the other site accepts this site's addresses and authorities again");
	m->site.pid = 0;
	if (status == 0 && !m->site.accepted)
		m->next_ms = 0; /* pgregent leave may be waiting for site_knows. */
	m->site.failed = status != 0;
	m->site.accepted = status == 0;
	m->site.next_ms = clock_boot_ms() + (m->site.failed ? FAILED_MS : REPEAT_MS);
	return true;
}
