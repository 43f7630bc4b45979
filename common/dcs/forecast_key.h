/* The field "forecast" of a member key. */
#pragma once
#include <jansson.h>

#include "common/model/forecast.h"

json_t *forecast_encode(const struct forecast *f); /* a new reference; NULL = no memory */
void forecast_decode(const json_t *value, struct forecast *out); /* value may be anything */
