/* See server_version.h. */
#include "common/status/server_version.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MAJOR_MIN 10
#define MAJOR_MAX 999
#define PER_MAJOR 10000

int32_t server_version_of_text(const char *text)
{
	char *end;
	if (!isdigit((unsigned char)text[0]))
		return 0;
	long major = strtol(text, &end, 10);
	long minor =
		end[0] == '.' && isdigit((unsigned char)end[1]) ? strtol(end + 1, NULL, 10) : 0;
	if (major < MAJOR_MIN || major > MAJOR_MAX || minor >= PER_MAJOR)
		return 0;
	return (int32_t)(major * PER_MAJOR + minor);
}

int32_t server_version_of_output(const char *output)
{
	const char *product_end = strstr(output, ") ");
	return product_end != NULL ? server_version_of_text(product_end + 2) : 0;
}

const char *server_version_text(int64_t version, char out[static SERVER_VERSION_BYTES])
{
	out[0] = '\0';
	if (version > 0 && version <= INT32_MAX)
		snprintf(out, SERVER_VERSION_BYTES, "%d.%d", (int)(version / PER_MAJOR),
			(int)(version % PER_MAJOR));
	return out;
}
