/* Applies the table of operations to the cluster as pgregentctl has read it. */
#include "ctl/shared/operations.h"

#include "common/core/clock.h"
#include "common/status/intent.h"
#include "ctl/access/document.h"
#include "ctl/terminal/fail.h"

void view_operations(const struct view *v, struct operations *out)
{
	if (v->c != NULL) {
		operations_of(v->c, document_paused(v->config), clock_wall_us() / 1000, out);
		return;
	}
	operations_decode(json_object_get(v->doc, "operations"), out);
	/* An agent of an earlier release reports only these two. */
	if (document_paused(v->config))
		operations_add(out, PHASE_MAINTENANCE, "", NULL);
	if (json_object_get(v->doc, "scheduled_switchover") != NULL)
		operations_add(out, PHASE_SCHEDULED, "", NULL);
}

static const char *shown(const char *text, struct buf *out)
{
	buf_add_shown(out, text);
	return buf_str(out);
}

void operations_warn(const struct operations *ops, struct intent intent)
{
	static bool warned[PHASE_COUNT];
	struct ruling ruling;
	(void)fflush(stdout);
	for (unsigned i = 0; i < ops->count; i++) {
		AUTO(buf) text = BUF_INIT(4 * sizeof(ruling.text));
		if (operation_judge(&ops->list[i], intent, &ruling) != RULING_WARNED ||
			warned[ops->list[i].phase])
			continue;
		warned[ops->list[i].phase] = true;
		(void)fprintf(stderr, "Warning: %s\n", shown(ruling.text, &text));
	}
}

void operations_ask(const struct view *v, enum cluster_command command, const char *member)
{
	struct operations ops;
	struct ruling ruling;
	struct intent intent = { .command = command, .member = member };
	AUTO(buf) text = BUF_INIT(4 * sizeof(ruling.text));
	view_operations(v, &ops);
	if (!operations_allow(&ops, intent, &ruling))
		fail("The command is refused, and nothing was changed: %s%s%s",
			shown(ruling.text, &text), member != NULL ? "\nMember: " : "",
			member != NULL ? member : "");
	operations_warn(&ops, intent);
}
