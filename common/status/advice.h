/* Chooses what the catalogue advises: its own texts, which are for a machine, or those of
 * advice_chart.def in a pod of the Helm chart. No I/O. */
#pragma once
#include "common/status/catalogue.h"

/* This holds for the whole process, which runs in such a pod or does not. */
void advice_set_for_chart(bool in_pod);
const char *advice_hint(const struct entry *e);
const char *advice_fix(enum entry_id id); /* id has a row in checks.def */
