/* Responses to the plain HTTP client (common/ext/http_plain.c), which is connected to one end of a
 * socket pair. */
#include <sys/socket.h>
#include <unistd.h>

#include "common/ext/http_plain.h"
#include "tests/fuzz/lib/fuzz.h"

#define REPLY_MAX_BYTES 4096
#define TURNS_MAX	8 /* that the client may need for one piece, or for the end */

struct result {
	unsigned calls;
	long status;
	struct buf body;
};

static int server_fd = -1;

__typeof__(socket) __wrap_socket;
int __wrap_connect(int fd, const struct sockaddr *to, socklen_t len);

int __wrap_socket(int domain, int type, int protocol)
{
	int pair[2];
	(void)domain, (void)protocol;
	INVARIANT(server_fd < 0 && socketpair(AF_UNIX, type, 0, pair) == 0);
	server_fd = pair[0];
	return pair[1];
}

int __wrap_connect(int fd, const struct sockaddr *to, socklen_t len)
{
	(void)fd, (void)to, (void)len;
	return 0;
}

static void result_done(struct result *r)
{
	buf_done(&r->body);
}

static void on_reply(const struct http_reply *r, void *arg)
{
	struct result *out = arg;
	char value[16];
	INVARIANT(r->status == 0 ? r->len == 0 && r->text[0] != '\0'
				 : r->status >= 200 && r->status <= 999);
	if (http_header(r, "X-Etcd-Index", value, sizeof(value)))
		INVARIANT(strpbrk(value, "\r\n") == NULL);
	out->calls++;
	out->status = r->status;
	buf_add(&out->body, r->body, r->len);
}

static void turn(struct loop *loop)
{
	struct err err = ERR_INIT;
	INVARIANT(loop_turn(loop, 0, &err) == ERR_OK);
}

/* One request. The server sends the response in pieces, then closes the connection. */
static struct result exchange(bool keep_alive, const char *bytes, size_t size, size_t piece_bytes)
{
	struct result result = { .body = BUF_INIT(1 << 20) };
	struct http_idle idle = { 0 };
	struct loop loop;
	struct http_request req = { .method = "GET",
		.url = "http://server/",
		.unix_socket = "/socket",
		.reply_max = REPLY_MAX_BYTES };
	loop_init(&loop);
	struct plain *p = plain_new(&loop, &req, keep_alive ? &idle : NULL, 0, on_reply, &result);
	INVARIANT(p != NULL);
	plain_start(p, &(struct dns_answer){ 0 });
	turn(&loop);
	for (size_t at = 0; at < size && result.calls == 0; at += piece_bytes) {
		size_t n = size - at < piece_bytes ? size - at : piece_bytes;
		INVARIANT(send(server_fd, bytes + at, n, MSG_NOSIGNAL) == (ssize_t)n);
		turn(&loop);
	}
	shutdown(server_fd, SHUT_WR);
	for (unsigned i = 0; i < TURNS_MAX && result.calls == 0; i++)
		turn(&loop);
	INVARIANT(result.calls == 1);
	plain_cancel(p);
	close(server_fd);
	server_fd = -1;
	http_idle_done(&idle);
	loop_done(&loop);
	return result;
}

static bool has_body(const struct result *r, const char *bytes, size_t size)
{
	return r->body.len == size && memcmp(buf_str(&r->body), bytes, size) == 0;
}

/* A response that is accepted in one piece is the same wherever the network splits it. */
static void check_splitting(bool keep_alive, const char *bytes, size_t size)
{
	AUTO(result) whole = exchange(keep_alive, bytes, size, size);
	AUTO(result) split = exchange(keep_alive, bytes, size, size / 32 + 1);
	INVARIANT(whole.body.len <= size);
	if (whole.status != 0)
		INVARIANT(split.status == whole.status &&
			  has_body(&split, buf_str(&whole.body), whole.body.len));
}

/* Any bytes arrive unchanged as a chunked body. The bytes also give the sizes of the chunks. */
static void check_chunks(const char *bytes, size_t size)
{
	AUTO(buf) response = BUF_INIT(1 << 20);
	buf_adds(&response, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n");
	for (size_t at = 0, n; at < size; at += n) {
		n = 4 + (unsigned char)bytes[at];
		n = n < size - at ? n : size - at;
		buf_addf(&response, "%zx\r\n", n);
		buf_add(&response, bytes + at, n);
		buf_adds(&response, "\r\n");
	}
	buf_adds(&response, "0\r\n\r\n");
	AUTO(result) r = exchange(true, response.data, response.len, response.len / 4);
	INVARIANT(r.status == 200 && has_body(&r, bytes, size));
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	(void)text;
	check_splitting(false, bytes, size);
	check_splitting(true, bytes, size);
	if (size <= REPLY_MAX_BYTES)
		check_chunks(bytes, size);
}
