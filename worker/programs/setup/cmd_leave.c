/* pgregent leave. It only changes the registry: the agents remove the etcd member and replace the
 * authorities, also if this command is interrupted. pgregent-setup. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/core/wait.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"
#include "common/ext/stop_keys.h"
#include "worker/programs/etcd/managed/departure.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/node_lock.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/etcd/managed/secrets.h"
#include "worker/programs/etcd/managed/site.h"
#include "worker/programs/setup/setup.h"

#define WAIT_MS	 120000
#define POLL_MS	 300
#define TELL_MS	 3000  /* a shorter wait for the leader is usual */
#define DOWN_MS	 15000 /* longer than the restart of etcd that each node makes */
#define LEFT_MAX 32    /* removed nodes that the registry remembers */

/* ---- refusals ---- */

static enum err_code check_not_needed(
	struct setup *s, const char *base, const char *name, struct err *err)
{
	struct cluster *c;
	for (struct wait w = wait_begin(DCS_PATIENCE_MS, POLL_MS);
		(c = node_read_cluster(&s->node, base)) == NULL;) {
		if (!wait_more(&w))
			return err_set(err, ERR_TIMEOUT, 0,
				"the DCS does not say whether %s is the leader, and nothing was changed: repeat this command",
				name);
		alive_say(ALIVE_S);
	}
	enum leaving_need need = leaving_need(c, name);
	bool has_leader = !cluster_unlocked(c);
	cluster_free(c);
	if (need == NEED_LEADS)
		return err_set(err, ERR_STATE, 0,
			"%s is the leader: run pgregentctl switchover first, or wait for the failover",
			name);
	if (need == NEED_HAS_COMMITS && !has_leader)
		return err_set(err, ERR_STATE, 0,
			"the cluster has no leader, and %s may be the only node that has the last commits: wait for the failover, or run pgregentctl failover first",
			name);
	return ERR_OK;
}

struct probed_nodes {
	const char *names[REGISTRY_NODES_MAX], *places[REGISTRY_NODES_MAX];
	enum vote_state states[REGISTRY_NODES_MAX];
	unsigned count;
};

static struct probed_nodes probe_nodes(struct setup *s, const json_t *registry)
{
	struct probed_nodes p = { .count = 0 };
	const char *name;
	json_t *node;
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		if (p.count < REGISTRY_NODES_MAX &&
			(p.places[p.count] = json_path_str(node, "raft")))
			p.names[p.count++] = name;
	}
	coordinator_probe(&s->node, p.places, p.count, p.states);
	return p;
}

/* If CPU time is short, the handshakes with the other nodes would use up the time of each round. */
static void probe_silent_nodes(struct setup *s, struct probed_nodes *p)
{
	const char *places[REGISTRY_NODES_MAX] = { NULL };
	enum vote_state states[REGISTRY_NODES_MAX];
	unsigned indexes[REGISTRY_NODES_MAX], count = 0;
	for (unsigned i = 0; i < p->count; i++) {
		if (p->states[i] == STATE_SILENT) {
			indexes[count] = i;
			places[count++] = p->places[i];
		}
	}
	coordinator_probe(&s->node, places, count, states);
	for (unsigned i = 0; i < count; i++)
		p->states[indexes[i]] = states[i];
}

/* Returns a node that is down, if the others cannot do without the one that leaves. */
static const char *missing_voter(const struct probed_nodes *p, const char *leaving)
{
	const char *down = NULL;
	unsigned running = 0;
	for (unsigned i = 0; i < p->count; i++) {
		if (str_eq(p->names[i], leaving) && p->states[i] != STATE_RUNS)
			return NULL;
		if (p->states[i] == STATE_SILENT)
			down = p->names[i];
		else
			running += !str_eq(p->names[i], leaving);
	}
	return 2 * running > p->count - 1 ? NULL : down;
}

/* One probe can time out on a busy machine, or meet a restart of etcd. So a node counts as down
 * only if it responds to no probe for DOWN_MS. */
static const char *needs_first(struct setup *s, const json_t *registry, const char *leaving)
{
	struct wait w = wait_begin(DOWN_MS, POLL_MS);
	struct probed_nodes seen = probe_nodes(s, registry);
	const char *down = missing_voter(&seen, leaving);
	if (down != NULL)
		fprintf(stderr, "Waiting up to %d s for %s to respond...\n", DOWN_MS / 1000, down);
	while (down != NULL && wait_more(&w)) {
		alive_say(ALIVE_S);
		probe_silent_nodes(s, &seen);
		down = missing_voter(&seen, leaving);
	}
	return down;
}

static enum err_code refuse_for_site(const json_t *registry, const char *name, struct err *err)
{
	const char *site = json_path_or_empty(registry, "site.scope");
	return err_set(err, ERR_STATE, 0,
		"the site %s has not confirmed that it knows another node than %s that runs here, so the sites might not find each other again, and both could get a primary: repeat this command when that site responds. "
		"If it is lost for good, first run pgregent leave --site %s",
		site, name, site);
}

static bool site_needs(const json_t *registry, const char *leaving, const struct probed_nodes *seen)
{
	json_auto_t *down = json_object();
	for (unsigned i = 0; i < seen->count; i++) {
		if (seen->states[i] == STATE_SILENT)
			json_object_set_new(down, seen->names[i], json_true());
	}
	return site_needs_node(registry, leaving, down);
}

/* The other site confirms a node some seconds after its join. */
static enum err_code check_site_contact(
	struct setup *s, const struct entry *e, const char *name, struct err *err)
{
	AUTO(entry) now = { .doc = json_incref(e->doc) };
	if (json_object_get(e->doc, "site") == NULL)
		return ERR_OK;
	struct probed_nodes seen = probe_nodes(s, e->doc);
	for (struct wait w = wait_begin(DOWN_MS, POLL_MS); site_needs(now.doc, name, &seen);) {
		if (!wait_more(&w))
			return refuse_for_site(e->doc, name, err);
		alive_say(ALIVE_S);
		probe_silent_nodes(s, &seen);
		if (registry_change(&s->node, s->registry, DCS_PATIENCE_MS, NULL, NULL, &now,
			    err) != ERR_OK)
			return err->code;
	}
	return ERR_OK;
}

static enum err_code check_leave(
	struct setup *s, const struct entry *e, const char *name, struct err *err)
{
	const json_t *node = registry_node(e->doc, name);
	if (node == NULL)
		return err_set(err, ERR_NOTFOUND, 0,
			"the cluster has no node %s: pgregent nodes lists them", name);
	if (json_path_int(node, "postgres") != 0 && registry_data_nodes(e->doc) == 1)
		return err_set(
			err, ERR_STATE, 0, "%s is the only node with data, and cannot leave", name);
	if (check_site_contact(s, e, name, err) != ERR_OK ||
		check_not_needed(s, e->base, name, err) != ERR_OK)
		return err->code;
	const char *down = needs_first(s, e->doc, name);
	if (down != NULL)
		return err_set(err, ERR_STATE, 0,
			"%s does not respond, and the DCS would lose its majority without %s: start %s, or remove it first",
			down, name, down);
	return ERR_OK;
}

static enum err_code confirm(struct err *err)
{
	char answer[16] = "";
	printf(" [y/N] ");
	fflush(stdout);
	alive_say(0);
	if (text_input_line(&(struct text_lines){ .file = stdin }, answer, sizeof(answer), err) ==
		ERR_OK)
		text_input_trim(answer);
	else
		answer[0] = '\0';
	if (str_eq_nocase(answer, "y") || str_eq_nocase(answer, "yes"))
		return ERR_OK;
	return err_set(err, ERR_DENIED, 0, "not confirmed, and nothing was changed");
}

static bool has_left(const json_t *registry, const char *name)
{
	return json_object_get(json_object_get(registry, "left"), name) != NULL;
}

static enum err_code check_and_confirm(
	struct setup *s, struct entry *e, const char *name, struct err *err)
{
	json_auto_t *warnings = json_array();
	enum err_code rc = check_leave(s, e, name, err);
	if (rc == ERR_OK)
		rc = node_lock_ask(&s->node, e, CMD_LEAVE, name, false, warnings, err);
	print_warnings(warnings);
	if (rc != ERR_OK || s->o.force)
		return rc;
	if (json_object_size(json_object_get(e->doc, "nodes")) == 3)
		printf("Two nodes will remain, which have no automatic failover.\n");
	printf("Remove %s from the cluster %s? It can only return with a new base backup.", name,
		s->node.scope);
	/* The prompt may stay open for hours, during which the leader changes or a node fails. */
	if (confirm(err) != ERR_OK || registry_change(&s->node, s->registry, DCS_PATIENCE_MS, NULL,
					      NULL, e, err) != ERR_OK)
		return err->code;
	return has_left(e->doc, name) ? ERR_OK : check_leave(s, e, name, err);
}

/* ---- the change ---- */

static enum err_code remove_node(json_t *registry, void *arg, struct err *err)
{
	const char *name = arg;
	json_t *node = registry_node(registry, name), *left = json_object_get(registry, "left");
	if (node == NULL)
		return ERR_OK;
	/* Another leave may have come between the check and this write. */
	if (json_path_int(node, "postgres") != 0 && registry_data_nodes(registry) == 1)
		return err_set(err, ERR_STATE, 0, "%s is the only node with data", name);
	if (site_needs_node(registry, name, NULL))
		return refuse_for_site(registry, name, err);
	if (json_object_size(left) >= LEFT_MAX)
		json_object_del(left, json_object_iter_key(json_object_iter(left)));
	if (json_object_set(left, name, node) < 0 ||
		json_object_set_new(registry, "rotate", json_true()) < 0)
		return err_set(err, ERR_NOMEM, 0, "out of memory");
	json_object_del(json_object_get(registry, "nodes"), name);
	json_object_clear(json_object_get(registry, "tokens"));
	return ERR_OK;
}

static json_t *member_key(const struct setup *s, const char *name)
{
	char key[5 * LIMIT_NAME];
	return str_format(key, sizeof(key), "%smembers/%s", s->node.prefix, name)
		       ? json_pack("{s:o}", "key", b64_json(key))
		       : NULL;
}

/* Whether the member's key says that its PostgreSQL accepts no connections. In other states, such
 * as "restarting" or "stop failed", the server may still have its sessions. */
static bool reports_no_server(struct setup *s, const char *base, const char *name)
{
	json_auto_t *r = ask_etcd(
		&s->node, base, "/kv/range", member_key(s, name), REGISTRY_CALL_MS, NULL, 0);
	const char *coded = json_path_str(json_array_get(json_object_get(r, "kvs"), 0), "value");
	size_t length;
	char *text = coded != NULL ? b64_decode(coded, &length) : NULL;
	json_auto_t *member = text != NULL ? json_loads(text, 0, NULL) : NULL;
	free(text);
	const char *state = json_path_str(member, "state");
	return state != NULL &&
	       (str_eq(state, "stopped") || str_eq(state, "stopping") ||
		       str_eq(state, "starting") || str_eq(state, "start failed") ||
		       str_eq(state, "crashed") || str_eq(state, "creating replica"));
}

/* A server that stops, starts or is stopped, such as the replica that an upgrade keeps, has no
 * sessions of the removed node. A firewall can also refuse a connection, so the member has to
 * confirm that the server does not run. */
static enum err_code end_sessions_unless_stopped(struct setup *s, const struct entry *e,
	const char *name, const char *leaving, struct err *err)
{
	for (struct wait w = wait_begin(DCS_PATIENCE_MS, POLL_MS);;) {
		struct err why = { 0 };
		enum err_code rc = end_sessions(s, e->doc, name, leaving, &why);
		if (rc == ERR_OK || (rc == ERR_NOTFOUND && reports_no_server(s, e->base, name)))
			return ERR_OK;
		if (rc != ERR_NOTFOUND || !wait_more(&w)) {
			*err = why;
			return err->code = ERR_STATE;
		}
	}
}

static enum err_code end_all_sessions(
	struct setup *s, const struct entry *e, const char *leaving, struct err *err)
{
	const json_t *registry = e->doc;
	const char *name;
	json_t *node;
	enum err_code rc = ERR_OK;
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		if (json_path_int(node, "postgres") != 0 &&
			end_sessions_unless_stopped(s, e, name, leaving, err) != ERR_OK)
			rc = err_wrap(err,
				"the access of %s to PostgreSQL on %s may not have ended: see that server's log, and repeat this command",
				leaving, name);
	}
	return rc;
}

/* The nodes restart their etcd in turns, and only while all others run. So one that is down holds
 * up the rest, which must not be blamed for it. `since` has the time at which each fell silent. */
static const char *node_that_stays_down(struct setup *s, const json_t *registry, json_t *since)
{
	struct probed_nodes p = probe_nodes(s, registry);
	probe_silent_nodes(s, &p);
	for (unsigned i = 0; i < p.count; i++) {
		const json_t *silent_ms = json_object_get(since, p.names[i]);
		if (p.states[i] != STATE_SILENT)
			json_object_del(since, p.names[i]);
		else if (silent_ms == NULL)
			json_object_set_new(since, p.names[i], json_integer(clock_boot_ms()));
		else if (clock_boot_ms() - json_integer_value(silent_ms) >= DOWN_MS)
			return p.names[i];
	}
	return NULL;
}

/* The key would otherwise stay for one ttl, and other operations would wait for that member. The
 * nodes have just restarted their etcd, so a request may fail. */
static void delete_member_key(struct setup *s, const char *base, const char *name)
{
	struct wait w = wait_begin(DCS_PATIENCE_MS, POLL_MS);
	do {
		json_auto_t *deleted = ask_etcd(&s->node, base, "/kv/deleterange",
			member_key(s, name), REGISTRY_CALL_MS, NULL, 0);
		if (deleted != NULL)
			return;
		alive_say(ALIVE_S);
	} while (wait_more(&w));
	printf("Could not delete the member key of %s: it stays in pgregentctl list until it expires.\n",
		name);
}

/* The order of pgregentctl stop would keep a new node of this name stopped, and would make each
 * restore or upgrade wait for a member that no longer exists. */
static void forget_stop(struct setup *s, const char *base, const char *name)
{
	char key[4 * LIMIT_NAME];
	struct wait w = wait_begin(DCS_PATIENCE_MS, POLL_MS);
	snprintf(key, sizeof(key), "%sconfig", s->node.prefix);
	do {
		AUTO(entry) config = { .doc = NULL };
		alive_say(ALIVE_S);
		if (!entry_get(&s->node, base, key, &config))
			continue;
		json_t *stopped = json_object_get(config.doc, STOP_MEMBERS_KEY);
		if (json_object_del(stopped, name) < 0)
			return;
		if (json_object_size(stopped) == 0)
			json_object_del(config.doc, STOP_MEMBERS_KEY);
		if (entry_put(&s->node, key, &config, NULL) == ERR_OK)
			return;
	} while (wait_more(&w));
	printf("Could not check whether %s is still listed as stopped: if pgregentctl show-config lists it, repeat this command.\n",
		name);
}

/* The agents end the node's access only when the cluster can do without it (departure.h). */
static enum err_code await_release(
	struct setup *s, const char *name, struct entry *e, struct err *err)
{
	static const char *const reasons[] = {
		[NEED_LEADS] =
			"it has become the leader, and switches over when a replica is ready",
		[NEED_HAS_COMMITS] =
			"it may have the last commits, and no member has taken over yet",
		[NEED_SYNCHRONOUS] = "it is a synchronous standby, and no other is ready yet",
		[NEED_MAY_TAKE_OVER] = "the cluster has no leader",
	};
	enum leaving_need need = NEED_SYNCHRONOUS, told = NEED_NONE;
	int64_t tell_ms = clock_boot_ms() + TELL_MS;
	for (struct wait w = wait_begin(WAIT_MS, POLL_MS); registry_rotating(e->doc);) {
		struct cluster *c = node_read_cluster(&s->node, e->base);
		need = c != NULL ? departure_need(c, name) : need;
		cluster_free(c);
		if (need == NEED_NONE)
			break;
		if (need != told && clock_boot_ms() >= tell_ms) {
			printf("%s keeps running for now: %s.\n", name, reasons[need]);
			fflush(stdout);
			told = need;
		}
		if (!wait_more(&w))
			return err_set(err, ERR_TIMEOUT, 0,
				"%s is removed, but keeps its access after %d s: %s. Keep it running, see pgregentctl why, and repeat this command",
				name, WAIT_MS / 1000, reasons[need]);
		if (registry_change(&s->node, s->registry, DCS_PATIENCE_MS, NULL, NULL, e, err) !=
			ERR_OK)
			return err->code;
	}
	return ERR_OK;
}

static enum err_code await_rotation(
	struct setup *s, const char *name, struct entry *e, struct err *err)
{
	json_auto_t *silent_since = json_object();
	printf("Removed %s. Replacing the certificate authorities that it knows...\n", name);
	fflush(stdout);
	for (struct wait w = wait_begin(WAIT_MS, POLL_MS); registry_rotating(e->doc);) {
		const char *behind = registry_behind(e->doc);
		const char *down = node_that_stays_down(s, e->doc, silent_since);
		if (down != NULL)
			return err_set(err, ERR_STATE, 0,
				"%s is removed, but keeps its access while %s is down: start %s and repeat this command, or run pgregent leave %s too",
				name, down, down, down);
		if (!wait_more(&w))
			return err_set(err, ERR_TIMEOUT, 0,
				"the access of %s has not ended after %d s, because %s has not finished: see that node's log, and repeat this command",
				name, WAIT_MS / 1000, behind != NULL ? behind : "the etcd leader");
		if (registry_change(&s->node, s->registry, DCS_PATIENCE_MS, NULL, NULL, e, err) !=
			ERR_OK)
			return err->code;
	}
	delete_member_key(s, e->base, name);
	forget_stop(s, e->base, name);
	if (end_all_sessions(s, e, name, err) != ERR_OK)
		return err->code;
	printf("The access of %s has ended. All tokens are revoked. If its agent still runs, stop "
	       "it.\nIf Prometheus or HAProxy lists it, repeat pgregentctl generate.\n"
	       "Replace connection strings that list the nodes with those of pgregentctl "
	       "connect.\n",
		name);
	if (json_path_int(json_object_get(json_object_get(e->doc, "left"), name), "postgres") != 0)
		printf("That machine keeps its data directory, WAL and tablespaces, and the copies beside them: *.restore, *.pg_upgrade and *.failed. "
		       "If its agent was running, pgregent leave there lists them.\n");
	if (json_path_text(s->tree, "backup.cipher_pass") != NULL ||
		json_path_text(s->tree, "backup.s3.secret_key") != NULL)
		printf("If that node was down, or you wrote its section backup yourself, its configuration file may still have the secrets of the backup repository. Erase that file, or change the keys.\n");
	return ERR_OK;
}

/* The node's etcd has to run until the others have removed it. */
static enum err_code leave_here(struct setup *s, const char *name, struct err *err)
{
	struct wait w = wait_begin(WAIT_MS, POLL_MS);
	alive_say(0);
	while (node_store_pid(s) != 0) {
		if (!wait_more(&w))
			return err_set(err, ERR_TIMEOUT, 0,
				"the other nodes have not removed this node's etcd member after %d s, because the cluster still needs it or a node is down: keep the agent running, and see pgregentctl why",
				WAIT_MS / 1000);
	}
	enum err_code rc = private_write(s->state_dir, LEFT_FILE, "", NULL, err);
	/* An agent that ran has emptied its runtime directory, wherever that is. */
	char run_dir[LIMIT_PATH];
	bool named =
		str_format(run_dir, sizeof(run_dir), "/run/pgregent/%s.%s", s->node.scope, name);
	enum err_code deleted =
		secrets_delete(&s->node.set, s->config, named ? run_dir : NULL, err);
	if (deleted != ERR_OK)
		return err_wrap(err, "this node has left the cluster, but still has secrets");
	if (service_disable(s, err) != ERR_OK)
		rc = ERR_STATE;
	printf("This node has left the cluster: its agent stops, and its keys are deleted.\n");
	data_places_print(s, stdout);
	const char *repository = json_path_or_empty(s->tree, "backup.repository");
	if (repository[0] == '/')
		printf("Unmount the backup repository %s, and do not delete it: the cluster still uses it.\n",
			repository);
	printf("The other nodes now end its access. To wait for that, run on one of them: pgregent leave %s\n",
		name);
	return rc;
}

/* ---- the second site ---- */

static enum err_code remove_site(json_t *registry, void *name, struct err *err)
{
	(void)err;
	if (!str_eq(json_path_str(registry, "site.scope"), name))
		return ERR_OK;
	json_object_del(registry, "site");
	json_object_del(registry, "site_order");
	json_object_del(registry, "site_knows");
	json_object_set_new(registry, "former_site", json_string(name));
	settings_count_change(registry);
	return ERR_OK;
}

static enum err_code leave_site(struct setup *s, struct entry *e, struct err *err)
{
	const char *name = s->o.site, *linked = json_path_str(e->doc, "site.scope");
	json_auto_t *config = NULL;
	if (!str_eq(linked, name) && !str_eq(json_path_str(e->doc, "former_site"), name))
		return err_set(err, ERR_NOTFOUND, 0, "the cluster is not linked to a site %s%s%s",
			name, linked != NULL ? ", but to " : "", linked != NULL ? linked : "");
	bool asks = str_eq(linked, name) && !s->o.force;
	if (asks)
		printf("End the replication between %s and %s? No data is deleted, but a new link needs a new base backup. "
		       "Afterwards NOTHING PREVENTS A PRIMARY AT BOTH SITES, also if one of them was lost and returns.",
			s->node.scope, name);
	if ((asks && confirm(err) != ERR_OK) ||
		registry_change(&s->node, s->registry, DCS_PATIENCE_MS, remove_site, (void *)name,
			e, err) != ERR_OK ||
		site_set_slot(&s->node, name, false, s->registry, &config, err) != ERR_OK)
		return err->code;
	/* A node that is down must not keep the sessions on the others open. */
	struct err waited = ERR_INIT;
	bool all_reloaded = settings_await_nodes(s, e, &waited) == ERR_OK;
	if (end_all_sessions(s, e, name, err) != ERR_OK)
		return err->code;
	if (!all_reloaded)
		return err_set(err, waited.code, 0,
			"%s is removed, and its sessions are ended, but %s", name, waited.text);
	printf("The access of the site %s has ended, and the leader drops its slot. If that site stays in use, run there: pgregent leave --site %s\n",
		name, s->node.scope);
	if (json_object_get(config, "standby_cluster") != NULL)
		printf("This is still a standby cluster; pgregentctl promote-cluster ends that.\n");
	return ERR_OK;
}

enum err_code command_leave(struct setup *s, struct err *err)
{
	AUTO(entry) e = { .doc = NULL };
	if (node_files_open(s, err) != ERR_OK ||
		registry_change(&s->node, s->registry, DCS_PATIENCE_MS, NULL, NULL, &e, err) !=
			ERR_OK)
		return err->code;
	if (s->o.site != NULL)
		return leave_site(s, &e, err);
	const char *own = json_path_str(s->tree, "name");
	const char *name = s->o.words[0] != NULL ? s->o.words[0] : own != NULL ? own : s->name;
	if (str_eq(name, own != NULL ? own : s->name) &&
		node_check_no_copy(s, s->name, err) != ERR_OK)
		return err->code;
	if (!has_left(e.doc, name) &&
		(check_and_confirm(s, &e, name, err) != ERR_OK ||
			node_lock_ask(&s->node, &e, CMD_LEAVE, name, true, NULL, err) != ERR_OK))
		return err->code;
	enum err_code rc = registry_change(
		&s->node, s->registry, DCS_PATIENCE_MS, remove_node, (void *)name, &e, err);
	if (rc == ERR_OK && !str_eq(name, own))
		rc = await_release(s, name, &e, err);
	/* This node loses its access to the DCS. Its hold ends with its member key. */
	if (rc == ERR_OK && str_eq(name, own))
		return leave_here(s, name, err);
	if (rc == ERR_OK)
		rc = await_rotation(s, name, &e, err);
	node_lock_release(&s->node, &e, CMD_LEAVE, name);
	return rc;
}
