/* What restart and restart --rolling share. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"
#include "ctl/terminal/args.h"

/* Waits until members have had the time to find which changed settings need a restart. */
void restart_wait_settled(struct ctl *c, const struct args *a);
void restart_check_version(const char *text); /* ends the run for a bad --pg-version */
void restart_rolling(struct ctl *c, const struct args *a);
