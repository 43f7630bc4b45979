/* Runs a step of pgregent-backup or pgregent-pgupgrade in a child process, on a small tree of
 * files. The child can be killed before any call that renames, links or removes something. tests.mk
 * has the linker send those calls here. */
#pragma once
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <cmocka.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#undef fail /* The steps have a function of that name. */
#include "common/ext/json.h"
#include "worker/programs/step/step.h"

#pragma GCC diagnostic ignored "-Wmissing-prototypes"

enum { STEP_KILLED = 99, TREE_LINES = 100 };

static char base[64];
static struct job job;
static unsigned calls_left; /* until the child is killed; 0 = never */
static char *said;	    /* shared with the child: its error, and what the test's doubles note */

#define SAID_BYTES 4096
#define SAY(...)   snprintf(said + strlen(said), SAID_BYTES - strlen(said), __VA_ARGS__)

void step_respond(const char *outcome, const char *error)
{
	SAY("%s: %s", outcome, error);
	_exit(1);
}

#define KILLABLE(name, parameters, arguments)                                                      \
	int __real_##name parameters;                                                              \
	int __wrap_##name parameters                                                               \
	{                                                                                          \
		if (calls_left != 0 && --calls_left == 0)                                          \
			_exit(STEP_KILLED);                                                        \
		return __real_##name arguments;                                                    \
	}
/* clang-format off */
KILLABLE(rename, (const char *a, const char *b), (a, b))
KILLABLE(renameat2, (int x, const char *a, int y, const char *b, unsigned f), (x, a, y, b, f))
KILLABLE(symlink, (const char *a, const char *b), (a, b))
KILLABLE(unlink, (const char *a), (a))
KILLABLE(unlinkat, (int x, const char *a, int f), (x, a, f))
KILLABLE(rmdir, (const char *a), (a))
/* clang-format on */

/* A killed process loses no written data, and the life test covers power cuts. */
int __wrap_fsync(int fd)
{
	return fd >= 0 ? 0 : -1;
}

int __wrap_syncfs(int fd)
{
	return __wrap_fsync(fd);
}

/* The tests' pg_control holds the system identifier as text. */
void __wrap_pgcontrol_read(int dir_fd, struct pg_control *out)
{
	char text[32] = "";
	AUTO_FD fd = openat(dir_fd, "global/pg_control", O_RDONLY | O_CLOEXEC);
	out->valid = fd >= 0 && read(fd, text, sizeof(text) - 1) > 0;
	out->system_id = strtoull(text, NULL, 10);
}

static inline int run_killed_at(void (*step)(struct job *), unsigned call)
{
	int status;
	said[0] = '\0';
	pid_t pid = fork();
	if (pid == 0) {
		calls_left = call;
		step(&job);
		_exit(0);
	}
	assert_int_equal(waitpid(pid, &status, 0), pid);
	assert_true(WIFEXITED(status));
	return WEXITSTATUS(status);
}

static inline void run(void (*step)(struct job *))
{
	if (run_killed_at(step, 0) != 0)
		assert_string_equal(said, "no error");
}

/* ---- trees, as words: "PATH=CONTENT" is a file, and "PATH>TARGET" a symbolic link ---- */

static inline int remove_entry(const char *path, const struct stat *st, int kind, struct FTW *at)
{
	(void)st, (void)kind;
	return at->level > 0 ? remove(path) : 0;
}

static inline void tree_add(const char *words)
{
	AUTO_FREE char *all = strdup(words);
	for (char *rest = all, *word; (word = strsep(&rest, " ")) != NULL;) {
		size_t len = strcspn(word, "=>");
		struct path path = path_of("%s/%.*s", base, (int)len, word);
		for (char *slash = path.s + strlen(base); (slash = strchr(slash + 1, '/')) != NULL;)
			mkdir(path_of("%.*s", (int)(slash - path.s), path.s).s, 0700);
		if (word[len] == '>')
			assert_int_equal(
				symlink(path_of("%s/%s", base, word + len + 1).s, path.s), 0);
		else if (word[len] == '=')
			files_write(path.s, word + len + 1);
	}
}

static inline void tree_set(const char *words)
{
	assert_int_equal(nftw(base, remove_entry, 16, FTW_DEPTH | FTW_PHYS), 0);
	tree_add(words);
}

static inline void list_entry(const char *path, const char *name, const struct stat *st, void *list)
{
	char text[256] = "";
	AUTO(buf) content = BUF_INIT(256);
	if (S_ISLNK(st->st_mode) && readlink(path, text, sizeof(text) - 1) > 0)
		json_array_append_new(list, json_sprintf("%s>%s", name, text + strlen(base) + 1));
	else if (S_ISREG(st->st_mode) && files_read(path, &content))
		json_array_append_new(
			list, json_sprintf("%s=%.*s", name, (int)strcspn(buf_str(&content), "\n"),
				      buf_str(&content)));
}

static inline int by_text(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* The caller frees the result. Directories do not show. */
static inline char *tree_get(void)
{
	json_auto_t *list = json_array(), *tops = files_list(base);
	const char *words[TREE_LINES] = { NULL };
	AUTO(buf) out = BUF_INIT(OUTPUT_MAX);
	for (size_t i = 0; i < json_array_size(tops); i++)
		files_walk(base, json_string_value(json_array_get(tops, i)), list_entry, list);
	size_t count = json_array_size(list);
	assert_in_range(count, 0, TREE_LINES);
	for (size_t i = 0; i < count; i++)
		words[i] = json_string_value(json_array_get(list, i));
	qsort(words, count, sizeof(words[0]), by_text);
	for (size_t i = 0; i < count; i++)
		buf_addf(&out, "%s\n", words[i]);
	return strdup(buf_str(&out));
}

/* Leaves that tree behind. */
static inline void assert_tree(const char *words)
{
	AUTO_FREE char *found = tree_get();
	tree_set(words);
	AUTO_FREE char *wanted = tree_get();
	assert_string_equal(found, wanted);
}

/* The step gives this result also if it is killed at any call, and then repeated. */
static inline void assert_step(void (*step)(struct job *), const char *before, const char *after)
{
	int status = STEP_KILLED;
	for (unsigned call = 1; status == STEP_KILLED; call++) {
		tree_set(before);
		status = run_killed_at(step, call);
		if (status != 0)
			run(step);
		assert_tree(after);
	}
}

static inline void assert_refused(void (*step)(struct job *), const char *tree, const char *why)
{
	tree_set(tree);
	assert_int_equal(run_killed_at(step, 0), 1);
	if (strstr(said, why) == NULL)
		assert_string_equal(said, why);
	assert_tree(tree);
}

/* The data directory is "data", and the step's own directory "work". */
static inline int rig_begin(void **state)
{
	(void)state;
	snprintf(base, sizeof(base), "/tmp/pgregent-step.XXXXXX");
	said = mmap(NULL, SAID_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
	if (mkdtemp(base) == NULL || said == MAP_FAILED)
		return -1;
	job.data = path_of("%s/data", base);
	job.work = path_of("%s/work", base);
	job.other = path_of("%s/work/new", base);
	return 0;
}

static inline int rig_end(void **state)
{
	(void)state;
	return nftw(base, remove_entry, 16, FTW_DEPTH | FTW_PHYS) | rmdir(base);
}
