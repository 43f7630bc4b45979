/* Sends PATCH /config for pause, resume, stop, start and reinit --from-remote. Part of pgregentctl.
 */
#include "ctl/shared/config_patch.h"
#include "ctl/shared/refusal.h"
#include "ctl/terminal/fail.h"

#define PATCH_WAIT_MS 40000

void config_patch(struct ctl *c, const struct view *v, const json_t *body, struct answer *out)
{
	*out = (struct answer){ 0 };
	if (!c->store) {
		rest_call(c, NULL, "PATCH", "/config", body, PATCH_WAIT_MS, out);
		if (out->status == 0)
			fail("Can not find accessible cluster member");
		return;
	}
	const json_t *members = json_object_get(v->doc, "members");
	for (int leader = 1; leader >= 0; leader--) {
		size_t index;
		json_t *m;
		json_array_foreach(members, index, m)
		{
			if (member_str(m, "api_url")[0] == '\0' ||
				member_is_leader(m) != (leader == 1))
				continue;
			answer_done(out);
			rest_call(c, m, "PATCH", "/config", body, PATCH_WAIT_MS, out);
			(void)refusal_explain_access(member_str(m, "name"), out);
			if (out->status != 0)
				return;
		}
	}
	fail("Can not find accessible cluster member");
}
