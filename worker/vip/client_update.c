/* See client_update.h. A connection is [client's address, client's port, server's port]. Worker
 * process. */
#include "worker/vip/client_update.h"

#include <arpa/inet.h>

#include "common/core/buf.h"
#include "common/ext/json.h"

/* The closed ones go first, so that the receiver's list never exceeds the limit on the way. */
bool client_update_compare(
	struct client_update *u, const struct client_set *before, const struct client_set *after)
{
	return client_set_add_all(&u->closed, before, after, CLIENT_UPDATE_MAX) &&
	       client_set_add_all(&u->opened, after, before, CLIENT_UPDATE_MAX - u->closed.count);
}

bool client_update_apply(const struct client_update *u, struct client_set *s)
{
	static const struct client_set empty;
	AUTO(client_set) next = { 0 };
	if (!client_set_add_all(&next, u->base != 0 ? s : &empty, &u->closed, LIMIT_VIP_CLIENTS) ||
		!client_set_add_all(&next, &u->opened, &empty, LIMIT_VIP_CLIENTS))
		return false;
	client_set_take(s, &next);
	return true;
}

static json_t *encode_set(const struct client_set *s, int family)
{
	json_auto_t *list = json_array();
	for (unsigned i = 0; i < s->count; i++) {
		const struct vip_client *c = &s->rows[i];
		char text[INET6_ADDRSTRLEN];
		if (inet_ntop(family, c->ip, text, sizeof(text)) == NULL ||
			json_array_append_new(
				list, json_pack("[s,i,i]", text, c->port, c->server_port)) < 0)
			return NULL;
	}
	return json_incref(list);
}

char *client_update_encode(const struct client_update *u, const struct vip_ip *vip)
{
	json_auto_t *opened = encode_set(&u->opened, vip->family);
	json_auto_t *closed = encode_set(&u->closed, vip->family);
	json_auto_t *body = json_pack("{s:I,s:I,s:I,s:O,s:O}", "holder", (json_int_t)u->holder_id,
		"base", (json_int_t)u->base, "version", (json_int_t)u->version, "opened", opened,
		"closed", closed);
	return body != NULL ? json_compact(body) : NULL;
}

static uint16_t port_or_zero(const json_t *value)
{
	json_int_t port = json_integer_value(value);
	return port > 0 && port <= UINT16_MAX ? (uint16_t)port : 0;
}

static bool decode_client(const json_t *entry, const struct vip_ip *vip, struct vip_client *out)
{
	const char *text = json_string_value(json_array_get(entry, 0));
	*out = (struct vip_client){ .port = port_or_zero(json_array_get(entry, 1)),
		.server_port = port_or_zero(json_array_get(entry, 2)) };
	return text != NULL && inet_pton(vip->family, text, out->ip) == 1 &&
	       vip_client_is_valid(out, vip->family, vip->bytes);
}

static enum err_code decode_set(const json_t *body, const char *key, const struct vip_ip *vip,
	struct client_set *out, struct err *err)
{
	const json_t *list = json_object_get(body, key);
	if (!json_is_array(list) || json_array_size(list) > CLIENT_UPDATE_MAX)
		return err_set(err, ERR_INVAL, 0, "%s: a list of at most %d connections is allowed",
			key, CLIENT_UPDATE_MAX);
	for (size_t i = 0; i < json_array_size(list); i++) {
		struct vip_client c;
		if (!decode_client(json_array_get(list, i), vip, &c))
			return err_set(err, ERR_INVAL, 0,
				"%s[%zu]: the IPv%d address of another machine and two ports are allowed",
				key, i, vip->family == AF_INET ? 4 : 6);
		if (!client_set_add(out, &c))
			return err_set(err, ERR_NOMEM, 0, "out of memory");
	}
	client_set_sort(out);
	return ERR_OK;
}

enum err_code client_update_decode(
	const json_t *body, const struct vip_ip *vip, struct client_update *out, struct err *err)
{
	out->holder_id = json_path_int(body, "holder");
	out->base = json_path_int(body, "base");
	out->version = json_path_int(body, "version");
	if (out->holder_id <= 0 || out->version <= 0 || out->base < 0 ||
		!json_is_integer(json_object_get(body, "base")))
		return err_set(err, ERR_INVAL, 0,
			"holder and version must be positive numbers, and base such a number or 0");
	enum err_code rc = decode_set(body, "opened", vip, &out->opened, err);
	return rc != ERR_OK ? rc : decode_set(body, "closed", vip, &out->closed, err);
}

void client_update_done(struct client_update *u)
{
	client_set_done(&u->opened);
	client_set_done(&u->closed);
}
