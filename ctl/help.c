/* See help.h. */
#include "ctl/help.h"

#include <string.h>

#include "common/config/validate/command_hint.h"
#include "common/core/str.h"
#include "ctl/terminal/fail.h"

static void print_options(const struct opt *opts)
{
	printf("\nOptions:\n");
	for (const struct opt *o = opts; o->name != NULL; o++) {
		char left[64];
		if (o->letter != '\0' && o->name[1] == '\0')
			(void)snprintf(left, sizeof(left), "-%c", o->letter);
		else if (o->letter != '\0')
			(void)snprintf(left, sizeof(left), "-%c, --%s%s", o->letter, o->name,
				o->takes_value ? " TEXT" : "");
		else
			(void)snprintf(left, sizeof(left), "--%s%s", o->name,
				o->takes_value ? " TEXT" : "");
		printf("  %-26s %s", left, o->help);
		if (o->choices != NULL) /* completions read them here */
			printf(" (%s)", o->choices);
		printf("\n");
	}
}

static void print_notes(const char *command)
{
	const char *text = command_notes(command);
	for (const char *p = text != NULL ? text : ""; *p != '\0';) {
		size_t n = strcspn(p, "\n");
		printf("%s%s%.*s\n", p == text ? "\n" : "", n > 0 ? "  " : "", (int)n, p);
		p += n + (p[n] == '\n');
	}
}

void help_print_command(const struct command *cmd)
{
	usage_print(stdout);
	printf("\n  %s\n", cmd->help);
	print_notes(cmd->name);
	print_options(cmd->opts);
}

void help_print_all(const struct command *commands, const struct opt *global_opts)
{
	usage_print(stdout);
	for (const struct command *cmd = commands; cmd->help != NULL; cmd++) {
		if (cmd->name == NULL)
			printf("\n%s:\n", cmd->help);
		else
			printf("  %-16s %s\n", cmd->name, cmd->help);
	}
	print_options(global_opts);
	print_notes("");
}

void help_fail_unknown(const struct command *commands, const char *word)
{
	struct command_hint hint = { .typed = word };
	if (str_eq(word, "help"))
		fail_usage("No such command 'help'. Did you mean '--help'?");
	for (const struct command *cmd = commands; cmd->help != NULL; cmd++) {
		if (cmd->name != NULL)
			command_hint_offer(&hint, "pgregentctl", cmd->name);
	}
	command_hint_complete(&hint);
	if (hint.command == NULL)
		fail_usage("No such command '%s'.", word);
	fail_usage("No such command '%s'. Did you mean '%s %s'?", word, hint.program, hint.command);
}
