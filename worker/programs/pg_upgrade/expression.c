/* See expression.h. A node counts as variable only where the planner is known to keep it so: it
 * also simplifies CASE WHEN true THEN 1 ELSE column END, and column + NULL. */
#include "worker/programs/pg_upgrade/expression.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"

#define DEPTH_MAX 1024

enum value { VALUE_UNKNOWN, VALUE_NOT_NULL, VALUE_VARIABLE };
enum shape { SHAPE_OTHER, SHAPE_COLUMN, SHAPE_CONSTANT, SHAPE_CALL, SHAPE_LIKE_FIRST, SHAPE_ARRAY };

static const struct {
	const char *name;
	enum shape shape;
} shapes[] = { { "VAR", SHAPE_COLUMN }, { "COERCETODOMAINVALUE", SHAPE_COLUMN },
	{ "CONST", SHAPE_CONSTANT }, { "FUNCEXPR", SHAPE_CALL }, { "OPEXPR", SHAPE_CALL },
	{ "DISTINCTEXPR", SHAPE_CALL }, { "NULLIFEXPR", SHAPE_CALL },
	{ "SCALARARRAYOPEXPR", SHAPE_CALL }, { "RELABELTYPE", SHAPE_LIKE_FIRST },
	{ "COERCEVIAIO", SHAPE_LIKE_FIRST }, { "ARRAYCOERCEEXPR", SHAPE_LIKE_FIRST },
	{ "COLLATEEXPR", SHAPE_LIKE_FIRST }, { "NAMEDARGEXPR", SHAPE_LIKE_FIRST },
	{ "COALESCEEXPR", SHAPE_LIKE_FIRST }, { "ARRAYEXPR", SHAPE_ARRAY } };

struct node {
	enum shape shape;
	struct expression_call call;
	enum value first;
	bool has_first, has_variable, has_unknown, not_null;
};

static enum shape shape_of(const char *name)
{
	size_t len = strcspn(name, " }");
	for (unsigned i = 0; i < ARRAY_LEN(shapes); i++) {
		if (strlen(shapes[i].name) == len && str_starts(name, shapes[i].name))
			return shapes[i].shape;
	}
	return SHAPE_OTHER;
}

static void read_field(struct node *n, const char *at)
{
	if (str_starts(at, ":funcid ") || str_starts(at, ":opfuncid "))
		n->call.function_oid = (uint32_t)strtoul(strchr(at, ' '), NULL, 10);
	else if (str_starts(at, ":opno "))
		n->call.operator_oid = (uint32_t)strtoul(strchr(at, ' '), NULL, 10);
	else if (str_starts(at, ":constisnull false"))
		n->not_null = true;
}

static enum value finish(struct node *n, expression_visit_fn visit, void *arg)
{
	switch (n->shape) {
	case SHAPE_COLUMN: return VALUE_VARIABLE;
	case SHAPE_CONSTANT: return n->not_null ? VALUE_NOT_NULL : VALUE_UNKNOWN;
	case SHAPE_LIKE_FIRST: return n->first == VALUE_VARIABLE ? VALUE_VARIABLE : VALUE_UNKNOWN;
	case SHAPE_ARRAY: return n->has_variable ? VALUE_VARIABLE : VALUE_UNKNOWN;
	case SHAPE_OTHER: return VALUE_UNKNOWN;
	case SHAPE_CALL: break;
	}
	n->call.constant = !n->has_variable;
	bool folds = visit(&n->call, arg);
	return n->has_variable && !n->has_unknown && !folds ? VALUE_VARIABLE : VALUE_UNKNOWN;
}

static void add_argument(struct node *n, enum value value)
{
	n->first = n->has_first ? n->first : value;
	n->has_first = true;
	n->has_variable |= value == VALUE_VARIABLE;
	n->has_unknown |= value == VALUE_UNKNOWN;
}

bool expression_calls(const char *tree, expression_visit_fn visit, void *arg)
{
	struct node stack[DEPTH_MAX] = { 0 };
	unsigned depth = 0;
	for (const char *at = tree; *at != '\0'; at++) {
		if (*at == '\\' && at[1] != '\0') {
			at++; /* A name has its braces and spaces escaped. */
		} else if (*at == '{') {
			if (++depth == DEPTH_MAX)
				return false;
			stack[depth] = (struct node){ .shape = shape_of(at + 1) };
		} else if (*at == '}') {
			if (depth-- == 0)
				return false;
			add_argument(&stack[depth], finish(&stack[depth + 1], visit, arg));
		} else if (*at == ':') {
			read_field(&stack[depth], at);
		}
	}
	return depth == 0;
}
