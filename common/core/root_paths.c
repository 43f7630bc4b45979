/* Decides which files a command may open with root's rights. A path that the agent's user cannot
 * change stays as it is between this check and its use. See root.h. */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/fd.h"
#include "common/core/limits.h"
#include "common/core/root.h"
#include "common/core/str.h"

#define LINKS_MAX  40 /* as in the kernel */
#define COPIES_MAX 16
#define COPY_BYTES (16 * 1024 * 1024)

static bool names_are_trusted;
static char hint[2 * LIMIT_PATH + 256];

/* ---- the walk along a path ---- */

struct walk {
	char at[PATH_MAX];   /* has no links; where the walk has ended, the user has a say */
	char rest[PATH_MAX]; /* still to be walked */
	unsigned links;
};

static bool user_can_write(const char *path, const struct stat *st)
{
	return st->st_uid == getuid() || access(path, W_OK) == 0;
}

/* A descriptor of this process leads to what the caller has opened, as with <(command). */
static bool is_own_descriptors(const char *dir)
{
	char own[32];
	snprintf(own, sizeof(own), "/proc/%d/fd", (int)getpid());
	return str_eq(dir, own);
}

static bool follow_link(struct walk *w, const char *link)
{
	char target[PATH_MAX], joined[PATH_MAX];
	ssize_t n = readlink(link, target, sizeof(target) - 1);
	if (n <= 0 || ++w->links > LINKS_MAX ||
		!str_format(joined, sizeof(joined), "%.*s/%s", (int)n, target, w->rest))
		return false;
	memcpy(w->rest, joined, strlen(joined) + 1);
	return target[0] != '/' || str_copy(w->at, sizeof(w->at), "/");
}

/* Moves the first name of w->rest to the end of `out`. */
static bool take_name(struct walk *w, char out[static PATH_MAX])
{
	const char *name = w->rest + strspn(w->rest, "/");
	size_t len = strcspn(name, "/");
	bool fits = str_format(
		out, PATH_MAX, "%s/%.*s", str_eq(w->at, "/") ? "" : w->at, (int)len, name);
	name += len + strspn(name + len, "/");
	memmove(w->rest, name, strlen(name) + 1);
	return fits;
}

/* In a sticky directory such as /tmp, the user can add names, but cannot replace those of others.
 * A relative path does not depend on the directories above the working one. */
static bool is_safe(struct walk *w, const char *path, bool is_new)
{
	char next[PATH_MAX];
	struct stat st;
	if (!str_copy(w->at, sizeof(w->at), path[0] == '/' ? "/" : ".") ||
		!str_copy(w->rest, sizeof(w->rest), path))
		return false;
	while (w->rest[strspn(w->rest, "/")] != '\0') {
		if (is_own_descriptors(w->at))
			return strchr(w->rest + strspn(w->rest, "/"), '/') == NULL;
		if (lstat(w->at, &st) < 0 || !take_name(w, next))
			return false;
		bool shared = user_can_write(w->at, &st);
		if (st.st_uid == getuid() || (shared && (st.st_mode & S_ISVTX) == 0))
			return false;
		if (is_new && w->rest[0] == '\0')
			return true;
		if (lstat(next, &st) < 0)
			return errno == ENOENT && !shared;
		if (shared && st.st_uid == getuid())
			return false;
		if (!S_ISLNK(st.st_mode))
			memcpy(w->at, next, strlen(next) + 1);
		else if (!follow_link(w, next))
			return false;
		/* A link to a file has left a slash behind. */
		for (size_t n = strlen(w->rest); n > 0 && w->rest[n - 1] == '/';)
			w->rest[--n] = '\0';
	}
	return lstat(w->at, &st) == 0 && !user_can_write(w->at, &st);
}

static void note_refusal(const char *path, const char *cause, bool is_new)
{
	char copy[PATH_MAX];
	if (!str_copy(copy, sizeof(copy), path) ||
		access(is_new ? dirname(copy) : path, is_new ? W_OK : R_OK) == 0 || errno != EACCES)
		return;
	snprintf(hint, sizeof(hint),
		"\nRoot uses %.*s with the rights of the user %s, because that user can change %.*s. "
		"Choose a place of root's own, or give the file to that user.",
		LIMIT_PATH, path, root_user_name(), LIMIT_PATH,
		str_eq(cause, ".") ? "the working directory" : cause);
}

static struct root_scope grant_if_safe(enum root_need need, const char *path, bool is_new)
{
	struct walk w = { .links = 0 };
	struct root_scope scope = { .before = root_is_in_scope() };
	if (!root_can_switch())
		return root_for(need);
	root_switch(ROOT_LOOKING);
	scope.granted = is_safe(&w, path, is_new);
	root_switch(scope.granted ? ROOT_GRANTED : ROOT_AS_USER);
	if (!scope.granted)
		note_refusal(path, w.at, is_new);
	return scope;
}

struct root_scope root_for_path(enum root_need need, const char *path)
{
	return grant_if_safe(need, path, false);
}

struct root_scope root_for_new_file(enum root_need need, const char *path)
{
	return grant_if_safe(need, path, true);
}

const char *root_hint(void)
{
	return hint;
}

/* ---- files that root's own configuration names ---- */

void root_trust_names(bool trusted)
{
	names_are_trusted = trusted;
}

struct root_scope root_for_named(const char *path)
{
	return names_are_trusted ? root_for_path(ROOT_READS_KEYS, path)
				 : (struct root_scope){ .before = root_is_in_scope() };
}

void root_note_naming_file(const char *path)
{
	AUTO_ROOT root = root_for_named(path);
	names_are_trusted = root.granted;
}

struct copy {
	char of[LIMIT_PATH], path[32];
	int fd;
};

static int open_named(const char *path)
{
	AUTO_ROOT root = root_for_named(path);
	return root.granted ? open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC) : -1;
}

/* The file is read at each use, because a token or a certificate may have been renewed. */
static bool refresh(struct copy *c, const char *path)
{
	AUTO_FD from = open_named(path);
	if (from < 0 || (c->fd <= 0 && (c->fd = memfd_create("root", MFD_CLOEXEC)) <= 0))
		return false;
	snprintf(c->path, sizeof(c->path), "/proc/self/fd/%d", c->fd);
	return ftruncate(c->fd, 0) == 0 && lseek(c->fd, 0, SEEK_SET) == 0 &&
	       sendfile(c->fd, from, NULL, COPY_BYTES) >= 0;
}

const char *root_readable(const char *path)
{
	static struct copy copies[COPIES_MAX];
	if (!names_are_trusted || !root_has_started_us() || access(path, R_OK) == 0)
		return path;
	for (struct copy *c = copies; c < copies + COPIES_MAX; c++) {
		bool known = str_eq(c->of, path);
		if (!known && c->of[0] != '\0')
			continue;
		/* After root_give_up, the last copy still serves. */
		if (refresh(c, path) ? str_copy(c->of, sizeof(c->of), path) : known && path[0] != 0)
			return c->path;
		break;
	}
	return path;
}
