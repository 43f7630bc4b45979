/* Checks the configuration file as the next start would read it. It must not change the
 * configuration in effect. Worker process. */
#include "common/config/sections/chart.h"
#include "common/ext/json.h"
#include "worker/config/config.h"

enum err_code config_check_file(const struct config *cf, bool *out_differs, struct err *err)
{
	static const char *const sections[] = { "postgresql", "pooler", "restapi" };
	struct local_config next;
	if (cf->local.from_env)
		return ERR_OK;
	enum err_code rc = local_read_again(&cf->local, &next, err);
	/* That file may name what only the next pod has, so this pod cannot judge it. */
	if (rc == ERR_OK && chart_is_for_successor(cf->local.tree, next.tree)) {
		local_done(&next);
		return ERR_OK;
	}
	if (rc == ERR_OK) {
		local_fit(&next, NULL);
		rc = config_refused(&next, err);
	}
	const json_t *loaded = cf->local.written != NULL ? cf->local.written : cf->local.tree;
	for (unsigned i = 0; rc == ERR_OK && i < ARRAY_LEN(sections); i++) {
		const json_t *before = json_object_get(loaded, sections[i]);
		const json_t *now = json_object_get(next.written, sections[i]);
		*out_differs |= before != now && !json_equal(before, now);
	}
	local_done(&next);
	return rc;
}
