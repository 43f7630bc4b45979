/* Ctrl-C for a command that has something to clean up. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

/* From here on SIGINT, SIGTERM and SIGHUP only set a flag. A second one ends the program. */
void interrupt_catch(void);
bool interrupt_pending(void);
void interrupt_clear(void);
/* Runs the event loop for that long, or until a signal has set the flag. */
void interrupt_sleep(struct ctl *c, int64_t ms);
