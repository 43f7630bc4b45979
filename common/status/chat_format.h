/* The body of a notification for the chat services that do not show its field "text" as it is.
 * No I/O. */
#pragma once
#include <jansson.h>

/* Returns a new reference to what is posted to this URL. The path of the URL tells the service,
 * because their host names vary with the region, and a relay may stand in between. */
json_t *chat_format(const char *url, const json_t *notification);
