/* pgregent move: gives a node a new address. The configuration file is changed last, and the
 * command can be repeated after an interruption at any point. pgregent-setup. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/file.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/moves.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/etcd/managed/site.h"
#include "worker/programs/setup/setup.h"

/* The address in the configuration may have been edited, so only the key identifies the node. */
static enum err_code find_own_name(struct setup *s, struct err *err)
{
	char key[PKI_HASH_TEXT];
	json_auto_t *identity = node_files_identity(s, err);
	if (identity == NULL)
		return err->code;
	pki_key_id(json_string_value(identity), key);
	s->o.name = registry_find(s->registry, "nodes", "key", key);
	return s->o.name != NULL
		       ? ERR_OK
		       : err_set(err, ERR_STATE, 0, "this node was removed from the cluster");
}

/* Fills {NAME: IP}, and sets s->name and s->host. */
static enum err_code read_addresses(struct setup *s, json_t *out, struct err *err)
{
	for (unsigned i = 0; i < WORDS_MAX && s->o.words[i] != NULL; i++) {
		const char *word = s->o.words[i], *equals = strchr(word, '=');
		char name[LIMIT_NAME], host[46];
		if (equals == NULL ||
			!str_copy_n(name, sizeof(name), word, (size_t)(equals - word)) ||
			!registry_name_ok(name) || !address_normalize(equals + 1, host))
			return err_set(err, ERR_INVAL, 0,
				"%.100s: each argument must be NAME=IP, such as node1=10.0.0.1",
				word);
		if (json_object_get(out, name) != NULL ||
			(str_eq(name, s->o.name) && s->o.address != NULL))
			return err_set(err, ERR_INVAL, 0, "%s has two new addresses", name);
		json_object_set_new(out, name, json_string(host));
		if (str_eq(name, s->o.name))
			s->o.address = equals + 1;
	}
	if (machine_identity(s, NULL, err) != ERR_OK)
		return err->code;
	json_object_set_new(out, s->name, json_string(s->host));
	return ERR_OK;
}

/* An agent that still runs at its old address would be cut off by the change of its peer URL. */
static enum err_code check_others_stopped(struct setup *s, const json_t *moved, struct err *err)
{
	const char *places[REGISTRY_NODES_MAX] = { NULL }, *names[REGISTRY_NODES_MAX], *name;
	enum vote_state states[REGISTRY_NODES_MAX];
	unsigned count = 0;
	json_t *node;
	json_object_foreach(json_object_get(moved, "nodes"), name, node)
	{
		if (count < REGISTRY_NODES_MAX && !str_eq(name, s->name) &&
			(places[count] = json_path_str(node, "former")) != NULL)
			names[count++] = name;
	}
	coordinator_probe(&s->node, places, count, states);
	for (unsigned i = 0; i < count; i++) {
		if (states[i] != STATE_SILENT)
			return err_set(err, ERR_STATE, 0,
				"the agent of %s still runs at %s: stop it first, or leave that node out of this command",
				names[i], places[i]);
	}
	return ERR_OK;
}

/* ---- the second site ---- */

/* The part of {NAME: IP} that is about the linked site, as a new reference. */
static json_t *site_addresses(const json_t *registry, const json_t *addresses)
{
	json_t *found = json_object(), *address;
	const char *name;
	json_object_foreach((json_t *)addresses, name, address)
	{
		if (registry_node(registry, name) == NULL &&
			registry_node(json_object_get(registry, "site"), name) != NULL)
			json_object_set(found, name, address);
	}
	return found;
}

/* A site that is still at its address gets the new ones from this site's agents. */
static enum err_code check_site_contact(
	const struct setup *s, const json_t *moved, const json_t *addresses, struct err *err)
{
	json_auto_t *given = site_addresses(s->registry, addresses);
	const char *name, *example = "";
	json_t *node;
	if (json_object_size(given) > 0 ||
		!site_contact_ends(s->registry, json_object_get(moved, "nodes")))
		return ERR_OK;
	json_object_foreach(json_path(s->registry, "site.nodes"), name, node)
	{
		struct raft_place at;
		alive_say(ALIVE_S);
		AUTO_FD fd = registry_place(node, &at)
				     ? wire_connect(at.host, at.port + RAFT_JOIN_PORT, NULL)
				     : -1;
		if (fd >= 0)
			return ERR_OK;
		example = name;
	}
	return err_set(err, ERR_STATE, 0,
		"the site %s does not respond, and would know no address of this site, so the sites might not find each other again, and both could get a primary: repeat this command when that site responds, or add the address at which one of its nodes will return, as in %s=%s",
		json_path_or_empty(s->registry, "site.scope"), example,
		json_path_or_empty(
			registry_node(json_object_get(s->registry, "site"), example), "host"));
}

static enum err_code enter_addresses(json_t *registry, void *addresses, struct err *err)
{
	return moves_enter(registry, addresses, err);
}

/* This node keeps its address, and its agent runs. */
static enum err_code move_site_only(struct setup *s, const json_t *addresses, struct err *err)
{
	AUTO(entry) e = { .doc = NULL };
	json_auto_t *given = site_addresses(s->registry, addresses);
	printf("The node %s has the address %s already.\n", s->name, s->host);
	if (json_object_size(given) == 0)
		return ERR_OK;
	if (registry_change(&s->node, s->registry, DCS_PATIENCE_MS, enter_addresses, given, &e,
		    err) != ERR_OK)
		return err->code;
	printf("This site now calls the site %s at the given addresses.\n",
		json_path_or_empty(e.doc, "site.scope"));
	return ERR_OK;
}

/* ---- this node ---- */

static enum err_code check_move(struct setup *s, const json_t *addresses, struct err *err)
{
	json_auto_t *moved = json_deep_copy(s->registry);
	if (moves_enter(moved, addresses, err) != ERR_OK)
		return err->code;
	if (registry_find(moved, "nodes", "host", json_path_str(moved, "settings.vip.address")))
		return err_set(err, ERR_INVAL, 0, "%s is the virtual IP, which no node may keep",
			json_path_str(moved, "settings.vip.address"));
	AUTO_FD port = machine_listen(s->host, s->node.set.self.port);
	if (port < 0 && errno == EADDRNOTAVAIL)
		return err_set(err, ERR_INVAL, 0, "%s is not an address of this machine", s->host);
	if (node_store_pid(s) != 0)
		return err_set(err, ERR_STATE, 0,
			"the agent of this node runs: stop it, and repeat this command. "
			"If it is the leader and the other nodes reach it, run pgregentctl switchover first");
	if (port < 0)
		return err_set(err, ERR_SYS, errno, "could not listen on %s",
			address_text(s->host, s->node.set.self.port));
	if (node_check_no_copy(s, s->name, err) != ERR_OK ||
		check_others_stopped(s, moved, err) != ERR_OK)
		return err->code;
	return check_site_contact(s, moved, addresses, err);
}

/* etcd must not run as root, and the configuration's directory belongs to root. */
static enum err_code move_member_as_user(struct setup *s, const json_t *addresses, struct err *err)
{
	int fds[2];
	fflush(stdout);
	alive_say(0);
	if (pipe2(fds, O_CLOEXEC | O_NONBLOCK) < 0)
		return err_set(err, ERR_SYS, errno, "could not create a pipe");
	AUTO_FD result = fds[0];
	AUTO_FD report = fds[1];
	pid_t parent = getpid(), pid = fork();
	if (pid == 0) {
		/* A change of the user cancels the signal, so that is requested afterwards. */
		if (!drop_to_user() || prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) < 0 ||
			getppid() != parent)
			err_set(err, ERR_SYS, errno, "could not switch to user %s", s->user);
		else
			err->code = move_member(s, addresses, err);
		_exit(!file_write_all(report, err, sizeof(*err)));
	}
	if (pid < 0 || waitpid(pid, NULL, 0) < 0)
		return err_set(err, ERR_SYS, errno, "could not start a process");
	if (read(result, err, sizeof(*err)) != (ssize_t)sizeof(*err))
		return err_set(
			err, ERR_STATE, 0, "the change was interrupted: repeat this command");
	return err->code;
}

static void print_next_steps(const struct setup *s)
{
	struct err err = ERR_INIT;
	json_auto_t *vip = json_pack("{s:O*}", "vip", json_path(s->registry, "settings.vip"));
	if (!s->o.witness && shared_check_machine(s, vip, false, &err) != ERR_OK)
		fprintf(stderr, "Warning: %s. Change it with pgregent set --vip\n", err.text);
	if (!s->o.witness && json_path_text(s->tree, "raft.certificate_unused") != NULL)
		fprintf(stderr, "Warning: this node does not serve your certificate, because %s.\n",
			json_path_text(s->tree, "raft.certificate_unused"));
	printf("Connection strings, tokens and the files of pgregentctl generate that name the old address must be made again.\n");
}

enum err_code command_move(struct setup *s, struct err *err)
{
	AUTO(buf) config = BUF_INIT(PRIVATE_FILE_MAX);
	json_auto_t *addresses = json_object();
	const char *old[3] = { NULL };
	bool runs = false;
	if (node_files_open(s, err) != ERR_OK || find_own_name(s, err) != ERR_OK ||
		read_addresses(s, addresses, err) != ERR_OK)
		return err->code;
	const char *known[] = { s->node.set.self.host,
		json_path_or_empty(registry_node(s->registry, s->name), "host") };
	for (unsigned i = 0, count = 0; i < ARRAY_LEN(known); i++) {
		if (!str_eq(known[i], s->host))
			old[count++] = known[i];
	}
	if (old[0] == NULL && node_store_pid(s) != 0)
		return move_site_only(s, addresses, err);
	if (check_move(s, addresses, err) != ERR_OK ||
		config_address_replace(s, old, &config, err) != ERR_OK ||
		move_member_as_user(s, addresses, err) != ERR_OK ||
		config_address_write(s, &config, err) != ERR_OK ||
		node_files_open(s, err) != ERR_OK)
		return err->code;
	printf("The node %s now has the address %s, in the DCS and in %s.\n", s->name, s->host,
		s->config);
	print_next_steps(s);
	if (service_start(s, &runs, err) != ERR_OK)
		return err->code;
	return runs ? ERR_OK : service_foreground(s, err);
}
