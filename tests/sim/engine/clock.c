/* The queue of events, the arena and the random helpers of the simulator. */
#include "tests/sim/engine/clock.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/invariant.h"

#define ARENA_CHUNK (1u << 20)

static bool before(const struct sim_event *x, const struct sim_event *y)
{
	return x->at_ms != y->at_ms ? x->at_ms < y->at_ms : x->seq < y->seq;
}

static void far_push(struct sim_queue *q, const struct sim_event *ev)
{
	if (q->far_count == q->far_capacity) {
		q->far_capacity = q->far_capacity ? q->far_capacity * 2 : 1024;
		q->far = realloc(q->far, q->far_capacity * sizeof(*q->far));
		INVARIANT(q->far != NULL);
	}
	unsigned i = q->far_count++;
	while (i > 0) {
		unsigned up = (i - 1) / 2;
		if (!before(ev, &q->far[up]))
			break;
		q->far[i] = q->far[up];
		i = up;
	}
	q->far[i] = *ev;
}

static struct sim_event far_pop(struct sim_queue *q)
{
	struct sim_event out = q->far[0], last = q->far[--q->far_count];
	unsigned i = 0;
	for (;;) {
		unsigned kid = 2 * i + 1;
		if (kid >= q->far_count)
			break;
		if (kid + 1 < q->far_count && before(&q->far[kid + 1], &q->far[kid]))
			kid++;
		if (!before(&q->far[kid], &last))
			break;
		q->far[i] = q->far[kid];
		i = kid;
	}
	if (q->far_count)
		q->far[i] = last;
	return out;
}

struct sim_near {
	struct sim_event ev;
	uint32_t next; /* 0 = the last of its millisecond */
};

static uint32_t near_slot(struct sim_queue *q)
{
	uint32_t slot = q->free;
	if (slot) {
		q->free = q->near[slot].next;
		return slot;
	}
	if (q->near_count + 1 >= q->near_capacity) {
		q->near_capacity = q->near_capacity ? q->near_capacity * 2 : 1024;
		q->near = realloc(q->near, q->near_capacity * sizeof(*q->near));
		INVARIANT(q->near != NULL);
	}
	return ++q->near_count; /* from 1 on */
}

static void near_push(struct sim_queue *q, const struct sim_event *ev)
{
	unsigned ms = (unsigned)(ev->at_ms - q->begins_ms);
	uint32_t slot = near_slot(q);
	q->near[slot].ev = *ev;
	q->near[slot].next = 0;
	if (q->used[ms / 64] >> (ms % 64) & 1)
		q->near[q->last[ms]].next = slot;
	else
		q->first[ms] = slot;
	q->last[ms] = slot;
	q->used[ms / 64] |= 1ull << (ms % 64);
}

/* Nobody asks for the past. */
void queue_push(struct sim_queue *q, struct sim_event ev)
{
	INVARIANT(ev.at_ms >= q->begins_ms + q->at);
	ev.seq = q->next_seq++;
	if (ev.at_ms >= q->begins_ms + QUEUE_NEAR_MS)
		far_push(q, &ev);
	else
		near_push(q, &ev);
}

/* The next millisecond that has something; QUEUE_NEAR_MS = none. */
static unsigned next_used(const struct sim_queue *q)
{
	unsigned word = q->at / 64;
	uint64_t bits = q->used[word] & ~0ull << (q->at % 64);
	while (!bits && ++word < QUEUE_NEAR_MS / 64)
		bits = q->used[word];
	return bits ? word * 64 + (unsigned)__builtin_ctzll(bits) : QUEUE_NEAR_MS;
}

/* What was far comes in its order, before anything that is asked for from now on. */
static bool move_on(struct sim_queue *q)
{
	if (!q->far_count)
		return false;
	q->begins_ms = q->far[0].at_ms;
	q->at = 0;
	while (q->far_count && q->far[0].at_ms < q->begins_ms + QUEUE_NEAR_MS) {
		struct sim_event ev = far_pop(q);
		near_push(q, &ev);
	}
	return true;
}

bool queue_pop(struct sim_queue *q, struct sim_event *out)
{
	unsigned ms = next_used(q);
	if (ms == QUEUE_NEAR_MS) {
		if (!move_on(q))
			return false;
		ms = 0;
	}
	q->at = ms;
	uint32_t slot = q->first[ms];
	*out = q->near[slot].ev;
	q->first[ms] = q->near[slot].next;
	if (!q->first[ms])
		q->used[ms / 64] &= ~(1ull << (ms % 64));
	q->near[slot].next = q->free;
	q->free = slot;
	return true;
}

void queue_clear(struct sim_queue *q)
{
	memset(q->used, 0, sizeof(q->used));
	q->far_count = q->near_count = q->free = q->at = 0;
	q->begins_ms = 0;
	q->next_seq = 0;
}

void queue_done(struct sim_queue *q)
{
	free(q->far);
	free(q->near);
	*q = (struct sim_queue){ 0 };
}

static void *fresh(struct arena *a, size_t size)
{
	size = (size + 15) & ~(size_t)15;
	INVARIANT(size <= ARENA_CHUNK);
	if (a->chunk_count == 0 || a->used + size > ARENA_CHUNK) {
		if (a->chunk_count)
			a->current++;
		if (a->current >= a->chunk_count) {
			INVARIANT(a->chunk_count < 64);
			a->chunk[a->chunk_count] = malloc(ARENA_CHUNK);
			INVARIANT(a->chunk[a->chunk_count] != NULL);
			a->current = a->chunk_count++;
		}
		a->used = 0;
	}
	void *p = a->chunk[a->current] + a->used;
	a->used += size;
	return p;
}

void *arena_take_raw(struct arena *a, enum arena_class class, size_t size)
{
	void *p = a->freed[class];
	if (p && class != ARENA_OTHER)
		memcpy(&a->freed[class], p, sizeof(void *));
	else
		p = fresh(a, size);
	return p;
}

void *arena_take(struct arena *a, enum arena_class class, size_t size)
{
	return memset(arena_take_raw(a, class, size), 0, size);
}

void arena_give(struct arena *a, enum arena_class class, void *block)
{
	memcpy(block, &a->freed[class], sizeof(void *));
	a->freed[class] = block;
}

void arena_reset(struct arena *a)
{
	a->current = 0;
	a->used = 0;
	memset(a->freed, 0, sizeof(a->freed));
}

void arena_done(struct arena *a)
{
	for (unsigned i = 0; i < a->chunk_count; i++)
		free(a->chunk[i]);
	*a = (struct arena){ 0 };
}

int64_t sim_range(struct rng *r, int64_t lo, int64_t hi)
{
	if (hi <= lo)
		return lo;
	return lo + (int64_t)rng_below(r, (uint64_t)(hi - lo + 1));
}

bool sim_chance(struct rng *r, unsigned per_mille)
{
	return rng_below(r, 1000) < per_mille;
}
