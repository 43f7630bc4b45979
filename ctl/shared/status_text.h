/* Prints the health, the conditions and the events of a status document. Part of pgregentctl. */
#pragma once
#include <jansson.h>

/* One condition of a status document: who has it, since when, and what to do. */
void text_print_condition(const json_t *status, const json_t *condition);
/* All conditions of the document; one that several members have is printed once. */
void text_print_causes(const json_t *status);
void text_print_health(const json_t *status);
/* One line of the timeline, and the width of its column of members. */
void events_print_one(const json_t *event, unsigned name_columns);
unsigned events_name_columns(const json_t *events);
