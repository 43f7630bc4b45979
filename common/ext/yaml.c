/* YAML 1.1 into jansson values. See yaml.h. */
#include "common/ext/yaml.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml_parts.h"

#define ANCHORS_MAX 128
#define NODES_MAX   100000 /* after the expansion of aliases */
#define PATH_BYTES  1024
#define TOO_LARGE   "larger than %d bytes, the limit for a YAML file"

struct reader {
	yaml_parser_t p;
	struct err *err;
	const char *text;
	struct {
		char name[64];
		char *path; /* where it is defined; owned */
		json_t *value;
		size_t line;
		bool suspect; /* it stands before a plain value, and no alias has used it */
	} anchors[ANCHORS_MAX];
	unsigned anchor_count, node_count, depth;
	size_t alias_bytes;    /* of the strings and keys that aliases have repeated */
	char path[PATH_BYTES]; /* "restapi.listen"; of the node that is read */
	struct yaml_quoted quoted;
	const struct yaml_source *want;
};

static json_t *fail(struct reader *r, yaml_mark_t at, const char *what)
{
	err_set(r->err, ERR_PARSE, 0, "line %zu, column %zu: %s", at.line + 1, at.column + 1, what);
	return NULL;
}

static json_t *read_node(struct reader *r, yaml_event_t *ev);

static bool next(struct reader *r, yaml_event_t *ev)
{
	if (!yaml_parser_parse(&r->p, ev)) {
		if (r->p.error == YAML_MEMORY_ERROR)
			err_set(r->err, ERR_NOMEM, 0, "out of memory");
		else
			yaml_explain(&r->p, r->text, &r->quoted, r->err);
		return false;
	}
	if (ev->type == YAML_SCALAR_EVENT)
		r->quoted = (struct yaml_quoted){
			ev->data.scalar.style == YAML_SINGLE_QUOTED_SCALAR_STYLE ||
				ev->data.scalar.style == YAML_DOUBLE_QUOTED_SCALAR_STYLE,
			ev->start_mark.line + 1, ev->start_mark.column + 1, ev->end_mark.line + 1
		};
	return true;
}

/* ---- where things stand ---- */

/* Steps into a member; gives the length to step back to. A path that is too long stays that of the
 * parent. */
static size_t enter(struct reader *r, const char *key, size_t line)
{
	size_t old = strlen(r->path);
	snprintf(r->path + old, sizeof(r->path) - old, "%s%s", old > 0 ? "." : "", key);
	if (r->want->lines != NULL)
		json_object_set_new(r->want->lines, r->path, json_integer((json_int_t)line + 1));
	return old;
}

static void leave(struct reader *r, size_t old)
{
	r->path[old] = '\0';
}

/* What an alias repeats has its use there, and so has everything around it. */
static void mark_used(struct reader *r, const char *path)
{
	char part[PATH_BYTES];
	size_t n = path != NULL ? strlen(path) : 0;
	while (r->want->lines != NULL && n > 0 && str_copy_n(part, sizeof(part), path, n)) {
		json_int_t line = json_integer_value(json_object_get(r->want->lines, part));
		if (line > 0)
			json_object_set_new(r->want->lines, part, json_integer(-line));
		while (n > 0 && path[n - 1] != '.')
			n--;
		n -= n > 0;
	}
}

static void note(struct reader *r, size_t line, const char *key, const char *what)
{
	if (r->want->notes == NULL)
		return;
	if (r->want->key == NULL)
		buf_addf(r->want->notes, "line %zu: ", line + 1);
	buf_add_shown(r->want->notes, key);
	buf_addf(r->want->notes, "%s\n", what);
}

/* ---- anchors ---- */

static bool set_anchor(struct reader *r, const yaml_char_t *name, yaml_mark_t at, json_t *v)
{
	if (name == NULL)
		return true;
	if (r->anchor_count == ANCHORS_MAX ||
		!str_copy(r->anchors[r->anchor_count].name, 64, (const char *)name)) {
		fail(r, at, "more than 128 anchors, or the name of one has over 63 bytes");
		return false;
	}
	r->anchors[r->anchor_count].line = at.line;
	r->anchors[r->anchor_count].path = strdup(r->path);
	r->anchors[r->anchor_count++].value = json_incref(v);
	return true;
}

/* "password: &Green tea" is the value "tea" with an anchor. Its name may be part of a secret. */
static void note_unused_anchors(struct reader *r)
{
	for (unsigned i = 0; i < r->anchor_count; i++) {
		if (r->anchors[i].suspect && r->anchors[i].path != NULL)
			note(r, r->anchors[i].line, r->anchors[i].path,
				" loses its first word, which YAML reads as an anchor: a value "
				"that "
				"begins with & needs quotes");
	}
}

/* Counts what an alias repeats. False: the copy would be nested too deeply. */
static bool count_copy(struct reader *r, const json_t *v, unsigned depth)
{
	const char *key;
	json_t *item;
	size_t i;
	bool ok = depth <= LIMIT_JSON_DEPTH;
	r->node_count++;
	r->alias_bytes += json_string_length(v);
	json_object_foreach((json_t *)v, key, item)
	{
		r->alias_bytes += strlen(key);
		ok = ok && count_copy(r, item, depth + 1);
	}
	json_array_foreach(v, i, item) ok = ok && count_copy(r, item, depth + 1);
	return ok;
}

static json_t *read_alias(struct reader *r, const yaml_event_t *ev)
{
	for (unsigned i = r->anchor_count; i-- > 0;) {
		if (strcmp(r->anchors[i].name, (const char *)ev->data.alias.anchor) != 0)
			continue;
		char what[80];
		if (!count_copy(r, r->anchors[i].value, r->depth))
			return fail(r, ev->start_mark, "nested too deeply");
		bool nodes = r->node_count > NODES_MAX;
		snprintf(what, sizeof(what),
			"aliases expand to too many %s: at most %d are allowed",
			nodes ? "nodes" : "bytes", nodes ? NODES_MAX : LIMIT_CONFIG_FILE);
		if (nodes || r->alias_bytes > LIMIT_CONFIG_FILE)
			return fail(r, ev->start_mark, what);
		r->anchors[i].suspect = false;
		mark_used(r, r->anchors[i].path);
		return json_deep_copy(r->anchors[i].value);
	}
	return fail(r, ev->start_mark,
		"an alias without its anchor; a value that begins with * needs quotes");
}

/* ---- nodes ---- */

/* Signs that look like a blank and are a letter to YAML: after the colon they make key and value
 * one text. */
static bool blanks_ok(struct reader *r, const yaml_event_t *ev)
{
	const char *text = (const char *)ev->data.scalar.value;
	yaml_mark_t at = ev->start_mark;
	if (ev->data.scalar.style != YAML_PLAIN_SCALAR_STYLE)
		return true;
	for (const char *s = text; *s != '\0'; s++) {
		const char *name = yaml_odd_blank(s);
		char what[120];
		if ((*s & 0xc0) != 0x80 && s > text)
			at.column++;
		if (name == NULL || (s > text && s[-1] != ':'))
			continue;
		snprintf(what, sizeof(what), "a %s%s: YAML requires an ordinary space", name,
			s > text ? " after the colon" : "");
		fail(r, at, what);
		return false;
	}
	return true;
}

/* A line that begins with "- " and goes on with the text above: it was to be an item of its own. */
static void note_lost_item(struct reader *r, const yaml_event_t *ev)
{
	for (size_t n = ev->start_mark.line + 1; r->want->notes != NULL && n <= ev->end_mark.line;
		n++) {
		size_t len;
		const char *s = yaml_line(r->text, n + 1, &len);
		size_t blanks = strspn(s, " ");
		if (blanks + 1 < len && s[blanks] == '-' && s[blanks + 1] == ' ' &&
			(n < ev->end_mark.line || ev->end_mark.column > blanks)) {
			note(r, n, r->path,
				" continues in this line; for a separate item its \"- \" is "
				"indented too far");
			return;
		}
	}
}

/* Inside or at the end of a plain scalar such a character is legal, and cannot be seen. */
static void note_odd_blank(struct reader *r, size_t line, const char *text)
{
	for (const char *s = text; r->want->notes != NULL && *s != '\0'; s++) {
		const char *name = (*s & 0x80) != 0 ? yaml_odd_blank(s) : NULL;
		char what[160];
		if (name == NULL)
			continue;
		snprintf(what, sizeof(what),
			" contains a %s, which YAML keeps; remove it, or quote the value", name);
		note(r, line, r->path, what);
		return;
	}
}

/* YAML 1.1 reads 030 as 24 and 1:30 as 90. Only file permissions are meant to be octal. */
static void note_base(struct reader *r, size_t line, const char *text, const json_t *v)
{
	const char *digits = text + (*text == '-' || *text == '+');
	bool octal = digits[0] == '0' && isdigit((unsigned char)digits[1]);
	char what[160];
	if (!json_is_integer(v) || (!octal && strchr(text, ':') == NULL))
		return;
	if (octal && (llabs(json_integer_value(v)) < 8 || str_ends(r->path, "mode") ||
			     str_ends(r->path, "permissions") || str_ends(r->path, "umask")))
		return;
	snprintf(what, sizeof(what), " is %lld, because YAML reads a number with %s",
		(long long)json_integer_value(v),
		octal ? "a leading zero as octal" : "a colon in base 60");
	note(r, line, r->path, what);
}

/* True: the value is a secret, which no note may show. A reader that takes it for a text gets the
 * number in its usual form. */
static bool note_secret_number(struct reader *r, size_t line, const char *text, const json_t *v)
{
	const char *dot = strrchr(r->path, '.');
	if (r->want->is_secret == NULL || !r->want->is_secret(dot != NULL ? dot + 1 : r->path))
		return false;
	if (json_is_real(v) ||
		(json_is_integer(v) &&
			(text[0] == '0' || text[strspn(text, "0123456789")] != '\0')))
		note(r, line, r->path,
			" is read as a number, so the secret in use may differ from what is "
			"written. "
			"Put it in quotes, unless it has encrypted something already");
	return true;
}

static json_t *read_scalar(struct reader *r, const yaml_event_t *ev)
{
	const char *text = (const char *)ev->data.scalar.value;
	const char *tag = (const char *)ev->data.scalar.tag;
	if (strlen(text) != ev->data.scalar.length)
		return fail(r, ev->start_mark, "zero byte in a value");
	if (!blanks_ok(r, ev))
		return NULL;
	if (tag != NULL && strcmp(tag, "!") != 0) {
		json_t *v = yaml_tagged(tag, text);
		return v != NULL ? v
				 : fail(r, ev->start_mark,
					   "a tag that is unknown, or does not fit the value; a "
					   "value "
					   "that begins with ! needs quotes");
	}
	if (ev->data.scalar.style == YAML_PLAIN_SCALAR_STYLE)
		note_odd_blank(r, ev->start_mark.line, text);
	if (!ev->data.scalar.plain_implicit)
		return json_string(text);
	if (text[0] == '\0' && ev->data.scalar.anchor != NULL)
		note(r, ev->start_mark.line, r->path,
			" is empty: a value that begins with & needs quotes");
	note_lost_item(r, ev);
	if (yaml_odd_quote(text))
		note(r, ev->start_mark.line, r->path,
			" begins with a typographic quotation mark, which becomes part of the "
			"value");
	json_t *v = yaml_scalar(text);
	if (!note_secret_number(r, ev->start_mark.line, text, v))
		note_base(r, ev->start_mark.line, text, v);
	return v;
}

static bool merge_map(struct reader *r, json_t *map, const json_t *from, yaml_mark_t at)
{
	if (!json_is_object(from)) {
		fail(r, at, "<< needs a mapping");
		return false;
	}
	json_object_update_missing(map, (json_t *)from);
	return true;
}

/* The last "<<" of a map wins; within the list of one, the first map. */
static bool merge_all(struct reader *r, json_t *map, const json_t *merges, yaml_mark_t at)
{
	for (size_t i = json_array_size(merges); i-- > 0;) {
		const json_t *from = json_array_get(merges, i);
		bool ok = json_is_array(from) || merge_map(r, map, from, at);
		for (size_t k = 0; ok && k < json_array_size(from); k++)
			ok = merge_map(r, map, json_array_get(from, k), at);
		if (!ok)
			return false;
	}
	return true;
}

/* The value of a key that is always a text is not resolved. */
static void keep_text(const struct reader *r, const char *key, yaml_event_t *ev)
{
	if (ev->type != YAML_SCALAR_EVENT || !ev->data.scalar.plain_implicit ||
		r->want->text_keys == NULL || !str_among(key, r->want->text_keys))
		return;
	json_t *v = yaml_scalar((const char *)ev->data.scalar.value);
	if (!json_is_null(v))
		ev->data.scalar.plain_implicit = 0;
	json_decref(v);
}

/* A key; false: none, and the error is told. *out_merge: it is "<<". */
static bool read_key(
	struct reader *r, const yaml_event_t *ev, char key[static LIMIT_CONNINFO], bool *out_merge)
{
	if (ev->type != YAML_SCALAR_EVENT) {
		fail(r, ev->start_mark,
			"a key must be a string; a value that begins with { or [ needs quotes, and "
			"a template like {{ x }} must be filled in");
		return false;
	}
	const char *text = (const char *)ev->data.scalar.value;
	if (!str_copy(key, LIMIT_CONNINFO, text)) {
		fail(r, ev->start_mark, "a key is too long");
		return false;
	}
	if (!blanks_ok(r, ev))
		return false;
	*out_merge = ev->data.scalar.plain_implicit && strcmp(key, "<<") == 0;
	if (ev->data.scalar.anchor == NULL)
		return true;
	json_t *v = json_string(text);
	bool ok = set_anchor(r, ev->data.scalar.anchor, ev->start_mark, v);
	json_decref(v);
	return ok;
}

/* One key with its value; false: an error. */
static bool read_member(struct reader *r, yaml_event_t *ev, json_t *map, json_t *merges)
{
	char key[LIMIT_CONNINFO];
	bool merge = false;
	yaml_mark_t at = ev->start_mark;
	yaml_event_t value;
	if (!read_key(r, ev, key, &merge) || !next(r, &value))
		return false;
	size_t old = enter(r, key, at.line);
	if (!merge && json_object_get(map, key) != NULL)
		note(r, at.line, r->path, " is given twice; the last one is used");
	keep_text(r, key, &value);
	json_t *v = read_node(r, &value);
	yaml_event_delete(&value);
	leave(r, old);
	if (v == NULL)
		return false;
	return merge ? json_array_append_new(merges, v) == 0
		     : json_object_set_new(map, key, v) == 0;
}

static json_t *read_map(struct reader *r)
{
	json_t *map = json_object(), *merges = json_array();
	yaml_event_t ev;
	bool more = true, ok = true;
	while (more && ok) {
		ok = next(r, &ev);
		if (!ok)
			break;
		if (ev.type != YAML_MAPPING_END_EVENT) {
			ok = read_member(r, &ev, map, merges);
		} else {
			more = false;
			ok = merge_all(r, map, merges, ev.start_mark);
		}
		yaml_event_delete(&ev);
	}
	json_decref(merges);
	if (!ok) {
		json_decref(map);
		return NULL;
	}
	return map;
}

static json_t *read_list(struct reader *r)
{
	json_t *list = json_array();
	for (size_t i = 0;; i++) {
		yaml_event_t ev;
		char at[24];
		if (!next(r, &ev))
			break;
		if (ev.type == YAML_SEQUENCE_END_EVENT) {
			yaml_event_delete(&ev);
			return list;
		}
		snprintf(at, sizeof(at), "%zu", i);
		size_t old = enter(r, at, ev.start_mark.line);
		json_t *v = read_node(r, &ev);
		yaml_event_delete(&ev);
		leave(r, old);
		if (v == NULL)
			break;
		json_array_append_new(list, v);
	}
	json_decref(list);
	return NULL;
}

static const char bad_tag[] = "an unknown tag; a value that begins with ! needs quotes";

static bool container_tag_ok(const yaml_char_t *tag, const char *kind)
{
	static const char prefix[] = "tag:yaml.org,2002:";
	const char *s = (const char *)tag;
	return s == NULL || strcmp(s, "!") == 0 ||
	       (str_starts(s, prefix) && strcmp(s + sizeof(prefix) - 1, kind) == 0);
}

static json_t *read_node(struct reader *r, yaml_event_t *ev)
{
	json_t *v = NULL;
	const yaml_char_t *anchor = NULL, *tag = NULL;
	if (++r->node_count > NODES_MAX)
		return fail(r, ev->start_mark, "too many nodes");
	if (r->depth >= LIMIT_JSON_DEPTH)
		return fail(r, ev->start_mark, "nested too deeply");
	r->depth++;
	switch (ev->type) {
	case YAML_ALIAS_EVENT: v = read_alias(r, ev); break;
	case YAML_SCALAR_EVENT:
		v = read_scalar(r, ev);
		anchor = ev->data.scalar.anchor;
		break;
	case YAML_MAPPING_START_EVENT:
		tag = ev->data.mapping_start.tag;
		v = container_tag_ok(tag, "map") ? read_map(r) : fail(r, ev->start_mark, bad_tag);
		anchor = ev->data.mapping_start.anchor;
		break;
	case YAML_SEQUENCE_START_EVENT:
		tag = ev->data.sequence_start.tag;
		v = container_tag_ok(tag, "seq") ? read_list(r) : fail(r, ev->start_mark, bad_tag);
		anchor = ev->data.sequence_start.anchor;
		break;
	default: v = fail(r, ev->start_mark, "unexpected content"); break;
	}
	r->depth--;
	if (v != NULL && !set_anchor(r, anchor, ev->start_mark, v)) {
		json_decref(v);
		return NULL;
	}
	if (v != NULL && anchor != NULL && ev->type == YAML_SCALAR_EVENT)
		r->anchors[r->anchor_count - 1].suspect =
			ev->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
			ev->data.scalar.length > 0;
	return v;
}

static json_t *read_document(struct reader *r)
{
	json_t *doc = NULL;
	bool seen = false, ok = true;
	for (bool more = true; more && ok;) {
		yaml_event_t ev;
		if (!next(r, &ev)) {
			ok = false;
			break;
		}
		switch (ev.type) {
		case YAML_STREAM_END_EVENT: more = false; break;
		case YAML_STREAM_START_EVENT:
		case YAML_DOCUMENT_END_EVENT: break;
		case YAML_DOCUMENT_START_EVENT:
			ok = !seen;
			seen = true;
			if (!ok)
				fail(r, ev.start_mark, "a second document is not allowed");
			break;
		default:
			doc = read_node(r, &ev);
			ok = doc != NULL;
			break;
		}
		yaml_event_delete(&ev);
	}
	if (!ok) {
		json_decref(doc);
		return NULL;
	}
	return doc != NULL ? doc : json_null();
}

json_t *yaml_read_source(
	const char *text, size_t len, const struct yaml_source *want, struct err *err)
{
	static struct reader r; /* anchors are large; one document at a time */
	AUTO(buf) decoded = BUF_INIT(LIMIT_CONFIG_FILE * 2);
	memset(&r, 0, sizeof(r));
	r.err = err;
	r.want = want;
	snprintf(r.path, sizeof(r.path), "%s", want->key != NULL ? want->key : "");
	if (len > LIMIT_CONFIG_FILE) {
		err_set(err, ERR_LIMIT, 0, TOO_LARGE, LIMIT_CONFIG_FILE);
		return NULL;
	}
	if (yaml_decode(text, len, &decoded, err) != ERR_OK)
		return NULL;
	r.text = buf_str(&decoded);
	if (!yaml_parser_initialize(&r.p)) {
		err_set(err, ERR_NOMEM, 0, "out of memory");
		return NULL;
	}
	yaml_parser_set_encoding(&r.p, YAML_UTF8_ENCODING);
	yaml_parser_set_input_string(&r.p, (const unsigned char *)r.text, decoded.len);
	unsigned failures = json_memory_failures();
	json_t *doc = read_document(&r);
	if (json_memory_failures() != failures) {
		json_decref(doc);
		doc = NULL;
		err_set(err, ERR_NOMEM, 0, "out of memory");
	}
	if (doc != NULL)
		note_unused_anchors(&r);
	yaml_parser_delete(&r.p);
	for (unsigned i = 0; i < r.anchor_count; i++) {
		json_decref(r.anchors[i].value);
		free(r.anchors[i].path);
	}
	return doc;
}

static const struct yaml_source values_alone = { 0 };

json_t *yaml_read(const char *text, size_t len, struct err *err)
{
	return yaml_read_source(text, len, &values_alone, err);
}

json_t *yaml_read_file_source(const char *path, const struct yaml_source *want, struct err *err)
{
	FILE *f = fopen(path, "re");
	if (f == NULL) {
		err_set(err, ERR_SYS, errno, "%s", path);
		return NULL;
	}
	AUTO(buf) b = BUF_INIT(LIMIT_CONFIG_FILE);
	char piece[8192];
	size_t n, total = 0;
	while (!b.failed && (n = fread(piece, 1, sizeof(piece), f)) > 0) {
		buf_add(&b, piece, n);
		total += n;
	}
	int read_errno = ferror(f) ? errno : 0;
	fclose(f);
	if (read_errno != 0)
		err_set(err, ERR_SYS, read_errno, "%s", path);
	else if (total > LIMIT_CONFIG_FILE)
		err_set(err, ERR_LIMIT, 0, "%s: " TOO_LARGE, path, LIMIT_CONFIG_FILE);
	else if (b.failed)
		err_set(err, ERR_NOMEM, 0, "%s: out of memory", path);
	if (read_errno != 0 || b.failed)
		return NULL;
	json_t *v = yaml_read_source(buf_str(&b), b.len, want, err);
	if (v == NULL)
		err_wrap(err, "%s", path);
	return v;
}

json_t *yaml_read_file(const char *path, struct err *err)
{
	return yaml_read_file_source(path, &values_alone, err);
}
