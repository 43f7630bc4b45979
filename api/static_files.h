/* The files that are built into pgregent-api: the web page and the OpenAPI description. Api
 * process. */
#pragma once
#include "api/http_server.h"

/* False: the path has no file, or restapi.ui turns it off; the request is still unanswered. */
bool static_file_serve(struct request *r);
/* Leads a browser that opens / at the virtual IP to the page. Returns false for any other request.
 */
bool static_file_redirect_browser(struct request *r);
