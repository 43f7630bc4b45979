/* The part of pgregent move that runs as the agent's user: it runs this node's etcd at the new
 * address until the DCS has that address, and then renames the etcd data. Until then no file
 * that the agent depends on has changed. pgregent-setup. */
#include <dirent.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/file.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/moves.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/etcd/state_files.h"
#include "worker/programs/setup/setup.h"

#define MAJORITY_MS 300000
#define TELL_MS	    10000
#define OWN_ETCD_MS 20000 /* for this node's etcd to catch up with a majority of the others */
#define LINGER_MS   3000  /* other nodes may need this one's vote to see their own change */
#define STOP_MS	    3000
#define POLL_MS	    100

/* The directory of etcd's data is named after an address. After an edit of raft.self_addr or an
 * interrupted command, that is not the address of the configuration. */
static enum err_code find_etcd_data(struct raft_settings *set, bool *out_found, struct err *err)
{
	static struct raft_settings other;
	if (etcd_has_data(set, out_found, err) != ERR_OK)
		return err->code;
	DIR *d = *out_found ? NULL : opendir(set->base);
	enum err_code rc = ERR_OK;
	for (struct dirent *f; d != NULL && rc == ERR_OK && (f = readdir(d)) != NULL;) {
		bool has_data = false;
		if (!str_ends(f->d_name, ".etcd") ||
			!str_format(other.dir, sizeof(other.dir), "%s/%s", set->base, f->d_name) ||
			(rc = etcd_has_data(&other, &has_data, err)) != ERR_OK || !has_data)
			continue;
		if (*out_found)
			rc = err_set(err, ERR_CONFLICT, 0,
				"both %s and %s have etcd data: move the older one away", set->dir,
				other.dir);
		memcpy(set->dir, other.dir, sizeof(set->dir));
		*out_found = true;
	}
	if (d != NULL)
		closedir(d);
	return rc;
}

/* The peers that dial the old URL through their proxy expect the old address in the certificate. */
static enum err_code write_peer_certificate(struct setup *s, struct err *err)
{
	const struct raft_settings *set = &s->node.set;
	AUTO(buf) key = BUF_INIT(PRIVATE_FILE_MAX);
	const char *old[] = { json_path_str(registry_node(s->registry, s->name), "host"), NULL };
	struct pki_subject subject = { .name = s->host,
		.host = s->host,
		.names = old,
		.client = true,
		.lifetime_s = set->certificate_s };
	const json_t *generation =
		authorities_generation(s->authorities, json_path_str(s->registry, "signing"));
	struct tls_refresh unused;
	if (authorities_write_files(set, s->authorities, s->registry, &unused, err) != ERR_OK ||
		private_read(set->dir, "node.key", &key, err) != ERR_OK)
		return err->code;
	json_auto_t *crt = pki_issue(json_object_get(generation, "dcs"), buf_str(&key), &subject,
		clock_wall_us() / 1000000, err);
	return crt != NULL ? private_write(set->dir, "node.crt", json_string_value(crt), NULL, err)
			   : err->code;
}

static enum err_code start_etcd(struct setup *s, const json_t *moved, struct err *err)
{
	struct node *n = &s->node;
	AUTO(buf) members = BUF_INIT(16384);
	etcd_init(&n->etcd, &n->loop);
	etcd_all_members(&n->set, &members);
	if (peer_proxy_start(moved, n->etcd.proxy, err) != ERR_OK)
		return err->code;
	return etcd_start(&n->etcd, &n->set, n->scope, ETCD_GOES_ON, buf_str(&members), err);
}

static bool etcd_runs(struct etcd *e)
{
	int status;
	if (e->pid != 0 && waitpid(e->pid, &status, WNOHANG) > 0)
		etcd_ended(e, status, true);
	return e->pid != 0;
}

static void stop_etcd(struct etcd *e)
{
	etcd_stop(e, SIGTERM);
	for (struct wait w = wait_begin(STOP_MS, POLL_MS); etcd_runs(e) && wait_more(&w);)
		continue;
	etcd_stop(e, SIGKILL);
	for (struct wait w = wait_begin(STOP_MS, POLL_MS); etcd_runs(e) && wait_more(&w);)
		continue;
}

/* Another node that has moved since this one last ran keeps the address that it has given itself.
 */
static json_t *still_due(const struct setup *s, const json_t *addresses, const json_t *registry)
{
	json_t *due = json_object(), *address;
	const char *name;
	json_object_foreach((json_t *)addresses, name, address)
	{
		if (str_eq(name, s->name) ||
			registry_node(json_object_get(registry, "site"), name) != NULL ||
			json_equal(json_path(registry_node(registry, name), "raft"),
				json_path(registry_node(s->registry, name), "raft")))
			json_object_set(due, name, address);
	}
	return due;
}

static enum err_code check_free(const json_t *registry, const json_t *members, struct err *err)
{
	const char *name;
	json_t *node;
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		if (json_path(node, "former") != NULL &&
			member_at(members, json_path_or_empty(node, "raft")) != NULL)
			return err_set(err, ERR_CONFLICT, 0,
				"%s still belongs to the etcd member of a removed node: repeat its pgregent leave first",
				json_path_or_empty(node, "host"));
	}
	return ERR_OK;
}

enum progress { MOVE_GOES_ON, MOVE_DONE, MOVE_DONE_WITHOUT_MEMBER };

/* Makes the next write. When the DCS has all addresses, *e shows them. */
static enum err_code advance(struct setup *s, const json_t *moved, const json_t *addresses,
	struct entry *e, enum progress *out, struct err *err)
{
	struct node *n = &s->node;
	*out = MOVE_GOES_ON;
	if (!registry_get(n, moved, false, e) || e->doc == NULL)
		return ERR_OK;
	if (!json_equal(json_path(registry_node(e->doc, s->name), "key"),
		    json_path(registry_node(moved, s->name), "key")))
		return err_set(err, ERR_STATE, 0, "%s was removed from the cluster", s->name);
	json_auto_t *list =
		ask_etcd(n, e->base, "/cluster/member/list", NULL, REGISTRY_CALL_MS, NULL, 0);
	const json_t *members = json_object_get(list, "members");
	if (members == NULL || moves_step(n, e, members))
		return ERR_OK;
	json_auto_t *before = json_deep_copy(e->doc), *due = still_due(s, addresses, e->doc);
	if (moves_enter(e->doc, due, err) != ERR_OK || check_free(e->doc, members, err) != ERR_OK)
		return err->code;
	if (json_equal(before, e->doc))
		*out = member_at(members, n->set.self.text) != NULL ? MOVE_DONE
								    : MOVE_DONE_WITHOUT_MEMBER;
	else
		(void)!registry_put(n, e, NULL);
	return ERR_OK;
}

/* This node's etcd must have applied the new peer URLs before it stops, or a majority of the
 * members could start with the old ones. An etcd that is damaged or was replaced never does. */
static enum err_code register_addresses(struct setup *s, const json_t *moved,
	const json_t *addresses, struct entry *e, enum progress *out, struct err *err)
{
	struct etcd *etcd = &s->node.etcd;
	int64_t tell_ms = clock_boot_ms() + TELL_MS, own_until_ms = 0;
	for (struct wait w = wait_begin(MAJORITY_MS, POLL_MS); wait_more(&w);) {
		if (advance(s, moved, addresses, e, out, err) != ERR_OK)
			return err->code;
		bool done = *out != MOVE_GOES_ON;
		if (done && own_until_ms == 0)
			own_until_ms = clock_boot_ms() + OWN_ETCD_MS;
		if (done && (e->own || *out == MOVE_DONE_WITHOUT_MEMBER || !etcd_runs(etcd) ||
				    clock_boot_ms() > own_until_ms))
			return ERR_OK;
		if (e->doc != NULL || clock_boot_ms() < tell_ms)
			continue;
		tell_ms = INT64_MAX;
		printf("Waiting up to %d min for a majority of the nodes. "
		       "If others have new addresses too, run this on each of them at the same time, with NAME=IP for all that move.\n",
			MAJORITY_MS / 60000);
		fflush(stdout);
	}
	return err_set(err, ERR_TIMEOUT, 0,
		"no majority of the nodes has responded within %d min, and the configuration is unchanged: check their addresses and ports, and repeat this command%s%s",
		MAJORITY_MS / 60000,
		!etcd_runs(etcd) && etcd->reason[0] != '\0' ? ". This node's etcd has exited: "
							    : "",
		etcd->pid == 0 ? etcd->reason : "");
}

/* Only "nodes" is taken into this node's copy of the registry, because the agent acts on the
 * differences in the rest. */
static enum err_code write_files(struct setup *s, const struct raft_settings *next,
	const json_t *registry, bool has_data, struct err *err)
{
	static const char *const tls_files[] = { "ca.crt", "client.crt", "client.key", "node.crt",
		"node.key", "lock" };
	const struct raft_settings *old = &s->node.set;
	char from[LIMIT_PATH], to[LIMIT_PATH];
	struct tls_refresh unused;
	json_object_set(s->registry, "nodes", json_object_get(registry, "nodes"));
	if (authorities_write_files(next, s->authorities, s->registry, &unused, err) != ERR_OK ||
		private_write_json(next->base, REGISTRY_FILE, s->registry, NULL, err) != ERR_OK ||
		registry_write_partners(next, s->registry, old->voters,
			json_is_true(json_path(s->tree, "raft.learner")), NULL, err) != ERR_OK)
		return err->code;
	if (str_eq(old->dir, next->dir))
		return ERR_OK;
	if (!raft_file(old, "data", from, sizeof(from)) || !raft_file(next, "data", to, sizeof(to)))
		return err_set(err, ERR_LIMIT, 0, "raft.data_dir is too long");
	if (has_data && files_put_aside(next, err) != ERR_OK)
		return err->code;
	if (has_data && rename(from, to) < 0)
		return err_set(err, ERR_SYS, errno, "could not rename %s to %s", from, to);
	if (file_sync_dir_of(to, err) != ERR_OK ||
		(has_data && file_sync_dir_of(from, err) != ERR_OK))
		return err->code;
	events_move(old, next);
	for (unsigned i = 0; i < ARRAY_LEN(tls_files); i++)
		private_remove(old->dir, tls_files[i]);
	(void)rmdir(old->dir);
	return ERR_OK;
}

enum err_code move_member(struct setup *s, const json_t *addresses, struct err *err)
{
	static struct raft_settings next;
	struct node *n = &s->node;
	AUTO(entry) e = { .doc = NULL };
	bool has_data = false;
	enum progress progress = MOVE_GOES_ON;
	json_auto_t *moved = json_deep_copy(s->registry);
	json_auto_t *section = json_deep_copy(json_object_get(s->tree, "raft"));
	if (moves_enter(moved, addresses, err) != ERR_OK)
		return err->code;
	json_object_set(section, "self_addr", json_path(registry_node(moved, s->name), "raft"));
	json_object_del(section, "bind_addr");
	if (raft_read(&next, section, err) != ERR_OK ||
		find_etcd_data(&n->set, &has_data, err) != ERR_OK)
		return err->code;
	n->set.self = next.self;
	n->set.bind = next.bind;
	log_set_level(LOG_ERROR);
	loop_init(&n->loop);
	if (http_new(&n->http, &n->loop, err) != ERR_OK ||
		write_peer_certificate(s, err) != ERR_OK || files_lock(&n->set, err) != ERR_OK)
		return err->code;
	/* A first node that has never run has no DCS yet. */
	if (!has_data && json_object_size(json_object_get(moved, "nodes")) == 1) {
		json_object_del(registry_node(moved, s->name), "former");
		return write_files(s, &next, moved, false, err);
	}
	enum err_code rc = has_data ? start_etcd(s, moved, err) : ERR_OK;
	if (rc == ERR_OK)
		rc = register_addresses(s, moved, addresses, &e, &progress, err);
	if (rc == ERR_OK && json_object_size(addresses) > 1)
		wait_sleep(LINGER_MS);
	stop_etcd(&n->etcd);
	/* The data of a removed member is of no use, and its etcd might never learn of the removal.
	 */
	if (rc == ERR_OK && has_data && progress == MOVE_DONE_WITHOUT_MEMBER) {
		rc = files_put_aside(&n->set, err);
		has_data = false;
	}
	return rc == ERR_OK ? write_files(s, &next, e.doc, has_data, err) : rc;
}
