/* The path below which a cluster keeps its keys. It is apart from the table of backends in dcs.c,
 * so that a backend can call it without linking all other backends. */
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/dcs.h"

enum err_code dcs_prefix(const struct dcs_config *cfg, char *out, size_t out_len, struct err *err)
{
	char raw[3 * LIMIT_NAME];
	bool fits = cfg->citus_group >= 0
			    ? str_format(raw, sizeof(raw), "/%s/%s/%d/", cfg->namespace_,
				      cfg->scope, cfg->citus_group)
			    : str_format(raw, sizeof(raw), "/%s/%s/", cfg->namespace_, cfg->scope);
	size_t n = 0;
	if (!fits || strlen(raw) >= out_len)
		return err_set(err, ERR_LIMIT, 0, "namespace and scope are too long: %s %s",
			cfg->namespace_, cfg->scope);
	/* Runs of slashes collapse. */
	for (const char *p = raw; *p != '\0'; p++) {
		if (*p != '/' || n == 0 || out[n - 1] != '/')
			out[n++] = *p;
	}
	out[n] = '\0';
	return ERR_OK;
}
