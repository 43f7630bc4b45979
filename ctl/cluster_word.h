/* Makes the cluster's name optional in front of member names. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"
#include "ctl/terminal/args.h"

/* Afterwards a->words[0] is the cluster. A word that names both a cluster and a member is the
 * cluster. trailing: how many words at the end are neither. */
void cluster_word_complete(struct ctl *c, struct args *a, unsigned trailing);
