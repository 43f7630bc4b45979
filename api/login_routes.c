/* See login_routes.h. */
#include "api/login_routes.h"

#include <arpa/inet.h>
#include <string.h>

#include "api/access.h"
#include "api/api.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/web_login.h"

static void reply_private(struct request *r, unsigned status, json_t *take)
{
	reply_json(r, status, take);
	reply_header(r, "Cache-Control", "no-store");
}

static void reply_error(struct request *r, unsigned status, const char *text)
{
	reply_private(r, status, json_pack("{s:s}", "error", text));
}

static void end_all(struct api *a, const char *reason, unsigned *out_count)
{
	*out_count = logins_end_all(&a->logins, clock_boot_ms());
	if (*out_count > 0)
		log_info("web page: ended all logins, because %s count=%u", reason, *out_count);
}

void login_follow_settings(struct api *a)
{
	unsigned count;
	if (logins_password_changed(&a->logins, a->settings.basic_token))
		end_all(a, "restapi.authentication has changed", &count);
	if (!a->settings.ui)
		end_all(a, "restapi.ui is false", &count);
}

/* ---- for pgregentctl ---- */

static json_t *url_at(const struct api *a, const char *host)
{
	return json_sprintf(strchr(host, ':') != NULL ? "%s://[%s]:%u/ui" : "%s://%s:%u/ui",
		a->ports.tcp->tls ? "https" : "http", host, a->ports.port);
}

static json_t *page_url(const struct api *a)
{
	const char *scheme = a->ports.tcp->tls ? "https" : "http", *host = a->ports.host;
	const char *address = json_path_text(a->settings.raw, "connect_address");
	if (address != NULL)
		return json_sprintf("%s://%s/ui", scheme, address);
	if (str_in_list(host, "0.0.0.0|::", '|') || host[0] == '\0')
		host = "127.0.0.1";
	return url_at(a, host);
}

static json_t *describe_page(const struct api *a)
{
	const struct api_settings *s = &a->settings;
	return json_pack("{s:s,s:o,s:o?,s:s?,s:b,s:b}", "name", s->name, "url", page_url(a),
		"vip_url", a->ports.vip != NULL ? url_at(a, s->vip_address) : NULL, "fingerprint",
		a->ports.fingerprint[0] != '\0' ? a->ports.fingerprint : NULL, "allowlist",
		s->allowlist_given || s->include_members, "certificate_required",
		s->tls && s->verify_client == VERIFY_REQUIRED);
}

/* With verify_client: required, a browser that can open the page has a certificate already. */
static bool page_needs_login(const struct api_settings *s)
{
	return s->basic_token[0] != '\0' || (s->tls && s->verify_client == VERIFY_OPTIONAL);
}

static void create_link(struct request *r, int64_t duration_s)
{
	struct err err = ERR_INIT;
	struct login *link = NULL;
	char secret[LOGIN_SECRET_TEXT];
	int64_t now_ms = clock_boot_ms();
	json_auto_t *doc = describe_page(r->api);
	if (page_needs_login(&r->api->settings)) {
		if (logins_add_link(&r->api->logins, duration_s * 1000, now_ms, secret, &link,
			    &err) != ERR_OK) {
			reply_error(r, 503, err.text);
			return;
		}
		log_info("web page: created a login link login=%llu duration_s=%lld",
			(unsigned long long)link->id, (long long)duration_s);
		json_object_set_new(doc, "secret", json_string(secret));
		json_object_set_new(
			doc, "expires_in_s", json_integer((link->until_ms - now_ms) / 1000));
	}
	reply_private(r, 200, json_incref(doc));
}

void login_serve_link(struct request *r)
{
	if (str_eq(r->verb, "DELETE")) {
		unsigned count;
		end_all(r->api, "pgregentctl ui --logout was run", &count);
		reply_private(r, 200, json_pack("{s:i}", "ended", (int)count));
		return;
	}
	json_auto_t *body = json_read(buf_str(&r->body), r->body.len, NULL);
	int64_t duration_s = json_path_int(body, "duration_s");
	if (duration_s < 1 || duration_s > WEB_LOGIN_MAX_S)
		reply_private(r, 400,
			json_pack("{s:o}", "error",
				json_sprintf("duration_s must be a whole number from 1 to %d",
					WEB_LOGIN_MAX_S)));
	else if (r->api->ports.tcp == NULL)
		reply_error(r, 503, "the REST API does not listen; the agent's log has the cause");
	else if (!r->api->settings.ui)
		reply_error(r, 409, "the web page is turned off by restapi.ui: false");
	else
		create_link(r, duration_s);
}

/* ---- for the page ---- */

static void client_address(const struct request *r, char out[static INET6_ADDRSTRLEN])
{
	struct in6_addr addr;
	memcpy(&addr, r->conn->addr, sizeof(addr));
	bool v4 = IN6_IS_ADDR_V4MAPPED(&addr);
	if (inet_ntop(v4 ? AF_INET : AF_INET6, r->conn->addr + (v4 ? 12 : 0), out,
		    INET6_ADDRSTRLEN) == NULL)
		out[0] = '\0';
}

static void serve_state(struct request *r, const char *address)
{
	int64_t now_ms = clock_boot_ms();
	const struct login *session =
		logins_find(&r->api->logins, LOGIN_SESSION, access_secret(r), now_ms);
	const char *lacks = r->refused.status == 0     ? NULL
			    : r->refused.by_address    ? "address"
			    : r->refused.status == 401 ? "password"
						       : "certificate";
	reply_private(r, 200,
		json_pack("{s:s?,s:s,s:o}", "lacks", lacks, "address", address, "expires_in_s",
			session != NULL ? json_integer((session->until_ms - now_ms + 999) / 1000)
					: json_null()));
}

static void log_in(struct request *r, const char *address)
{
	struct err err = ERR_INIT;
	char secret[LOGIN_SECRET_TEXT];
	int64_t now_ms = clock_boot_ms();
	struct login *link = logins_find(&r->api->logins, LOGIN_LINK, access_secret(r), now_ms);
	if (link == NULL) {
		reply_error(
			r, 403, "the link was used before, has expired, or is for another member");
	} else if (login_start_session(link, now_ms, secret, &err) != ERR_OK) {
		reply_error(r, 503, err.text);
	} else {
		log_info("web page: a browser logged in login=%llu address=%s",
			(unsigned long long)link->id, address);
		reply_private(r, 200, json_pack("{s:s}", "session", secret));
	}
}

static void log_out(struct request *r)
{
	struct login *session =
		logins_find(&r->api->logins, LOGIN_SESSION, access_secret(r), clock_boot_ms());
	if (session != NULL) {
		session->until_ms = 0;
		log_info("web page: a browser logged out login=%llu",
			(unsigned long long)session->id);
	}
	reply_private(r, 200, json_pack("{s:i}", "ended", session != NULL));
}

void login_serve(struct request *r)
{
	char address[INET6_ADDRSTRLEN];
	bool reads = str_eq(r->verb, "GET");
	client_address(r, address);
	if (r->refused.status != 0 && !r->refused.lacks_login && !(reads && r->refused.by_address))
		reply_text(r, r->refused.status, r->refused.text);
	else if (reads)
		serve_state(r, address);
	else if (str_eq(r->verb, "POST"))
		log_in(r, address);
	else
		log_out(r);
}
