/* The reports that the nodes of two linked sites exchange at their join ports. Each node asks each
 * node of the other site; request and response both carry the sender's report, and both ends are
 * known by their keys. Neither DCS is needed. pgregent-store process and its children.
 *
 * OTHER_SITE_FILE collects what was heard, for the worker (common/model/site_files.h).
 *
 * "other" and "own" are also kept in the registry, as site_order. So every node knows of a
 * promotion that one has heard of, also after a reboot or the recovery of the DCS. */
#pragma once
#include "worker/programs/etcd/managed/registry.h"

/* site_reports.c. The first two do no I/O. */
/* Drops the reports of nodes that are no longer accepted, and derives the other fields. */
void site_reports_sum_up(json_t *heard, const json_t *registry);
/* Replaces doc[key] if `order` ranks higher. */
void site_order_raise(json_t *doc, const char *key, const json_t *order);
/* The content of OTHER_SITE_FILE, summed up; never NULL. */
json_t *site_reports_read(const struct node *n, const json_t *registry);
/* Adds these fields to OTHER_SITE_FILE. Takes `fields`. */
void site_reports_add(const struct node *n, const json_t *registry, json_t *fields);
/* Sets one of the times to now, or to 0. */
void site_reports_mark(const struct node *n, const json_t *registry, const char *field, bool now);
void site_reports_add_node(
	const struct node *n, const json_t *registry, const char *key, const json_t *report);
/* OWN_SITE_FILE, or NULL. */
json_t *site_own_file(const struct node *n);
json_t *site_own_report(const struct node *n, const json_t *registry);
/* A report of the other site at the join port. */
json_t *site_report_receive(
	const struct node *n, const json_t *request, const char *peer_key, struct err *err);

/* site_watcher.c: keeps the child process running that asks the other site. */
void site_watcher_step(struct node *n);
