/* See static_files.h. The files are in the program's read-only data, so they take no memory until
 * a client asks for them. */
#include "api/static_files.h"

#include "api/api.h"
#include "common/core/embed.h"
#include "common/core/str.h"

EMBED(file_index, "api/ui/index.html");
EMBED(file_style, "api/ui/style.css");
EMBED(file_icon, "api/ui/icon.svg");
EMBED(file_main, "api/ui/main.js");
EMBED(file_dom, "api/ui/dom.js");
EMBED(file_panels, "api/ui/panels.js");
EMBED(file_faults, "api/ui/faults.js");
EMBED(file_load, "api/ui/load.js");
EMBED(file_details, "api/ui/details.js");
EMBED(file_connect, "api/ui/connect.js");
EMBED(file_backups, "api/ui/backups.js");
EMBED(file_copy, "api/ui/copy.js");
EMBED(file_charts, "api/ui/charts.js");
EMBED(file_actions, "api/ui/actions.js");
EMBED(file_login, "api/ui/login.js");
EMBED(file_stream, "api/ui/stream.js");
EMBED(file_openapi, "api/openapi.json");

#define SCRIPT "text/javascript; charset=utf-8"
/* Trusted Types without a policy make the browser refuse any assignment of a string as HTML. */
#define POLICY                                                                                     \
	"default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "                \
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "        \
	"require-trusted-types-for 'script'; trusted-types 'none'"

static const struct static_file {
	const char *path, *type, *begin, *end;
} files[] = {
	{ "/ui", "text/html; charset=utf-8", file_index, file_index_end },
	{ "/pgregent/ui/style.css", "text/css; charset=utf-8", file_style, file_style_end },
	{ "/pgregent/ui/icon.svg", "image/svg+xml", file_icon, file_icon_end },
	{ "/pgregent/ui/main.js", SCRIPT, file_main, file_main_end },
	{ "/pgregent/ui/dom.js", SCRIPT, file_dom, file_dom_end },
	{ "/pgregent/ui/panels.js", SCRIPT, file_panels, file_panels_end },
	{ "/pgregent/ui/faults.js", SCRIPT, file_faults, file_faults_end },
	{ "/pgregent/ui/load.js", SCRIPT, file_load, file_load_end },
	{ "/pgregent/ui/details.js", SCRIPT, file_details, file_details_end },
	{ "/pgregent/ui/connect.js", SCRIPT, file_connect, file_connect_end },
	{ "/pgregent/ui/backups.js", SCRIPT, file_backups, file_backups_end },
	{ "/pgregent/ui/copy.js", SCRIPT, file_copy, file_copy_end },
	{ "/pgregent/ui/charts.js", SCRIPT, file_charts, file_charts_end },
	{ "/pgregent/ui/actions.js", SCRIPT, file_actions, file_actions_end },
	{ "/pgregent/ui/login.js", SCRIPT, file_login, file_login_end },
	{ "/pgregent/ui/stream.js", SCRIPT, file_stream, file_stream_end },
	{ "/pgregent/openapi.json", "application/json", file_openapi, file_openapi_end },
};

static void serve_file(struct request *r, const struct static_file *f)
{
	reply_response(r, 200,
		MHD_create_response_from_buffer(
			(size_t)(f->end - f->begin), (void *)f->begin, MHD_RESPMEM_PERSISTENT),
		f->type);
	reply_header(r, "Content-Security-Policy", POLICY);
	reply_header(r, "X-Content-Type-Options", "nosniff");
	reply_header(r, "X-Frame-Options", "DENY");
	reply_header(r, "Referrer-Policy", "same-origin");
	reply_header(r, "Cache-Control", "no-cache"); /* an upgrade replaces the files */
}

/* Only browsers send this header. At a node's own address, / stays Patroni's health check. */
bool static_file_redirect_browser(struct request *r)
{
	const char *mode = MHD_lookup_connection_value(r->mhd, MHD_HEADER_KIND, "Sec-Fetch-Mode");
	if (r->listener != r->api->ports.vip || !str_eq(r->path, "/") || !str_eq(mode, "navigate"))
		return false;
	reply_line(r, 302);
	reply_header(r, "Location", "ui");
	return true;
}

bool static_file_serve(struct request *r)
{
	if (!r->api->settings.ui && !str_eq(r->path, "/pgregent/openapi.json"))
		return false;
	/* The page's links are relative, so that a proxy can serve it below a prefix. */
	if (str_eq(r->path, "/ui/")) {
		reply_line(r, 302);
		reply_header(r, "Location", "../ui");
		return true;
	}
	for (unsigned i = 0; i < ARRAY_LEN(files); i++) {
		if (str_eq(files[i].path, r->path)) {
			serve_file(r, &files[i]);
			return true;
		}
	}
	return false;
}
