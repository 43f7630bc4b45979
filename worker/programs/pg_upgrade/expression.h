/* Reads the text of a pg_node_tree, to tell which calls the planner could replace by their result.
 * PostgreSQL cannot be asked, because it would run them. Part of pgregent-pgupgrade. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

struct expression_call {
	uint32_t function_oid, operator_oid; /* the latter is 0 for a plain call */
	bool constant;			     /* all its arguments may simplify to constants */
};

/* Returns whether the call may become a constant whatever its arguments are: the planner inlines a
 * body, and makes a strict function NULL if one of its defaults is. */
typedef bool (*expression_visit_fn)(const struct expression_call *call, void *arg);

/* Visits each call, the inner ones first. Returns false if the tree is malformed or too deep. */
bool expression_calls(const char *tree, expression_visit_fn visit, void *arg);
