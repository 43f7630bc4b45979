/* The members that a command of the control tool is for: chosen by role and name, shown, confirmed.
 * Part of pgregentctl. */
#pragma once
#include "ctl/access/rest.h"
#include "ctl/access/view.h"
#include "ctl/terminal/args.h"

#define SHORT_WAIT_MS 35000 /* for what a member answers at once, also while its store is slow */

struct choice {
	struct view v;
	const json_t *members[LIMIT_MEMBERS];
	unsigned count;
	bool force;
};

/* Without any names each one is meant. */
bool choice_named(const char *const *names, unsigned count, const char *name);
/* names: member names, none = all with the role. must_name: one is asked for then. */
void choice_make(struct ctl *c, const struct args *a, const char *const *names, unsigned count,
	const char *role, bool must_name, struct choice *out);
/* Ends the run when the answer is no. at: time of a scheduled action; NULL, "" = now. */
/* Asks the table of operations about each chosen member; a refusal ends the run. */
void choice_ask_table(const struct ctl *c, const struct choice *ch);
void choice_confirm(const struct choice *ch, const char *action, const char *at);
const char *choice_role(const struct args *a); /* --role, "any" without it */
/* Call before a command that stops or deletes something. Prints the reason and fails the run when
 * another member answers at this member's address. */
bool choice_reaches(struct ctl *c, const char *what, const char *scope, const json_t *member);
/* A member that cannot be reached does not hold up the others, but the run has failed. */
void choice_report(struct ctl *c, const char *what, const char *name, const struct answer *ans);
