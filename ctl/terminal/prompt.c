/* Questions on the terminal, or to whatever feeds standard input. Part of pgregentctl. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "common/core/str.h"
#include "common/core/text_input.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/prompt.h"

#define ASK_MAX 100 /* a stream of nonsense is not a user */

static bool read_line(char *out, size_t out_len)
{
	static struct text_lines answers;
	struct err err = ERR_INIT;
	answers.file = stdin;
	(void)fflush(stdout);
	enum err_code rc = text_input_line(&answers, out, out_len, &err);
	if (rc == ERR_PARSE)
		fail("standard input: %s", err.text);
	if (rc == ERR_NOTFOUND) {
		(void)fputs("Aborted!\n", stderr);
		if (!isatty(STDIN_FILENO))
			(void)fputs("The input ended before this question was answered. Most "
				    "commands ask nothing with --force.\n",
				stderr);
		exit(1);
	}
	return rc == ERR_OK;
}

void prompt_text(const char *text, const char *def, char *out, size_t out_len)
{
	for (int i = 0; i < ASK_MAX; i++) {
		if (def != NULL)
			printf("%s [%s]: ", text, def);
		else
			printf("%s: ", text);
		if (!read_line(out, out_len))
			continue;
		text_input_trim(out);
		if (out[0] != '\0')
			return;
		if (def != NULL && str_copy(out, out_len, def))
			return;
	}
	fail("No usable answer");
}

static struct termios shown;
static volatile sig_atomic_t is_hidden;

static void show_again(void)
{
	if (is_hidden)
		(void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &shown);
	is_hidden = 0;
}

/* The terminal outlives this program. */
static void on_end(int sig)
{
	show_again();
	(void)signal(sig, SIG_DFL);
	(void)raise(sig);
}

static void hide(void)
{
	static const int ends[] = { SIGINT, SIGTERM, SIGHUP, SIGQUIT };
	static bool asked_before;
	if (!asked_before && atexit(show_again) != 0)
		return;
	asked_before = true;
	struct termios hidden = shown;
	hidden.c_lflag &= ~(tcflag_t)ECHO;
	for (unsigned i = 0; i < ARRAY_LEN(ends); i++)
		(void)signal(ends[i], on_end);
	is_hidden = 1;
	(void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden);
}

void prompt_hidden(const char *text, char *out, size_t out_len)
{
	bool terminal = tcgetattr(STDIN_FILENO, &shown) == 0;
	if (terminal)
		hide();
	printf("%s: ", text);
	bool ok = read_line(out, out_len);
	if (terminal) {
		show_again();
		printf("\n");
	}
	if (!ok)
		fail("No usable answer");
}

bool prompt_confirm(const char *text)
{
	for (int i = 0; i < ASK_MAX; i++) {
		char answer[64];
		printf("%s [y/N]: ", text);
		if (!read_line(answer, sizeof(answer)))
			continue;
		text_input_trim(answer);
		if (str_eq_nocase(answer, "y") || str_eq_nocase(answer, "yes"))
			return true;
		if (answer[0] == '\0' || str_eq_nocase(answer, "n") || str_eq_nocase(answer, "no"))
			return false;
		printf("Error: invalid input\n");
	}
	return false;
}
