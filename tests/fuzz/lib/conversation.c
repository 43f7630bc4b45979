/* Turns an input into a conversation on a socket between two of our processes: whatever a broken or
 * compromised sender may send, events of the receiver, and the passing of time. The receiver
 * (fuzz_ipc_*.c) runs its real code from the socket inwards.
 *
 * What must hold: no invariant fails, the sanitizers are silent, descriptors do not leak, and a
 * bad message ends the connection and nothing else. */
#include "tests/fuzz/lib/conversation.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#define OPS_MAX	 96
#define FIRST_FD 4   /* 3 is reserved for a child process's socket to the supervisor */
#define SAVED_FD 512 /* above every descriptor of a receiver */
#define LEAK_MAX 80  /* open descriptors: more than any state may hold */
/* The corpus keeps its meaning when a message is added, because this modulus stays the same. */
#define TYPE_CODES 64
_Static_assert(MSG_COUNT <= TYPE_CODES, "every message type needs a code");

struct fuzz_input {
	const uint8_t *at;
	size_t left;
};

enum ipc_role fuzz_sender;

static struct {
	pid_t next_pid;
	struct ipc_rx frame;
} fuzz;

pid_t fuzz_new_pid(void)
{
	return ++fuzz.next_pid;
}

int fuzz_descriptor(void)
{
	int fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	INVARIANT(fd >= 0);
	return fd;
}

/* Read and forget what the receiver has sent; descriptors in it are closed by the kernel. */
void fuzz_drain(int fd)
{
	static char drop[LIMIT_IPC_FRAME];
	while (fd >= 0 && recv(fd, drop, sizeof(drop), MSG_DONTWAIT) > 0)
		;
}

void fuzz_welcome(int fd)
{
	static const struct msg_welcome w = { .incarnation = 1,
		.data_dir = "/data",
		.runtime_dir = "/run",
		.name = "n1",
		.scope = "s" };
	struct err err = ERR_INIT;
	enum err_code rc = ipc_send(fd, MSG_WELCOME, 0, &w, NULL, 0, NULL, 0, &err);
	INVARIANT(rc == ERR_OK || rc == ERR_CLOSED || rc == ERR_AGAIN);
}

static uint8_t next_byte(struct fuzz_input *in)
{
	if (in->left == 0)
		return 0;
	in->left--;
	return *in->at++;
}

static size_t next_bytes(struct fuzz_input *in, void *out, size_t len)
{
	size_t n = len < in->left ? len : in->left;
	memcpy(out, in->at, n);
	in->at += n;
	in->left -= n;
	return n;
}

static void send_raw(int fd, const void *bytes, size_t len, unsigned fd_count)
{
	union {
		struct cmsghdr align;
		char room[CMSG_SPACE(sizeof(int) * 8)];
	} control = { 0 };
	struct iovec iov = { .iov_base = (void *)bytes, .iov_len = len };
	struct msghdr mh = { .msg_iov = &iov, .msg_iovlen = 1 };
	int fds[8];
	for (unsigned i = 0; i < fd_count; i++)
		fds[i] = fuzz_descriptor();
	if (fd_count > 0) {
		mh.msg_control = control.room;
		mh.msg_controllen = CMSG_SPACE(sizeof(int) * fd_count);
		struct cmsghdr *c = CMSG_FIRSTHDR(&mh);
		c->cmsg_level = SOL_SOCKET;
		c->cmsg_type = SCM_RIGHTS;
		c->cmsg_len = CMSG_LEN(sizeof(int) * fd_count);
		memcpy(CMSG_DATA(c), fds, sizeof(int) * fd_count);
	}
	if (sendmsg(fd, &mh, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 && errno != EPIPE &&
		errno != EAGAIN && errno != ECONNRESET && errno != EMSGSIZE && errno != ENOTCONN)
		abort();
	for (unsigned i = 0; i < fd_count; i++)
		close(fds[i]);
}

/* Times within reach of the clock, so that an input need not guess them: a byte picks the field. */
static void plausible_times(char *payload, size_t size, uint8_t where, int8_t offset)
{
	size_t fields = size / sizeof(int64_t);
	int64_t at_ms = sandbox_now_ms + offset * 100;
	if (fields > 0 && where < 0xf0)
		memcpy(payload + where % fields * sizeof(int64_t), &at_ms, sizeof(at_ms));
}

static enum msg_type next_allowed(enum msg_type type, enum ipc_role from, enum ipc_role to)
{
	for (unsigned i = 0; i < MSG_COUNT; i++) {
		struct ipc_hdr h = { .magic = IPC_MAGIC,
			.version = IPC_VERSION,
			.type = (uint16_t)type,
			.len = (uint32_t)msg_payload_size(type) };
		struct ipc_msg m;
		struct err err = ERR_INIT;
		memcpy(fuzz.frame.bytes, &h, sizeof(h));
		if (ipc_check(fuzz.frame.bytes, sizeof(h) + h.len, from, to, &m, &err) == ERR_OK)
			return type;
		type = type + 1 < MSG_COUNT ? type + 1 : MSG_NONE + 1;
	}
	return type;
}

/* One message of a type that this sender may send: its fields from the input, header as it must be.
 */
static void send_message(int fd, struct fuzz_input *in, enum ipc_role from, enum ipc_role to)
{
	unsigned code = next_byte(in) % TYPE_CODES;
	enum msg_type type = code > MSG_NONE && code < MSG_COUNT ? code : MSG_NONE + 1;
	uint8_t shape = next_byte(in);
	/* As a rule one that the receiver does not refuse at the first look. */
	if ((shape & 0x80) == 0)
		type = next_allowed(type, from, to);
	size_t payload = msg_payload_size(type);
	size_t tail = msg_allows_tail(type) ? (size_t)next_byte(in) * (shape & 3) : 0;
	char *bytes = fuzz.frame.bytes;
	struct ipc_hdr h = { .magic = IPC_MAGIC,
		.version = IPC_VERSION,
		.type = (uint16_t)type,
		.len = (uint32_t)(payload + tail),
		.id = next_byte(in) };
	memset(bytes, 0, sizeof(h) + payload + tail);
	memcpy(bytes, &h, sizeof(h));
	size_t given = next_byte(in);
	next_bytes(in, bytes + sizeof(h), given < payload ? given : payload);
	next_bytes(in, bytes + sizeof(h) + payload, tail);
	for (unsigned i = 0; i < (shape >> 2 & 3); i++) {
		uint8_t where = next_byte(in);
		plausible_times(bytes + sizeof(h), payload, where, (int8_t)next_byte(in));
	}
	/* A tail of strings ends in a zero. */
	if (tail > 0 && (shape & 0x40) == 0)
		bytes[sizeof(h) + payload + tail - 1] = '\0';
	send_raw(fd, bytes, sizeof(h) + payload + tail, (shape >> 4) & 3 ? (shape >> 4) & 3 : 0);
}

static void one_operation(struct fuzz_input *in)
{
	uint8_t op = next_byte(in);
	int fd = target_socket();
	switch (op % 8) {
	case 0: sandbox_now_ms += (int64_t)next_byte(in) * (op & 0x80 ? 200 : 5); break;
	case 1: target_event(next_byte(in)); break;
	case 2: {
		size_t n = next_bytes(in, fuzz.frame.bytes, next_byte(in));
		if (fd >= 0 && n > 0)
			send_raw(fd, fuzz.frame.bytes, n, op >> 4 & 7);
		break;
	}
	default:
		if (fd >= 0)
			send_message(fd, in, fuzz_sender, target_role);
	}
	target_turn();
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	struct fuzz_input in = { .at = (const uint8_t *)bytes, .left = size };
	(void)text;
	/* libFuzzer's -merge writes its results to descriptor 3. */
	int saved = fcntl(FIRST_FD - 1, F_DUPFD_CLOEXEC, SAVED_FD);
	close_range(FIRST_FD - 1, SAVED_FD - 1, 0);
	int reserved = fuzz_descriptor();
	INVARIANT(reserved == FIRST_FD - 1);
	fuzz.next_pid = 1000;
	fuzz_sender = target_senders[next_byte(&in) % ARRAY_LEN(target_senders)];
	target_start();
	for (unsigned i = 0; i < OPS_MAX && in.left > 0; i++)
		one_operation(&in);
	int top = fuzz_descriptor();
	INVARIANT(top < FIRST_FD + LEAK_MAX);
	target_end();
	close_range(FIRST_FD - 1, SAVED_FD - 1, 0);
	if (saved >= 0) {
		dup2(saved, FIRST_FD - 1);
		close(saved);
	}
}
