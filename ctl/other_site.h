/* The site that pgregent init --standby-of has linked to this cluster. Its servers are asked
 * themselves, because its DCS cannot be read from here. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

/* The section standby_cluster that follows it, as a new reference. NULL: there is no such site. */
json_t *other_site_section(struct ctl *c, const char *scope);
/* Ends the run if that site is a standby that could not get all WAL of this primary. */
void other_site_check_demotion(struct ctl *c, const struct view *v);
/* Ends the run if the promotion of this cluster could make a second primary, or would lose WAL that
 * the other site has. A server that does not respond at all only gets a warning, and the
 * result is then true. */
bool other_site_check_promotion(struct ctl *c, const struct view *v);
