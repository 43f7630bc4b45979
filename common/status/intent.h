/* Connects the table of operations to JSON: which row a request or a change of the configuration
 * asks for, and the running operations as documents list them. Worker, API and pgregentctl. */
#pragma once
#include <jansson.h>

#include "common/core/ipc/api_contract.h"
#include "common/core/buf.h"
#include "common/model/operations.h"

/* False: the route has actions, and the body names none that has a row. */
bool intent_is_known(enum api_kind kind, const json_t *body, struct buf *out_why);
/* me: the member that got the request. The result borrows from body and me. */
struct intent intent_of_request(
	enum api_kind kind, const json_t *body, const char *me, const struct operations *ops);
/* change: a patch, or the whole new configuration. before may be NULL. */
enum cluster_command command_of_config(const json_t *before, const json_t *change);

json_t *operations_encode(const struct operations *ops);
/* Phases of a later release are left out. */
void operations_decode(const json_t *list, struct operations *out);
