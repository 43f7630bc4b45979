/* The body of POST /pgregent/vip-clients: the changes that turn one version of the holder's list of
 * connections into the next. No I/O. Worker process. */
#pragma once
#include <jansson.h>

#include "common/core/err.h"
#include "worker/vip/client_set.h"

#define CLIENT_UPDATE_MAX 1000 /* changes; so many IPv6 connections fit into API_BODY_MAX */

/* The virtual IP, in the form of struct vip_client. */
struct vip_ip {
	int family;
	uint8_t bytes[16];
};

struct client_update {
	int64_t holder_id; /* as in the DCS key /vip */
	int64_t base;	   /* the version that it changes; 0 = the empty list */
	int64_t version;   /* of the result */
	struct client_set opened, closed;
};

/* Fills opened and closed with the first CLIENT_UPDATE_MAX differences. False: there are more. */
bool client_update_compare(
	struct client_update *u, const struct client_set *before, const struct client_set *after);
/* False, and *s is unchanged: the result would be too large. */
bool client_update_apply(const struct client_update *u, struct client_set *s);
/* The caller frees the text. NULL: no memory. */
char *client_update_encode(const struct client_update *u, const struct vip_ip *vip);
/* *out must be empty, and needs client_update_done() also after an error. */
MUST_USE enum err_code client_update_decode(
	const json_t *body, const struct vip_ip *vip, struct client_update *out, struct err *err);
void client_update_done(struct client_update *u);
