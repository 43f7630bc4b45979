#include "worker/ha/base/app_name.h"

#include <stddef.h>
#include <stdio.h>

bool app_name(const char *member, int32_t server_version, char out[static APP_NAME_MAX])
{
	const unsigned char *p = (const unsigned char *)member;
	size_t n = 0;
	for (size_t i = 0; p[i] != '\0' && i < 63; i++) {
		bool plain = p[i] >= 32 && p[i] <= 126;
		size_t len = plain || server_version < 160000 ? 1 : 4;
		if (n + len >= APP_NAME_MAX)
			return false;
		if (len == 4)
			snprintf(out + n, 5, "\\x%02x", p[i]);
		else
			out[n] = plain ? (char)p[i] : '?';
		n += len;
	}
	out[n] = '\0';
	return true;
}
