/* Values of another type than the table's: made to fit where the meaning is plain, else named.
 * Worker, api and pgregentctl use it. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

#include "common/config/schema.h"
#include "common/core/buf.h"

enum fit {
	FIT_OK,	    /* can be used as it is */
	FIT_BETTER, /* *out_new says the same in the right type */
	FIT_BAD,    /* what is allowed stands in allowed; *out_new is used instead, NULL: nothing */
};
enum fit fit_value(
	const struct schema_row *row, const json_t *value, json_t **out_new, struct buf *allowed);
