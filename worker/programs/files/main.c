/* pgregent-files: the only process that reads and writes below the data directory. Links libc alone
 * and decides nothing. Descriptor 3 is the supervisor; the worker's requests come over a socket
 * that the supervisor sends. It may hang on a slow disk for minutes: it falls silent then, and the
 * supervisor kills and replaces it. So no operation may leave a file half written under its own
 * name. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/ipc/ipc.h"
#include "common/core/log.h"
#include "common/core/loop.h"
#include "common/core/ipc/shm.h"
#include "common/core/signals.h"
#include "common/core/str.h"
#include "common/core/ipc/supervised.h"
#include "worker/programs/files/basebackup.h"
#include "worker/programs/files/datadir.h"
#include "worker/programs/files/logwriter.h"
#include "worker/programs/files/ops.h"
#include "worker/programs/files/worker_connection.h"
#include "worker/programs/files/postmaster_pid.h"
#include "worker/programs/files/sync_data.h"

static struct files {
	struct loop loop;
	struct supervised sup;
	struct ipc_rx rx;
	mode_t umask; /* that we were started with */
	struct msg_welcome welcome;
	struct shm status; /* the supervisor's page */
	struct ops ops;
	struct peer peer;
} files;

static void answer_sup(uint64_t id, enum err_code rc, const struct err *err)
{
	struct msg_answer a = { .code = rc == ERR_OK	     ? ANSWER_OK
					: rc == ERR_CONFLICT ? ANSWER_REFUSED
							     : ANSWER_FAILED };
	if (rc != ERR_OK)
		snprintf(a.text, sizeof(a.text), "%s", err->text);
	supervised_send(&files.sup, MSG_ANSWER, id, &a, -1);
}

static void on_progress(void)
{
	supervised_progress(&files.sup);
}

static bool on_welcome(void *arg, const struct msg_welcome *w)
{
	(void)arg;
	files.welcome = *w;
	ops_init(&files.ops, w->data_dir, files.umask);
	str_copy_or_empty(
		files.ops.fs.runtime_dir, sizeof(files.ops.fs.runtime_dir), w->runtime_dir);
	peer_init(&files.peer, &files.loop, &files.ops, &files.rx);
	fs_observe_progress(on_progress);
	supervised_ready(&files.sup);
	return true;
}

/* The supervisor must not touch the data directory, and may have started before there was one: the
 * lock is taken here and handed over, where it lasts as long as the supervisor. */
static enum err_code lock_data_dir(
	const struct msg_pmpid_read *held, struct stat *out, int *out_fd, struct err *err)
{
	AUTO_FD fd = open(files.welcome.data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0 && errno == ENOENT)
		return ERR_OK;
	if (fd < 0 || fstat(fd, out) < 0)
		return err_set(err, ERR_SYS, errno, "open %s", files.welcome.data_dir);
	if (out->st_dev == held->locked_dev && out->st_ino == held->locked_ino)
		return ERR_OK;
	int rc = flock(fd, LOCK_EX | LOCK_NB);
	if (rc < 0 && errno != EWOULDBLOCK)
		return err_set(err, ERR_SYS, errno, "lock %s", files.welcome.data_dir);
	if (rc < 0)
		return err_set(err, ERR_CONFLICT, 0, "another pgregent supervisor holds %s",
			files.welcome.data_dir);
	*out_fd = fd;
	fd = -1;
	return ERR_OK;
}

/* The lock first: what is read then was written by nobody who still manages this directory. */
static void on_pmpid_read(uint64_t id, const struct msg_pmpid_read *held)
{
	struct err err = ERR_INIT;
	struct msg_pmpid out;
	struct stat st = { 0 };
	AUTO_FD lock = -1;
	enum err_code rc = lock_data_dir(held, &st, &lock, &err);
	if (rc == ERR_OK)
		rc = pmpid_read(files.welcome.data_dir, &out, &err);
	if (rc != ERR_OK) {
		answer_sup(id, rc, &err);
		return;
	}
	out.locked_dev = st.st_dev;
	out.locked_ino = st.st_ino;
	supervised_send(&files.sup, MSG_PMPID, id, &out, lock);
}

static void on_pmpid_remove(uint64_t id, const struct msg_pmpid_remove *m)
{
	struct err err = ERR_INIT;
	enum err_code rc = pmpid_remove(files.welcome.data_dir, m->file_id, m->pid, &err);
	log_info("remove postmaster.pid pid=%d result=\"%s\"", m->pid,
		rc == ERR_OK ? "removed" : err.text);
	answer_sup(id, rc, &err);
}

static void on_page(const struct ipc_msg *m)
{
	struct err err = ERR_INIT;
	struct shm page = SHM_INIT;
	if (((const struct msg_page *)m->payload)->role != ROLE_SUPERVISOR || m->fd_count != 1)
		return;
	if (shm_map(&page, m->fds[0], &err) != ERR_OK) {
		log_warning("could not map the shared-memory status: %s", err.text);
		return;
	}
	shm_done(&files.status);
	files.status = page;
	supervised_ping(&files.sup); /* now that the ttl is known */
}

static void on_message(void *arg, struct ipc_msg *m)
{
	(void)arg;
	switch (m->type) {
	case MSG_PAGE: on_page(m); break;
	case MSG_PEER:
		/* There is nobody to work for before WELCOME: closed by the caller. */
		if (((const struct msg_peer *)m->payload)->role != ROLE_WORKER ||
			m->fd_count != 1 || !files.sup.welcomed)
			break;
		peer_take_fd(&files.peer, m->fds[0]);
		m->fd_count = 0;
		break;
	case MSG_PMPID_READ: on_pmpid_read(m->id, m->payload); break;
	case MSG_PMPID_REMOVE: on_pmpid_remove(m->id, m->payload); break;
	default: break;
	}
}

static void on_lost(void *arg)
{
	(void)arg;
	if (files.sup.welcomed)
		peer_done(&files.peer);
}

static enum err_code open_supervisor(struct err *err)
{
	static const struct supervised_ops ops = {
		.welcome = on_welcome, .message = on_message, .lost = on_lost
	};
	files.status = (struct shm)SHM_INIT;
	files.sup = (struct supervised){ .ops = &ops,
		.loop = &files.loop,
		.rx = &files.rx,
		.page = &files.status,
		.role = ROLE_FILES,
		.fd = SUPERVISOR_FD };
	return supervised_open(&files.sup, err);
}

static void on_signal(struct loop *l, int fd, short revents, void *arg)
{
	(void)l;
	(void)revents;
	(void)arg;
	struct signalfd_siginfo info;
	while (read(fd, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
		if (info.ssi_signo == SIGTERM || info.ssi_signo == SIGINT)
			supervised_signal(&files.sup);
	}
}

static enum err_code setup(struct err *err)
{
	static const int taken[] = { SIGTERM, SIGINT, SIGHUP, 0 };
	files.umask = umask(0077);
	loop_init(&files.loop);
	enum err_code rc = signals_listen(&files.loop, taken, on_signal, NULL, err);
	return rc == ERR_OK ? open_supervisor(err) : rc;
}

static int sync_main(const char *data_dir)
{
	struct err err = ERR_INIT;
	if (sync_data_dir(data_dir, &err) == ERR_OK)
		return 0;
	fprintf(stderr, "%s\n", err.text);
	return 1;
}

int main(int argc, char **argv)
{
	if (argc == 2 && strcmp(argv[1], "--version") == 0) {
		printf("pgregent-files %s\n", PGREGENT_VERSION);
		return 0;
	}
	if (argc >= 2 && strcmp(argv[1], "--log-writer") == 0)
		return logwriter_main(argc, argv);
	if (argc == 3 && strcmp(argv[1], "--sync") == 0)
		return sync_main(argv[2]);
	if (argc >= 3 && strcmp(argv[1], "--basebackup") == 0)
		return basebackup_main(argv + 2);
	struct stat st;
	if (argc != 1 || fstat(SUPERVISOR_FD, &st) < 0 || !S_ISSOCK(st.st_mode)) {
		fprintf(stderr,
			"pgregent-files is started by pgregent, with its socket as descriptor %d\n",
			SUPERVISOR_FD);
		return 2;
	}
	log_open("files: ", STDERR_FILENO, LOG_INFO);
	struct err err = ERR_INIT;
	enum err_code rc = setup(&err);
	if (rc == ERR_OK)
		rc = loop_run(&files.loop, &err);
	if (rc != ERR_OK)
		log_fatal("%s", err.text);
	supervised_last(&files.sup, datadir_user);
	if (files.sup.welcomed) {
		peer_done(&files.peer);
		ops_done(&files.ops);
	}
	shm_done(&files.status);
	loop_done(&files.loop);
	return rc == ERR_OK ? 0 : 1;
}
