/* The section kubernetes.chart, with which the Helm chart tells a pod what else belongs to its
 * release. Each function takes the local configuration. No I/O. */
#pragma once
#include <stdbool.h>
#include <jansson.h>

bool chart_is_used(const json_t *tree);
/* Whether `next` is meant for the pod that will replace the one that runs with `tree`. The kubelet
 * also shows it to the old pod, which may lack a volume or a variable that it needs. */
bool chart_is_for_successor(const json_t *tree, const json_t *next);
