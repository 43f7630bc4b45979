/* Between the files of this room. Worker process. */
#pragma once
#include "worker/requests/requests.h"

void requests_answer(struct requests *rq, uint64_t id, unsigned status, enum api_content content,
	const char *body);
/* Status 200 with the document, or 503 if doc is NULL or memory is lacking. */
void requests_answer_json(struct requests *rq, uint64_t id, const json_t *doc);
/* A refusal or a failure that clients tell from others by its code. */
void requests_refuse(
	struct requests *rq, uint64_t id, unsigned status, enum reply_code code, const char *text);
void requests_dispatch(
	struct requests *rq, uint64_t id, const struct msg_api_req *q, const json_t *body);
/* gate.c: refuses the request, or passes it to requests_dispatch. */
void requests_admit(struct requests *rq, uint64_t id, const struct msg_api_req *q, json_t *body);
/* Responds with what lock_take has reported, if that was no success. */
void requests_refuse_lock(struct requests *rq, uint64_t id, unsigned status, const char *why);
/* Makes the result of a DCS_READ the snapshot. False: the read has failed. */
bool requests_take_read(struct requests *rq, const struct dcs_event *e);
/* handover_request.c. NULL: too many wait, which was answered. */
struct waiter *requests_wait(struct requests *rq, uint64_t id, enum api_kind kind);
uint64_t requests_release(struct waiter *x); /* it waits no longer: its id, for the answer */
void requests_limit(struct waiter *x, int64_t after_ms); /* since it came */
void requests_arm(struct requests *rq);			 /* the next waiter whose time is up */
void requests_handover(struct requests *rq, uint64_t id, enum api_kind kind, const json_t *body);
void requests_handover_delete(struct requests *rq, uint64_t id);
/* reinit_check.c: passes the request on to the rules once a base backup is known to be possible. */
void requests_reinit_checked(struct requests *rq, uint64_t id, bool force, bool from_leader);
/* rolling.c */
void requests_rolling(struct requests *rq, uint64_t id, const json_t *body);
/* config_change.c */
void requests_change_config(
	struct requests *rq, uint64_t id, const struct msg_api_req *q, const json_t *body);
/* pg_upgrade_request.c */
void requests_pg_upgrade(struct requests *rq, uint64_t id, const json_t *body);
/* consumers.c: the slots and the WAL senders of this member that serve no member. */
json_t *requests_consumers(const struct requests *rq);

/* backup_request.c */
void requests_backup(struct requests *rq, uint64_t id, const json_t *body);
void requests_restore(struct requests *rq, uint64_t id, const json_t *body);
/* copy_request.c */
void requests_copy(struct requests *rq, uint64_t id, const json_t *body);
void requests_remove_copy(struct requests *rq, uint64_t id);
void requests_describe_copy(struct requests *rq, json_t *out);
/* restore_check.c */
void requests_watch_check(struct requests *rq, int64_t restore_id);
/* facts_answer.c */
void requests_ask_facts(struct requests *rq, uint64_t id);
void requests_on_status(
	struct status_query *q, enum pgc_failure f, const struct pg_status *s, void *arg);
/* local_socket.c: the local socket alone */
void local_status(struct requests *rq, uint64_t id);
void local_upgrade(struct requests *rq, uint64_t id);
