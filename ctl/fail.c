/* How pgregentctl exits after an error: status 1, or status 2 with the usage line. */
#include <stdio.h>
#include <stdlib.h>

#include "ctl/ctl.h"

static const char *prog_name = "pgregentctl";
static const char *command_name, *command_words;

void usage_set(const char *program, const char *command, const char *words)
{
	prog_name = program;
	command_name = command;
	command_words = words;
}

void fail(const char *fmt, ...)
{
	va_list ap;
	(void)fflush(stdout);
	va_start(ap, fmt);
	(void)fputs("Error: ", stderr);
	(void)vfprintf(stderr, fmt, ap);
	(void)fputs("\n", stderr);
	va_end(ap);
	exit(1);
}

void usage_print(FILE *to)
{
	if (command_name != NULL)
		(void)fprintf(
			to, "Usage: %s %s [OPTIONS] %s\n", prog_name, command_name, command_words);
	else
		(void)fprintf(to, "Usage: %s [OPTIONS] COMMAND [ARGS]...\n", prog_name);
}

void fail_usage(const char *fmt, ...)
{
	va_list ap;
	(void)fflush(stdout);
	usage_print(stderr);
	(void)fprintf(stderr, "Try '%s%s%s --help' for help.\n\nError: ", prog_name,
		command_name != NULL ? " " : "", command_name != NULL ? command_name : "");
	va_start(ap, fmt);
	(void)vfprintf(stderr, fmt, ap);
	(void)fputs("\n", stderr);
	va_end(ap);
	exit(2);
}
