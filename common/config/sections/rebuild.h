/* Reads the keys of common/model/rebuild_order.h from the dynamic configuration. */
#pragma once
#include <jansson.h>

#include "common/model/settings.h"

void rebuild_settings(const json_t *doc, struct settings *s);
