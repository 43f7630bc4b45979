/* Keeps the values of rows out of pgregentctl report. An error of a session can hold any value,
 * also without quotes, so its text stays only if it is known to name nothing but objects. Part of
 * pgregentctl. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"

/* For a message of an agent or of pgregentctl, which may repeat an error of PostgreSQL. */
void rows_mask_message(const char *text, struct buf *out);
/* Masks the error of a subscription, if that object of a status or of the events has one. */
MUST_USE bool rows_mask_object(json_t *object);
/* For a log with lines of the agent, of PostgreSQL, or of both. journal: as journalctl prints it.
 */
void rows_mask_log(const char *log, bool journal, struct buf *out);
