/* Finds the walsenders that hold up a shutdown, and terminates them. See walsenders.h. */
#include "worker/postgres/operations/lifecycle/walsenders.h"

#include <dirent.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/log.h"
#include "worker/postgres/process_state.h"

/* A stop that nothing holds up has finished before the first check. */
#define CHECK_EVERY_MS 250
#define SOCKETS_MAX    8 /* of one walsender; it has one or two */

struct check {
	struct walsenders *w;
	pid_t postmaster;
	int64_t stop_began_ms, now_ms;
	bool checkpoint_written;
};

struct open_files {
	bool has_database; /* only a logical walsender reads the catalog of a database */
	uint64_t unsent_bytes;
};

/* Bytes that the peer of a TCP socket has not acknowledged; 0 for any other socket. */
static uint64_t send_queue(uint64_t inode)
{
	static const char *const tables[] = { "/proc/self/net/tcp", "/proc/self/net/tcp6" };
	uint64_t bytes = 0;
	for (size_t i = 0; i < ARRAY_LEN(tables); i++) {
		char line[256];
		FILE *f = fopen(tables[i], "re");
		while (f != NULL && fgets(line, sizeof(line), f) != NULL) {
			unsigned long long queue, found;
			if (sscanf(line, "%*s %*s %*s %*s %llx:%*s %*s %*s %*s %*s %llu", &queue,
				    &found) == 2 &&
				found == inode)
				bytes = queue;
		}
		if (f != NULL)
			(void)fclose(f);
	}
	return bytes;
}

static bool is_database_file(const char *path)
{
	const char *name = strrchr(path, '/');
	if (name == NULL || name[1] < '0' || name[1] > '9')
		return false;
	/* Both "base/5/1259" and a tablespace have a directory that is named by the database's OID.
	 */
	const char *dir = name;
	while (dir > path && dir[-1] >= '0' && dir[-1] <= '9')
		dir--;
	/* A WAL segment has a longer name than any OID, wherever pg_wal is mounted. */
	return dir < name && dir > path && dir[-1] == '/' && strlen(name + 1) < 24;
}

static struct open_files read_open_files(pid_t pid)
{
	struct open_files files = { 0 };
	char path[40], target[LIMIT_PATH];
	snprintf(path, sizeof(path), "/proc/%d/fd", (int)pid);
	uint64_t sockets[SOCKETS_MAX];
	unsigned socket_count = 0;
	DIR *dir = opendir(path);
	for (struct dirent *e; dir != NULL && (e = readdir(dir)) != NULL;) {
		ssize_t n = readlinkat(dirfd(dir), e->d_name, target, sizeof(target) - 1);
		unsigned long long inode;
		target[n > 0 ? n : 0] = '\0';
		/* The server's log, which all its processes share, may be a socket or any file. */
		if (strtol(e->d_name, NULL, 10) <= STDERR_FILENO)
			continue;
		if (sscanf(target, "socket:[%llu]", &inode) != 1)
			files.has_database |= is_database_file(target);
		else if (socket_count < SOCKETS_MAX)
			sockets[socket_count++] = inode;
	}
	if (dir != NULL)
		closedir(dir);
	/* The table of sockets grows with the number of walsenders, and a logical one is terminated
	 * whatever it has sent. */
	for (unsigned i = 0; !files.has_database && i < socket_count; i++)
		files.unsent_bytes += send_queue(sockets[i]);
	return files;
}

static uint64_t bytes_read(pid_t pid)
{
	char text[64];
	unsigned long long bytes = 0;
	if (!process_read(pid, "io", text, sizeof(text)) ||
		sscanf(text, "rchar: %llu", &bytes) != 1)
		return 0;
	return bytes;
}

static bool read_title(pid_t pid, char *buf, size_t size)
{
	/* Reading the title of a process that waits for the disk could block. */
	return !process_waits_for_disk(pid) && process_read(pid, "cmdline", buf, size);
}

/* The title of a walsender: "postgres: [CLUSTER: ]walsender USER HOST(PORT) ...". */
static const char *walsender_title(const char *text)
{
	const char *title = strstr(text, ": walsender ");
	if (title == NULL)
		title = strstr(text, ": wal sender process "); /* PostgreSQL 10 */
	return title != NULL ? title + 2 : NULL;
}

static void check_archiver(const struct check *c, pid_t pid, const char *text)
{
	if (!c->w->end_archiver || !c->checkpoint_written ||
		c->now_ms - c->stop_began_ms < WALSENDER_GRACE_MS ||
		strstr(text, ": archiver") == NULL)
		return;
	c->w->end_archiver = false;
	log_warning(
		"the archiver holds up the shutdown: the remaining WAL is archived after the start pid=%d",
		(int)pid);
	(void)process_signal_child(c->postmaster, pid, SIGTERM);
}

/* A daemon that gets the postmaster's SIGTERM while it queries other nodes sleeps once more, by
 * default for 2 s, and the shutdown waits for it. */
static void check_citus_daemon(const struct check *c, pid_t pid, const char *text)
{
	if (!c->w->citus || strstr(text, ": Citus Maintenance Daemon") == NULL)
		return;
	log_info("the Citus maintenance daemon holds up the shutdown: signalling it again pid=%d",
		(int)pid);
	(void)process_signal_child(c->postmaster, pid, SIGTERM);
}

static struct walsender_seen *find_seen(struct walsenders *w, pid_t pid, int64_t now_ms)
{
	for (unsigned i = 0; i < w->count; i++) {
		if (w->seen[i].pid == pid)
			return &w->seen[i];
	}
	if (w->count == ARRAY_LEN(w->seen))
		return NULL;
	w->seen[w->count] = (struct walsender_seen){ .pid = pid, .since_ms = now_ms };
	return &w->seen[w->count++];
}

static void forget_exited(struct walsenders *w)
{
	unsigned kept = 0;
	for (unsigned i = 0; i < w->count; i++) {
		if (kill(w->seen[i].pid, 0) == 0 || errno != ESRCH)
			w->seen[kept++] = w->seen[i];
	}
	w->count = kept;
}

static void check_child(pid_t pid, void *arg)
{
	const struct check *c = arg;
	char buf[256];
	if (!read_title(pid, buf, sizeof(buf)))
		return;
	check_archiver(c, pid, buf);
	check_citus_daemon(c, pid, buf);
	const char *title = walsender_title(buf);
	struct walsender_seen *seen = title != NULL ? find_seen(c->w, pid, c->now_ms) : NULL;
	if (seen == NULL)
		return;
	/* After the first signal, a walsender may block again as it sends the error to its client.
	 */
	if (seen->terminated) {
		(void)process_signal_child(c->postmaster, pid, SIGTERM);
		return;
	}
	struct open_files files = read_open_files(pid);
	/* Until the shutdown checkpoint is written, an idle walsender waits for the server, not for
	 * its client. */
	bool waits_for_client = c->checkpoint_written || files.unsent_bytes > 0;
	uint64_t progress =
		bytes_read(pid) * 2 + c->checkpoint_written + (files.unsent_bytes << 40);
	if (!waits_for_client || progress != seen->progress)
		seen->since_ms = c->now_ms;
	seen->progress = progress;
	int64_t waited_ms = c->now_ms - (files.has_database ? c->stop_began_ms : seen->since_ms);
	if (waited_ms < WALSENDER_GRACE_MS)
		return;
	seen->terminated = true;
	log_warning(
		"terminating a walsender that holds up the shutdown: %s pid=%d waited_ms=%lld process=\"%s\"",
		files.has_database ? "its logical consumer has not confirmed all changes"
				   : "its replica does not respond",
		(int)pid, (long long)waited_ms, title);
	if (!process_signal_child(c->postmaster, pid, SIGTERM) && errno != ESRCH)
		log_warning("could not terminate walsender pid=%d: %s", (int)pid, strerror(errno));
}

void walsenders_terminate_stalled(struct walsenders *w, pid_t postmaster, int64_t stop_began_ms,
	bool checkpoint_written, int64_t now_ms)
{
	if (now_ms - stop_began_ms < CHECK_EVERY_MS || now_ms - w->checked_ms < CHECK_EVERY_MS)
		return;
	w->checked_ms = now_ms;
	forget_exited(w);
	struct check c = { .w = w,
		.postmaster = postmaster,
		.stop_began_ms = stop_began_ms,
		.now_ms = now_ms,
		.checkpoint_written = checkpoint_written };
	(void)process_each_child(postmaster, check_child, &c);
}

static void find_checkpointer(pid_t pid, void *arg)
{
	struct walsenders *w = arg;
	char title[256];
	if (w->checkpointer < 0 && read_title(pid, title, sizeof(title)) &&
		strstr(title, ": checkpointer") != NULL)
		w->checkpointer = pid;
}

/* SIGUSR1 only sets the latch of a PostgreSQL process. */
void walsenders_wake_checkpointer(struct walsenders *w, pid_t postmaster)
{
	if (w->checkpointer == 0) {
		w->checkpointer = -1;
		(void)process_each_child(postmaster, find_checkpointer, w);
	}
	if (w->checkpointer > 0)
		(void)process_signal_child(postmaster, w->checkpointer, SIGUSR1);
}
