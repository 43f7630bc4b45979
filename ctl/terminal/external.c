/* Programs of the user: editor and pager. See external.h. A value names one program, without
 * arguments, as Patroni takes it. */
#include "ctl/terminal/external.h"

#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/config/validate/program.h"
#include "common/core/child.h"
#include "common/core/file.h"
#include "common/core/limits.h"
#include "common/core/root.h"
#include "common/core/str.h"
#include "ctl/terminal/fail.h"

static bool find_first(const char *const names[3], char *out, size_t len)
{
	AUTO_ROOT root = root_for(ROOT_RUNS_EDITOR);
	for (size_t i = 0; i < 3; i++) {
		if (names[i] != NULL && names[i][0] != '\0' &&
			program_find(NULL, names[i], out, len))
			return true;
	}
	return false;
}

static bool heed_interrupts(const void *unused)
{
	(void)unused;
	return signal(SIGINT, SIG_DFL) != SIG_ERR;
}

/* Ctrl-C reaches every process on the terminal. An editor or a pager continues after it, so
 * pgregentctl ignores it until that program has ended. */
static void start(struct child *c)
{
	struct err err = ERR_INIT;
	(void)signal(SIGINT, SIG_IGN);
	c->prepare = heed_interrupts;
	AUTO_ROOT root = root_for(ROOT_RUNS_EDITOR);
	if (child_start(c, &err) != ERR_OK)
		fail("%s", err.text);
}

static int ended(struct child *c)
{
	child_wait(c, WAIT_FOREVER);
	(void)signal(SIGINT, SIG_DFL);
	return c->status >= 0 ? c->status : 128 - c->status;
}

int external_edit(const char *file, const char *instead)
{
	const char *const names[] = { getenv("EDITOR"), "editor", "vi" };
	char editor[LIMIT_PATH];
	if (!find_first(names, editor, sizeof(editor))) {
		(void)unlink(file);
		fail("EDITOR environment variable is not set. editor or vi are not available\n%s",
			instead);
	}
	struct child c = { .argv = (const char *[]){ editor, file, NULL } };
	start(&c);
	return ended(&c);
}

void external_page(const char *text)
{
	const char *const names[] = { getenv("PAGER"), "less", "more" };
	char pager[LIMIT_PATH];
	int fds[2];
	if (!find_first(names, pager, sizeof(pager)))
		fail("No pager could be found. Either set PAGER environment variable with your "
		     "pager or install either \"less\" or \"more\" in the host.");
	if (pipe2(fds, O_CLOEXEC) != 0)
		fail("The pager cannot be started");
	/* With these options less keeps colors, and does not wait if the text fits the screen. */
	struct child c = { .input = fds[0],
		.argv = (const char *[]){ pager, str_ends(pager, "/less") ? "-FRX" : NULL, NULL } };
	start(&c);
	(void)close(fds[0]);
	/* A user who leaves the pager early closes the pipe, which is no error. */
	(void)signal(SIGPIPE, SIG_IGN);
	(void)!file_write_all(fds[1], text, strlen(text));
	(void)close(fds[1]);
	(void)ended(&c);
}
