/* In a pod of the Helm chart, reloads when the kubelet has replaced the files of the volume with
 * the configuration. Worker process. It must not block the event loop. */
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/config/sections/chart.h"
#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/config/config.h"

#define FILES_MS 30000
/* The kubelet writes all files into a new directory, and then points this link to it. */
#define DATA_LINK "..data"

void volume_watch_begin(struct config *cf, const char *path)
{
	char given[LIMIT_PATH];
	struct stat st;
	if (path == NULL || stat(path, &st) < 0 || !str_copy(given, sizeof(given), path))
		return;
	AUTO_FREE char *dir = realpath(S_ISDIR(st.st_mode) ? given : dirname(given), NULL);
	if (dir == NULL ||
		!str_format(cf->volume.link, sizeof(cf->volume.link), "%s/" DATA_LINK, dir) ||
		stat(cf->volume.link, &st) < 0)
		return;
	cf->volume.inode = st.st_ino;
	cf->volume.mtime_us = (int64_t)st.st_mtim.tv_sec * 1000000 + st.st_mtim.tv_nsec / 1000;
}

/* The time is compared too, because a later directory can get the inode of a removed one. */
static void on_stat(struct host *h, const struct host_reply *r, void *arg)
{
	struct config *cf = arg;
	struct files_stat now;
	(void)h;
	cf->volume.asking = false;
	if (r->code != ANSWER_OK || r->data_len != sizeof(now))
		return;
	memcpy(&now, r->data, sizeof(now));
	if (now.sys_errno != 0 ||
		(now.inode == cf->volume.inode && now.mtime_us == cf->volume.mtime_us))
		return;
	cf->volume.inode = now.inode;
	cf->volume.mtime_us = now.mtime_us;
	cf->up->volume_changed(cf->arg);
}

void volume_watch_follow(struct config *cf)
{
	int64_t now_ms = clock_boot_ms();
	if (cf->volume.asking || now_ms < cf->volume.next_ms)
		return;
	/* Half a cycle, so that a cycle which begins a little early still has its check. */
	cf->volume.next_ms = now_ms + cf->g->set.loop_wait_ms / 2;
	if (cf->volume.link[0] == '\0' || !cf->server->host.told || !chart_is_used(cf->local.tree))
		return;
	cf->volume.asking = true;
	host_files(&cf->server->host, FILES_STAT, 0, 0, 0, 0, cf->volume.link,
		strlen(cf->volume.link) + 1, FILES_MS, on_stat, cf);
}
