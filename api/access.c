/* See access.h. */
#include "api/access.h"

#include <gnutls/gnutls.h>
#include <string.h>

#include "api/api.h"
#include "api/cross_site.h"
#include "common/core/clock.h"
#include "common/core/str.h"

static bool has_certificate(const struct request *r)
{
	unsigned n = 0;
	const union MHD_ConnectionInfo *info =
		MHD_get_connection_info(r->mhd, MHD_CONNECTION_INFO_GNUTLS_SESSION);
	return info != NULL && info->tls_session != NULL &&
	       gnutls_certificate_get_peers(info->tls_session, &n) != NULL && n > 0;
}

static const char *header_of(const struct request *r, const char *name)
{
	return MHD_lookup_connection_value(r->mhd, MHD_HEADER_KIND, name);
}

static bool reads_conditions(const struct route *route)
{
	return route->kind == ROUTE_REPORT || route->kind == ROUTE_STREAM ||
	       route->kind == ROUTE_CLUSTER;
}

/* The secret is not a cookie. A browser would add a cookie to requests that other sites cause, and
 * would send it to every other port of the host. */
const char *access_secret(const struct request *r)
{
	return header_of(r, "Pgregent-Login");
}

static bool is_for_page(const struct route *route)
{
	if (route->kind != ROUTE_ACTION)
		return reads_conditions(route) || route->kind == ROUTE_LOGIN;
	return route->action == API_SWITCHOVER || route->action == API_RESTART ||
	       route->action == API_REINITIALIZE || route->action == API_CONFIG_PATCH;
}

/* Any other change of the configuration could set a callback, and so outlast the session. */
bool access_allows_body(const struct request *r, const json_t *body)
{
	return r->session == 0 || r->route->action != API_CONFIG_PATCH ||
	       (json_object_size(body) == 1 && json_object_get(body, "pause") != NULL);
}

/* A session replaces the certificate and the password, but never an address of the allowlist. */
static void admit_session(struct request *r)
{
	if (!r->refused.lacks_login || !is_for_page(r->route))
		return;
	const struct login *session =
		logins_find(&r->api->logins, LOGIN_SESSION, access_secret(r), clock_boot_ms());
	if (session == NULL)
		return;
	r->session = session->id;
	r->refused = (struct auth_answer){ 0 };
}

void access_check(struct request *r)
{
	struct api *a = r->api;
	struct site_request site = { .fetch_site = header_of(r, "Sec-Fetch-Site"),
		.origin = header_of(r, "Origin"),
		.host = header_of(r, "Host"),
		.forwarded_host = header_of(r, "X-Forwarded-Host"),
		.tls = r->listener->tls };
	/* This comes first, so that another site cannot make the browser ask for the login. */
	if (cross_site(&a->settings, &site)) {
		r->refused = (struct auth_answer){
			.status = 403,
			.text = "cross-site request refused: to allow an origin, name it in restapi.http_extra_headers as Access-Control-Allow-Origin"
		};
		return;
	}
	/* A client that only reads is still taken for a member while the DCS is down. */
	bool reads = reads_conditions(r->route);
	const json_t *cluster =
		reads ? view_doc(&a->view, DOC_CLUSTER) : view_cluster(&a->view, clock_boot_ms());
	struct auth_request q = { .local = r->listener->local,
		.local_trusted = r->conn->local_trusted,
		.tls = r->listener->tls,
		.certificate = r->listener->tls && has_certificate(r),
		.members_count = r->route->by_members || reads,
		.authorization = MHD_lookup_connection_value(
			r->mhd, MHD_HEADER_KIND, MHD_HTTP_HEADER_AUTHORIZATION) };
	memcpy(q.addr, r->conn->addr, sizeof(q.addr));
	r->refused = auth_check(&a->settings, &q, names_allowlist(&a->names, &a->settings),
		names_members(&a->names, cluster));
	admit_session(r);
	/* The web page asks for the login itself. A challenge would make the browser store it. */
	if (str_eq(header_of(r, "X-Requested-With"), "pgregent-ui"))
		r->refused.challenge = false;
}

void access_begin(struct request *r)
{
	/* pgregent init --adopt copies pg_hba rules and settings, which may hold passwords, into
	 * the dynamic configuration. */
	if (r->route->guarded ||
		(r->route->kind == ROUTE_CONFIG &&
			json_is_true(json_object_get(r->api->settings.raw, "managed"))))
		access_check(r);
	if (reads_conditions(r->route)) {
		access_check(r);
		r->anonymous = r->refused.status != 0;
		r->refused = (struct auth_answer){ 0 };
	}
}

bool access_is_anonymous(const struct request *r)
{
	return r->anonymous || (r->session != 0 && !logins_has_session(&r->api->logins, r->session,
							   clock_boot_ms()));
}
