/* What restore and pg-upgrade have in common. The members do the work; the command reads their
 * state, asks the user, sends a request, and follows the phases. Part of pgregentctl. */
#pragma once
#include "ctl/access/view.h"
#include "ctl/terminal/args.h"

#define FOLLOW_REQUEST_MS 40000

struct follower {
	/* Set by the command. Both functions get arg. */
	const char *route;
	void (*decode)(const json_t *state, void *arg); /* after each reading */
	void (*show)(const void *arg);			/* prints the state */
	void *arg;

	struct ctl *c;
	const struct args *a;
	const struct view *v;
	json_t *state;	/* the last response to "show"; owned */
	size_t asked;	/* the member that gave it */
	struct buf why; /* the last request has failed */
};

/* Reads the cluster into v, and the state. Ends the run if no member responds. */
void follow_open(struct follower *f, struct ctl *c, const struct args *a, const char *command,
	struct view *v);
void follow_print_state(struct follower *f); /* as text, or as --format says */
void follow_close(struct follower *f);
/* From the member that responded last, or else from another. False: none responds. */
bool follow_read(struct follower *f);
/* The member's response, a new reference. NULL: f->why has the cause. */
json_t *follow_post(struct follower *f, const json_t *member, const json_t *body, int64_t wait_ms);
json_t *follow_show_on(struct follower *f, const json_t *member); /* member may be NULL */
/* As follow_post, but a refusal ends the run. member NULL: the one that responded last. */
json_t *follow_request(struct follower *f, const json_t *member, const json_t *body);
bool follow_agrees(const struct follower *f, const char *question); /* or --force was given */

enum follow_step {
	FOLLOW_WAITS,	/* nothing is known to happen */
	FOLLOW_WORKS,	/* a member is in a step that has its own time limit */
	FOLLOW_CHANGED, /* the phase */
	FOLLOW_DONE,
};
/* Reads the state again and again, and passes it to judge with the time since the last change.
 * Ends the run if nothing happens for long. False: it was interrupted, after interrupt_catch(). */
bool follow_until(struct follower *f, enum follow_step (*judge)(void *goal, int64_t unchanged_ms),
	void *goal);
