/* The rules that the nodes of a cluster of pgregent init need in pg_hba and pg_ident. The agent
 * adds those that the user's lists lack, and no others. Pure; the worker and pgregentctl use it. */
#pragma once
#include <jansson.h>

/* tree is a node's configuration. Both return a new array, which is empty in any other cluster.
 * lines is a result of hba_lines(). */
json_t *node_rules_missing(const json_t *tree, const json_t *lines);
json_t *node_rules_missing_ident(const json_t *tree, const json_t *lines);
/* Completes each list of the section, also with the rules for the poolers' connections. */
void node_rules_add(const json_t *tree, json_t *postgresql);
