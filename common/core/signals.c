/* Signals as events of a loop. See signals.h. */
#include "common/core/signals.h"

#include <errno.h>
#include <signal.h>
#include <sys/signalfd.h>

enum err_code signals_listen(
	struct loop *l, const int *signos, loop_fd_fn fn, void *arg, struct err *err)
{
	sigset_t set;
	sigemptyset(&set);
	for (; *signos != 0; signos++)
		sigaddset(&set, *signos);
	if (sigprocmask(SIG_SETMASK, &set, NULL) < 0)
		return err_set(err, ERR_SYS, errno, "sigprocmask");
	signal(SIGPIPE, SIG_IGN);
	int fd = signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
	if (fd < 0)
		return err_set(err, ERR_SYS, errno, "signalfd");
	return loop_fd_set(l, fd, POLLIN, fn, arg, err);
}
