/* Joins the conditions that several members have for one cause, for the text of pgregentctl status.
 * Pure. */
#pragma once
#include <jansson.h>

/* Returns the conditions of the same name, level and cure as one object each, in their order:
 * {hint, earliest: the oldest of them, lines: ["n0, n1: MESSAGE", ...]}. Where the
 * hints differ only in the member's name, MEMBER takes its place. */
json_t *causes_of(const json_t *conditions);
