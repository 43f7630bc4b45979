/* "What others see of this member is out of date": every room may say so, and it is published once,
 * after the turn of the loop. Worker process. */
#pragma once
#include <stdbool.h>

struct worker_base;

struct stale {
	bool page, member;
	void (*publish)(bool page, bool member, void *arg);
	void *arg;
};

void stale_page(struct worker_base *g);	  /* the shared page that api serves from */
void stale_member(struct worker_base *g); /* the member key in the store */
/* At once, where somebody acts on it before the turn of the loop is over. */
void stale_publish(struct worker_base *g);
