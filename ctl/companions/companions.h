/* Programs that configuration files of Patroni name beside the agent: patroni_barman,
 * patroni_wale_restore, patroni_aws. Each is the control tool, called by another name. Exit codes
 * are the contract, since the agent acts on them; a usage error is always 2. Part of pgregentctl.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "ctl/terminal/args.h"

typedef int (*companion_fn)(int argc, char **argv);

/* The program of this name (without directories); NULL = none. */
companion_fn companion_find(const char *name);

int patroni_barman(int argc, char **argv);
int patroni_wale_restore(int argc, char **argv);
int patroni_aws(int argc, char **argv);

struct companion_line {
	const char *usage; /* "patroni_barman [OPTIONS] COMMAND": its first word names errors */
	const char *about;
	const struct opt *opts;
	const char *const *required; /* names of options, ended by NULL */
	bool first_word;	     /* stop before the first word, as args_read */
	bool lenient; /* unknown options are left out: the agent hands its own to every script */
};

/* Reads the command line and moves argc and argv behind what was read. Ends the run after --help,
 * and with 2 when the line cannot be used. */
void companion_read(struct args *a, const struct companion_line *l, int *argc, char ***argv);
void companion_help(const struct companion_line *l);
/* A whole number from 0 to 2^31 - 1, def when the option was not given. */
int64_t companion_number(const struct args *a, const char *name, int64_t def);
/* One line on standard error, exit code 2. */
_Noreturn void companion_refuse(const char *fmt, ...) PRINTF(1, 2);

/* Lines as "YYYY-MM-DD hh:mm:ss,mmm LEVEL: text", to a file that grows; NULL = standard error. */
void companion_log_open(const char *path);
