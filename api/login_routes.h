/* The routes of the web page's login (docs/reference/web-page.md). A secret is only ever in a
 * header or a body, and never in a request's target or in the log. Api process. */
#pragma once

struct api;
struct request;

/* /pgregent/login-link, for pgregentctl ui on the local socket. */
void login_serve_link(struct request *r);
/* /pgregent/login, for the page. It also gets the requests that lack a login. */
void login_serve(struct request *r);
/* Ends all logins if the new settings have another password, or turn the page off. */
void login_follow_settings(struct api *a);
