/* The site that pgregent init --standby-of has linked to this cluster. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

/* The section standby_cluster that follows it, as a new reference. NULL: there is no such site. */
json_t *other_site_section(struct ctl *c, const char *scope);
/* Ends the run if the promotion of this cluster would make a second primary, or would lose WAL that
 * the other site has. A site that does not respond only gets a warning. */
void other_site_check_promotion(struct ctl *c, const struct view *v);
