/* One line on standard error that shows what members are doing while a command waits for them. It
 * is drawn from the event loop, and only if standard error is a terminal. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

/* Adds a member, which is borrowed until bar_end. Of several busy members the first is shown. NULL
 * is ignored. */
void bar_watch(struct ctl *c, const json_t *member);
/* While it is hidden, the caller may print. */
void bar_hide(bool hidden);
/* Erases the line and forgets the members. Call it before printing anything. */
void bar_end(void);
