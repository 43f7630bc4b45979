/* The Consul backend: open, settings, close. Worker and ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/consul/consul.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"

#define ADDRESS "CONSUL_HTTP_ADDR"
#define TOKEN	"CONSUL_HTTP_TOKEN"

static enum err_code take_text(
	char *dst, size_t len, const json_t *section, const char *key, struct err *err)
{
	const json_t *v = json_object_get(section, key);
	dst[0] = '\0';
	if (v == NULL || json_is_null(v) || json_text(v, dst, len))
		return ERR_OK;
	dst[0] = '\0';
	return err_set(err, ERR_INVAL, 0, "consul.%s: a string of at most %zu bytes is allowed",
		key, len - 1);
}

/* What Consul's own tools take from the environment counts where the section says nothing. */
static const char *variable(const char *name)
{
	const char *v = getenv(name);
	return v != NULL ? v : "";
}

/* Of a URL its own, else as configured. variables: that may also be by Consul's. False: not
 * http(s). */
static bool take_scheme(
	const char *address, const char *configured, bool variables, char out[static 8])
{
	static const char *const yes[] = { "true", "on", "yes", "1", NULL };
	const char *sep = strstr(address, "://");
	size_t n = sep != NULL ? (size_t)(sep - address) : 0;
	if (configured == NULL)
		configured = DEFAULT_CONSUL_SCHEME;
	if (variables && str_among_nocase(variable("CONSUL_HTTP_SSL"), yes))
		return str_copy(out, 8, "https");
	return (sep != NULL ? str_copy_n(out, 8, address, n) : str_copy(out, 8, configured)) &&
	       (strcmp(out, "http") == 0 || strcmp(out, "https") == 0);
}

/* "h", "h:p", "[v6]:p", or a URL, whose scheme and port come first. */
static enum err_code set_base(struct consul *c, const json_t *section, struct err *err)
{
	const char *url = json_path_str(section, "url"), *scheme = json_path_str(section, "scheme");
	const char *host = url != NULL ? url : json_path_str(section, "host");
	const json_t *configured = json_object_get(section, "port");
	char own[8], port[16] = "";
	bool by_variable = host == NULL && configured == NULL && variable(ADDRESS)[0] != '\0';
	if (host == NULL)
		host = by_variable ? variable(ADDRESS) : DEFAULT_CONSUL_HOST;
	const char *sep = strstr(host, "://");
	if (!take_scheme(host, scheme, scheme == NULL && (sep == NULL || by_variable), own))
		return err_set(err, ERR_INVAL, 0, "%s %s: http or https is allowed",
			sep == NULL   ? "consul.scheme"
			: by_variable ? ADDRESS
				      : "consul.url",
			sep != NULL ? host : scheme);
	host = sep != NULL ? sep + 3 : host;
	size_t n = strcspn(host, "/?# ");
	const char *end = memchr(host, ']', n);
	const char *colon =
		memchr(end != NULL ? end : host, ':', n - (end != NULL ? (size_t)(end - host) : 0));
	if (colon != NULL &&
		!str_copy_n(port, sizeof(port), colon + 1, n - (size_t)(colon + 1 - host)))
		return err_set(err, ERR_INVAL, 0, "consul: invalid port in %s", host);
	if (colon != NULL)
		n = (size_t)(colon - host);
	if (url == NULL && configured != NULL && !json_text(configured, port, sizeof(port)))
		port[0] = '\0';
	if (n == 0 || !str_format(c->base, sizeof(c->base), "%s://%.*s:%s", own, (int)n, host,
			      port[0] != '\0' ? port : DEFAULT_AS_TEXT(DEFAULT_CONSUL_PORT)))
		return err_set(err, ERR_INVAL, 0, "consul: host or url is needed");
	return ERR_OK;
}

/* "on", "yes" and the like are texts when they come from the environment. */
static bool verifies(const json_t *section)
{
	static const char *const no[] = { "false", "off", "no", "0", NULL };
	const json_t *v = json_object_get(section, "verify");
	char text[16];
	if (v == NULL || json_is_null(v))
		return !str_among_nocase(variable("CONSUL_HTTP_SSL_VERIFY"), no);
	return !json_text(v, text, sizeof(text)) || !str_among_nocase(text, no);
}

static enum err_code set_tls(struct consul *c, const json_t *section, struct err *err)
{
	enum err_code rc = take_text(c->cacert, sizeof(c->cacert), section, "cacert", err);
	if (rc == ERR_OK)
		rc = take_text(c->cert, sizeof(c->cert), section, "cert", err);
	if (rc == ERR_OK)
		rc = take_text(c->key, sizeof(c->key), section, "key", err);
	/* Whoever names an authority wants it to be asked, as Patroni has it. */
	c->verify = verifies(section) || c->cacert[0] != '\0' ? HTTP_VERIFY_FULL : HTTP_VERIFY_NONE;
	return rc;
}

enum err_code consul_reconfigure(struct dcs *d, const struct dcs_config *cfg, struct err *err)
{
	struct consul *c = (struct consul *)d;
	char token[sizeof(c->token)];
	memcpy(token, c->token, sizeof(token));
	layer_timings(&c->l, cfg);
	enum err_code rc = take_text(c->token, sizeof(c->token), cfg->section, "token", err);
	if (rc == ERR_OK && c->token[0] == '\0' &&
		!str_copy(c->token, sizeof(c->token), variable(TOKEN)))
		rc = err_set(err, ERR_LIMIT, 0, TOKEN " is over %zu bytes", sizeof(c->token) - 1);
	if (rc == ERR_OK)
		rc = take_text(c->dc, sizeof(c->dc), cfg->section, "dc", err);
	if (strcmp(token, c->token) != 0)
		c->rights_proven = false;
	if (rc == ERR_OK)
		rc = consul_service_set(c, cfg->section, err);
	return rc;
}

static void done(struct consul *c)
{
	consul_service_done(c);
	json_decref(c->checks);
	free(c);
}

void consul_close(struct dcs *d)
{
	struct consul *c = (struct consul *)d;
	c->l.closing = true;
	consul_watch_stop(c);
	layer_done(&c->l);
	consul_calls_drop(c);
	done(c);
}

enum err_code consul_open(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
	struct http *http, struct err *err)
{
	struct consul *c = calloc(1, sizeof(*c));
	if (c == NULL)
		return err_set(err, ERR_NOMEM, 0, "consul");
	const json_t *checks = json_object_get(cfg->section, "checks");
	c->l.base.ops = &dcs_consul;
	c->http = http;
	c->ttl_min_ms = LIMIT_TTL_MIN_MS; /* no shorter lease counts */
	c->troubles.quiet = cfg->is_ctl;
	c->checks = json_is_array(checks) ? json_deep_copy(checks) : json_array();
	rng_seed_random(&c->rng);
	enum err_code rc = layer_init(&c->l, &consul_transport, cfg, loop, err);
	if (rc == ERR_OK && (!str_copy(c->prefix, sizeof(c->prefix), c->l.prefix + 1) ||
				    !str_copy(c->scope, sizeof(c->scope), cfg->scope)))
		rc = err_set(err, ERR_LIMIT, 0, "scope is too long");
	if (rc == ERR_OK)
		rc = set_base(c, cfg->section, err);
	if (rc == ERR_OK)
		rc = set_tls(c, cfg->section, err);
	if (rc == ERR_OK)
		rc = consul_reconfigure((struct dcs *)c, cfg, err);
	if (rc != ERR_OK) {
		done(c);
		return rc;
	}
	layer_start(&c->l);
	*out = (struct dcs *)c;
	return ERR_OK;
}
