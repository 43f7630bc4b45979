/* pgregentctl connect: the connection strings that the members report. Part of pgregentctl. */
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/explain/gather.h"
#include "ctl/explain/text.h"

#define INDENT 4

/* The leader's, because a member that is cut off may know fewer members. */
static const json_t *connection_of(const json_t *status)
{
	const json_t *found = NULL;
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(status, "members"), index, m)
	{
		if (json_array_size(json_path(m, "connection.strings")) > 0 &&
			(found == NULL ||
				str_eq(member_str(m, "name"), json_path_str(status, "leader"))))
			found = json_object_get(m, "connection");
	}
	if (found == NULL)
		fail("No member reports connection strings: that needs a running agent of pgregent "
		     "0.3.0 or later");
	return found;
}

static void print_line(const char *text)
{
	text_print(COLOUR_NONE, text);
	printf("\n");
}

static void print_entry(const json_t *entry)
{
	const char *string = json_path_str(entry, "string");
	text_print(COLOUR_BOLD, member_str(entry, "driver"));
	printf("%s\n%*s", json_is_true(json_object_get(entry, "tested")) ? "" : " (not tested)",
		INDENT, "");
	print_line(string != NULL ? string : "No string can follow a failover of this cluster.");
	text_paragraph(COLOUR_NONE, "", INDENT, member_str(entry, "note"));
	printf("\n");
}

static void print_driver(const json_t *strings, const char *driver, bool json)
{
	for (size_t i = 0; i < json_array_size(strings); i++) {
		const json_t *entry = json_array_get(strings, i);
		if (!str_eq(member_str(entry, "driver"), driver))
			continue;
		if (json_path_str(entry, "string") == NULL)
			fail("%s cannot follow a failover of this cluster. %s", driver,
				member_str(entry, "note"));
		if (json)
			text_print_json(entry, false);
		else
			print_line(json_path_str(entry, "string"));
		return;
	}
	fail("The members report no string for %s", driver);
}

void cmd_connect(struct ctl *c, const struct args *a)
{
	json_auto_t *status = gather_status(c, source_scope_of(c, a));
	const json_t *connection = connection_of(status);
	const json_t *strings = json_object_get(connection, "strings");
	bool json = str_eq(args_value(a, "format"), "json");
	if (args_value(a, "driver") != NULL) {
		print_driver(strings, args_value(a, "driver"), json);
		return;
	}
	if (json) {
		text_print_json(connection, false);
		return;
	}
	for (size_t i = 0; i < json_array_size(strings); i++)
		print_entry(json_array_get(strings, i));
	printf("Replace USER and the database postgres, and give the password separately.\n");
	if (json_path_str(connection, "ca_file") == NULL)
		return;
	printf("Each application needs a copy of ");
	print_line(json_path_str(connection, "ca_file"));
}
