/* Values to YAML as PyYAML's safe_dump writes it. See yaml.h. */
#include "common/core/str.h"
#include "common/ext/yaml.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#include "common/ext/json.h"
#include "common/ext/yaml_parts.h"

/* A date, with or without a time: text to our loader, a value of its own to other ones. */
static bool looks_like_time(const char *s)
{
	static const char digits[] = "0123456789";
	if (strspn(s, digits) != 4 || s[4] != '-')
		return false;
	const char *p = s + 5;
	size_t month = strspn(p, digits), day = p[month] == '-' ? strspn(p + month + 1, digits) : 0;
	return month > 0 && day > 0 && strchr("Tt \t", p[month + 1 + day]) != NULL;
}

/* Plain when every loader would read it back as the same text. */
static yaml_scalar_style_t style_of(const char *text)
{
	static const char *const special[] = { "=", "<<", NULL };
	json_t *v = yaml_scalar(text);
	bool plain = json_is_string(v) && !yaml_is_real(text) && !str_among(text, special) &&
		     !looks_like_time(text);
	json_decref(v);
	return plain ? YAML_ANY_SCALAR_STYLE : YAML_SINGLE_QUOTED_SCALAR_STYLE;
}

static bool emit_text(yaml_emitter_t *e, const char *text, yaml_scalar_style_t style)
{
	yaml_event_t ev;
	return yaml_scalar_event_initialize(&ev, NULL, NULL, (const yaml_char_t *)text,
		       (int)strlen(text), 1, 1, style) &&
	       yaml_emitter_emit(e, &ev);
}

/* A float of YAML 1.1 has a point, or it reads back as text. */
static void real_text(double d, char *out, size_t len)
{
	char text[48];
	json_real_text(d, text, sizeof(text));
	const char *e = strchr(text, 'e');
	if (e != NULL && strchr(text, '.') == NULL)
		snprintf(out, len, "%.*s.0%s", (int)(e - text), text, e);
	else
		snprintf(out, len, "%s", text);
}

static bool emit(yaml_emitter_t *e, const json_t *v, bool flow)
{
	yaml_event_t ev;
	char text[64];
	switch (json_typeof(v)) {
	case JSON_STRING: return emit_text(e, json_string_value(v), style_of(json_string_value(v)));
	case JSON_NULL: return emit_text(e, "null", YAML_PLAIN_SCALAR_STYLE);
	case JSON_TRUE: return emit_text(e, "true", YAML_PLAIN_SCALAR_STYLE);
	case JSON_FALSE: return emit_text(e, "false", YAML_PLAIN_SCALAR_STYLE);
	case JSON_INTEGER:
		snprintf(text, sizeof(text), "%" JSON_INTEGER_FORMAT, json_integer_value(v));
		return emit_text(e, text, YAML_PLAIN_SCALAR_STYLE);
	case JSON_REAL:
		real_text(json_real_value(v), text, sizeof(text));
		return emit_text(e, text, YAML_PLAIN_SCALAR_STYLE);
	case JSON_ARRAY: {
		size_t i;
		json_t *item;
		bool f = flow || json_array_size(v) == 0;
		if (!yaml_sequence_start_event_initialize(&ev, NULL, NULL, 1,
			    f ? YAML_FLOW_SEQUENCE_STYLE : YAML_BLOCK_SEQUENCE_STYLE) ||
			!yaml_emitter_emit(e, &ev))
			return false;
		json_array_foreach(v, i, item)
		{
			if (!emit(e, item, flow))
				return false;
		}
		return yaml_sequence_end_event_initialize(&ev) && yaml_emitter_emit(e, &ev);
	}
	case JSON_OBJECT: {
		size_t n = json_object_size(v), k = 0;
		const char **keys = calloc(n + 1, sizeof(*keys));
		const char *key;
		json_t *item;
		if (keys == NULL)
			return false;
		json_object_foreach((json_t *)v, key, item) keys[k++] = key;
		qsort(keys, n, sizeof(*keys), str_order);
		bool f = flow || n == 0;
		bool ok = yaml_mapping_start_event_initialize(&ev, NULL, NULL, 1,
				  f ? YAML_FLOW_MAPPING_STYLE : YAML_BLOCK_MAPPING_STYLE) &&
			  yaml_emitter_emit(e, &ev);
		for (k = 0; ok && k < n; k++)
			ok = emit_text(e, keys[k], style_of(keys[k])) &&
			     emit(e, json_object_get(v, keys[k]), flow);
		free(keys);
		return ok && yaml_mapping_end_event_initialize(&ev) && yaml_emitter_emit(e, &ev);
	}
	}
	return false;
}

static int write_out(void *data, unsigned char *bytes, size_t size)
{
	struct buf *b = data;
	buf_add(b, bytes, size);
	return !b->failed;
}

static bool write_document(const json_t *v, struct buf *out, bool flow, int width)
{
	yaml_emitter_t e;
	yaml_event_t ev;
	if (!yaml_emitter_initialize(&e))
		return false;
	yaml_emitter_set_output(&e, write_out, out);
	yaml_emitter_set_unicode(&e, 1);
	yaml_emitter_set_width(&e, width);
	yaml_emitter_set_indent(&e, 2);
	bool ok = yaml_stream_start_event_initialize(&ev, YAML_UTF8_ENCODING) &&
		  yaml_emitter_emit(&e, &ev) &&
		  yaml_document_start_event_initialize(&ev, NULL, NULL, NULL, 1) &&
		  yaml_emitter_emit(&e, &ev) && emit(&e, v, flow) &&
		  yaml_document_end_event_initialize(&ev, 1) && yaml_emitter_emit(&e, &ev) &&
		  yaml_stream_end_event_initialize(&ev) && yaml_emitter_emit(&e, &ev);
	yaml_emitter_flush(&e);
	yaml_emitter_delete(&e);
	return ok && !out->failed;
}

bool yaml_write(const json_t *v, struct buf *out)
{
	return write_document(v, out, false, 200);
}

bool yaml_write_wide(const json_t *v, int width, struct buf *out)
{
	return write_document(v, out, false, width);
}

bool yaml_write_flow(const json_t *v, struct buf *out)
{
	if (!write_document(v, out, true, 100000))
		return false;
	while (out->len > 0 && out->data[out->len - 1] == '\n')
		out->data[--out->len] = '\0';
	return true;
}
