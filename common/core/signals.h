/* Signals as events of a loop (loop.h). Not for the supervisor. */
#pragma once
#include "common/core/loop.h"

/* Blocks these signals and no others, and ignores SIGPIPE. The last of signos is 0. fn reads the
 * signals from a signalfd, which stays open until the process exits. */
MUST_USE enum err_code signals_listen(
	struct loop *l, const int *signos, loop_fd_fn fn, void *arg, struct err *err);
