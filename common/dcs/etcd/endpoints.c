/* The configured endpoints of etcd. See endpoints.h. */
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/etcd/endpoints.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"

int64_t etcd_int(const json_t *v)
{
	int64_t n = 0;
	if (json_is_integer(v))
		return json_integer_value(v);
	if (json_is_string(v) && str_to_i64(json_string_value(v), &n))
		return n;
	return 0;
}

enum err_code etcd_text(char *dst, size_t len, const json_t *section, const char *word,
	const char *key, struct err *err)
{
	const json_t *v = json_object_get(section, key);
	dst[0] = '\0';
	if (v == NULL || json_is_null(v) || json_text(v, dst, len))
		return ERR_OK;
	dst[0] = '\0';
	return err_set(err, ERR_INVAL, 0, "%s.%s: a string of at most %zu bytes is allowed", word,
		key, len - 1);
}

void etcd_hosts_add(char (*list)[LIMIT_URL], unsigned *count, const char *url)
{
	char clean[LIMIT_URL];
	if (!str_copy(clean, sizeof(clean), url))
		return;
	size_t n = strlen(clean);
	while (n > 0 && clean[n - 1] == '/')
		clean[--n] = '\0';
	for (unsigned i = 0; i < *count; i++) {
		if (strcmp(list[i], clean) == 0)
			return;
	}
	if (*count < ETCD_ENDPOINTS_MAX)
		memcpy(list[(*count)++], clean, sizeof(clean));
}

/* "h", "h:p", "[v6]:p" with a default port, or a URL, in which a user may stand. */
static void add_host(struct etcd_hosts *h, const char *host, int64_t port)
{
	char url[LIMIT_URL], scheme[8];
	while (*host == ' ' || *host == '\'' || *host == '"')
		host++;
	memcpy(scheme, h->protocol, sizeof(scheme));
	const char *sep = strstr(host, "://");
	if (sep != NULL) {
		if (!str_copy_n(scheme, sizeof(scheme), host, (size_t)(sep - host)))
			return;
		host = sep + 3;
	}
	size_t n = strcspn(host, " '\"/?#");
	const char *at = memchr(host, '@', n), *colon = NULL;
	if (at != NULL) {
		const char *p = memchr(host, ':', (size_t)(at - host));
		const char *end = p != NULL ? p : at;
		if (!str_copy_n(h->user, sizeof(h->user), host, (size_t)(end - host)) ||
			(p != NULL && !str_copy_n(h->password, sizeof(h->password), p + 1,
					      (size_t)(at - p - 1))))
			return;
		n -= (size_t)(at + 1 - host);
		host = at + 1;
	}
	for (size_t i = 0; i < n; i++)
		colon = host[i] == ':' ? host + i : host[i] == ']' ? NULL : colon;
	if (n == 0)
		return;
	bool fits = colon != NULL ? str_format(url, sizeof(url), "%s://%.*s", scheme, (int)n, host)
				  : str_format(url, sizeof(url), "%s://%.*s:%lld", scheme, (int)n,
					    host, (long long)port);
	if (fits)
		etcd_hosts_add(h->seeds, &h->seed_count, url);
}

static void add_hosts(struct etcd_hosts *h, const json_t *hosts, int64_t port)
{
	if (json_is_string(hosts)) {
		const char *p = json_string_value(hosts);
		while (*p != '\0') {
			size_t n = strcspn(p, ",");
			char one[LIMIT_URL];
			if (str_copy_n(one, sizeof(one), p, n))
				add_host(h, one, port);
			p += n + (p[n] == ',');
		}
	}
	for (size_t i = 0; i < json_array_size(hosts); i++) {
		const char *one = json_string_value(json_array_get(hosts, i));
		if (one != NULL)
			add_host(h, one, port);
	}
}

void etcd_hosts_next(struct etcd_hosts *h)
{
	if (h->count > 0)
		h->current = (h->current + 1) % h->count;
}

/* The list stays; the seeds come back into it, lest all that etcd named is wrong from here. */
void etcd_hosts_reseed(struct etcd_hosts *h)
{
	for (unsigned i = 0; i < h->seed_count; i++)
		etcd_hosts_add(h->list, &h->count, h->seeds[i]);
	etcd_search_start(h);
}

/* The budget over endpoints, and over several tries where there are few of them. None gets less
 * than a second: what is left of a budget is better spent on fewer. */
int64_t etcd_hosts_share_ms(const struct etcd_hosts *h, int64_t left_ms, bool one_try)
{
	int64_t n = h->count, tries = one_try ? 1 : 4 - (n < 3 ? n : 3);
	int64_t per = left_ms / n;
	while (per < 1000 && n > 1) {
		n--;
		tries = 1;
		per = left_ms / n;
	}
	while (tries > 1 && per / tries < 1000)
		tries--;
	per /= tries;
	return per < left_ms ? per : left_ms;
}

static enum err_code set_tls(
	struct etcd_hosts *h, const json_t *section, const char *word, struct err *err)
{
	enum err_code rc = etcd_text(h->cacert, sizeof(h->cacert), section, word, "cacert", err);
	if (rc == ERR_OK)
		rc = etcd_text(h->cert, sizeof(h->cert), section, word, "cert", err);
	if (rc == ERR_OK)
		rc = etcd_text(h->key, sizeof(h->key), section, word, "key", err);
	return rc;
}

enum err_code etcd_hosts_set(
	struct etcd_hosts *h, const json_t *section, const char *word, struct err *err)
{
	const char *protocol = json_path_str(section, "protocol");
	const char *url = json_path_str(section, "proxy");
	int64_t port = etcd_int(json_object_get(section, "port"));
	enum err_code rc = set_tls(h, section, word, err);
	if (rc != ERR_OK)
		return rc;
	h->seed_count = 0;
	if (!str_copy(h->protocol, sizeof(h->protocol),
		    protocol != NULL ? protocol : DEFAULT_ETCD_PROTOCOL) ||
		(strcmp(h->protocol, "http") != 0 && strcmp(h->protocol, "https") != 0))
		return err_set(err, ERR_INVAL, 0, "%s.protocol %s: http or https is allowed", word,
			protocol);
	if (port == 0)
		port = DEFAULT_ETCD_PORT;
	h->fixed = url != NULL || json_truthy(json_object_get(section, "use_proxies"));
	if (url == NULL)
		url = json_path_str(section, "url");
	rc = etcd_search_set(h, section, word, err);
	if (rc != ERR_OK)
		return rc;
	if (json_path_str(section, "proxy") != NULL)
		h->srv[0] = '\0';
	if (h->srv[0] != '\0') {
		h->count = 0;
		etcd_search_start(h);
		return ERR_OK;
	}
	if (json_object_get(section, "hosts") != NULL && !h->fixed)
		add_hosts(h, json_object_get(section, "hosts"), port);
	else if (json_path_str(section, "host") != NULL && url == NULL)
		add_host(h, json_path_str(section, "host"), port);
	else if (url != NULL)
		add_host(h, url, port);
	if (h->seed_count == 0)
		add_hosts(h, json_object_get(section, "hosts"), port);
	if (h->seed_count == 0)
		return err_set(err, ERR_INVAL, 0,
			"%s: one of host, hosts, srv, url, proxy is needed", word);
	memcpy(h->list, h->seeds, sizeof(h->list));
	h->count = h->seed_count;
	h->current = (unsigned)rng_below(h->rng, h->count);
	return ERR_OK;
}
