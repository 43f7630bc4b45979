/* See again.h. */
#include "common/dcs/again.h"

#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"

#define ANSWER_MS 500 /* is left for the answer, before whoever asked gives up */

struct dcs_wanted {
	struct dcs_wanted *next, **prev_next;
	struct dcs *d;
	struct dcs_op op;
	uint64_t id; /* of the first request: the one that the caller knows */
	dcs_done_fn fn;
	void *arg;
	struct loop_timer timer;
};

static struct dcs_base *base_of(const struct dcs_wanted *x)
{
	return (struct dcs_base *)x->d;
}

static void finish(struct dcs_wanted *x, const struct dcs_event *ev)
{
	struct dcs_event own = *ev;
	dcs_done_fn fn = x->fn;
	void *arg = x->arg;
	own.id = x->id;
	*x->prev_next = x->next;
	if (x->next != NULL)
		x->next->prev_next = x->prev_next;
	free(x);
	fn(&own, arg);
}

static void on_answer(const struct dcs_event *ev, void *arg);

static void on_time(struct loop *l, void *arg)
{
	(void)l;
	struct dcs_wanted *x = arg;
	(void)base_of(x)->ops->submit(x->d, &x->op, on_answer, x);
}

static void on_answer(const struct dcs_event *ev, void *arg)
{
	struct dcs_wanted *x = arg;
	bool refused = ev->outcome == DCS_DENIED && ev->again_ms != 0;
	if (refused && ev->again_ms + ANSWER_MS <= x->op.deadline_ms)
		loop_timer_set(base_of(x)->loop, &x->timer, ev->again_ms, on_time, x);
	else
		finish(x, ev);
}

uint64_t again_submit(struct dcs *d, const struct dcs_op *op, dcs_done_fn fn, void *arg)
{
	struct dcs_base *b = (struct dcs_base *)d;
	struct dcs_wanted *x = calloc(1, sizeof(*x));
	INVARIANT(x != NULL);
	x->d = d;
	x->op = *op;
	x->op.value = NULL;  /* the key has my name */
	x->op.status = NULL; /* a later attempt is for the key alone */
	x->fn = fn;
	x->arg = arg;
	if (x->op.deadline_ms == 0)
		x->op.deadline_ms = clock_boot_ms() + b->retry_timeout_ms;
	x->next = b->wanted;
	if (x->next != NULL)
		x->next->prev_next = &x->next;
	x->prev_next = &b->wanted;
	b->wanted = x;
	struct dcs_op first = x->op;
	first.status = op->status;
	x->id = b->ops->submit(d, &first, on_answer, x);
	return x->id;
}

void again_close(struct dcs *d)
{
	struct dcs_wanted *next;
	for (struct dcs_wanted *x = ((struct dcs_base *)d)->wanted; x != NULL; x = next) {
		next = x->next;
		if (x->timer.at_ms == 0)
			continue; /* the backend answers it */
		loop_timer_stop(base_of(x)->loop, &x->timer);
		finish(x, &(struct dcs_event){
				  .kind = DCS_ACQUIRE, .outcome = DCS_UNKNOWN, .text = "closed" });
	}
}
