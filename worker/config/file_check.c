/* Checks the configuration file as the next start would read it. It must not change the
 * configuration in effect. Worker process. */
#include "common/ext/json.h"
#include "worker/config/config.h"

enum err_code config_check_file(const struct config *cf, bool *out_differs, struct err *err)
{
	static const char *const sections[] = { "postgresql", "pooler", "restapi" };
	struct local_config next;
	if (cf->local.from_env)
		return ERR_OK;
	enum err_code rc = local_read_again(&cf->local, &next, err);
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
