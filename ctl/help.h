/* What --help prints, and the suggestion for a mistyped command. The man page and the shell
 * completions are made from this output. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"
#include "ctl/terminal/args.h"

/* A row without a name is the heading of the rows below it. A row without help ends the table. */
struct command {
	const char *name, *words, *help;
	const struct opt *opts;
	unsigned min_words, max_words;
	void (*run)(struct ctl *c, const struct args *a);
	enum cluster_command row; /* of operations.def; an option may select another one */
};

/* notes.c: what --help adds; "" = of the tool itself. NULL = nothing. */
const char *command_notes(const char *command);

void help_print_all(const struct command *commands, const struct opt *global_opts);
void help_print_command(const struct command *cmd);
_Noreturn void help_fail_unknown(const struct command *commands, const char *word);
