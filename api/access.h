/* Applies the checks of cross_site.h, auth.h and logins.h to a request. Api process. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

struct request;

/* For a request whose headers have arrived: sets r->refused, r->anonymous and r->session. */
void access_begin(struct request *r);
/* Sets r->refused and r->session again, after the addresses of names have changed. */
void access_check(struct request *r);
/* Whether values of settings are withheld now. A stream can outlast its session. */
bool access_is_anonymous(const struct request *r);
/* False: the request has only a session of the web page, whose buttons never send this body. */
bool access_allows_body(const struct request *r, const json_t *body);
/* The secret of a login link or a session that the request has; NULL = none. */
const char *access_secret(const struct request *r);
