/* The worker saves its events in the runtime directory, which a reboot empties. The copy beside the
 * etcd data is made here, so that a slow disk delays no promotion or demotion. pgregent-store
 * process. */
#include <stdio.h>
#include <sys/stat.h>

#include "common/core/str.h"
#include "common/status/catalogue.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/etcd/node.h"

void events_keep(struct node *n)
{
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	struct err err = ERR_INIT;
	char path[LIMIT_PATH];
	struct stat st;
	if (n->run_dir == NULL || n->set.self.text[0] == '\0' ||
		!str_format(path, sizeof(path), "%s/" EVENTS_FILE, n->run_dir) ||
		stat(path, &st) < 0)
		return;
	int64_t changed_ns = (int64_t)st.st_mtim.tv_sec * 1000000000 + st.st_mtim.tv_nsec;
	if (changed_ns == n->events_changed_ns)
		return;
	bool kept = private_read(n->run_dir, EVENTS_FILE, &text, &err) == ERR_OK &&
		    private_write(n->set.dir, EVENTS_FILE, buf_str(&text), NULL, &err) == ERR_OK;
	if (!kept && !n->events_failed)
		log_warning("could not copy the events, so a reboot loses them: %s", err.text);
	n->events_failed = !kept;
	n->events_changed_ns = kept ? changed_ns : 0;
}

void events_move(const struct raft_settings *from, const struct raft_settings *to)
{
	char old[LIMIT_PATH], next[LIMIT_PATH];
	if (raft_file(from, EVENTS_FILE, old, sizeof(old)) &&
		raft_file(to, EVENTS_FILE, next, sizeof(next)))
		(void)rename(old, next);
}
