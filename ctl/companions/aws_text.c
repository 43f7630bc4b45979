/* See aws.h: texts and times, without input or output. */
#include <string.h>

#include "common/core/str.h"
#include "ctl/companions/aws.h"

#define DELAY_MAX_MS 30000
#define VOLUMES_MAX  256

int64_t aws_retry_ms(struct aws_retry *r, int64_t now_ms, int64_t jitter_ms)
{
	int64_t wait_ms = r->delay_ms + jitter_ms;
	if (now_ms + wait_ms >= r->until_ms)
		return -1;
	r->delay_ms = r->delay_ms * 2 < DELAY_MAX_MS ? r->delay_ms * 2 : DELAY_MAX_MS;
	return wait_ms;
}

bool aws_is_word(const char *text)
{
	for (const char *p = text; *p != '\0'; p++)
		if (*p <= ' ' || *p > '~')
			return false;
	return text[0] != '\0';
}

/* The word inside the first <name> from xml on; where to go on, NULL: none. */
static const char *next_word(const char *xml, const char *name, char *out, size_t out_len)
{
	char open[64];
	if (!str_format(open, sizeof(open), "<%s>", name))
		return NULL;
	const char *p = strstr(xml, open);
	if (p == NULL)
		return NULL;
	p += strlen(open);
	size_t n = strcspn(p, "<");
	return str_copy_n(out, out_len, p, n) && aws_is_word(out) ? p + n : NULL;
}

bool aws_xml_word(const char *xml, const char *name, char *out, size_t out_len)
{
	return next_word(xml, name, out, out_len) != NULL;
}

int aws_add_volumes(struct buf *form, const char *xml)
{
	char ids[VOLUMES_MAX][32];
	int count = 0;
	if (strstr(xml, "<DescribeVolumesResponse") == NULL)
		return -1;
	/* Each volume is named twice, the second time where it is attached. */
	while (count < VOLUMES_MAX &&
		(xml = next_word(xml, "volumeId", ids[count], sizeof(ids[0]))) != NULL) {
		int i = 0;
		while (strcmp(ids[i], ids[count]) != 0)
			i++;
		if (i < count)
			continue;
		count++;
		buf_addf(form, "&ResourceId.%d=", count);
		buf_add_percent_encoded(form, ids[i], "");
	}
	return count;
}

static size_t trimmed(const char **at, size_t len)
{
	while (len > 0 && strchr(" \t\r", **at) != NULL) {
		(*at)++;
		len--;
	}
	while (len > 0 && strchr(" \t\r", (*at)[len - 1]) != NULL)
		len--;
	return len;
}

static bool same(const char *at, size_t len, const char *word)
{
	return strlen(word) == len && strncmp(at, word, len) == 0;
}

bool aws_ini_value(
	const char *text, const char *section, const char *name, char *out, size_t out_len)
{
	bool inside = false;
	while (*text != '\0') {
		const char *line = text;
		size_t len = strcspn(text, "\n");
		text += len + (text[len] == '\n');
		len = trimmed(&line, len);
		if (len > 1 && line[0] == '[' && line[len - 1] == ']') {
			inside = same(line + 1, len - 2, section);
			continue;
		}
		const char *equals = inside ? memchr(line, '=', len) : NULL;
		if (equals == NULL)
			continue;
		const char *value = equals + 1;
		size_t value_len = trimmed(&value, (size_t)(line + len - value));
		size_t name_len = trimmed(&line, (size_t)(equals - line));
		if (same(line, name_len, name))
			return str_copy_n(out, out_len, value, value_len);
	}
	return false;
}
