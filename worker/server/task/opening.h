/* Sees at once that the own server opens, after a start or a promotion. Whoever could log in there
 * expects "running" of the REST API. Worker process. */
#pragma once
#include "worker/server/server.h"

void opening_watch(struct server *srv);	 /* after each word of the supervisor on the postmaster */
void opening_probed(struct server *srv); /* after each answer of the fact query */
