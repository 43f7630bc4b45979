/* Describes this member to the second site, and reads what that site has reported. Both pass
 * through files in the runtime directory; pgregent-store talks to the other site. Worker process.
 */
#pragma once
#include "worker/server/server.h"

void site_follow(struct server *srv); /* after each turn of the loop */
