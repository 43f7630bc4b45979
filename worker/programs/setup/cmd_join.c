/* pgregent join. A first request only checks, so that a refusal changes nothing on either side. The
 * node saves its key before the second request, by which the cluster knows it if the command is
 * repeated. pgregent-setup. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "worker/programs/setup/setup.h"

#define CALL_MS	    45000
#define STARTING_MS 3000 /* init prints the token just before its agent listens */
#define MEMBER_MS   60000
#define POLL_MS	    200

enum err_code join_read_token(struct setup *s, const char *given, struct err *err)
{
	char text[2 * TOKEN_TEXT_MAX] = "";
	char *argument = (char *)given;
	if (argument != NULL && !str_eq(argument, "-")) {
		snprintf(text, sizeof(text), "%s", argument);
		memset(argument, 'x', strlen(argument)); /* Other users can read the arguments. */
	} else {
		if (isatty(0))
			fputs("Token: ", stderr);
		enum err_code rc = text_input_value(stdin, text, sizeof(text), err);
		if (rc != ERR_OK && rc != ERR_NOTFOUND)
			return err_wrap(err, "could not read the token from standard input");
		if (rc != ERR_OK)
			return err_set(err, ERR_INVAL, 0,
				"a token is needed, as an argument or on standard input: pgregent token on a node of the cluster prints one");
	}
	text_input_trim(text);
	/* The whole line that pgregent token prints is accepted too. */
	char *word = text;
	if (str_starts(word, "pgregent join "))
		word += strlen("pgregent join ");
	word[strcspn(word, " \t\r\n")] = '\0';
	return token_parse(word, &s->token, err);
}

json_t *join_call(const struct setup *s, const json_t *identity, const char *op, json_t *more,
	struct err *err)
{
	const struct token *t = &s->token;
	char key[PKI_HASH_TEXT];
	struct wire_client client = {
		.host = t->host, .port = t->port, .pins = t->pin, .timeout_ms = CALL_MS
	};
	json_auto_t *node = machine_entry(s);
	pki_key_id(json_string_value(identity), key);
	json_object_set_new(node, "key", json_string(key));
	for (struct wait w = wait_begin(STARTING_MS, POLL_MS);;) {
		json_auto_t *request = json_pack("{s:s,s:s,s:s,s:s,s:I,s:O}", "op", op, "secret",
			t->secret, "name", s->name, "user", s->user, "time",
			(json_int_t)(clock_wall_us() / 1000000), "node", node);
		json_object_update(request, more);
		json_t *response = wire_call(&client, request, err);
		if (response != NULL)
			return response;
		if (err->code != ERR_SYS || err->sys_errno != ECONNREFUSED || !wait_more(&w))
			break;
	}
	if (err->code == ERR_SYS)
		err_set(err, ERR_SYS, 0,
			"could not connect to %s port %d (%s): check that the agent runs there, and that the port is open",
			t->host, t->port, strerror(err->sys_errno));
	else if (err->code == ERR_DENIED)
		err_set(err, ERR_DENIED, 0,
			"the server at %s port %d is not the cluster of this token, and was sent nothing: the token is from another cluster, or from before a node left this one",
			t->host, t->port);
	return NULL;
}

static enum err_code check_their_ports(const char *host, const json_t *list, struct err *err)
{
	int ports[WIRE_PORTS_MAX] = { 0 }, errors[WIRE_PORTS_MAX];
	unsigned count = 0;
	for (; count < WIRE_PORTS_MAX && count < json_array_size(list); count++)
		ports[count] = (int)json_integer_value(json_array_get(list, count));
	wire_probe(host, ports, count, errors);
	for (unsigned i = 0; i < count; i++) {
		if (errors[i] != 0)
			return err_set(err, ERR_SYS, 0,
				"could not connect to %s port %d (%s): open that port between the nodes",
				host, ports[i], strerror(errors[i]));
	}
	return ERR_OK;
}

static enum err_code take_response(struct setup *s, const json_t *response, struct err *err)
{
	const char *scope = json_path_str(response, "registry.scope");
	s->registry = json_incref(json_object_get(response, "registry"));
	s->authorities = json_incref(json_object_get(response, "authorities"));
	if (json_path(s->registry, "settings.backup") == NULL)
		s->backup = json_incref(json_object_get(response, "backup"));
	if (scope == NULL || !str_copy(s->node.scope, sizeof(s->node.scope), scope) ||
		registry_node(s->registry, s->name) == NULL)
		return err_set(err, ERR_PROTO, 0, "the cluster's response is malformed");
	return ERR_OK;
}

static enum err_code create_node(struct setup *s, struct err *err)
{
	const struct token *t = &s->token;
	debian_services_inspect(s);
	if (machine_identity(s, t->host, err) != ERR_OK || machine_etcd(s, err) != ERR_OK ||
		machine_hold_ports(s, err) != ERR_OK)
		return err->code;
	json_auto_t *identity = node_files_identity(s, err);
	json_auto_t *facts = identity != NULL ? join_call(s, identity, "check", NULL, err) : NULL;
	print_warnings(json_object_get(facts, "warnings"));
	if (facts == NULL ||
		check_their_ports(t->host, json_object_get(facts, "ports"), err) != ERR_OK ||
		(!s->o.witness && machine_postgres(s, (int)json_path_int(facts, "postgres_major"),
					  err) != ERR_OK) ||
		(!s->o.witness &&
			backup_check_machine(s, json_object_get(facts, "backup"), err) != ERR_OK) ||
		(!s->o.witness && machine_check_commit_module(s, facts, err) != ERR_OK) ||
		(!s->o.witness &&
			(software_check_locale(s, facts, err) != ERR_OK ||
				software_check_libraries(
					s, json_object_get(facts, "parameters"), err) != ERR_OK)) ||
		(!s->o.witness && shared_check_machine(s, facts, false, err) != ERR_OK) ||
		node_files_check(s, err) != ERR_OK || node_files_begin(s, identity, err) != ERR_OK)
		return err->code;
	sizing_choose(s);
	json_auto_t *response = join_call(s, identity, "join", NULL, err);
	if (response == NULL || take_response(s, response, err) != ERR_OK ||
		debian_services_stop(s, err) != ERR_OK || node_files_write(s, err) != ERR_OK ||
		config_file_write(s, err) != ERR_OK)
		return err->code;
	machine_release_ports(s);
	printf("Joined the cluster %s as the %s %s at %s. Its configuration: %s\n", s->node.scope,
		s->o.witness ? "witness" : "node", s->name, s->host, s->config);
	sizing_print(s);
	return ERR_OK;
}

static enum err_code check_repeated(
	const struct setup *s, const struct token *t, bool witness, struct err *err)
{
	char pin[PKI_HASH_TEXT];
	authorities_pin(s->authorities, s->registry, pin);
	if (!str_eq(pin, t->pin) || witness != s->o.witness)
		return err_set(err, ERR_CONFLICT, 0,
			"this machine is the %s %s of cluster %s already, and %s is left as it is",
			s->o.witness ? "witness" : "node", s->name, s->node.scope, s->config);
	return node_files_match(s, err);
}

/* Until this node is the etcd member that it is meant to be: the second one does not vote. */
static enum err_code await_membership(struct setup *s, struct err *err)
{
	char base[LIMIT_URL];
	struct member_state state;
	bool votes = json_object_size(json_object_get(s->registry, "nodes")) >= 3;
	raft_own_url(&s->node.set, base);
	fflush(stdout);
	struct wait w = wait_begin(MEMBER_MS, POLL_MS);
	do {
		if (member_state(&s->node, base, &state) && (!votes || !state.learner))
			return ERR_OK;
	} while (wait_more(&w));
	return err_set(err, ERR_TIMEOUT, 0,
		"this node has joined, but has no %s after %d s: see its log, and pgregent nodes for a node that is down. The agent keeps trying",
		votes ? "vote" : "etcd member", MEMBER_MS / 1000);
}

enum err_code command_join(struct setup *s, struct err *err)
{
	bool exists = access(s->config, F_OK) == 0, witness = s->o.witness, runs = false;
	if (join_read_token(s, s->o.words[0], err) != ERR_OK || machine_user(s, err) != ERR_OK ||
		(!exists && create_node(s, err) != ERR_OK) || node_files_open(s, err) != ERR_OK ||
		check_repeated(s, &s->token, witness, err) != ERR_OK)
		return err->code;
	if (exists)
		printf("This machine is the node %s of cluster %s already.\n", s->name,
			s->node.scope);
	if (service_start(s, &runs, err) != ERR_OK || (runs && await_membership(s, err) != ERR_OK))
		return err->code;
	if (json_object_size(json_object_get(s->registry, "nodes")) < 3)
		printf("There is no automatic failover yet: join a third machine, with or without --witness.\n");
	if (!s->o.witness)
		printf("pgregentctl status shows when this node has cloned the leader and streams.\n");
	print_connection(s, s->registry);
	return runs ? ERR_OK : service_foreground(s, err);
}
