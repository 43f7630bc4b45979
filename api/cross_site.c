/* See cross_site.h. */
#include "api/cross_site.h"

#include <string.h>
#include <strings.h>

#include "common/core/str.h"

static const char *allowed_origin(const struct header *headers, unsigned count)
{
	for (unsigned i = 0; i < count; i++) {
		if (str_eq_nocase(headers[i].name, "Access-Control-Allow-Origin"))
			return headers[i].value;
	}
	return NULL;
}

/* Only an origin that is named counts. `*` is meant for readers, and any page can be `null`. */
static bool is_allowed(const struct api_settings *s, const struct site_request *r)
{
	const char *allowed =
		r->tls ? allowed_origin(s->https_headers, s->https_header_count) : NULL;
	if (allowed == NULL)
		allowed = allowed_origin(s->http_headers, s->http_header_count);
	return r->origin != NULL && strstr(r->origin, "://") != NULL &&
	       str_eq_nocase(r->origin, allowed);
}

/* An origin omits its scheme's default port, which a proxy may add. A chain of proxies lists
 * several hosts, of which the first is the browser's. */
static bool origin_has_host(const char *origin, const char *host)
{
	bool https = str_starts(origin, "https://");
	if (host == NULL || (!https && !str_starts(origin, "http://")))
		return false;
	const char *authority = strstr(origin, "://") + 3, *port = https ? ":443" : ":80";
	size_t len = strcspn(host, ", "), port_len = strlen(port);
	if (len > port_len && strncmp(host + len - port_len, port, port_len) == 0)
		len -= port_len;
	return strlen(authority) == len && strncasecmp(authority, host, len) == 0;
}

bool cross_site(const struct api_settings *s, const struct site_request *r)
{
	if (is_allowed(s, r))
		return false;
	/* The browser's own verdict holds behind any proxy. `none` is an action of the user. */
	if (r->fetch_site != NULL)
		return !str_eq(r->fetch_site, "same-origin") && !str_eq(r->fetch_site, "none");
	/* Over plain HTTP browsers send only Origin. Other clients send neither header. A page of
	 * another site cannot set X-Forwarded-Host, because no preflight request is granted. */
	return r->origin != NULL && !origin_has_host(r->origin, r->host) &&
	       !origin_has_host(r->origin, r->forwarded_host);
}
