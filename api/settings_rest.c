/* The settings of the REST API. See settings_rest.h. */
#include "api/settings_rest.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/config/value.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"

/* The accept queue: Patroni's 5 loses connections in a burst of checks; more costs nothing. */
#define BACKLOG_MIN DEFAULT_REQUEST_QUEUE_SIZE
#define NOBODY	    "\n" /* as a token it matches no request: no header has a line end */

bool net_parse(const char *text, struct net *out)
{
	char addr[64];
	struct net n = { .prefix = 128 };
	const char *slash = strchr(text, '/');
	size_t len = slash != NULL ? (size_t)(slash - text) : strlen(text);
	if (!str_copy_n(addr, sizeof(addr), text, len))
		return false;
	int64_t bits, most = 128;
	if (inet_pton(AF_INET, addr, n.addr + 12) == 1) {
		n.addr[10] = n.addr[11] = 0xff;
		most = 32;
	} else if (inet_pton(AF_INET6, addr, n.addr) != 1) {
		return false;
	}
	if (slash != NULL) {
		if (!str_to_i64(slash + 1, &bits) || bits < 0 || bits > most)
			return false;
		n.prefix = (uint8_t)(128 - most + bits);
	}
	*out = n;
	return true;
}

bool net_holds(const struct net *net, const uint8_t addr[static 16])
{
	unsigned whole = net->prefix / 8, rest = net->prefix % 8;
	if (memcmp(net->addr, addr, whole) != 0)
		return false;
	if (rest == 0)
		return true;
	uint8_t mask = (uint8_t)(0xff << (8 - rest));
	return (net->addr[whole] & mask) == (addr[whole] & mask);
}

/* host:port; false: not understood. */
static bool split_listen(const char *listen, char *host, size_t host_len, int64_t *out_port)
{
	const char *colon = listen != NULL ? strrchr(listen, ':') : NULL;
	if (colon == NULL || !str_to_i64(colon + 1, out_port) || *out_port < 1 || *out_port > 65535)
		return false;
	size_t len = (size_t)(colon - listen);
	if (len >= 2 && listen[0] == '[' && listen[len - 1] == ']') {
		listen++;
		len -= 2;
	}
	return str_copy_n(host, host_len, listen, len);
}

/* Without an address there is no REST API: the one in force stays, and only a first start fails. */
static enum err_code read_listen(
	struct api_settings *s, const struct api_settings *old, struct err *err)
{
	const char *listen = json_path_text(s->raw, "listen");
	int64_t port = 0;
	json_int_t backlog = json_path_int(s->raw, "request_queue_size");
	s->backlog = backlog > BACKLOG_MIN && backlog <= 4096 ? (int)backlog : BACKLOG_MIN;
	if (!split_listen(listen, s->listen_host, sizeof(s->listen_host), &port)) {
		err_set(err, ERR_INVAL, 0,
			"restapi.listen \"%s\": expected host:port, port 1 to 65535",
			listen != NULL ? listen : "");
		if (old->listen_port == 0)
			return ERR_INVAL;
		log_error("%s; keeping the current address", err->text);
		memcpy(s->listen_host, old->listen_host, sizeof(s->listen_host));
		port = old->listen_port;
	}
	if (strcmp(s->listen_host, "*") == 0)
		s->listen_host[0] = '\0';
	s->listen_port = (uint16_t)port;
	return ERR_OK;
}

static bool set_basic_token(struct api_settings *s, const char *login)
{
	AUTO_FREE char *token = b64_encode(login, strlen(login));
	return token != NULL && str_copy(s->basic_token, sizeof(s->basic_token), token);
}

/* Who sets half of a login, or one that cannot be kept, wants one: what is in force stays, and
 * without any the guarded requests are refused. */
static void read_auth(struct api_settings *s, const struct api_settings *old)
{
	const json_t *a = json_object_get(s->raw, "authentication");
	const char *user = json_path_text(a, "username"), *password = json_path_text(a, "password");
	const char *flat = json_path_text(s->raw, "auth");
	char pair[SETTINGS_TEXT];
	const char *wrong = NULL;
	if (user != NULL && password != NULL) {
		if (str_format(pair, sizeof(pair), "%s:%s", user, password))
			flat = pair;
		else
			wrong = "username and password are too long";
	} else if (user != NULL || password != NULL || (json_truthy(a) && !json_is_object(a))) {
		wrong = "set both username and password, or neither";
	}
	if (wrong == NULL && (flat == NULL || set_basic_token(s, flat)))
		return;
	memcpy(s->basic_token, old->basic_token, sizeof(s->basic_token));
	if (s->basic_token[0] == '\0')
		memcpy(s->basic_token, NOBODY, sizeof(NOBODY));
	log_error("restapi.authentication: %s; %s",
		wrong != NULL ? wrong : "username and password are too long",
		old->basic_token[0] != '\0' ? "keeping the current credentials"
					    : "requests that need authentication are refused");
}

static void read_tls(struct api_settings *s)
{
	s->certfile = json_path_text(s->raw, "certfile");
	s->keyfile = json_path_text(s->raw, "keyfile");
	s->keyfile_password = json_path_text(s->raw, "keyfile_password");
	s->cafile = json_path_text(s->raw, "cafile");
	s->ciphers = json_path_text(s->raw, "ciphers");
	s->tls = s->certfile != NULL;
	const char *verify = json_path_text(s->raw, "verify_client");
	if (verify == NULL || str_eq_nocase(verify, "none"))
		s->verify_client = VERIFY_NONE;
	else if (str_eq_nocase(verify, "optional"))
		s->verify_client = VERIFY_OPTIONAL;
	else if (str_eq_nocase(verify, "required"))
		s->verify_client = VERIFY_REQUIRED;
	else
		log_error("restapi.verify_client \"%s\": expected none, optional or required; "
			  "using none",
			verify);
}

/* An entry that cannot be used lets nobody in, and the others count. */
static void read_allowlist(struct api_settings *s)
{
	unsigned left_out = 0;
	const json_t *list = json_object_get(s->raw, "allowlist");
	const json_t *members = json_object_get(s->raw, "allowlist_include_members");
	size_t i;
	json_t *v;
	if (json_truthy(list) && !json_is_array(list)) {
		log_error("restapi.allowlist: expected a list; no client is allowed");
		s->allowlist_given = true;
	}
	json_array_foreach(list, i, v)
	{
		const char *text = json_string_value(v);
		struct net net;
		s->allowlist_given = true;
		if (text == NULL || text[0] == '\0') {
			log_error("restapi.allowlist: entry %zu is not a string, skipped", i + 1);
		} else if (net_parse(text, &net)) {
			left_out += s->net_count == SETTINGS_NETS;
			if (s->net_count < SETTINGS_NETS)
				s->nets[s->net_count++] = net;
		} else if (strchr(text, '/') != NULL) {
			log_error("restapi.allowlist entry=\"%s\" is not a network, skipped", text);
		} else {
			left_out += s->name_count == SETTINGS_NAMES;
			if (s->name_count < SETTINGS_NAMES)
				s->names[s->name_count++] = text;
		}
	}
	if (left_out > 0)
		log_error("restapi.allowlist: up to %d addresses and %d names are allowed; the "
			  "last %u are ignored",
			SETTINGS_NETS, SETTINGS_NAMES, left_out);
	bool word = false;
	if (json_is_string(members) && value_parse_bool(json_string_value(members), &word))
		s->include_members = word;
	else
		s->include_members = json_truthy(members);
}

/* A number or a boolean is sent as Python prints it: "X-XSS-Protection: 0". */
static void read_headers(
	struct api_settings *s, const char *key, struct header *out, unsigned *count)
{
	const char *name;
	json_t *v, *map = json_object_get(s->raw, key);
	json_object_foreach(map, name, v)
	{
		char text[64];
		if ((json_is_number(v) || json_is_boolean(v)) && json_text(v, text, sizeof(text)))
			json_object_set_new(map, name, json_string(text));
		const char *value = json_string_value(json_object_get(map, name));
		if (*count == SETTINGS_HEADERS)
			log_error("restapi.%s: more than %d headers: ignoring \"%s\"", key,
				SETTINGS_HEADERS, name);
		else if (value == NULL || strpbrk(value, "\r\n") != NULL ||
			 strpbrk(name, "\r\n: ") != NULL || name[0] == '\0')
			log_error(
				"restapi.%s: \"%s\" is not a valid one-line header and is ignored",
				key, name);
		else
			out[(*count)++] = (struct header){ name, value };
	}
}

static void read_tokens(struct api_settings *s)
{
	const char *tokens = json_path_text(s->raw, "server_tokens");
	bool ok = true;
	if (str_eq_nocase(tokens, "minimal"))
		ok = str_format(s->server, sizeof(s->server), "Patroni/%s", s->patroni_version);
	else if (str_eq_nocase(tokens, "productonly"))
		ok = str_copy(s->server, sizeof(s->server), "Patroni");
	else
		ok = str_format(s->server, sizeof(s->server), "pgregent/%s", s->version);
	if (tokens != NULL && !str_eq_nocase(tokens, "minimal") &&
		!str_eq_nocase(tokens, "productonly") && !str_eq_nocase(tokens, "original"))
		log_warning("restapi.server_tokens \"%s\": expected original, minimal or "
			    "productonly; using original",
			tokens);
	if (!ok)
		s->server[0] = '\0';
}

/* A value that cannot be read was probably meant to turn the page off. */
static void read_ui(struct api_settings *s)
{
	const json_t *ui = json_object_get(s->raw, "ui");
	char text[64] = "";
	s->ui = true;
	if (ui == NULL || json_is_null(ui) ||
		(json_text(ui, text, sizeof(text)) && value_parse_bool(text, &s->ui)))
		return;
	s->ui = false;
	log_error("restapi.ui \"%s\": expected true or false; the web page is off", text);
}

static enum err_code copy_text(
	const json_t *root, const char *key, char *out, size_t len, struct err *err)
{
	const char *s = json_path_text(root, key);
	if (s == NULL || !str_copy(out, len, s))
		return err_set(err, ERR_INVAL, 0, "settings: \"%s\" is missing or over %zu bytes",
			key, len - 1);
	return ERR_OK;
}

enum err_code settings_read(struct api_settings *out, const char *text, size_t len, struct err *err)
{
	struct api_settings *s = calloc(1, sizeof(*s));
	if (s == NULL)
		return err_set(err, ERR_NOMEM, 0, "settings");
	enum err_code rc = ERR_PARSE;
	s->raw = json_read(text, len, err);
	if (json_is_object(s->raw)) {
		rc = copy_text(s->raw, "scope", s->scope, sizeof(s->scope), err);
		if (rc == ERR_OK)
			rc = copy_text(s->raw, "name", s->name, sizeof(s->name), err);
		if (rc == ERR_OK)
			rc = copy_text(s->raw, "version", s->version, sizeof(s->version), err);
		if (rc == ERR_OK)
			rc = copy_text(s->raw, "patroni_version", s->patroni_version,
				sizeof(s->patroni_version), err);
		if (rc == ERR_OK)
			rc = read_listen(s, out, err);
		read_auth(s, out);
		read_tls(s);
		read_allowlist(s);
		read_headers(s, "http_extra_headers", s->http_headers, &s->http_header_count);
		read_headers(s, "https_extra_headers", s->https_headers, &s->https_header_count);
		read_tokens(s);
		read_ui(s);
		/* A configuration by hand may listen on a private address on purpose. */
		if (s->ui && json_is_true(json_object_get(s->raw, "managed")))
			s->vip_address = json_path_text(s->raw, "vip_address");
	}
	if (rc == ERR_OK) {
		settings_free(out);
		*out = *s;
		s->raw = NULL;
	}
	json_decref(s->raw);
	free(s);
	return rc;
}

void settings_free(struct api_settings *s)
{
	json_decref(s->raw);
	*s = (struct api_settings){ 0 };
}

bool settings_same_listener(const struct api_settings *a, const struct api_settings *b)
{
	return strcmp(a->listen_host, b->listen_host) == 0 && a->listen_port == b->listen_port &&
	       str_eq(a->vip_address, b->vip_address) && str_eq(a->certfile, b->certfile) &&
	       str_eq(a->keyfile, b->keyfile) && str_eq(a->keyfile_password, b->keyfile_password) &&
	       str_eq(a->cafile, b->cafile) && str_eq(a->ciphers, b->ciphers) &&
	       a->verify_client == b->verify_client;
}
