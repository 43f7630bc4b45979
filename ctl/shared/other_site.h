/* The site that pgregent init --standby-of has linked to this cluster. Its servers are asked
 * themselves, because its DCS cannot be read from here. Part of pgregentctl. */
#pragma once
#include "ctl/access/view.h"

/* The section standby_cluster that follows it, as a new reference. NULL: there is no such site. */
json_t *other_site_section(struct ctl *c, const char *scope);
/* The field other_site of the member that knows most; NULL if no member has one. The first function
 * borrows it from a status document, and the second returns a new reference. */
json_t *other_site_report_in(const json_t *status);
json_t *other_site_report(struct ctl *c, const char *scope);
/* Whether this cluster has no primary because of that site's promotion (X261). */
bool other_site_supersedes(const json_t *report);

struct demotion_options {
	bool to_other_site; /* no other upstream was given */
	bool discard_commits;
};
/* Prints what the demotion discards. Ends the run if that site is a standby that could not get all
 * WAL of this primary, or if this site was promoted last and would lose commits unasked. */
void other_site_check_demotion(
	struct ctl *c, const struct view *v, const json_t *report, struct demotion_options o);

enum site_verdict {
	SITE_NOT_ASKED = 0,
	SITE_HANDS_OVER, /* it has no primary, and no WAL that this cluster lacks */
	SITE_LOST,	 /* it has servers that do not respond at all, which only gets a warning */
};
/* Ends the run if the promotion of this cluster could make a second primary, or would lose WAL that
 * the other site has. */
enum site_verdict other_site_check_promotion(
	struct ctl *c, const struct view *v, const json_t *report);
