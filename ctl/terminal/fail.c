/* How pgregentctl exits after an error: status 1, or status 2 with the usage line. */
#include <stdio.h>
#include <stdlib.h>

#include "common/core/root.h"
#include "ctl/terminal/fail.h"

static const char *prog_name = "pgregentctl";
static const char *command_name, *command_words;
static char error_prefix[256];
static int error_status = 1;

void fail_context(const char *prefix, int exit_status)
{
	(void)snprintf(error_prefix, sizeof(error_prefix), "%s", prefix);
	error_status = exit_status;
}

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
	(void)fprintf(stderr, "Error: %s", error_prefix);
	(void)vfprintf(stderr, fmt, ap);
	(void)fprintf(stderr, "%s\n", root_hint());
	va_end(ap);
	exit(error_status);
}

void fail_at_exit(struct ctl *c)
{
	if (!c->as_patronictl)
		c->status = 1;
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
	(void)fprintf(stderr, "%s\n", root_hint());
	va_end(ap);
	exit(error_status != 1 ? error_status : 2);
}
