/* Whether a browser sent a request on behalf of another site. Such a request carries the user's
 * address, certificate and stored login, so it must not change anything. Pure. */
#pragma once
#include <stdbool.h>

#include "api/settings_rest.h"

/* The values of the request's headers; NULL = absent. */
struct site_request {
	const char *fetch_site, *origin, *host, *forwarded_host;
	bool tls;
};

bool cross_site(const struct api_settings *s, const struct site_request *r);
