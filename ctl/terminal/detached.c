/* See detached.h. */
#include "ctl/terminal/detached.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

#include "common/core/child.h"
#include "common/core/file.h"
#include "common/core/signals.h"
#include "ctl/terminal/fail.h"

#define CHUNK_BYTES	 4096
#define INHERITED_FD_MAX 1024
/* A process that the program has left behind could write for ever. */
#define LAST_CHUNKS_MAX 256

struct relay {
	struct loop loop;
	struct child child;
	int terminal;	   /* the caller's; -1 = there is none */
	int master, slave; /* the program's */
	bool has_keyboard;
	struct buf typed; /* what the program's terminal has not taken yet */
	struct termios saved;
};

static void watch(struct relay *r);

static void copy_size(const struct relay *r)
{
	struct winsize size;
	if (r->master >= 0 && ioctl(r->terminal, TIOCGWINSZ, &size) == 0)
		(void)ioctl(r->master, TIOCSWINSZ, &size);
}

static void open_terminal(struct relay *r)
{
	char name[64];
	r->master = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC | O_NONBLOCK);
	if (r->master < 0 || grantpt(r->master) < 0 || unlockpt(r->master) < 0 ||
		ptsname_r(r->master, name, sizeof(name)) != 0 ||
		(r->slave = open(name, O_RDWR | O_NOCTTY | O_CLOEXEC)) < 0 ||
		tcgetattr(r->terminal, &r->saved) < 0)
		fail("Could not open a pseudo-terminal: %m");
	/* The caller's terminal translates the line ends. */
	struct termios inner = r->saved;
	inner.c_oflag &= ~(tcflag_t)OPOST;
	(void)tcsetattr(r->slave, TCSANOW, &inner);
	copy_size(r);
	r->child.input = isatty(STDIN_FILENO) ? r->slave : 0;
	r->child.output = isatty(STDOUT_FILENO) ? r->slave : 0;
	r->child.errors = isatty(STDERR_FILENO) ? r->slave : 0;
}

static void take_keyboard(struct relay *r)
{
	struct termios raw = r->saved;
	cfmakeraw(&raw);
	raw.c_oflag = r->saved.c_oflag;
	r->has_keyboard = tcsetattr(STDIN_FILENO, TCSADRAIN, &raw) == 0;
}

bool detached_leave_session(void)
{
	/* Root's shell may have left further descriptors open. */
	for (int fd = STDERR_FILENO + 1; fd < INHERITED_FD_MAX; fd++)
		(void)fcntl(fd, F_SETFD, FD_CLOEXEC);
	return setsid() >= 0;
}

static bool enter_own_session(const void *arg)
{
	const struct relay *r = arg;
	return detached_leave_session() && (r->slave < 0 || ioctl(r->slave, TIOCSCTTY, 0) == 0);
}

static bool copy_output(const struct relay *r)
{
	char chunk[CHUNK_BYTES];
	ssize_t n = read(r->master, chunk, sizeof(chunk));
	return n > 0 && file_write_all(r->terminal, chunk, (size_t)n);
}

static void on_master(struct loop *l, int fd, short revents, void *arg)
{
	struct relay *r = arg;
	(void)l;
	ssize_t n = (revents & POLLOUT) != 0 ? write(fd, r->typed.data, r->typed.len) : 0;
	if (n > 0)
		buf_consume(&r->typed, (size_t)n);
	(void)copy_output(r);
	watch(r);
}

static void on_keyboard(struct loop *l, int fd, short revents, void *arg)
{
	struct relay *r = arg;
	char chunk[CHUNK_BYTES];
	(void)l;
	(void)revents;
	ssize_t n = read(fd, chunk, sizeof(chunk));
	if (n > 0)
		buf_add(&r->typed, chunk, (size_t)n);
	else
		(void)kill(-r->child.pid, SIGHUP);
	r->has_keyboard = n > 0;
	watch(r);
}

/* A long paste must not block this process, because the program may be waiting to write. */
static void watch(struct relay *r)
{
	struct err err = ERR_INIT;
	bool reads = r->has_keyboard && r->typed.len == 0;
	short events = r->typed.len > 0 ? POLLIN | POLLOUT : POLLIN;
	if (!reads)
		loop_fd_remove(&r->loop, STDIN_FILENO);
	if (loop_fd_set(&r->loop, r->master, events, on_master, r, &err) != ERR_OK ||
		(reads && loop_fd_set(&r->loop, STDIN_FILENO, POLLIN, on_keyboard, r, &err) !=
				  ERR_OK))
		(void)kill(-r->child.pid, SIGHUP);
}

static void on_signal(struct loop *l, int fd, short revents, void *arg)
{
	struct relay *r = arg;
	struct signalfd_siginfo info;
	(void)revents;
	if (read(fd, &info, sizeof(info)) != sizeof(info))
		return;
	if (info.ssi_signo == SIGWINCH)
		copy_size(r);
	else if (info.ssi_signo != SIGCHLD)
		(void)kill(-r->child.pid, (int)info.ssi_signo);
	else if (child_wait(&r->child, 0))
		loop_stop(l);
}

int detached_run(const char *const *argv, bool needs_keyboard)
{
	static const int signals[] = { SIGCHLD, SIGWINCH, SIGINT, SIGQUIT, SIGTERM, SIGHUP, 0 };
	struct err err = ERR_INIT;
	struct relay r = { .terminal = -1, .master = -1, .slave = -1 };
	r.typed = (struct buf)BUF_INIT(2 * CHUNK_BYTES);
	r.child = (struct child){
		.argv = argv, .prepare = enter_own_session, .arg = &r, .death_signal = SIGHUP
	};
	/* The program's user could otherwise reach the caller's terminal through this process. */
	if (prctl(PR_SET_DUMPABLE, 0) < 0)
		fail("Could not protect the process from tracing: %m");
	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
		r.terminal = isatty(fd) ? fd : r.terminal;
	if (r.terminal >= 0)
		open_terminal(&r);
	loop_init(&r.loop);
	if (signals_listen(&r.loop, signals, on_signal, &r, &err) != ERR_OK ||
		child_start(&r.child, &err) != ERR_OK)
		fail("%s", err.text);
	if ((needs_keyboard || isatty(STDOUT_FILENO)) && tcgetpgrp(STDIN_FILENO) == getpgrp())
		take_keyboard(&r);
	bool restores = r.has_keyboard;
	if (r.master >= 0)
		watch(&r);
	enum err_code rc = loop_run(&r.loop, &err);
	for (unsigned i = 0; r.master >= 0 && i < LAST_CHUNKS_MAX && copy_output(&r); i++)
		continue;
	if (restores)
		(void)tcsetattr(STDIN_FILENO, TCSADRAIN, &r.saved);
	if (rc != ERR_OK)
		fail("%s", err.text);
	loop_done(&r.loop);
	buf_done(&r.typed);
	return r.child.status >= 0 ? r.child.status : 128 - r.child.status;
}
