/* See member_service.h. Names, tags and checks are those of a Patroni member. */
#include "common/dcs/consul/member_service.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"

/* A list, or a text with commas. */
static json_t *sorted_tags(const json_t *section)
{
	const json_t *list = json_object_get(section, "service_tags");
	size_t n = json_array_size(list), count = 0;
	json_t *out = json_array();
	const char **texts = calloc(n + 1, sizeof(*texts));
	INVARIANT(out != NULL && texts != NULL);
	for (size_t i = 0; i < n; i++) {
		const char *one = json_string_value(json_array_get(list, i));
		if (one != NULL)
			texts[count++] = one;
	}
	qsort(texts, count, sizeof(*texts), str_order);
	for (size_t i = 0; i < count; i++)
		json_array_append_new(out, json_string(texts[i]));
	free(texts);
	return out;
}

enum err_code consul_service_words(struct consul_service_words *out, const json_t *section,
	const char *scope, const char *member, int64_t forget_ms, struct err *err)
{
	const char *interval = json_path_str(section, "service_check_interval");
	const char *tls_name = json_path_str(section, "service_check_tls_server_name");
	json_decref(out->tags);
	*out = (struct consul_service_words){ .tags = sorted_tags(section),
		.forget_ms = forget_ms };
	str_service_name(scope, out->name);
	if (!str_format(out->id, sizeof(out->id), "%s/%s", scope, member))
		return err_set(err, ERR_LIMIT, 0, "scope or name is too long");
	if (!str_copy(out->interval, sizeof(out->interval),
		    interval != NULL ? interval : DEFAULT_CONSUL_CHECK_INTERVAL))
		return err_set(err, ERR_INVAL, 0,
			"consul.service_check_interval: a duration like 5s is allowed");
	if (!str_copy(out->tls_name, sizeof(out->tls_name), tls_name != NULL ? tls_name : ""))
		return err_set(err, ERR_INVAL, 0,
			"consul.service_check_tls_server_name: at most %zu bytes are allowed",
			sizeof(out->tls_name) - 1);
	return ERR_OK;
}

void consul_service_words_done(struct consul_service_words *w)
{
	json_decref(w->tags);
	w->tags = NULL;
}

/* "postgres://host:port/db", with brackets around an IPv6 address. */
static bool read_place(const char *url, char *host, size_t len, int *port)
{
	const char *p = strstr(url, "://");
	if (p == NULL)
		return false;
	p += 3;
	size_t all = strcspn(p, "/?");
	const char *end = p + all, *name = p, *stop = end;
	if (*p == '[') {
		name = p + 1;
		stop = memchr(p, ']', all);
		if (stop == NULL)
			return false;
		p = stop + 1;
	} else {
		const char *colon = memchr(p, ':', all);
		stop = colon != NULL ? colon : end;
		p = stop;
	}
	char digits[8];
	int64_t n = 5432;
	if (p < end &&
		(*p != ':' || !str_copy_n(digits, sizeof(digits), p + 1, (size_t)(end - p - 1)) ||
			!str_to_i64(digits, &n) || n < 1 || n > 65535))
		return false;
	*port = (int)n;
	return stop > name && str_copy_n(host, len, name, (size_t)(stop - name));
}

bool consul_member_read(const json_t *value, struct consul_member *out)
{
	const char *state = json_path_str(value, "state"), *role = json_path_str(value, "role");
	const char *api = json_path_str(value, "api_url"), *conn = json_path_str(value, "conn_url");
	*out = (struct consul_member){ .state = CONSUL_MEMBER_ELSE };
	if (state == NULL || role == NULL || api == NULL || conn == NULL)
		return false;
	const char *place = strstr(api, "://");
	size_t api_len = place != NULL ? (size_t)(place + 3 - api) + strcspn(place + 3, "/?") : 0;
	bool serves = strcmp(role, "primary") == 0 || strcmp(role, "replica") == 0 ||
		      strcmp(role, "standby_leader") == 0;
	if (strcmp(state, "stopped") == 0)
		out->state = CONSUL_MEMBER_STOPPED;
	else if (strcmp(state, "running") == 0 && serves)
		out->state = CONSUL_MEMBER_RUNNING;
	return api_len > 0 && str_copy(out->role, sizeof(out->role), role) &&
	       str_copy_n(out->api, sizeof(out->api), api, api_len) &&
	       read_place(conn, out->host, sizeof(out->host), &out->port);
}

json_t *consul_member_service(const struct consul_member *m, const struct consul_service_words *w)
{
	char role[sizeof(m->role)], url[LIMIT_URL + 32], forget[32];
	memcpy(role, m->role, sizeof(role));
	for (char *p = role; *p != '\0'; p++)
		*p = *p == '_' ? '-' : *p;
	bool fits = str_format(url, sizeof(url), "%s/%s", m->api, role) &&
		    str_format(forget, sizeof(forget), "%llds", (long long)(w->forget_ms / 1000));
	INVARIANT(fits);
	json_t *tags = json_copy(w->tags);
	json_array_append_new(tags, json_string(role));
	if (strcmp(role, "primary") == 0)
		json_array_append_new(tags, json_string("master"));
	json_t *check = json_pack("{s:s,s:s,s:s}", "http", url, "interval", w->interval,
		"DeregisterCriticalServiceAfter", forget);
	if (w->tls_name[0] != '\0')
		json_object_set_new(check, "TLSServerName", json_string(w->tls_name));
	return json_pack("{s:s,s:s,s:s,s:i,s:o,s:b,s:[o]}", "name", w->name, "id", w->id, "address",
		m->host, "port", m->port, "tags", tags, "enabletagoverride", 1, "checks", check);
}
