/* The section `vip` of the local configuration. */
#pragma once
#include <jansson.h>

#include "common/core/err.h"
#include "common/model/vip_key.h"

struct vip_settings {
	char address[VIP_ADDRESS_BYTES]; /* in canonical form; "" = there is no section */
	char interface[16];		 /* "" = the one whose subnet contains the address */
	bool follows_pooler;
};

/* On an error *out is empty, and err names the setting. */
MUST_USE enum err_code vip_settings_read(
	const json_t *tree, struct vip_settings *out, struct err *err);
/* Whether "HOST[,HOST]:PORT" has the wildcard of the address's family. A server cannot bind an
 * address that its machine does not have yet. */
bool vip_reaches(const struct vip_settings *set, const char *listen);
