/* struct site_order and struct other_site as JSON, between the sites and in a member's report. */
#pragma once
#include <jansson.h>

#include "common/model/site.h"

json_t *site_order_encode(struct site_order order); /* NULL if it is not known */
struct site_order site_order_decode(const json_t *doc);
const char *site_role_word(enum site_role role); /* NULL for SITE_ROLE_UNKNOWN */
enum site_role site_role_of(const char *word);
/* The field other_site of a member's report; null without a second site. */
json_t *other_site_describe(const struct settings *set, const struct other_site *other);
