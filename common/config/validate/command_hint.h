/* Finds the command of pgregent or pgregentctl that a mistyped word most likely means. Pure. */
#pragma once

struct command_hint {
	const char *typed;
	const char *program, *command; /* the best so far; NULL = none is similar */
	unsigned distance;
};

/* A program offers its own commands first, so they win a tie. */
void command_hint_offer(struct command_hint *h, const char *program, const char *command);
/* Offers the commands of both programs, and the words that other tools use for them. */
void command_hint_complete(struct command_hint *h);
