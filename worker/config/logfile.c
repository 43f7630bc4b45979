/* log.dir: starts the process that writes the file and connects the log to it. Nothing
 * here waits: while there is no writer, lines go to standard error. Worker process. */
#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/config/load/setting.h"
#include "common/config/value.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/config/config.h"
#include "worker/postgres/config/syncfs.h"

#define START_MS     10000
#define AGAIN_MS     5000 /* between attempts to have a writer */
#define RECORD_BYTES 1024 /* what one line takes in the socket's queue, roughly */

static int64_t number(const json_t *section, const char *path)
{
	const json_t *v = json_object_get(section, schema_last_key(path));
	int64_t def = setting_default(path), n;
	if (v == NULL || json_is_null(v))
		return def;
	if (setting_parse(setting_row(path), v, &n) && n >= 0)
		return n;
	log_warning("%s: an integer, at least 0, is allowed; %lld is used", path, (long long)def);
	return def;
}

static const json_t *section(struct config *cf)
{
	return json_object_get(cf->g->tree, "log");
}

/* With 0 the file is not rotated, so no old file is overwritten. */
static int64_t files_to_keep(struct config *cf)
{
	AUTO(buf) why = BUF_INIT(LIMIT_CONFIG_FILE);
	return deletion_in_doubt(DELETION_LOG_FILES, cf->local.written, NULL, &why)
		       ? 0
		       : number(section(cf), "log.file_num");
}

static bool socket_path(const struct config *cf, char *out, size_t len)
{
	return str_format(out, len, "%s/log.sock", cf->g->welcome.runtime_dir);
}

/* The other processes: theirs are lines of plain text, which have no place in a file of JSON. */
static void share(struct config *cf, int fd)
{
	const char *type = json_path_str(section(cf), "type");
	if (type != NULL && strcmp(type, "json") == 0)
		fd = -1;
	if (link_send(cf->g, MSG_LOG, 0, NULL, NULL, 0, &fd, fd >= 0) != ERR_OK)
		log_warning("could not pass the log file to the other processes");
}

static void to_stderr(struct config *cf)
{
	if (cf->logfile.fd < 0)
		return;
	share(cf, -1);
	log_reopen(2);
	close(cf->logfile.fd);
	cf->logfile.fd = -1;
}

static enum err_code connect_writer(struct config *cf, struct err *err)
{
	struct sockaddr_un a = { .sun_family = AF_UNIX };
	if (!socket_path(cf, a.sun_path, sizeof(a.sun_path)))
		return err_set(err, ERR_LIMIT, 0, "runtime directory path is too long");
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return err_set(err, ERR_SYS, errno, "socket");
	/* max_queue_size: what waits for the disk waits in the socket; more is dropped and counted.
	 */
	int64_t room = number(section(cf), "log.max_queue_size") * RECORD_BYTES;
	int bytes = room < 16384 ? 16384 : room > 64 * 1024 * 1024 ? 64 * 1024 * 1024 : (int)room;
	setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof(bytes));
	if (connect(fd, (struct sockaddr *)&a, sizeof(a)) < 0) {
		err_set(err, ERR_SYS, errno, "%s", a.sun_path);
		close(fd);
		return err->code;
	}
	to_stderr(cf);
	cf->logfile.fd = fd;
	log_reopen(fd);
	share(cf, fd);
	return ERR_OK;
}

static void on_started(struct host *h, const struct host_reply *r, void *arg)
{
	struct config *cf = arg;
	struct err err = ERR_INIT;
	(void)h;
	cf->logfile.starting = false;
	if (cf->logfile.dir[0] == '\0')
		return;
	if (r->code != ANSWER_OK)
		log_error("log.dir %s: could not open the log file: %s; logging to standard error",
			cf->logfile.dir, r->text);
	else if (connect_writer(cf, &err) != ERR_OK)
		log_error("log.dir %s: could not connect to the log writer: %s", cf->logfile.dir,
			err.text);
	else
		log_info("log file opened");
}

static void start(struct config *cf)
{
	char exe[LIMIT_PATH], socket[LIMIT_PATH], text[64];
	const json_t *s = section(cf), *mode = json_object_get(s, "mode");
	int64_t bits = -1;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	cf->logfile.again_ms = clock_boot_ms() + AGAIN_MS;
	if (cf->logfile.starting || !syncfs_program(exe, sizeof(exe)) ||
		!socket_path(cf, socket, sizeof(socket)))
		return;
	if (mode != NULL && !json_is_null(mode) &&
		(!json_text(mode, text, sizeof(text)) || !value_parse_int(text, NULL, &bits) ||
			bits < 0 || bits > 0777)) {
		log_warning("log.mode: 0 to 0777 is allowed; using the umask");
		bits = -1;
	}
	host_cmd_arg(&cmd, exe);
	host_cmd_arg(&cmd, "--log-writer");
	host_cmd_arg(&cmd, socket);
	host_cmd_arg(&cmd, cf->logfile.dir);
	host_cmd_argf(&cmd, "%lld", (long long)number(s, "log.file_size"));
	host_cmd_argf(&cmd, "%lld", (long long)files_to_keep(cf));
	host_cmd_argf(&cmd, "%lld", (long long)bits);
	cf->logfile.starting = true;
	host_job(&cf->server->host, "log file", &cmd, NULL, 0, START_MS, 1000, on_started, cf);
}

void logfile_init(struct config *cf)
{
	cf->logfile.fd = -1;
}

void logfile_apply(struct config *cf)
{
	const char *dir = json_path_str(section(cf), "dir");
	if (dir == NULL || dir[0] == '\0') {
		cf->logfile.dir[0] = '\0';
		to_stderr(cf);
	} else if (!str_copy(cf->logfile.dir, sizeof(cf->logfile.dir), dir)) {
		log_error("log.dir %s: longer than %d bytes", dir, LIMIT_PATH - 1);
	} else {
		start(cf); /* the new writer takes the place of the one that runs */
	}
}

void logfile_check(struct config *cf)
{
	if (cf->logfile.dir[0] == '\0' || cf->logfile.starting ||
		(cf->logfile.fd >= 0 && !log_broken()) || clock_boot_ms() < cf->logfile.again_ms)
		return;
	to_stderr(cf);
	start(cf);
}
