/* See chart.h. */
#include "common/config/sections/chart.h"

#include "common/core/str.h"
#include "common/ext/json.h"

bool chart_is_used(const json_t *tree)
{
	return json_is_object(json_path(tree, "kubernetes.chart"));
}

bool chart_is_for_successor(const json_t *tree, const json_t *next)
{
	static const char path[] = "kubernetes.chart.pod_settings";
	return chart_is_used(tree) && !str_eq(json_path_str(tree, path), json_path_str(next, path));
}
