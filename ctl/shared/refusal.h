/* Adds the reason and the fix, on standard error, to a response such as "503, Switchover failed".
 * It changes neither standard output nor the exit status, takes a few seconds at most, and prints
 * nothing if the member runs Patroni or does not respond. Part of pgregentctl. */
#pragma once
#include "ctl/access/rest.h"

struct refusal {
	const json_t *member; /* that responded; NULL = the agent of this node */
	int64_t asked_ms;     /* clock_boot_ms() before the request was sent */
	const json_t *body;   /* of a restart request; may be NULL */
	const struct answer *answer;
	const json_t *report_before; /* from refusal_report_before; may be NULL */
};

/* Only a running server can name the line of its configuration files that would keep it from
 * starting, so the member's report is fetched before a restart. A new reference, or NULL. */
json_t *refusal_report_before(struct ctl *c, const json_t *member);
/* candidate "": any replica. */
void refusal_explain_handover(struct ctl *c, const struct refusal *r, const char *candidate);
/* For restart, reinit and reload. answer NULL: the operation was accepted, and failed later. */
void refusal_explain(struct ctl *c, const struct refusal *r);
/* For status 401 and 403. False: the response is another one. */
bool refusal_explain_access(const char *name, const struct answer *a);
