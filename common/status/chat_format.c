/* See chat_format.h. */
#include "common/status/chat_format.h"

#include <fnmatch.h>
#include <string.h>

#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"

#define DISCORD_BYTES 2000 /* its limit counts characters */
#define CUT_END	      "...\n```"

/* Only the fields that Discord reads are added, so another receiver with such a path still works.
 */
static json_t *for_discord(const json_t *notification, const char *text)
{
	size_t len = strlen(text);
	bool cut = len > DISCORD_BYTES;
	json_t *body = json_deep_copy(notification);
	len = cut ? utf8_fit(text, len, DISCORD_BYTES - strlen(CUT_END)) : len;
	json_object_set_new(
		body, "content", json_sprintf("%.*s%s", (int)len, text, cut ? CUT_END : ""));
	json_object_set_new(body, "allowed_mentions", json_pack("{s:[]}", "parse"));
	return body;
}

/* Google Chat refuses every field that it does not know. */
static json_t *for_google_chat(const json_t *notification, const char *text)
{
	(void)notification;
	return json_pack("{s:s}", "text", text);
}

/* Teams reads Markdown in a TextBlock, but not in a TextRun. */
static json_t *card_line(const char *text, size_t len, bool title)
{
	AUTO(buf) line = BUF_INIT(len + 1);
	for (size_t i = 0; i < len; i++)
		buf_add(&line, text + i, text[i] != '`');
	return json_pack("{s:s,s:s,s:[{s:s,s:s,s:s}]}", "type", "RichTextBlock", "spacing", "Small",
		"inlines", "type", "TextRun", "text", buf_str(&line), title ? "weight" : "fontType",
		title ? "Bolder" : "Monospace");
}

/* A workflow of Teams accepts any body, and fails afterwards unless it has an adaptive card. */
static json_t *for_teams(const json_t *notification, const char *text)
{
	json_t *body = json_deep_copy(notification), *lines = json_array();
	for (const char *line = text; *line != '\0';) {
		size_t len = strcspn(line, "\n");
		if (strspn(line, "`") < len)
			json_array_append_new(lines, card_line(line, len, line == text));
		line += len + (line[len] == '\n');
	}
	json_object_set_new(body, "type", json_string("message"));
	json_object_set_new(body, "attachments",
		json_pack("[{s:s,s:n,s:{s:s,s:s,s:s,s:{s:s},s:o}}]", "contentType",
			"application/vnd.microsoft.card.adaptive", "contentUrl", "content",
			"$schema", "http://adaptivecards.io/schemas/adaptive-card.json", "type",
			"AdaptiveCard", "version", "1.2", "msteams", "width", "Full", "body",
			lines));
	return body;
}

json_t *chat_format(const char *url, const json_t *notification)
{
	static const struct {
		const char *pattern;
		json_t *(*format)(const json_t *notification, const char *text);
	} services[] = {
		{ "*/api*/webhooks/[0-9]*/*/slack", NULL },
		{ "*/api*/webhooks/[0-9]*/*", for_discord },
		{ "*/v1/spaces/*/messages", for_google_chat },
		{ "*/workflows/*/triggers/*/paths/invoke*", for_teams },
		{ "*/webhookb2/*", for_teams },
	};
	AUTO_FREE char *place = strndup(url, strcspn(url, "?#"));
	for (unsigned i = 0; place != NULL && i < ARRAY_LEN(services); i++) {
		if (fnmatch(services[i].pattern, place, 0) != 0)
			continue;
		if (services[i].format == NULL)
			break;
		return services[i].format(notification, json_path_or_empty(notification, "text"));
	}
	return json_deep_copy(notification);
}
