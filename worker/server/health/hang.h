/* Does the PostgreSQL that leads live? Worker process. */
#pragma once
#include "worker/server/server.h"

void hang_init(struct server *srv);
void hang_configure(struct server *srv);      /* how PostgreSQL is reached has changed */
void hang_watch(struct server *srv);	      /* often: it begins when there is a reason */
void hang_answered(struct server *srv);	      /* PostgreSQL said something, to whomever */
void hang_spare_question(struct server *srv); /* it has just told its facts */
void hang_describe(const struct server *srv, json_t *out);
