/* GET /metrics: the text that Prometheus scrapes. Pure. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

#include "common/core/buf.h"
#include "common/core/ipc/shm_layout.h"

enum metrics_process {
	METRICS_WORKER,
	METRICS_FILES,
	METRICS_API,
	METRICS_DEADMAN,
	METRICS_STORE,
	METRICS_PROCESSES,
};

struct metrics_input {
	const json_t *status; /* D */
	const char *patroni_version, *scope, *name;
	int state; /* enum pg_state; -1 when D says unknown */
	bool failsafe_enabled, failsafe_member;
	const json_t *tags; /* effective tags, may be NULL */
	/* What Patroni does not have. */
	int64_t lag_bytes;		   /* -1 = none to tell */
	const json_t *pooler, *etcd_nodes; /* as in the member's report, may be NULL */
	const json_t *wal_space;     /* the worker's figures of disk space and slots, may be NULL */
	const json_t *backup;	     /* of the leader, with the section backup; else NULL */
	const json_t *subscriptions; /* as in the member's report, may be NULL */
	const json_t *conditions;    /* as the worker stores them, may be NULL */
	const json_t *health;	     /* the worker's assessment of the cluster, may be NULL */
	const json_t *history;	     /* the rows of /history, may be NULL */
	int64_t lease_left_ms, ttl_ms, fences;
	int64_t restarts[METRICS_PROCESSES];
	int64_t renewals[SHM_RENEWAL_CLASSES], renewals_ms, renewals_late;
};

/* Appends label="value", escaped for the text format. Write every label with it. */
void metrics_label(struct buf *out, const char *label, const char *value);
void metrics_write(const struct metrics_input *in, struct buf *out);
