/* pgregent token: creates, lists and revokes join tokens. pgregent-setup. */
#include <stdio.h>
#include <time.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "worker/programs/etcd/managed/node_lock.h"
#include "worker/programs/setup/setup.h"

struct new_token {
	const struct setup *setup;
	struct token token;
	int64_t now_s;
};

static enum err_code add_token(json_t *registry, void *arg, struct err *err)
{
	struct new_token *t = arg;
	authorities_pin(t->setup->authorities, registry, t->token.pin);
	if (registry_allows(registry, CMD_TOKEN, err) != ERR_OK)
		return err->code;
	if (t->token.pin[0] == '\0')
		return err_set(err, ERR_STATE, 0,
			"this node lacks the cluster's current authorities: try again");
	return token_register(registry, t->token.secret, t->now_s, t->setup->o.expires_s, err);
}

enum err_code token_create(struct setup *s, bool in_dcs, struct buf *out, struct err *err)
{
	AUTO(entry) registry = { .doc = NULL };
	struct new_token t = { .setup = s,
		.token = { .port = s->node.set.self.port + RAFT_JOIN_PORT },
		.now_s = clock_wall_us() / 1000000 };
	snprintf(t.token.host, sizeof(t.token.host), "%s", s->host);
	enum err_code rc = token_draw_secret(&t.token, err);
	if (rc == ERR_OK)
		rc = in_dcs ? registry_change(&s->node, s->registry, DCS_PATIENCE_MS, add_token, &t,
				      &registry, err)
			    : add_token(s->registry, &t, err);
	if (rc == ERR_OK)
		token_format(&t.token, out);
	return rc;
}

static json_t *describe_tokens(json_t *tokens)
{
	json_t *rows = json_array(), *entry;
	const char *id;
	json_object_foreach(tokens, id, entry)
	{
		int64_t expires_us = json_path_int(entry, "expires") * 1000000;
		json_array_append_new(rows,
			json_pack("{s:s,s:o,s:b}", "id", id, "expires", status_time(expires_us),
				"expired", expires_us <= clock_wall_us()));
	}
	return rows;
}

static enum err_code list_tokens(struct setup *s, struct err *err)
{
	AUTO(entry) registry = { .doc = NULL };
	const char *id;
	json_t *entry;
	if (registry_change(&s->node, s->registry, DCS_PATIENCE_MS, NULL, NULL, &registry, err) !=
		ERR_OK)
		return err->code;
	if (s->o.json) {
		print_json(describe_tokens(json_object_get(registry.doc, "tokens")));
		return ERR_OK;
	}
	printf("%-10s%s\n", "ID", "Expires");
	json_object_foreach(json_object_get(registry.doc, "tokens"), id, entry)
	{
		char text[64] = "";
		struct tm local;
		time_t expires = json_path_int(entry, "expires");
		if (localtime_r(&expires, &local) != NULL)
			strftime(text, sizeof(text), "%Y-%m-%d %H:%M:%S %Z", &local);
		printf("%-10s%s%s\n", id, text,
			expires <= clock_wall_us() / 1000000 ? " (expired)" : "");
	}
	return ERR_OK;
}

struct revocation {
	char id[TOKEN_TEXT_MAX];
	bool found; /* in this try or in an earlier one, whose write may have been applied */
};

static enum err_code remove_token(json_t *registry, void *arg, struct err *err)
{
	struct revocation *r = arg;
	json_t *tokens = json_object_get(registry, "tokens");
	r->found |= (str_eq(r->id, "all") ? json_object_clear(tokens)
					  : json_object_del(tokens, r->id)) == 0;
	return r->found ? ERR_OK
			: err_set(err, ERR_NOTFOUND, 0,
				  "there is no such token: pgregent token list shows the IDs");
}

static enum err_code revoke_token(struct setup *s, const char *which, struct err *err)
{
	AUTO(entry) registry = { .doc = NULL };
	struct revocation r = { .found = false };
	struct token token;
	snprintf(r.id, sizeof(r.id), "%s", which);
	if (token_parse(which, &token, NULL) == ERR_OK)
		token_id(token.secret, r.id);
	enum err_code rc = registry_change(
		&s->node, s->registry, DCS_PATIENCE_MS, remove_token, &r, &registry, err);
	if (rc == ERR_OK && s->o.json)
		print_json(json_pack("{s:s}", "revoked", r.id));
	else if (rc == ERR_OK)
		printf("Revoked: %s\n", r.id);
	return rc;
}

enum err_code command_token(struct setup *s, struct err *err)
{
	AUTO(buf) token = BUF_INIT(TOKEN_TEXT_MAX);
	const char *verb = s->o.words[0], *which = s->o.words[1];
	bool lists = str_eq(verb, "list") && which == NULL;
	bool revokes = str_eq(verb, "revoke") && which != NULL;
	if (verb != NULL && !lists && !revokes)
		return err_set(
			err, ERR_INVAL, 0, "usage: pgregent token [list | revoke ID | revoke all]");
	if (node_files_open(s, err) != ERR_OK)
		return err->code;
	if (verb != NULL)
		return lists ? list_tokens(s, err) : revoke_token(s, which, err);
	struct token parsed;
	char id[TOKEN_ID_TEXT];
	if (token_create(s, true, &token, err) != ERR_OK ||
		token_parse(buf_str(&token), &parsed, err) != ERR_OK)
		return err->code;
	token_id(parsed.secret, id);
	if (s->o.json)
		print_json(json_pack("{s:s,s:s,s:s+,s:I}", "id", id, "token", buf_str(&token),
			"command", "pgregent join ", buf_str(&token), "expires_in_s",
			(json_int_t)s->o.expires_s));
	else
		printf("pgregent join %s\n", buf_str(&token));
	return ERR_OK;
}
