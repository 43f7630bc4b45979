/* An HTTP proxy on loopback for the etcd of pgregent move. etcd dials the peer URLs that its data
 * has, and only a majority can change those. When most nodes have new addresses, this proxy
 * connects each old URL to the new address, so the members form their majority as after any
 * restart. TLS stays between the two members. pgregent-setup. */
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/file.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "worker/programs/setup/setup.h"

#define REQUEST_MS    5000
#define REQUEST_BYTES 1024

/* The child is killed when this process ends. */
static pid_t fork_dependent(void)
{
	pid_t parent = getpid(), pid = fork();
	if (pid == 0 && (!root_give_up() || prctl(PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0) < 0 ||
				getppid() != parent))
		_exit(1);
	return pid;
}

static void copy_until_closed(int from, int to)
{
	char bytes[16384];
	(void)setsockopt(to, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int));
	for (ssize_t n; (n = read(from, bytes, sizeof(bytes))) > 0;) {
		if (!file_write_all(to, bytes, (size_t)n))
			break;
	}
	shutdown(from, SHUT_RDWR);
	shutdown(to, SHUT_RDWR);
}

/* The client sends nothing after its request until it has the response. */
static bool read_target(int client, char out[static REQUEST_BYTES])
{
	char request[REQUEST_BYTES] = "";
	struct wait w = wait_begin(REQUEST_MS, 0);
	for (size_t len = 0; !str_ends(request, "\r\n\r\n");) {
		ssize_t n = wait_readable(&w, client)
				    ? read(client, request + len, sizeof(request) - 1 - len)
				    : 0;
		if (n <= 0)
			return false;
		len += (size_t)n;
	}
	return sscanf(request, "CONNECT %1023s", out) == 1;
}

static void serve(int client, const json_t *routes)
{
	static const char connected[] = "HTTP/1.1 200 OK\r\n\r\n";
	char target[REQUEST_BYTES];
	struct raft_place to;
	if (!read_target(client, target) || !registry_place(json_object_get(routes, target), &to))
		return;
	int server = wire_connect(to.host, to.port, NULL);
	if (server < 0 || fcntl(server, F_SETFL, 0) < 0 ||
		!file_write_all(client, connected, strlen(connected)))
		return;
	pid_t pid = fork_dependent();
	if (pid == 0)
		copy_until_closed(server, client);
	else if (pid > 0)
		copy_until_closed(client, server);
}

static _Noreturn void accept_clients(int listener, const json_t *routes)
{
	signal(SIGCHLD, SIG_IGN);
	for (struct wait w = wait_begin(WAIT_FOREVER, 0); wait_readable(&w, listener);) {
		AUTO_FD client = accept4(listener, NULL, NULL, SOCK_CLOEXEC);
		if (client >= 0 && fork_dependent() == 0) {
			serve(client, routes);
			break;
		}
	}
	_exit(0);
}

enum err_code peer_proxy_start(const json_t *registry, char out_url[static 32], struct err *err)
{
	json_auto_t *routes = json_object();
	struct sockaddr_in at = { 0 };
	const char *name;
	json_t *node;
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		json_object_set(routes, json_path_or_empty(node, "raft"), node);
		if (json_path_str(node, "former") != NULL)
			json_object_set(routes, json_path_str(node, "former"), node);
	}
	AUTO_FD listener = wire_listen("127.0.0.1", 0);
	if (listener < 0 ||
		getsockname(listener, (struct sockaddr *)&at, &(socklen_t){ sizeof(at) }) < 0)
		return err_set(err, ERR_SYS, errno, "could not listen on 127.0.0.1");
	snprintf(out_url, 32, "http://127.0.0.1:%d", ntohs(at.sin_port));
	pid_t pid = fork_dependent();
	if (pid == 0)
		accept_clients(listener, routes);
	return pid > 0 ? ERR_OK : err_set(err, ERR_SYS, errno, "could not start a process");
}
