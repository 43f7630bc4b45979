/* Helpers that end a step with an error, build paths, and format text for the step's response. */
#include <stdio.h>
#include <string.h>

#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/programs/step/step.h"

/* Limit for one string in a step's response. The supervisor keeps only 16 kB of a response. */
#define TEXT_MAX 1200

json_t *text_json(const char *text)
{
	char line[TEXT_MAX];
	size_t n = 0;
	utf8_copy(line, sizeof(line), text);
	for (const char *c = line; *c != '\0'; c++) {
		bool blank = (unsigned char)*c <= ' ';
		if (!blank || (n > 0 && line[n - 1] != ' '))
			line[n++] = blank ? ' ' : *c;
	}
	line[n > 0 && line[n - 1] == ' ' ? n - 1 : n] = '\0';
	json_t *valid = json_string(line);
	for (char *c = line; valid == NULL && *c != '\0'; c++)
		*c = (unsigned char)*c < 128 ? *c : '?';
	return valid != NULL ? valid : json_string(line);
}

void fail(const char *fmt, ...)
{
	char text[8 * TEXT_MAX];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	step_respond(STEP_OUTCOME_FAILED, text);
}

void fail_for_now(const char *fmt, ...)
{
	char text[TEXT_MAX];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	step_respond(STEP_OUTCOME_TRY_AGAIN, text);
}

struct path path_of(const char *fmt, ...)
{
	struct path path;
	va_list ap;
	va_start(ap, fmt);
	int n = vsnprintf(path.s, sizeof(path.s), fmt, ap);
	va_end(ap);
	if (n < 0 || n >= (int)sizeof(path.s))
		fail("a path is longer than %d bytes: %.200s", LIMIT_PATH - 1, path.s);
	return path;
}

json_t *request_value(const struct job *j, const char *key)
{
	return json_path(j->request, key);
}

const char *request_text(const struct job *j, const char *key)
{
	return json_path_or_empty(j->request, key);
}

int64_t request_number(const struct job *j, const char *key)
{
	return json_path_int(j->request, key);
}

bool request_flag(const struct job *j, const char *key)
{
	return json_is_true(request_value(j, key));
}

json_t *option_value(const struct job *j, const char *key)
{
	return json_path(request_value(j, STEP_REQUEST_OPTIONS), key);
}

const char *option_text(const struct job *j, const char *key)
{
	return json_path_or_empty(request_value(j, STEP_REQUEST_OPTIONS), key);
}

int64_t option_number(const struct job *j, const char *key)
{
	return json_integer_value(option_value(j, key));
}

bool option_flag(const struct job *j, const char *key)
{
	return json_is_true(option_value(j, key));
}

const char *output_cause(const struct buf *output)
{
	static const char *const levels[] = { "PANIC:", "ERROR:", "FATAL:", "error:" };
	for (unsigned i = 0; i < ARRAY_LEN(levels); i++) {
		const char *at = strstr(buf_str(output), levels[i]);
		if (at != NULL)
			return at;
	}
	return output_end(output);
}
