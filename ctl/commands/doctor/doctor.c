/* pgregentctl doctor: runs all checks, and prints what they found. Part of pgregentctl. */
#include "ctl/commands/doctor/doctor.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "ctl/access/gather.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"

#define INDENT	   10
#define LINE_BYTES (64 * 1024)

static void check_nodes(struct doctor *d)
{
	static const char check[] = "files, certificates and memory";
	const json_t *members = json_object_get(d->status, "members");
	doctor_find_node(d);
	if (d->node != NULL) {
		doctor_check_files(d);
		doctor_check_memory(d);
		doctor_check_address(d);
	} else if (json_array_size(members) == 0) {
		checks_skipped(d->doc, NULL, check, "no member's configuration was found here");
	}
	for (size_t i = 0; i < json_array_size(members); i++) {
		const char *name = member_str(json_array_get(members, i), "name");
		if (!str_eq(name, d->node))
			checks_skipped(d->doc, name, check,
				"pgregentctl doctor checks them only on the node where it runs");
	}
}

void doctor_run(struct doctor *d, struct ctl *c, const char *scope)
{
	AUTO(buf) error = BUF_INIT(GATHER_ERROR_BYTES);
	*d = (struct doctor){
		.c = c, .scope = scope, .doc = checks_document_new(), .responses = json_object()
	};
	if (d->doc == NULL || d->responses == NULL)
		fail("out of memory");
	json_object_set_new(d->doc, "round_trips_us", json_object());
	d->status = gather_try_status(c, scope, &error);
	if (d->status != NULL) {
		d->scope = json_path_str(d->status, "scope");
		doctor_ask_members(d);
		doctor_check_cluster(d);
		checks_add_conditions(d->doc, json_object_get(d->status, "conditions"));
	} else {
		for (size_t i = 0; i < error.len; i++) {
			if (error.data[i] == '\n')
				error.data[i] = ' ';
		}
		checks_found(d->doc, FINDING_CLUSTER_UNREACHABLE, NULL, "%s", buf_str(&error));
		checks_skipped(d->doc, NULL, "connections, settings, versions and clocks",
			"neither the DCS nor an agent responds");
	}
	check_nodes(d);
	checks_finish(d->doc);
	json_object_update_new(d->doc, json_pack("{s:s?,s:s?,s:o}", "scope", d->scope, "node",
					       d->node, "time", status_time(clock_wall_us())));
}

void doctor_done(struct doctor *d)
{
	json_decref(d->status);
	json_decref(d->doc);
	json_decref(d->responses);
	json_decref(d->tree);
}

/* ---- output ---- */

static bool same_in(const json_t *a, const json_t *b, const char *first, const char *second)
{
	return str_eq(member_str(a, first), member_str(b, first)) &&
	       str_eq(member_str(a, second), member_str(b, second));
}

/* Rows that differ only in their member are printed once, with all the members. Appends
 * "n0, n1: ". False: an earlier row has covered this one. */
static bool add_members(
	const json_t *rows, size_t at, const char *first, const char *second, struct buf *out)
{
	for (size_t i = 0; i < json_array_size(rows); i++) {
		const json_t *row = json_array_get(rows, i);
		if (!same_in(row, json_array_get(rows, at), first, second))
			continue;
		if (i < at)
			return false;
		buf_addf(out, "%s%s", out->len > 0 ? ", " : "", member_str(row, "member"));
	}
	buf_adds(out, out->len > 0 ? ": " : "");
	return true;
}

static enum entry_level level_of(const json_t *finding)
{
	return entry_level_of_word(member_str(finding, "severity"));
}

/* Each fault once. New reference. */
static json_t *without_repeats(const json_t *findings)
{
	json_t *out = json_array();
	for (size_t i = 0; i < json_array_size(findings); i++) {
		if (!json_is_true(json_object_get(json_array_get(findings, i), "repeats")))
			json_array_append(out, json_array_get(findings, i));
	}
	return out;
}

static void print_findings(const json_t *findings)
{
	static const char *const labels[] = {
		[LEVEL_INFO] = "INFO", [LEVEL_WARNING] = "WARNING", [LEVEL_CRITICAL] = "CRITICAL"
	};
	for (size_t i = 0; i < json_array_size(findings); i++) {
		const json_t *f = json_array_get(findings, i);
		AUTO(buf) line = BUF_INIT(LINE_BYTES);
		if (!add_members(findings, i, "condition", "what", &line))
			continue;
		buf_addf(&line, "%s [%s]", member_str(f, "what"), member_str(f, "condition"));
		text_paragraph(text_colour_of_level(member_str(f, "severity")), labels[level_of(f)],
			INDENT, buf_str(&line));
		text_paragraph(COLOUR_NONE, "  Why:", INDENT, member_str(f, "why"));
		text_paragraph(COLOUR_BOLD, "  Fix:", INDENT, member_str(f, "fix"));
		printf("\n");
	}
}

static void print_not_checked(const json_t *rows)
{
	if (json_array_size(rows) == 0)
		return;
	text_print(COLOUR_BOLD, "Not checked:");
	printf("\n");
	for (size_t i = 0; i < json_array_size(rows); i++) {
		const json_t *row = json_array_get(rows, i);
		AUTO(buf) line = BUF_INIT(LINE_BYTES);
		if (!add_members(rows, i, "check", "reason", &line))
			continue;
		buf_addf(&line, "%s (%s)", member_str(row, "check"), member_str(row, "reason"));
		text_paragraph(COLOUR_NONE, "", 2, buf_str(&line));
	}
	printf("\n");
}

static void print_round_trips(json_t *by_member)
{
	const char *from, *to;
	json_t *row, *time_us;
	if (json_object_size(by_member) == 0)
		return;
	text_print(COLOUR_BOLD, "Round trips:");
	printf("\n");
	json_object_foreach(by_member, from, row)
	{
		AUTO(buf) line = BUF_INIT(LINE_BYTES);
		const char *separator = ":";
		buf_adds(&line, from);
		json_object_foreach(row, to, time_us)
		{
			double ms = json_number_value(time_us) / 1000;
			buf_addf(&line, "%s %.*f ms to %s", separator, ms < 10 ? 2 : 0, ms, to);
			separator = ",";
		}
		text_paragraph(COLOUR_NONE, "", 2, buf_str(&line));
	}
	printf("\n");
}

static void print_summary(const struct doctor *d, const unsigned counts[static 3])
{
	AUTO(buf) line = BUF_INIT(LINE_BYTES);
	buf_addf(&line, "Cluster %s: %u critical, %u warning%s, %u info.",
		d->scope != NULL ? d->scope : "of this node", counts[LEVEL_CRITICAL],
		counts[LEVEL_WARNING], counts[LEVEL_WARNING] == 1 ? "" : "s", counts[LEVEL_INFO]);
	if (d->node != NULL)
		buf_addf(&line, " Files were checked on this node (%s) only.", d->node);
	text_paragraph(COLOUR_NONE, "", 0, buf_str(&line));
}

void cmd_doctor(struct ctl *c, const struct args *a)
{
	AUTO(doctor) d = { .c = c };
	unsigned counts[LEVEL_CRITICAL + 1] = { 0 };
	doctor_run(&d, c, source_scope_of(c, a));
	json_auto_t *findings = without_repeats(json_object_get(d.doc, "findings"));
	for (size_t i = 0; i < json_array_size(findings); i++)
		counts[level_of(json_array_get(findings, i))]++;
	c->status = counts[LEVEL_CRITICAL] + counts[LEVEL_WARNING] > 0;
	if (str_eq(args_value(a, "format"), "json")) {
		text_print_json(d.doc, false);
		return;
	}
	print_findings(findings);
	print_round_trips(json_object_get(d.doc, "round_trips_us"));
	print_not_checked(json_object_get(d.doc, "not_checked"));
	print_summary(&d, counts);
}
