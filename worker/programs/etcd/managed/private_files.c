/* See private_files.h. */
#include "worker/programs/etcd/managed/private_files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/file.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"

enum err_code private_read(const char *dir, const char *name, struct buf *out, struct err *err)
{
	char path[LIMIT_PATH], chunk[4096];
	if (!str_format(path, sizeof(path), "%s/%s", dir, name))
		return err_set(err, ERR_LIMIT, 0, "the path of %s is too long", name);
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return err_set(err, errno == ENOENT ? ERR_NOTFOUND : ERR_SYS, errno,
			"could not read %s", path);
	ssize_t n = 0;
	while (!out->failed && (n = read(fd, chunk, sizeof(chunk))) > 0)
		buf_add(out, chunk, (size_t)n);
	if (n < 0 || out->failed)
		return err_set(err, ERR_SYS, n < 0 ? errno : EFBIG, "could not read %s", path);
	return ERR_OK;
}

json_t *private_read_json(const char *dir, const char *name, struct err *err)
{
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	if (private_read(dir, name, &text, err) != ERR_OK)
		return NULL;
	/* The parser's message could quote a private key. */
	json_t *doc = json_read(buf_str(&text), text.len, NULL);
	if (json_is_object(doc))
		return doc;
	json_decref(doc);
	err_set(err, ERR_PARSE, 0, "could not read %s/%s: it is not a JSON object", dir, name);
	return NULL;
}

enum err_code private_write(
	const char *dir, const char *name, const char *text, bool *changed, struct err *err)
{
	AUTO(buf) old = BUF_INIT(PRIVATE_FILE_MAX);
	char path[LIMIT_PATH];
	if (private_read(dir, name, &old, NULL) == ERR_OK && str_eq(buf_str(&old), text))
		return ERR_OK;
	if (!str_format(path, sizeof(path), "%s/%s", dir, name))
		return err_set(err, ERR_LIMIT, 0, "the path of %s is too long", name);
	enum err_code rc = file_write(path, text, strlen(text), (struct file_options){ 0 }, err);
	if (rc == ERR_OK && changed != NULL)
		*changed = true;
	return rc;
}

enum err_code private_write_json(
	const char *dir, const char *name, const json_t *doc, bool *changed, struct err *err)
{
	AUTO_FREE char *text = doc != NULL ? json_compact(doc) : NULL;
	return text != NULL ? private_write(dir, name, text, changed, err)
			    : err_set(err, ERR_NOMEM, 0, "could not write %s: out of memory", name);
}

bool private_exists(const char *dir, const char *name)
{
	char path[LIMIT_PATH];
	struct stat st;
	return str_format(path, sizeof(path), "%s/%s", dir, name) && lstat(path, &st) == 0;
}

void private_remove(const char *dir, const char *name)
{
	char path[LIMIT_PATH];
	struct err err = ERR_INIT;
	if (str_format(path, sizeof(path), "%s/%s", dir, name))
		(void)!file_remove(path, &err);
}
