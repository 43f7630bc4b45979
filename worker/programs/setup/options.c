/* The command line of pgregent-setup. */
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "common/config/sections/fast_failover.h"
#include "common/config/sections/notify.h"
#include "common/config/quantity.h"
#include "common/config/validate/command_hint.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "worker/programs/setup/setup.h"

#define EXPIRES_MAX_S (30 * 86400)

enum {
	INIT = 1,
	JOIN = 2,
	TOKEN = 4,
	NODES = 8,
	LEAVE = 16,
	AUTHORITY = 32,
	SET = 64,
	MOVE = 128,
	BOTH = INIT | JOIN,
	ALL = 255
};

static const struct command {
	const char *name;
	unsigned bit, words_max;
	const char *usage, *about;
} commands[] = {
	{ "init", INIT, 0, "[OPTIONS]",
		"Creates a cluster with this machine as its first node, starts the agent, and\n"
		"prints the command for the other machines." },
	{ "join", JOIN, 1, "[OPTIONS] [TOKEN]",
		"Adds this machine to the cluster that printed TOKEN, and starts the agent.\n"
		"Without TOKEN, or with -, the token is read from standard input." },
	{ "token", TOKEN, 2, "[OPTIONS] [list | revoke ID | revoke all]",
		"Prints a join command with a new token, lists the tokens, or revokes them." },
	{ "nodes", NODES, 0, "[OPTIONS]",
		"Lists the nodes with their votes, and prints a connection string." },
	{ "set", SET, WORDS_MAX, "[OPTIONS] [KEY=VALUE]...",
		"Changes the backup, pooler, virtual IP, host names, certificate and "
		"notifications\n"
		"of all nodes, or shows them. KEY is a setting of the section backup, pooler or\n"
		"vip; KEY= removes it. --memory sizes PostgreSQL again, on this node only." },
	{ "move", MOVE, WORDS_MAX, "[OPTIONS] [NAME=IP]...",
		"Gives this node, whose agent is stopped, a new address, and starts the agent.\n"
		"If several nodes move at once, run it on each, with NAME=IP for all of them.\n"
		"NAME may also be a node of the second site, if both sites have moved." },
	{ "leave", LEAVE, 1, "[OPTIONS] [NAME]",
		"Removes the node NAME, by default this one, and replaces the certificate\n"
		"authorities that it knows. Its data directory is kept." },
	{ "authority", AUTHORITY, 1, "[OPTIONS] FILE",
		"Writes the certificate authority that applications trust to FILE, with its\n"
		"private key. After all nodes are lost, pgregent init --authority takes it." },
};

enum kind { FLAG, TEXT, SECRET, PORT, SECONDS, MEGABYTES };
#define AT(field) offsetof(struct options, field)

static const struct option {
	const char *name, *value;
	unsigned commands;
	enum kind kind;
	size_t offset;
	const char *about;
} known[] = {
	{ "cluster", "NAME", INIT, TEXT, AT(cluster),
		"the cluster's name (default: main, or site2)" },
	{ "witness", "", JOIN, FLAG, AT(witness), "only vote, and run no PostgreSQL" },
	{ "name", "NAME", BOTH, TEXT, AT(name), "this node's name (default: the host name)" },
	{ "address", "IP", BOTH | MOVE, TEXT, AT(address), "where the other nodes reach this one" },
	{ "port", "N", BOTH, PORT, AT(port), "PostgreSQL's port (default: 5432)" },
	{ "rest-port", "N", BOTH, PORT, AT(rest_port), "the REST API's port (default: 8008)" },
	{ "raft-port", "N", BOTH, PORT, AT(raft_port),
		"etcd uses N and N+100, and join N+200 (default: 2222)" },
	{ "data-dir", "DIR", BOTH, TEXT, AT(data_dir), "PostgreSQL's data directory" },
	{ "wal-dir", "DIR", BOTH, TEXT, AT(wal_dir), "a separate directory for pg_wal" },
	{ "memory", "SIZE", BOTH | SET, MEGABYTES, AT(memory_mb),
		"size this node for this much, such as 16GB, or with auto for all" },
	{ "locale", "NAME", INIT, TEXT, AT(locale),
		"how text is sorted, such as en_US.UTF-8 (default: LANG, or C.UTF-8)" },
	{ "bin-dir", "DIR", BOTH, TEXT, AT(bin_dir), "PostgreSQL's programs" },
	{ "socket-dir", "DIR", BOTH, TEXT, AT(socket_dir), "PostgreSQL's Unix socket" },
	{ "user", "NAME", BOTH, TEXT, AT(user), "as root: the agent's user (default: postgres)" },
	{ "adopt", "", INIT, FLAG, AT(adopt), "take over the PostgreSQL that runs on --port" },
	{ "restart", "", INIT, FLAG, AT(restart), "with --adopt: it may be restarted" },
	{ "replace-certificate", "", INIT, FLAG, AT(replace_certificate),
		"with --adopt: its TLS certificate may be replaced" },
	{ "vip", "IP", INIT | SET, TEXT, AT(vip), "a virtual IP for the applications, or none" },
	{ "hostname", "NAMES", INIT | SET, TEXT, AT(hostname),
		"further names in the certificates, with commas, or none" },
	{ "certificate", "FILE", SET, TEXT, AT(certificate),
		"your own key and certificate chain for PostgreSQL, or none" },
	{ "pooler", "", INIT | SET, FLAG, AT(pooler), "run PgBouncer on the ports 6432 and 6433" },
	{ "no-pooler", "", SET, FLAG, AT(no_pooler), "stop PgBouncer on all nodes" },
	{ "notify", "WHERE", INIT | SET, SECRET, AT(notify),
		"a URL or a program that hears of trouble, - to read it, or none" },
	{ "fast-failover", "TIME", INIT, TEXT, AT(fast_failover),
		"replace a lost leader after 1s to 10s; auto (default), off or observe" },
	{ "backup", "WHERE", INIT | SET, TEXT, AT(backup),
		"back up to this shared directory, as this YAML file says, or none" },
	{ "standby-of", "TOKEN", INIT, TEXT, AT(standby_of),
		"become the second site of TOKEN's cluster (experimental)" },
	{ "from-backup", "WHERE", INIT, TEXT, AT(from_backup),
		"restore the data from this directory, or as this file says" },
	{ "from-stanza", "NAME", INIT, TEXT, AT(from_stanza),
		"the original in that repository (default: as --cluster)" },
	{ "from-version", "N", INIT, TEXT, AT(from_version),
		"restore the data of this major version, not the newest" },
	{ "authority", "FILE", INIT, TEXT, AT(authority),
		"keep postgres-ca.crt: the file of pgregent authority" },
	{ "to", "TARGET", INIT, TEXT, AT(to),
		"a time with its zone, an LSN, a backup's label, or latest (default)" },
	{ "timeline", "N", INIT, TEXT, AT(timeline),
		"the timeline of the target, if the archive's history forks" },
	{ "expires", "TIME", INIT | TOKEN, SECONDS, AT(expires_s),
		"how long the token is valid, such as 10min (default: 1h)" },
	{ "foreground", "", BOTH | MOVE, FLAG, AT(foreground),
		"run the agent here, not as a service" },
	{ "no-start", "", BOTH | MOVE, FLAG, AT(no_start),
		"write the files, and do not start the agent" },
	{ "site", "NAME", LEAVE, TEXT, AT(site), "remove the linked site, not a node" },
	{ "force", "", LEAVE, FLAG, AT(force), "do not prompt" },
	{ "force", "", SET, FLAG, AT(force), "with --memory: also replace sizes that were edited" },
	{ "format", "FORMAT", TOKEN | NODES | SET, TEXT, AT(format),
		"the output format (pretty|json)" },
	{ "config", "FILE", ALL, TEXT, AT(config), "default: /etc/pgregent/pgregent.yml" },
	{ "dir", "DIR", ALL, TEXT, AT(dir), "all files of the node are below DIR" },
	{ "help", "", ALL, FLAG, AT(help), "show this help" },
};

static const struct command *find_command(const char *name)
{
	for (unsigned i = 0; i < ARRAY_LEN(commands); i++) {
		if (str_eq(commands[i].name, name))
			return &commands[i];
	}
	return NULL;
}

void options_print_help(const char *command)
{
	const struct command *c = find_command(command);
	printf("usage: pgregent %s %s\n\n%s\n\n", c->name, c->usage, c->about);
	for (unsigned i = 0; i < ARRAY_LEN(known); i++) {
		char left[64];
		snprintf(left, sizeof(left), "--%s %s", known[i].name, known[i].value);
		if ((known[i].commands & c->bit) != 0)
			printf("  %-26s%s\n", left, known[i].about);
	}
}

/* Other users can read a command line, so the argument is overwritten at once. With "-" the value
 * comes from standard input, and is never there. */
static enum err_code take_secret(
	const struct option *k, char *argument, const char **out, struct err *err)
{
	static char value[2 * NOTIFY_URL_BYTES];
	bool fits = str_copy(value, sizeof(value), argument);
	memset(argument, '*', strlen(argument));
	if (!fits)
		return err_set(err, ERR_INVAL, 0, "--%s: the value is too long", k->name);
	if (str_eq(value, "-") && text_input_value(stdin, value, sizeof(value), err) != ERR_OK)
		return err->code == ERR_NOTFOUND
			       ? err_set(err, ERR_INVAL, 0, "--%s -: standard input is empty",
					 k->name)
			       : err_wrap(err, "--%s -: standard input", k->name);
	text_input_trim(value);
	*out = value;
	return ERR_OK;
}

static enum err_code set_value(
	struct options *o, const struct option *k, const char *value, struct err *err)
{
	void *field = (char *)o + k->offset;
	int64_t number = 0;
	int port_max = 65535 - (k->offset == AT(raft_port) ? RAFT_JOIN_PORT : 0);
	if (k->kind == FLAG && value != NULL)
		return err_set(err, ERR_INVAL, 0, "--%s takes no value", k->name);
	if (k->kind != FLAG && (value == NULL || value[0] == '\0' || str_starts(value, "--")))
		return err_set(err, ERR_INVAL, 0, "--%s needs a value: %s", k->name, k->value);
	switch (k->kind) {
	case FLAG: *(bool *)field = true; break;
	case TEXT: *(const char **)field = value; break;
	case SECRET: return take_secret(k, (char *)value, field, err);
	case PORT:
		if (!str_to_i64(value, &number) || number < 1024 || number > port_max)
			return err_set(err, ERR_INVAL, 0, "--%s %s: allowed are 1024 to %d",
				k->name, value, port_max);
		*(int *)field = (int)number;
		break;
	case SECONDS:
		if (!quantity_parse(value, "s", &number) || number < 1 || number > EXPIRES_MAX_S)
			return err_set(err, ERR_INVAL, 0,
				"--%s %s: allowed are 1s to 30d, with the units s, min, h and d",
				k->name, value);
		*(int64_t *)field = number;
		break;
	case MEGABYTES:
		if (str_eq_nocase(value, "auto"))
			number = -1;
		else if (!quantity_parse(value, "MB", &number) || number < 64 || number > INT32_MAX)
			return err_set(err, ERR_INVAL, 0,
				"--%s %s: allowed is 64MB or more, with the units MB, GB and TB, or auto",
				k->name, value);
		*(int64_t *)field = number;
		break;
	}
	return ERR_OK;
}

static enum err_code take_option(
	struct options *o, unsigned bit, int argc, char **argv, int *i, struct err *err)
{
	const char *word = str_eq(argv[*i], "-h")   ? "--help"
			   : str_eq(argv[*i], "-c") ? "--config"
			   : str_eq(argv[*i], "-f") && (bit & (TOKEN | NODES | SET)) != 0
				   ? "--format"
				   : argv[*i];
	size_t len = strcspn(word, "=");
	for (unsigned n = 0; str_starts(word, "--") && n < ARRAY_LEN(known); n++) {
		const struct option *k = &known[n];
		if ((k->commands & bit) == 0 || strlen(k->name) != len - 2 ||
			strncmp(k->name, word + 2, len - 2) != 0)
			continue;
		const char *value = word[len] == '=' ? word + len + 1 : NULL;
		if (value == NULL && k->kind != FLAG && *i + 1 < argc)
			value = argv[++*i];
		return set_value(o, k, value, err);
	}
	return err_set(err, ERR_INVAL, 0, "%s has no option %.*s: see pgregent %s --help",
		o->command, (int)len, word, o->command);
}

static enum err_code check_together(const struct options *o, struct err *err)
{
	struct fast_failover_setting fast;
	if (!fast_failover_parse(o->fast_failover, &fast))
		return err_set(err, ERR_INVAL, 0,
			"--fast-failover %s: allowed are " FAST_FAILOVER_VALUES, o->fast_failover);
	if (o->fast_failover != NULL && (o->standby_of != NULL || o->from_backup != NULL))
		return err_set(err, ERR_INVAL, 0,
			"--fast-failover is not possible with --standby-of or --from-backup, which take the original's settings: use pgregentctl edit-config afterwards");
	if (o->dir != NULL && o->config != NULL)
		return err_set(err, ERR_INVAL, 0, "--dir and --config exclude each other");
	if (o->foreground && o->no_start)
		return err_set(err, ERR_INVAL, 0, "--foreground and --no-start exclude each other");
	if ((o->restart || o->replace_certificate) && !o->adopt)
		return err_set(
			err, ERR_INVAL, 0, "--restart and --replace-certificate need --adopt");
	if (o->adopt && o->from_backup != NULL)
		return err_set(err, ERR_INVAL, 0, "--adopt and --from-backup exclude each other");
	if ((o->from_stanza != NULL || o->to != NULL) && o->from_backup == NULL)
		return err_set(err, ERR_INVAL, 0, "--from-stanza and --to need --from-backup");
	if (o->from_version != NULL && o->from_backup == NULL)
		return err_set(err, ERR_INVAL, 0, "--from-version needs --from-backup");
	if (o->timeline != NULL && o->from_backup == NULL)
		return err_set(err, ERR_INVAL, 0, "--timeline needs --from-backup");
	if (o->standby_of != NULL &&
		(o->adopt || o->from_backup != NULL || o->backup != NULL || o->authority != NULL))
		return err_set(err, ERR_INVAL, 0,
			"--standby-of is not possible with --adopt, --from-backup, --backup or --authority");
	if (o->site != NULL && o->words[0] != NULL)
		return err_set(
			err, ERR_INVAL, 0, "--site and the name of a node exclude each other");
	if (o->pooler && o->no_pooler)
		return err_set(err, ERR_INVAL, 0, "--pooler and --no-pooler exclude each other");
	if (o->wal_dir != NULL && (o->adopt || o->from_backup != NULL || o->witness))
		return err_set(err, ERR_INVAL, 0,
			"--wal-dir is not possible with --adopt, --from-backup or --witness");
	if (o->locale != NULL && (o->adopt || o->from_backup != NULL || o->standby_of != NULL))
		return err_set(err, ERR_INVAL, 0,
			"--locale is not possible with --adopt, --from-backup or --standby-of");
	if (o->memory_mb != 0 && (o->adopt || o->witness))
		return err_set(
			err, ERR_INVAL, 0, "--memory has no effect with --adopt or --witness");
	if (o->witness && (o->data_dir != NULL || o->bin_dir != NULL))
		return err_set(err, ERR_INVAL, 0, "a witness needs no --data-dir or --bin-dir");
	return ERR_OK;
}

static enum err_code no_such_command(const char *word, struct err *err)
{
	struct command_hint hint = { .typed = word };
	if (str_eq(word, "help") || str_eq(word, "version"))
		return err_set(err, ERR_INVAL, 0, "%s is no command. Did you mean 'pgregent --%s'?",
			word, word);
	command_hint_complete(&hint);
	/* An unlike word is not shown, because it may be a token. */
	if (hint.command == NULL)
		return err_set(err, ERR_INVAL, 0,
			"the first argument is neither a command nor a file: see pgregent --help");
	return err_set(err, ERR_INVAL, 0,
		"%s is neither a command nor a file. Did you mean '%s %s'?", word, hint.program,
		hint.command);
}

enum err_code options_read(struct options *o, int argc, char **argv, struct err *err)
{
	const struct command *c = argc > 1 ? find_command(argv[1]) : NULL;
	unsigned words = 0;
	if (c == NULL)
		return no_such_command(argc > 1 ? argv[1] : "", err);
	*o = (struct options){ .command = c->name,
		.port = 5432,
		.rest_port = 8008,
		.raft_port = 2222,
		.expires_s = 3600 };
	for (int i = 2; i < argc; i++) {
		if (argv[i][0] == '-' && argv[i][1] != '\0') {
			if (take_option(o, c->bit, argc, argv, &i, err) != ERR_OK)
				return err->code;
		} else if (words < c->words_max) {
			o->words[words++] = argv[i];
		} else { /* The argument is not shown, because it may be a token. */
			return err_set(err, ERR_INVAL, 0,
				"too many arguments; usage: pgregent %s %s", c->name, c->usage);
		}
	}
	o->json = str_eq(o->format, "json");
	if (o->format != NULL && !o->json && !str_eq(o->format, "pretty"))
		return err_set(
			err, ERR_INVAL, 0, "--format %s: allowed are pretty and json", o->format);
	return check_together(o, err);
}
