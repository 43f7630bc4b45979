/* Replaces the node's address in its configuration file, and keeps all else as the user has
 * edited it. pgregent-setup. */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/file.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/setup/setup.h"

static const char *const address_keys[] = { "self_addr", "bind_addr", "listen", "read_listen",
	"connect_address", "proxy_address", NULL };

/* The length of the address at the start of "HOST", "HOST:PORT" or "[HOST]:PORT"; 0 = it is none of
 * `old`. */
static size_t old_address_length(const char *item, const char *const *old)
{
	for (; *old != NULL; old++) {
		size_t len = strlen(*old);
		if (item[0] == '[' && str_starts(item + 1, *old) && item[len + 1] == ']')
			return len + 2;
		if (str_starts(item, *old) &&
			strchr(strchr(*old, ':') != NULL ? ", " : ", :", item[len]) != NULL)
			return len;
	}
	return 0;
}

/* value: "HOST[,HOST]...[:PORT]". Returns whether it has one of the old addresses. */
static bool replace_in_value(
	const char *value, const char *const *old, const char *host, struct buf *out)
{
	bool found = false;
	while (*value != '\0') {
		size_t len = old_address_length(value, old);
		if (len > 0)
			buf_addf(out,
				value[len] == ':' && strchr(host, ':') != NULL ? "[%s]" : "%s",
				host);
		found |= len > 0;
		value += len;
		len = strcspn(value, ",");
		len += strspn(value + len, ", ");
		buf_add(out, value, len);
		value += len;
	}
	return found;
}

/* line: without its end. */
static void replace_in_line(
	const char *line, const char *const *old, const char *host, struct buf *out)
{
	AUTO(buf) value = BUF_INIT(PRIVATE_FILE_MAX);
	struct err err = ERR_INIT;
	const char *comment = strstr(line, " #");
	size_t len = comment != NULL ? (size_t)(comment - line) : strlen(line);
	while (len > 0 && line[len - 1] == ' ')
		len--;
	json_auto_t *pair = yaml_read(line, len, &err);
	const char *key =
		json_object_size(pair) == 1 ? json_object_iter_key(json_object_iter(pair)) : "";
	int indent = (int)strspn(line, " ");
	if (line[indent] == '{' || !str_among(key, address_keys) ||
		!replace_in_value(json_path_or_empty(pair, key), old, host, &value)) {
		buf_adds(out, line);
		return;
	}
	buf_addf(out, "%*s%s: ", indent, "", key);
	config_add_text(out, buf_str(&value));
	buf_adds(out, line + len);
}

static enum err_code check_replaced(
	const struct setup *s, const struct buf *text, const char *const *old, struct err *err)
{
	json_auto_t *tree = yaml_read(buf_str(text), text->len, err);
	const char *name;
	json_t *section;
	if (tree == NULL)
		return err_wrap(err, "could not replace the address in %s", s->config);
	json_object_foreach(tree, name, section)
	{
		for (const char *const *key = address_keys; *key != NULL; key++) {
			AUTO(buf) unused = BUF_INIT(PRIVATE_FILE_MAX);
			if (replace_in_value(json_path_or_empty(section, *key), old, "", &unused))
				return err_set(err, ERR_INVAL, 0,
					"could not replace %s.%s in %s, because it is not a UTF-8 line of its own: write %s there, and repeat this command",
					name, *key, s->config, s->host);
		}
	}
	return ERR_OK;
}

static bool find_file(const struct setup *s, char out_path[static PATH_MAX], struct stat *out_st)
{
	AUTO_ROOT root = root_for_path(ROOT_READS_INPUT, s->config);
	return realpath(s->config, out_path) != NULL && stat(out_path, out_st) == 0;
}

/* The user may have made the path a link to a file of root, which root must not replace for it. */
static struct root_scope to_replace(const struct setup *s, const char *path, const struct stat *st)
{
	return st->st_uid == s->uid ? root_for_new_file(ROOT_CREATES_NODE, path)
				    : root_for_path(ROOT_CREATES_NODE, s->config);
}

enum err_code config_text_read(const struct setup *s, struct buf *out, struct err *err)
{
	char path[PATH_MAX];
	struct stat st;
	if (!find_file(s, path, &st))
		return err_set(err, ERR_SYS, errno, "could not read %s", s->config);
	enum err_code rc = callers_file_read(s->config, out, err);
	if (rc != ERR_OK)
		return rc;
	AUTO_ROOT root = to_replace(s, path, &st);
	strrchr(path, '/')[1] = '\0';
	if (access(path, W_OK) != 0)
		return err_set(err, ERR_DENIED, errno, "could not write to %s", path);
	return ERR_OK;
}

enum err_code config_address_replace(
	const struct setup *s, const char *const *old, struct buf *out, struct err *err)
{
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	if (config_text_read(s, &text, err) != ERR_OK)
		return err->code;
	for (size_t at = 0; at < text.len;) {
		size_t len = strcspn(text.data + at, "\r\n");
		AUTO_FREE char *line = strndup(text.data + at, len);
		if (line == NULL)
			return err_set(err, ERR_NOMEM, 0, "out of memory");
		replace_in_line(line, old, s->host, out);
		buf_add(out, text.data + at + len, at + len < text.len);
		at += len + 1;
	}
	return out->failed ? err_set(err, ERR_LIMIT, 0, "%s is too long", s->config)
			   : check_replaced(s, out, old, err);
}

enum err_code config_address_write(const struct setup *s, const struct buf *text, struct err *err)
{
	char path[PATH_MAX];
	struct stat st;
	if (!find_file(s, path, &st))
		return err_set(err, ERR_SYS, errno, "could not read %s", s->config);
	struct file_options o = { .mode = st.st_mode & 0777, .uid = st.st_uid, .gid = st.st_gid };
	AUTO_ROOT root = to_replace(s, path, &st);
	return file_write(path, text->data, text->len, o, err);
}
