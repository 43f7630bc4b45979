/* A library for LD_PRELOAD that lists the logins, queries, file requests and jobs of the worker,
 * and makes one of them fail or respond late. It works in the directory FAILCALL_DIR:
 *
 *     calls  gets a line "TASK|CALL" for each call; TASK is "-" while no task runs
 *     fault  is written by the test: "SERIAL fail|late TASK|CALL", where TASK may be "*"
 *     hits   gets the line of each call that was disturbed
 *
 * The fault begins with the first such call, and lasts for a few seconds. A job fails only once,
 * because a program that keeps reporting an error is rightly believed. */
#include <dlfcn.h>
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <libpq-fe.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "common/core/ipc/files_msgs.h"
#include "common/core/ipc/ipc.h"

#define FAIL_MS	      2500 /* longer than two HA cycles of the test */
#define LATE_MS	      6000 /* longer than the timeout of most queries */
#define LATE_FILES_MS 1500 /* The response then says that the request has timed out. */
#define FDS_MAX	      1024
#define REQUESTS_MAX  64
#define SITE_FRAMES   7

#define NEXT(name)  ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
#define LIBPQ(name) ((__typeof__(&name))dlsym(dlopen("libpq.so.5", RTLD_LAZY), #name))

enum fault { FAULT_NONE, FAULT_FAIL, FAULT_LATE };

static char task[64] = "-";
static long begun_serial = -1;
static int64_t fault_until_ms;
static struct {
	uint64_t data; /* that epoll reports for it */
	int64_t held_until_ms;
} fds[FDS_MAX];
static struct {
	uint64_t id;
	uint32_t op;
	enum fault fault;
} requests[REQUESTS_MAX];
static unsigned request_count;

static bool in_worker(void)
{
	return strcmp(program_invocation_short_name, "pgregent-worker") == 0 &&
	       getenv("FAILCALL_DIR") != NULL;
}

static int64_t now_ms(void)
{
	struct timespec now;
	clock_gettime(CLOCK_BOOTTIME, &now);
	return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static FILE *open_in_dir(const char *name, const char *mode)
{
	char path[1024];
	snprintf(path, sizeof(path), "%s/%s", getenv("FAILCALL_DIR"), name);
	return fopen(path, mode);
}

static void append(const char *name, const char *call)
{
	FILE *file = open_in_dir(name, "ae");
	if (file == NULL)
		abort();
	fprintf(file, "%s|%s\n", task, call);
	(void)fclose(file);
}

static enum fault fault_of(const char *call, bool fails_once)
{
	char mode[8], in_task[64], wanted[256];
	long serial;
	append("calls", call);
	FILE *file = open_in_dir("fault", "re");
	if (file == NULL)
		return FAULT_NONE;
	int fields = fscanf(file, "%ld %7s %63[^|]|%255[^\n]", &serial, mode, in_task, wanted);
	(void)fclose(file);
	if (fields != 4 || strcmp(wanted, call) != 0)
		return FAULT_NONE;
	enum fault fault = strcmp(mode, "late") == 0 ? FAULT_LATE : FAULT_FAIL;
	if (serial != begun_serial && (in_task[0] == '*' || strcmp(in_task, task) == 0)) {
		begun_serial = serial;
		fault_until_ms = now_ms() + (fault == FAULT_LATE ? LATE_MS : FAIL_MS);
	}
	if (serial != begun_serial || now_ms() >= fault_until_ms)
		return FAULT_NONE;
	if (fails_once && fault == FAULT_FAIL)
		fault_until_ms = 0;
	append("hits", call);
	return fault;
}

/* ---- the task, from the worker's log ---- */

static void read_log_line(const void *line, size_t len)
{
	char text[256];
	if (!in_worker())
		return;
	snprintf(text, sizeof(text), "%.*s", (int)len, (const char *)line);
	const char *name = strstr(text, ": task ");
	const char *end = name != NULL ? strstr(name, " begins rule=") : NULL;
	if (end != NULL)
		snprintf(task, sizeof(task), "%.*s", (int)(end - name - 7), name + 7);
	else if (name != NULL && strstr(name, " ended after_ms=") != NULL)
		snprintf(task, sizeof(task), "-");
}

ssize_t write(int fd, const void *bytes, size_t len)
{
	read_log_line(bytes, len);
	return syscall(SYS_write, fd, bytes, len);
}

/* ---- late responses ---- */

static void hold(int fd, int64_t until_ms)
{
	if (fd >= 0 && fd < FDS_MAX)
		fds[fd].held_until_ms = until_ms;
}

int epoll_ctl(int epoll_fd, int op, int fd, struct epoll_event *event)
{
	if (event != NULL && fd >= 0 && fd < FDS_MAX)
		fds[fd].data = event->data.u64;
	return (int)syscall(SYS_epoll_ctl, epoll_fd, op, fd, event);
}

static bool is_held(const struct epoll_event *event)
{
	for (int fd = 0; fd < FDS_MAX; fd++) {
		if (fds[fd].held_until_ms != 0 && fds[fd].data == event->data.u64 &&
			now_ms() < fds[fd].held_until_ms)
			return true;
	}
	return false;
}

int epoll_wait(int epoll_fd, struct epoll_event *events, int max, int timeout_ms)
{
	int count = NEXT(epoll_wait)(epoll_fd, events, max, timeout_ms), kept = 0;
	for (int i = 0; i < count; i++) {
		if (!is_held(&events[i]))
			events[kept++] = events[i];
	}
	if (count > 0 && kept == 0)
		usleep(10000);
	return count < 0 ? count : kept;
}

/* ---- libpq ---- */

static const char *last_value(const char *const *keys, const char *const *values, const char *key)
{
	const char *value = "";
	for (unsigned i = 0; keys[i] != NULL; i++) {
		if (strcmp(keys[i], key) == 0 && values[i] != NULL)
			value = values[i];
	}
	return value;
}

PGconn *PQconnectStartParams(const char *const *keys, const char *const *values, int expand)
{
	char call[256];
	if (!in_worker())
		return LIBPQ(PQconnectStartParams)(keys, values, expand);
	snprintf(call, sizeof(call), "login %s as %s", last_value(keys, values, "application_name"),
		last_value(keys, values, "user"));
	enum fault fault = fault_of(call, false);
	if (fault == FAULT_FAIL) /* No server has its socket in that directory. */
		return LIBPQ(PQconnectStartParams)((const char *[]){ "host", NULL },
			(const char *[]){ getenv("FAILCALL_DIR"), NULL }, 0);
	PGconn *conn = LIBPQ(PQconnectStartParams)(keys, values, expand);
	hold(LIBPQ(PQsocket)(conn), fault == FAULT_LATE ? fault_until_ms : 0);
	return conn;
}

void PQfinish(PGconn *conn)
{
	hold(LIBPQ(PQsocket)(conn), 0);
	LIBPQ(PQfinish)(conn);
}

/* Returns true if a statement that fails was sent in place of this one. Numbers and LSNs are left
 * out of the name, because they differ from run to run. */
static bool query_replaced(PGconn *conn, const char *sql)
{
	char call[256];
	if (!in_worker())
		return false;
	const char *name = LIBPQ(PQparameterStatus)(conn, "application_name");
	size_t n = (size_t)snprintf(call, sizeof(call), "query %.60s: ", name != NULL ? name : "");
	for (; *sql != '\0' && n < 160; sql++) {
		if (*sql >= '0' && *sql <= '9')
			sql += strspn(sql, "0123456789ABCDEF/") - 1;
		else
			call[n++] = *sql == '\n' ? ' ' : *sql;
	}
	call[n] = '\0';
	enum fault fault = fault_of(call, false);
	if (fault == FAULT_LATE)
		hold(LIBPQ(PQsocket)(conn), fault_until_ms);
	return fault == FAULT_FAIL &&
	       LIBPQ(PQsendQuery)(conn, "DO $$BEGIN RAISE out_of_memory; END$$") == 1;
}

int PQsendQuery(PGconn *conn, const char *sql)
{
	return query_replaced(conn, sql) || LIBPQ(PQsendQuery)(conn, sql);
}

int PQsendQueryParams(PGconn *conn, const char *sql, int count, const Oid *types,
	const char *const *values, const int *lengths, const int *formats, int result_format)
{
	return query_replaced(conn, sql) || LIBPQ(PQsendQueryParams)(conn, sql, count, types,
						    values, lengths, formats, result_format);
}

int PQsendQueryPrepared(PGconn *conn, const char *name, int count, const char *const *values,
	const int *lengths, const int *formats, int result_format)
{
	return query_replaced(conn, name) || LIBPQ(PQsendQueryPrepared)(conn, name, count, values,
						     lengths, formats, result_format);
}

/* ---- pgregent-files and jobs ---- */

/* Tells apart the places in the program that send the same kind of request. */
static unsigned call_site(void)
{
	void *frames[SITE_FRAMES];
	unsigned site = 0;
	for (int i = backtrace(frames, SITE_FRAMES) - 1; i >= 0; i--) {
		Dl_info info;
		if (dladdr(frames[i], &info) != 0)
			site = site * 31 + (unsigned)((char *)frames[i] - (char *)info.dli_fbase);
	}
	return site;
}

static ssize_t send_files_request(int fd, const struct msghdr *message, int flags, unsigned site)
{
	struct ipc_hdr header = *(struct ipc_hdr *)message->msg_iov[0].iov_base;
	struct msg_files_req request = *(struct msg_files_req *)message->msg_iov[1].iov_base;
	char call[64];
	snprintf(call, sizeof(call), "files op %u at %08x", request.op, site);
	enum fault fault = fault_of(call, false);
	if (fault != FAULT_NONE)
		requests[request_count++ % REQUESTS_MAX] =
			(__typeof__(requests[0])){ header.id, request.op, fault };
	if (fault == FAULT_LATE)
		hold(fd, now_ms() + LATE_FILES_MS);
	if (fault != FAULT_FAIL)
		return syscall(SYS_sendmsg, fd, message, flags);
	request = (struct msg_files_req){ .op = FILES_PROBE }; /* which changes nothing */
	header.len = sizeof(request);
	struct iovec parts[] = { { &header, sizeof(header) }, { &request, sizeof(request) } };
	return syscall(
		SYS_sendmsg, fd, &(struct msghdr){ .msg_iov = parts, .msg_iovlen = 2 }, flags);
}

static ssize_t send_job(int fd, const struct msghdr *message, int flags)
{
	static char fails[] = "1\0/bin/false", hangs[] = "2\0/bin/sleep\0"
							 "60";
	struct ipc_hdr header = *(struct ipc_hdr *)message->msg_iov[0].iov_base;
	struct msg_job_start job = *(struct msg_job_start *)message->msg_iov[1].iov_base;
	const struct iovec *tail = &message->msg_iov[2];
	const char *setting = memmem(tail->iov_base, tail->iov_len, "\0-C", 4);
	char call[128];
	snprintf(call, sizeof(call), "job %s%s%s", job.name, setting != NULL ? " " : "",
		setting != NULL ? setting + 4 : "");
	enum fault fault = fault_of(call, true);
	if (fault == FAULT_NONE)
		return syscall(SYS_sendmsg, fd, message, flags);
	struct iovec parts[] = { { &header, sizeof(header) }, { &job, sizeof(job) },
		{ fails, sizeof(fails) } };
	if (fault == FAULT_LATE) {
		parts[2] = (struct iovec){ hangs, sizeof(hangs) };
		job.deadline_ms = now_ms() + 500;
	}
	header.len = (uint32_t)(sizeof(job) + parts[2].iov_len);
	return syscall(
		SYS_sendmsg, fd, &(struct msghdr){ .msg_iov = parts, .msg_iovlen = 3 }, flags);
}

ssize_t sendmsg(int fd, const struct msghdr *message, int flags)
{
	if (in_worker() && message->msg_iovlen >= 2 &&
		message->msg_iov[0].iov_len == sizeof(struct ipc_hdr)) {
		const struct ipc_hdr *header = message->msg_iov[0].iov_base;
		if (header->type == MSG_FILES_REQ)
			return send_files_request(fd, message, flags, call_site());
		if (header->type == MSG_JOB_START && message->msg_iovlen == 3)
			return send_job(fd, message, flags);
	}
	return syscall(SYS_sendmsg, fd, message, flags);
}

ssize_t recvmsg(int fd, struct msghdr *message, int flags)
{
	static const char text[] = "injected fault";
	ssize_t len = syscall(SYS_recvmsg, fd, message, flags);
	if (request_count == 0 ||
		len < (ssize_t)(sizeof(struct ipc_hdr) + sizeof(struct msg_files_answer)))
		return len;
	struct ipc_hdr *header = message->msg_iov[0].iov_base;
	struct msg_files_answer *answer = (struct msg_files_answer *)(header + 1);
	for (unsigned i = 0; header->type == MSG_FILES_ANSWER && i < REQUESTS_MAX; i++) {
		if (requests[i].id != header->id || answer->more)
			continue;
		bool late = requests[i].fault == FAULT_LATE;
		*answer = (struct msg_files_answer){ .op = requests[i].op,
			.code = late ? ANSWER_TIMEOUT : ANSWER_FAILED,
			.sys_errno = late ? 0 : EIO };
		memcpy(answer + 1, text, sizeof(text) - 1);
		header->len = sizeof(*answer) + sizeof(text) - 1;
		return (ssize_t)(sizeof(*header) + header->len);
	}
	return len;
}
