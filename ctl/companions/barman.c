/* patroni_barman: asks a pg-backup-api server to restore a backup into a data directory (recover),
 * or to give a Barman server another configuration model after a change of roles (config-switch).
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/limits.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "ctl/companions/companions.h"
#include "ctl/companions/web.h"

#define ANSWER_MS      60000
#define CONNECT_MS     10000
#define SWITCH_LOOK_MS 5000 /* between two looks at a switch that goes on */
#define SENDS	       4    /* of a request that did not leave, without a pause */
#define REDIRECTS      3
#define STATES	       "IN_PROGRESS|FAILED|DONE"

/* Exit codes. Those above 250 are Patroni's -1 and -2. */
enum { NO_COMMAND = 255, API_NOT_OK = 254 };
enum { RECOVER_DONE = 0, RECOVER_FAILED = 1, RECOVER_HTTP = 2 };
enum { SWITCH_DONE = 0, SWITCH_SKIPPED = 1, SWITCH_FAILED = 2, SWITCH_HTTP = 3, SWITCH_ARGS = 4 };

/* How an operation on the Barman host ended. */
enum outcome { DONE, FAILED, UNKNOWN };

struct barman {
	struct web web;
	const char *url, *server;
	struct http_tls tls;
	int64_t retry_wait_ms, tries;
};

/* What is wanted of an answer: the text under key, one of these words where they are named. */
struct wanted {
	const char *key, *words;
	char *out;
	size_t out_len;
};

#define HELP                                                                                       \
	{                                                                                          \
		'h', "help", NULL, false, NULL, "Show this message and exit"                       \
	}
#define END                                                                                        \
	{                                                                                          \
		0, NULL, NULL, false, NULL, NULL                                                   \
	}
#define SERVER                                                                                     \
	{                                                                                          \
		0, "barman-server", NULL, true, NULL, "Name of the Barman server (required)"       \
	}

static const struct opt common_opts[] = { HELP,
	{ 0, "api-url", NULL, true, NULL, "URL of pg-backup-api (required)" },
	{ 0, "cert-file", NULL, true, NULL, "Client certificate" },
	{ 0, "key-file", NULL, true, NULL, "Private key of the client certificate" },
	{ 0, "retry-wait", NULL, true, NULL, "Seconds between two attempts, 2 by default" },
	{ 0, "max-retries", NULL, true, NULL, "Attempts for each request, 5 by default" },
	{ 0, "log-file", NULL, true, NULL, "Log to this file instead of standard error" }, END };
static const struct companion_line common_line = {
	.usage = "patroni_barman [OPTIONS] recover|config-switch [OPTIONS] [WORDS]",
	.about =
		"Runs Barman operations on another host, through pg-backup-api. Each command has --help.",
	.opts = common_opts,
	.required = (const char *const[]){ "api-url", NULL },
	.first_word = true,
	.lenient = true,
};

static const struct opt recover_opts[] = { HELP, SERVER,
	{ 0, "backup-id", NULL, true, NULL, "Backup to restore, latest by default" },
	{ 0, "ssh-command", NULL, true, NULL,
		"SSH command from the Barman host to this host (required)" },
	{ 0, "data-directory", "datadir", true, NULL, "Directory to restore into (required)" },
	{ 0, "loop-wait", NULL, true, NULL, "Seconds between status checks, 10 by default" }, END };
static const struct companion_line recover_line = {
	.usage = "patroni_barman [OPTIONS] recover [OPTIONS]",
	.about = "Restores a backup of a Barman server into a directory of this host.",
	.opts = recover_opts,
	.required = (const char *const[]){ "barman-server", "ssh-command", "data-directory", NULL },
	.lenient = true,
};

static const struct opt switch_opts[] = { HELP, SERVER,
	{ 0, "barman-model", NULL, true, NULL, "Model to apply; this or --reset" },
	{ 0, "reset", NULL, false, NULL, "Unapply the active model" },
	{ 0, "switch-when", NULL, true, "promoted|demoted|always",
		"promoted, demoted or always (required)" },
	END };
static const struct companion_line switch_line = {
	.usage = "patroni_barman [OPTIONS] config-switch [OPTIONS] on_role_change ROLE CLUSTER",
	.about =
		"Applies a configuration model to a Barman server; for the callback on_role_change.",
	.opts = switch_opts,
	.required = (const char *const[]){ "barman-server", "switch-when", NULL },
	.lenient = true,
};

/* One request, sent again at once while it cannot leave. The answer's JSON, or NULL; the server
 * says in a document of its own what it refuses, whatever the status. */
static json_t *request(
	struct barman *b, const char *path, const json_t *body, bool *out_unsure, struct err *err)
{
	char url[WEB_URL_MAX];
	struct web_answer a = { 0 };
	AUTO_FREE char *text = body != NULL ? json_python(body) : NULL;
	json_t *doc = NULL;
	*out_unsure = false;
	if (!web_join(b->url, path, url, sizeof(url))) {
		err_set(err, ERR_LIMIT, 0, "the address is too long");
		return NULL;
	}
	struct http_request req = { .method = body != NULL ? "POST" : "GET",
		.url = url,
		.body = text,
		.body_len = text != NULL ? strlen(text) : 0,
		.connect_ms = CONNECT_MS,
		.redirects_max = REDIRECTS,
		.fresh = body !=
			 NULL, /* on a connection that was used before it might be sent twice */
		.tls = b->tls };
	for (int i = 0; i < SENDS && a.status == 0 && (i == 0 || a.unsent); i++)
		web_call(&b->web, &req, ANSWER_MS, &a);
	if (a.status != 0)
		doc = json_read(buf_str(&a.body), a.body.len, err);
	else
		err_set(err, ERR_CLOSED, 0, "%s", a.why);
	if (a.status != 0 && doc == NULL)
		err_wrap(err, "HTTP %ld, no JSON", a.status);
	/* What is no JSON was said by somebody in between, who may have passed the order on. */
	*out_unsure = a.status == 0 ? !a.unsent : doc == NULL;
	web_answer_done(&a);
	return doc;
}

static bool take(const json_t *doc, const struct wanted *w, struct err *err)
{
	const char *said = json_path_str(doc, "error");
	const json_t *v = json_object_get(doc, w->key);
	if (json_is_string(v) && str_copy(w->out, w->out_len, json_string_value(v)) &&
		w->out[0] != '\0' && (w->words == NULL || str_in_list(w->out, w->words, '|')))
		return true;
	err_set(err, ERR_PROTO, 0, "the response has no usable \"%s\"%s%.200s", w->key,
		said != NULL ? ", but: " : "", said != NULL ? said : "");
	return false;
}

/* Asks until the answer is one, tries times at most. An order that left and was not answered is not
 * repeated: two restores into one directory would spoil it. An answer without an operation is a
 * refusal. */
static bool ask(
	struct barman *b, const char *what, const char *path, const json_t *body, struct wanted w)
{
	for (int64_t i = 1; i <= b->tries; i++) {
		struct err err = ERR_INIT;
		bool unsure = false;
		json_auto_t *doc = request(b, path, body, &unsure, &err);
		if (doc != NULL && take(doc, &w, &err))
			return true;
		log_warning("%s: attempt %lld of %lld: %s", what, (long long)i, (long long)b->tries,
			err.text);
		if (unsure && body != NULL) {
			log_error("%s: the request may have been executed, so it is not repeated",
				what);
			return false;
		}
		if (i < b->tries)
			wait_sleep(b->retry_wait_ms);
	}
	log_error("%s: giving up", what);
	return false;
}

/* Gives the order and waits for its end. UNKNOWN: the server cannot be talked to. */
static enum outcome carry_out(
	struct barman *b, const json_t *order, const char *name, int64_t look_ms)
{
	char id[LIMIT_NAME] = "", state[16] = "";
	AUTO(buf) path = BUF_INIT(WEB_URL_MAX);
	buf_adds(&path, "servers/");
	buf_add_percent_encoded(&path, b->server, "");
	buf_adds(&path, "/operations");
	if (!ask(b, name, buf_str(&path), order,
		    (struct wanted){ "operation_id", NULL, id, sizeof(id) }))
		return UNKNOWN;
	log_info("%s: started, operation=%s", name, id);
	buf_adds(&path, "/");
	buf_add_percent_encoded(&path, id, "");
	for (;;) {
		if (!ask(b, name, buf_str(&path), NULL,
			    (struct wanted){ "status", STATES, state, sizeof(state) }))
			return UNKNOWN;
		if (strcmp(state, "IN_PROGRESS") != 0)
			break;
		log_info("%s: still running, operation=%s", name, id);
		wait_sleep(look_ms);
	}
	if (strcmp(state, "DONE") != 0) {
		log_error("%s: failed on the Barman host, operation=%s", name, id);
		return FAILED;
	}
	log_info("%s: done, operation=%s", name, id);
	return DONE;
}

static int recover(struct barman *b, const struct args *a)
{
	const char *id = args_value(a, "backup-id");
	int64_t look_ms = companion_number(a, "loop-wait", 10) * 1000;
	json_auto_t *order = json_pack("{s:s, s:s, s:s, s:s}", "type", "recovery", "backup_id",
		id != NULL ? id : "latest", "remote_ssh_command", args_value(a, "ssh-command"),
		"destination_directory", args_value(a, "data-directory"));
	if (order == NULL)
		companion_refuse("an option is not valid UTF-8");
	static const int codes[] = {
		[DONE] = RECOVER_DONE, [FAILED] = RECOVER_FAILED, [UNKNOWN] = RECOVER_HTTP
	};
	return codes[carry_out(b, order, "recovery", look_ms)];
}

/* Words of the callback: what happened, the new role, the cluster. */
static void check_switch(const struct args *a)
{
	if (a->word_count < 3)
		companion_refuse("missing: on_role_change ROLE CLUSTER, as the callback adds them");
	if (strcmp(a->words[0], "on_role_change") != 0)
		companion_refuse("'%s' is not on_role_change", a->words[0]);
	if (!str_in_list(a->words[1], "primary|promoted|standby_leader|replica|demoted", '|'))
		companion_refuse("'%s' is not a role", a->words[1]);
	if (args_has(a, "barman-model") == args_has(a, "reset"))
		companion_refuse("either --barman-model or --reset is needed");
}

static int config_switch(struct barman *b, const struct args *a)
{
	const char *role = a->words[1], *when = args_value(a, "switch-when");
	const char *model = args_value(a, "barman-model");
	const char *roles = strcmp(when, "promoted") == 0  ? "primary|promoted"
			    : strcmp(when, "demoted") == 0 ? "replica|demoted"
							   : role;
	if (!str_in_list(role, roles, '|')) {
		log_info("configuration switch: skipped (role=%s, switch_when=%s)", role, when);
		return SWITCH_SKIPPED;
	}
	if (model != NULL && model[0] == '\0') {
		log_error("configuration switch: --barman-model is empty");
		return SWITCH_ARGS;
	}
	json_auto_t *order = json_pack("{s:s}", "type", "config_switch");
	if (json_object_set_new(order, model != NULL ? "model_name" : "reset",
		    model != NULL ? json_string(model) : json_true()) != 0)
		companion_refuse("an option is not valid UTF-8");
	static const int codes[] = {
		[DONE] = SWITCH_DONE, [FAILED] = SWITCH_FAILED, [UNKNOWN] = SWITCH_HTTP
	};
	return codes[carry_out(b, order, "configuration switch", SWITCH_LOOK_MS)];
}

/* Nothing is asked of a server that does not call itself ready. */
static bool api_is_ok(struct barman *b)
{
	struct err err = ERR_INIT;
	bool unsure;
	char said[200];
	json_auto_t *doc = request(b, "status", NULL, &unsure, &err);
	if (doc != NULL && str_eq(json_string_value(doc), "OK"))
		return true;
	const json_t *word = json_is_object(doc) ? json_object_get(doc, "error") : doc;
	bool told = word != NULL && json_text(word, said, sizeof(said));
	log_error("could not use pg-backup-api: %s", doc == NULL ? err.text
						     : told	 ? said
								 : "its status is not OK");
	return false;
}

int patroni_barman(int argc, char **argv)
{
	static struct args common, own;
	struct barman b = { 0 };
	struct err err = ERR_INIT;
	char probe[WEB_URL_MAX];
	argc--;
	argv++;
	companion_read(&common, &common_line, &argc, &argv);
	b.url = args_value(&common, "api-url");
	b.tls.cert = args_value(&common, "cert-file");
	b.tls.key = args_value(&common, "key-file");
	b.tls.cacert = getenv("SSL_CERT_FILE"); /* where tools made with OpenSSL look */
	b.retry_wait_ms = companion_number(&common, "retry-wait", 2) * 1000;
	b.tries = companion_number(&common, "max-retries", 5);
	if (!web_join(b.url, "status", probe, sizeof(probe)))
		companion_refuse("--api-url is not an http:// or https:// URL");
	companion_log_open(args_value(&common, "log-file"));
	if (argc == 0) {
		companion_help(&common_line);
		return NO_COMMAND;
	}
	bool recovers = strcmp(argv[0], "recover") == 0;
	if (!recovers && strcmp(argv[0], "config-switch") != 0)
		companion_refuse("'%s' is neither recover nor config-switch", argv[0]);
	argc--;
	argv++;
	companion_read(&own, recovers ? &recover_line : &switch_line, &argc, &argv);
	if (!recovers)
		check_switch(&own);
	b.server = args_value(&own, "barman-server");
	if (web_open(&b.web, &err) != ERR_OK) {
		log_error("%s", err.text);
		return API_NOT_OK;
	}
	int code = !api_is_ok(&b) ? API_NOT_OK
		   : recovers	  ? recover(&b, &own)
				  : config_switch(&b, &own);
	web_done(&b.web);
	return code;
}
