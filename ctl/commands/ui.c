/* ui: prints a link that logs a browser in to the web page of this node's agent. Only the local
 * socket gives out links. Part of pgregentctl. */
#include <stdio.h>

#include "common/ext/json.h"
#include "common/model/web_login.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"
#include "ctl/terminal/watch.h"

#define ASK_MS 5000

static json_t *ask(struct ctl *c, const char *method, const json_t *body)
{
	struct answer a;
	rest_call(c, NULL, method, "/pgregent/login-link", body, ASK_MS, &a);
	json_t *doc = answer_json(&a);
	const char *error = json_path_str(doc, "error");
	if (a.status == 501)
		fail("The running agent is of a release without login links: run pgregentctl upgrade");
	if (a.status == 0)
		fail("The agent at %s does not respond: %s", c->socket, a.body);
	if (a.status != 200 || doc == NULL)
		fail("The agent refused: %s", error != NULL ? error : a.body);
	answer_done(&a);
	return doc;
}

static void print_duration(int64_t seconds)
{
	if (seconds % 3600 == 0)
		fprintf(stderr, "%lld h", (long long)seconds / 3600);
	else if (seconds % 60 == 0)
		fprintf(stderr, "%lld min", (long long)seconds / 60);
	else
		fprintf(stderr, "%lld s", (long long)seconds);
}

/* The link is alone on standard output, so that a script can pass it to a browser. */
static void print_link(const json_t *page, int64_t duration_s)
{
	const char *secret = json_path_str(page, "secret");
	const char *fingerprint = json_path_str(page, "fingerprint");
	printf("%s%s%s\n", json_path_or_empty(page, "url"), secret != NULL ? "#login=" : "",
		secret != NULL ? secret : "");
	fflush(stdout);
	if (secret != NULL) {
		fputs("The link works once, within ", stderr);
		print_duration(json_path_int(page, "expires_in_s"));
		fprintf(stderr, ". It logs a browser in to %s for ",
			json_path_or_empty(page, "name"));
		print_duration(duration_s);
		fputs(".\n", stderr);
	}
	if (json_path_str(page, "vip_url") != NULL)
		fprintf(stderr, "For a bookmark, use the virtual IP: %s\n",
			json_path_str(page, "vip_url"));
	if (json_is_true(json_object_get(page, "certificate_required")))
		fputs("The browser needs a client certificate, because restapi.verify_client is required.\n",
			stderr);
	else if (secret == NULL)
		fputs("This REST API asks for no login.\n", stderr);
	if (json_is_true(json_object_get(page, "allowlist")))
		fputs("The buttons work only from an address that the allowlist admits.\n", stderr);
	if (fingerprint != NULL)
		fprintf(stderr,
			"If the browser warns of the certificate, compare its SHA-256 fingerprint with\n%s\n",
			fingerprint);
	else if (secret != NULL)
		fputs("Warning: this REST API has no TLS, so the login is sent unencrypted.\n",
			stderr);
}

static void print_link_json(const json_t *page, int64_t duration_s)
{
	const char *secret = json_path_str(page, "secret");
	json_auto_t *doc = json_pack("{s:s++,s:O?,s:I,s:O?}", "url",
		json_path_or_empty(page, "url"), secret != NULL ? "#login=" : "",
		secret != NULL ? secret : "", "expires_in_s", json_object_get(page, "expires_in_s"),
		"duration_s", (json_int_t)duration_s, "fingerprint",
		json_object_get(page, "fingerprint"));
	text_print_json(doc, false);
}

void cmd_ui(struct ctl *c, const struct args *a)
{
	int64_t duration_s = option_seconds(a, "duration", WEB_LOGIN_MAX_S);
	if (args_has(a, "logout") && duration_s != 0)
		fail_usage("--logout and --duration are mutually exclusive options.");
	source_socket(c, a->word_count > 0 ? a->words[0] : NULL);
	if (args_has(a, "logout")) {
		json_auto_t *done = ask(c, "DELETE", NULL);
		if (args_want_json(a))
			text_print_json(done, false);
		else
			printf("Ended the logins and unused links of this node: %lld\n",
				(long long)json_path_int(done, "ended"));
		return;
	}
	duration_s = duration_s != 0 ? duration_s : WEB_LOGIN_DEFAULT_S;
	json_auto_t *body = json_pack("{s:I}", "duration_s", (json_int_t)duration_s);
	json_auto_t *page = ask(c, "POST", body);
	if (args_want_json(a))
		print_link_json(page, duration_s);
	else
		print_link(page, duration_s);
}
