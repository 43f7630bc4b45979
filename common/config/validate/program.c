/* Finding and asking programs of PostgreSQL. See program.h. */
#include "common/config/validate/program.h"

#include <ctype.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/agent_user.h"
#include "common/core/child.h"
#include "common/core/file.h"
#include "common/core/limits.h"
#include "common/core/str.h"

static bool executable(const char *path)
{
	struct stat st;
	return stat(path, &st) == 0 && !S_ISDIR(st.st_mode) && access(path, X_OK) == 0;
}

bool program_find(const char *dir, const char *name, char *out, size_t out_len)
{
	if (strchr(name, '/') != NULL)
		return executable(name) && str_copy(out, out_len, name);
	if (dir != NULL && dir[0] != '\0')
		return str_format(out, out_len, "%s/%s", dir, name) && executable(out);
	const char *path = getenv("PATH");
	if (path == NULL)
		path = "/bin:/usr/bin";
	while (*path != '\0') {
		size_t n = strcspn(path, ":");
		if (n > 0 && str_format(out, out_len, "%.*s/%s", (int)n, path, name) &&
			executable(out))
			return true;
		path += n + (path[n] == ':');
	}
	out[0] = '\0';
	return false;
}

bool program_find_etcd(char *out, size_t len)
{
	static const char *const dirs[] = { NULL, "/usr/bin", "/usr/local/bin", "/opt/etcd" };
	for (unsigned i = 0; i < ARRAY_LEN(dirs); i++) {
		if (program_find(dirs[i], "etcd", out, len))
			return true;
	}
	return false;
}

/* The agent's user can name the program, so it gets neither root's IDs nor root's terminal. */
static bool prepare_child(const void *unused)
{
	(void)unused;
	return setenv("LC_ALL", "C", 1) == 0 && setsid() >= 0 &&
	       (getuid() != 0 || agent_user_enter()) && root_give_up();
}

enum err_code program_run(const char *const *argv, const char *input, int64_t timeout_ms,
	struct buf *out, struct err *err)
{
	AUTO_FD fd = memfd_create("input", MFD_CLOEXEC);
	if (fd < 0 || !file_write_all(fd, input, strlen(input)))
		return err_set(err, ERR_SYS, errno, "input of %s", argv[0]);
	struct child c = { .argv = argv,
		.input = fd,
		.errors_to_output = true,
		.prepare = prepare_child,
		.death_signal = SIGKILL };
	return child_run(&c, timeout_ms, out, err);
}

/* "postgres (PostgreSQL) 15.4 (Debian ...)", "... 16beta1", "... 9.6.24": the first word that
 * begins with a digit, without its minor part. */
static bool major_of(const char *text, char *out, size_t len)
{
	const char *p = text;
	while (*p != '\0' && !(isdigit((unsigned char)*p) && p > text && p[-1] == ' '))
		p++;
	size_t n = strspn(p, "0123456789");
	int64_t first = 0;
	char word[16];
	if (n == 0 || !str_copy_n(word, sizeof(word), p, n) || !str_to_i64(word, &first))
		return false;
	if (first < 10 && p[n] == '.')
		n += 1 + strspn(p + n + 1, "0123456789");
	return str_copy_n(out, len, p, n);
}

enum err_code program_version(const char *dir, const char *name, int64_t timeout_ms,
	char *out_major, size_t out_len, struct err *err)
{
	char path[LIMIT_PATH];
	AUTO(buf) text = BUF_INIT(4096);
	if (!program_find(dir, name, path, sizeof(path)))
		return err_set(err, ERR_NOTFOUND, 0, "%s is not an executable in %s", name,
			dir != NULL && dir[0] != '\0' ? dir : "PATH");
	enum err_code rc = program_run(
		(const char *[]){ path, "--version", NULL }, "", timeout_ms, &text, err);
	if (rc == ERR_STATE && text.len > 0)
		return err_set(err, rc, 0, "%s --version failed: %.*s", path,
			(int)strcspn(text.data, "\n"), text.data);
	if (rc != ERR_OK)
		return rc;
	/* A warning of the loader can precede the version. */
	const char *line = strstr(buf_str(&text), "(PostgreSQL)");
	if (!major_of(line != NULL ? line : buf_str(&text), out_major, out_len))
		return err_set(
			err, ERR_PARSE, 0, "%s --version printed: %.100s", path, buf_str(&text));
	return ERR_OK;
}

int32_t program_version_number(const char *major)
{
	char *end;
	long first = strtol(major, &end, 10);
	long second = *end == '.' ? strtol(end + 1, NULL, 10) : 0;
	return first < 1 || first > 1000 ? 0 : (int32_t)(first * 10000 + second * 100);
}
