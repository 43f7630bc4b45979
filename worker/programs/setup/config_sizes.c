/* Replaces values of postgresql.default_parameters in the node's configuration file, and keeps all
 * else as the user has edited it. pgregent-setup. */
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/setup/setup.h"

#define SECTION "default_parameters"

static const char *next_line(const char *line)
{
	line += strcspn(line, "\n");
	return line + (*line == '\n');
}

static int indent_of(const char *line)
{
	return (int)strspn(line, " ");
}

/* The first line from here on that is neither blank nor a comment, or the end of the text. */
static const char *skip_comments(const char *line)
{
	while (*line != '\0' && strchr("#\r\n", line[strspn(line, " \t")]) != NULL)
		line = next_line(line);
	return line;
}

/* Searches the mapping that begins at `line`, and whose keys have this indentation. */
static const char *find_key(const char *line, int indent, const char *key)
{
	for (line = skip_comments(line); *line != '\0' && indent_of(line) >= indent;
		line = skip_comments(next_line(line))) {
		if (str_starts(line + indent, key) && line[(size_t)indent + strlen(key)] == ':')
			return line;
	}
	return NULL;
}

/* The indentation of the keys below this one, also if it has none yet. */
static int inner_indent(const char *line)
{
	int inner = indent_of(skip_comments(next_line(line)));
	return inner > indent_of(line) ? inner : indent_of(line) + 2;
}

/* Without a section postgresql in block style the text stays as it is, which the caller notices. */
static void replace_size(const char *text, const char *name, const char *value, struct buf *out)
{
	const char *end = strstr(text, "\r\n") != NULL ? "\r\n" : "\n";
	const char *top = find_key(text, 0, "postgresql");
	if (top == NULL) {
		buf_adds(out, text);
		return;
	}
	const char *section = find_key(next_line(top), inner_indent(top), SECTION);
	int indent = section != NULL ? inner_indent(section) : inner_indent(top) + 2;
	const char *old = section != NULL ? find_key(next_line(section), indent, name) : NULL;
	const char *at = old != NULL ? old : next_line(section != NULL ? section : top);
	buf_add(out, text, (size_t)(at - text));
	if (section == NULL)
		buf_addf(out, "%*s" SECTION ":%s", inner_indent(top), "", end);
	buf_addf(out, "%*s%s: %s", indent, "", name, value);
	if (old == NULL) {
		buf_addf(out, "%s%s", end, at);
		return;
	}
	const char *comment = old + strcspn(old, "#\r\n");
	while (comment[-1] == ' ' || comment[-1] == '\t')
		comment--;
	buf_adds(out, comment);
}

enum err_code config_sizes_replace(
	const struct setup *s, json_t *sizes, struct buf *out, struct err *err)
{
	const char *name;
	json_t *value;
	if (config_text_read(s, out, err) != ERR_OK)
		return err->code;
	json_auto_t *expected = yaml_read(buf_str(out), out->len, err);
	if (expected == NULL)
		return err_wrap(err, "%s", s->config);
	json_object_foreach(sizes, name, value)
	{
		AUTO(buf) changed = BUF_INIT(PRIVATE_FILE_MAX);
		replace_size(buf_str(out), name, json_string_value(value), &changed);
		buf_reset(out);
		buf_adds(out, buf_str(&changed));
		json_object_set(
			json_map_at(json_map_at(expected, "postgresql"), SECTION), name, value);
		json_auto_t *read = yaml_read(buf_str(out), out->len, err);
		if (!json_equal(read, expected))
			return err_set(err, ERR_INVAL, 0,
				"could not set postgresql." SECTION
				".%s to %s in %s, because it is not a UTF-8 line of its own. Nothing was changed",
				name, json_string_value(value), s->config);
	}
	return ERR_OK;
}
