/* The one loop in which pgregentctl follows a restore or a major upgrade. */
#include "ctl/shared/follow.h"

#include "common/core/clock.h"
#include "common/status/catalogue.h"
#include "ctl/access/groups.h"
#include "ctl/access/source.h"
#include "ctl/shared/backup.h"
#include "ctl/shared/bar.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/interrupt.h"
#include "ctl/terminal/prompt.h"
#include "ctl/terminal/text.h"

#define PATIENCE_MS 120000 /* without any change, while no member reports work */
#define POLL_MIN_MS 100
#define POLL_MAX_MS 10000

static const json_t *members(const struct follower *f)
{
	return json_object_get(f->v->doc, "members");
}

json_t *follow_post(struct follower *f, const json_t *member, const json_t *body, int64_t wait_ms)
{
	return backup_post(f->c, member, f->route, body, wait_ms, &f->why);
}

json_t *follow_show_on(struct follower *f, const json_t *member)
{
	json_auto_t *body = json_pack("{s:s}", "action", "show");
	return member != NULL ? follow_post(f, member, body, BACKUP_SHOW_MS) : NULL;
}

bool follow_read(struct follower *f)
{
	size_t count = json_array_size(members(f));
	for (size_t tries = 0; tries < count; tries++, f->asked = (f->asked + 1) % count) {
		json_t *doc = follow_show_on(f, json_array_get(members(f), f->asked));
		if (doc == NULL)
			continue;
		json_decref(f->state);
		f->state = doc;
		f->decode(doc, f->arg);
		return true;
	}
	return false;
}

void follow_open(struct follower *f, struct ctl *c, const struct args *a, const char *command,
	struct view *v)
{
	f->c = c;
	f->a = a;
	f->v = v;
	f->why = (struct buf)BUF_INIT(4 * ENTRY_TEXT_BYTES);
	source_read(c, source_scope_of(c, a), v);
	groups_refuse(v, command);
	if (!follow_read(f))
		fail("No member of cluster %s responds to POST %s: they are down, or run Patroni or an older pgregent",
			v->scope, f->route);
}

void follow_print_state(struct follower *f)
{
	if (args_want_json(f->a))
		text_print_json(f->state, false);
	else
		f->show(f->arg);
}

void follow_close(struct follower *f)
{
	json_decref(f->state);
	buf_done(&f->why);
}

json_t *follow_request(struct follower *f, const json_t *member, const json_t *body)
{
	if (member == NULL)
		member = json_array_get(members(f), f->asked);
	json_t *doc = follow_post(f, member, body, FOLLOW_REQUEST_MS);
	if (doc == NULL)
		fail("%s: %s", member_str(member, "name"), buf_str(&f->why));
	return doc;
}

bool follow_agrees(const struct follower *f, const char *question)
{
	(void)fflush(stdout);
	return args_has(f->a, "force") || prompt_confirm(question);
}

bool follow_until(
	struct follower *f, enum follow_step (*judge)(void *goal, int64_t unchanged_ms), void *goal)
{
	int64_t changed_ms = clock_boot_ms(), alive_ms = changed_ms;
	enum follow_step step = FOLLOW_WAITS;
	for (size_t i = 0; i < json_array_size(members(f)); i++)
		bar_watch(f->c, json_array_get(members(f), i));
	while (!interrupt_pending()) {
		(void)fflush(stdout);
		bool known = follow_read(f);
		bar_hide(true);
		step = known ? judge(goal, clock_boot_ms() - changed_ms) : FOLLOW_WAITS;
		int64_t now_ms = clock_boot_ms();
		if (step == FOLLOW_DONE)
			break;
		changed_ms = step == FOLLOW_CHANGED ? now_ms : changed_ms;
		alive_ms = step != FOLLOW_WAITS ? now_ms : alive_ms;
		if (now_ms - alive_ms >= PATIENCE_MS) {
			f->show(f->arg);
			fail("No progress for %d s. The members go on by themselves; `%s why` shows what they wait for",
				PATIENCE_MS / 1000, f->c->prog);
		}
		/* The member logs each request, so a long wait makes fewer of them. */
		int64_t pause_ms = POLL_MIN_MS + (now_ms - changed_ms) / 20;
		bar_hide(false);
		interrupt_sleep(f->c, pause_ms < POLL_MAX_MS ? pause_ms : POLL_MAX_MS);
	}
	bar_end();
	return step == FOLLOW_DONE;
}
