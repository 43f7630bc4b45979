/* patroni_wale_restore: makes a replica from the latest backup of wal-e (or of a program of that
 * name that takes its commands), unless so much WAL came since that a copy of the leader is the
 * shorter way. Part of pgregentctl. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/buf.h"
#include "common/core/child.h"
#include "common/core/limits.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "ctl/companions/companions.h"
#include "ctl/companions/leader_query.h"
#include "ctl/companions/wale_list.h"

#define PAUSE_MS 1000
#define LIST_MAX (1024 * 1024) /* bytes of a table with one row */

/* Exit codes; any other is wal-e's own. */
enum { RESTORED = 0, RETRY_LATER = 1, GIVE_UP = 2 };

struct wale {
	const char *data_dir, *connstring, *env_dir;
	int64_t limit_mb, percent, retries;
	bool use_iam, no_leader;
};

static const struct opt opts[] = { { 'h', "help", NULL, false, NULL, "Show this message and exit" },
	{ 0, "scope", NULL, true, NULL, "Name of the cluster (required)" },
	{ 0, "role", NULL, true, NULL, "Not used" },
	{ 0, "datadir", NULL, true, NULL, "Directory to restore the backup into (required)" },
	{ 0, "connstring", NULL, true, NULL,
		"Connection string of the leader, may be empty (required)" },
	{ 0, "retries", NULL, true, NULL, "Number of retries, 1 by default" },
	{ 0, "envdir", NULL, true, NULL, "Directory with wal-e's settings (required)" },
	{ 0, "threshold_megabytes", NULL, true, NULL,
		"Maximum WAL since the backup in MB, 10240 by default" },
	{ 0, "threshold_backup_size_percentage", NULL, true, NULL,
		"The same limit in percent of the backup size, 30 by default" },
	{ 0, "use_iam", NULL, true, NULL, "1: use the credentials of the AWS instance" },
	{ 0, "no_leader", NULL, true, NULL, "1: restore even if the leader does not respond" },
	{ 0, NULL, NULL, false, NULL, NULL } };
static const struct companion_line line = {
	.usage = "patroni_wale_restore [OPTIONS]",
	.about = "Creates a replica from the latest wal-e backup.",
	.opts = opts,
	.required = (const char *const[]){ "scope", "datadir", "connstring", "envdir", NULL },
};

/* Runs wal-e with three words, and collects its output if out is given. Returns the exit status as
 * Patroni passes it on, where a signal is a negative number; or -1, after logging why. */
static int run_wale(const struct wale *w, const char *const words[3], struct buf *out)
{
	struct err err = ERR_INIT;
	const char *argv[8] = { "envdir", w->env_dir, "wal-e", "--aws-instance-profile" };
	memcpy(argv + 3 + w->use_iam, words, 3 * sizeof(words[0]));
	struct child c = { .argv = argv };
	enum err_code rc =
		out != NULL ? child_run(&c, WAIT_FOREVER, out, &err) : child_start(&c, &err);
	if (rc == ERR_STATE || (rc == ERR_OK && (out != NULL || child_wait(&c, WAIT_FOREVER))))
		return c.status & 0xff;
	if (rc == ERR_LIMIT)
		log_error("wal-e's list of backups is larger than %d bytes", LIST_MAX);
	else
		log_error("%s", err.text);
	return -1;
}

/* Exit code RESTORED with the list in out, or what to end with. */
static int list_backups(const struct wale *w, struct buf *out)
{
	int status = run_wale(w, (const char *[]){ "backup-list", "--detail", "LATEST" }, out);
	if (status > 0)
		log_error("wal-e cannot list its backups: exit code %d", status);
	return status == 0 ? RESTORED : status > 0 ? RETRY_LATER : GIVE_UP;
}

/* Bytes of WAL since the backup; 0 where nobody can be asked, but a backup will do. */
static bool wal_since(const struct wale *w, const struct wale_backup *b, int64_t *out_bytes)
{
	*out_bytes = 0;
	if (w->connstring[0] == '\0')
		return true;
	for (int64_t i = 0; i <= w->retries; i++) {
		struct err err = ERR_INIT;
		uint64_t now;
		if (leader_position(w->connstring, &now, &err) == ERR_OK) {
			*out_bytes = now > b->start_lsn ? (int64_t)(now - b->start_lsn) : 0;
			return true;
		}
		log_error("could not get the leader's LSN: %s", err.text);
		if (i < w->retries)
			wait_sleep(PAUSE_MS);
	}
	if (w->no_leader)
		log_info("restoring the backup anyway, because the leader does not respond");
	return w->no_leader;
}

static const char *yes_no(bool yes)
{
	return yes ? "True" : "False";
}

/* RESTORED: the backup is the way to go. */
static int choose(const struct wale *w)
{
	struct err err = ERR_INIT;
	struct wale_backup b;
	struct wale_weight weight;
	AUTO(buf) list = BUF_INIT(LIST_MAX);
	int64_t wal_bytes;
	int code = list_backups(w, &list);
	if (code != RESTORED)
		return code;
	enum err_code rc = wale_read_list(buf_str(&list), &b, &err);
	if (rc != ERR_OK) {
		log_error("could not parse wal-e's list of backups: %s", err.text);
		return rc == ERR_PROTO ? RETRY_LATER : GIVE_UP;
	}
	if (!wal_since(w, &b, &wal_bytes))
		return GIVE_UP;
	wale_weigh(&weight, b.size, wal_bytes, w->limit_mb, w->percent);
	char limit[32], share[32], size[32], wal[32];
	wale_size_text(weight.limit_bytes, limit);
	wale_size_text(weight.percent_bytes, share);
	wale_size_text(b.size, size);
	wale_size_text(wal_bytes, wal);
	bool ok = weight.size_ok && weight.percent_ok;
	log_info(
		"%s: threshold_size=%s, threshold_percent=%lld, threshold_percent_size=%s, backup_size=%s, backup_diff=%s, is_size_thresh_ok=%s, is_percentage_thresh_ok=%s",
		ok ? "restoring the backup" : "too much WAL since the backup", limit,
		(long long)w->percent, share, size, wal, yes_no(weight.size_ok),
		yes_no(weight.percent_ok));
	return ok ? RESTORED : GIVE_UP;
}

/* A backup holds no pg_wal, or a link to a place that this host does not have. */
static int mend_wal_dir(const struct wale *w)
{
	char path[LIMIT_PATH];
	if (!str_format(path, sizeof(path), "%s/pg_wal", w->data_dir)) {
		log_error("the name of the data directory is too long");
		return GIVE_UP;
	}
	if (access(path, F_OK) == 0)
		return RESTORED;
	if ((unlink(path) != 0 && errno != ENOENT) || mkdir(path, 0700) != 0) {
		log_error("could not create %s: %m", path);
		return GIVE_UP;
	}
	return RESTORED;
}

static int restore(const struct wale *w)
{
	int code = run_wale(w, (const char *[]){ "backup-fetch", w->data_dir, "LATEST" }, NULL);
	if (code < 0)
		return RETRY_LATER;
	if (code != 0)
		log_error("wal-e cannot restore the backup: exit code %d", code);
	return code == 0 ? mend_wal_dir(w) : code;
}

int patroni_wale_restore(int argc, char **argv)
{
	static struct args a;
	argc--;
	argv++;
	companion_read(&a, &line, &argc, &argv);
	if (a.word_count > 0)
		companion_refuse("'%s' is not expected", a.words[0]);
	struct wale w = { .data_dir = args_value(&a, "datadir"),
		.connstring = args_value(&a, "connstring"),
		.env_dir = args_value(&a, "envdir"),
		.limit_mb = companion_number(&a, "threshold_megabytes", 10240),
		.percent = companion_number(&a, "threshold_backup_size_percentage", 30),
		.retries = companion_number(&a, "retries", 1),
		.use_iam = companion_number(&a, "use_iam", 0) == 1,
		.no_leader = companion_number(&a, "no_leader", 0) != 0 };
	companion_log_open(NULL);
	if (access(w.env_dir, F_OK) != 0) {
		log_error("--envdir %s: %m", w.env_dir);
		return GIVE_UP;
	}
	for (int64_t i = 0;; i++) {
		int code = choose(&w);
		if (code == RESTORED)
			code = restore(&w);
		if (code != RETRY_LATER || i >= w.retries)
			return code;
		wait_sleep(PAUSE_MS);
	}
}
