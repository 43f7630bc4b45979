/* See address.h. Worker process. */
#include "worker/postgres/config/address.h"

#include <stdio.h>
#include <string.h>

#include "common/config/load/dynamic.h"
#include "common/config/load/local.h"
#include "common/config/params.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/postgres/operations/lifecycle/control.h"

/* The first directory of sockets; "" = there is none. */
static void socket_dir(const struct pgctx *p, char out[static LIMIT_URL])
{
	AUTO(buf) dirs = BUF_INIT(LIMIT_CONNINFO);
	const json_t *value =
		params_get(json_object_get(p->pg, "parameters"), "unix_socket_directories");
	if (value == NULL || json_is_null(value)) {
		snprintf(out, LIMIT_URL, "/var/run/postgresql");
		return;
	}
	params_text(value, &dirs);
	for (const char *s = buf_str(&dirs); *s != '\0';) {
		s += strspn(s, " ,");
		size_t n = strcspn(s, ",");
		while (n > 0 && s[n - 1] == ' ')
			n--;
		if (s[0] == '/' && str_copy_n(out, LIMIT_URL, s, n))
			return;
		s += strcspn(s, ",");
	}
	out[0] = '\0';
}

/* Then this name is good for either family. */
static bool is_loop(const char *host)
{
	return str_eq(host, "*") || str_eq(host, "localhost") || str_eq(host, "0.0.0.0") ||
	       str_eq(host, "127.0.0.1");
}

/* The first host of a list. */
static void first_host(const char *hosts, char out[static LIMIT_URL])
{
	hosts += strspn(hosts, ",");
	if (!str_copy_n(out, LIMIT_URL, hosts, strcspn(hosts, ",")))
		out[0] = '\0';
}

static const char *tcp_host(const char *hosts, char first[static LIMIT_URL])
{
	for (const char *s = hosts; *s != '\0'; s += strcspn(s, ",")) {
		s += strspn(s, ",");
		first_host(s, first);
		if (is_loop(first))
			return "localhost";
	}
	first_host(hosts, first);
	return first;
}

/* By the socket where that is wanted now, else by a host that listen names. False: as before. */
static bool reach(struct pgctx *p)
{
	const struct pg_address *a = &p->address;
	const struct {
		const char *by_socket;
		char *host;
	} ways[] = { { "use_unix_socket", p->local_host },
		{ "use_unix_socket_repl", p->local_repl_host } };
	bool other = !str_eq(p->local_port, a->port) || !str_eq(p->conn_url, a->url);
	for (unsigned i = 0; i < ARRAY_LEN(ways); i++) {
		bool socket = a->dir[0] != '\0' && dynamic_bool(p->pg, ways[i].by_socket, false);
		const char *host = socket ? a->dir : a->tcp;
		other |= !str_eq(ways[i].host, host);
		snprintf(ways[i].host, LIMIT_URL, "%s", host);
	}
	memcpy(p->local_port, a->port, sizeof(p->local_port));
	memcpy(p->conn_url, a->url, sizeof(p->conn_url));
	return other;
}

void address_configure(struct pgctx *p, const char *listen, const char *url)
{
	struct pg_address *a = &p->configured, *now = &p->address;
	char hosts[LIMIT_URL], first[LIMIT_URL];
	int port;
	if (local_split_address(listen, 5432, hosts, sizeof(hosts), &port)) {
		memcpy(a->listen, hosts, sizeof(a->listen));
		snprintf(a->port, sizeof(a->port), "%d", port);
		snprintf(a->tcp, sizeof(a->tcp), "%s", tcp_host(a->listen, first));
		socket_dir(p, a->dir);
		str_copy_or_empty(a->url, sizeof(a->url), url);
		if (control_gone(p) || now->port[0] == '\0')
			*now = *a;
		/* Others come by TCP: another directory of sockets is nothing to them. */
		else if (str_eq(a->listen, now->listen) && str_eq(a->port, now->port))
			memcpy(now->url, a->url, sizeof(now->url));
	}
	(void)reach(p);
}

void address_told(struct pgctx *p, void (*fn)(struct pgctx *p, void *arg), void *arg)
{
	p->on_address = fn;
	p->on_address_arg = arg;
}

static void move_to(struct pgctx *p, const struct pg_address *a)
{
	p->address = *a;
	if (!reach(p))
		return;
	log_info("connecting to PostgreSQL at host=%s port=%s", p->local_host, p->local_port);
	if (p->on_address != NULL)
		p->on_address(p, p->on_address_arg);
}

void address_start(struct pgctx *p)
{
	move_to(p, &p->configured);
}

/* Lines 4 to 6: port, first socket directory, first address. Missing ones are "". */
static void read_lines(const char *text, char lines[static 3][LIMIT_URL])
{
	for (unsigned i = 0; i < 6; i++) {
		size_t n = strcspn(text, "\n");
		if (i >= 3 && !str_copy_n(lines[i - 3], LIMIT_URL, text, n))
			lines[i - 3][0] = '\0';
		text += n + (text[n] == '\n');
	}
}

/* What others are told has the port of listen, unless something stands in between. */
static void url_with_port(const struct pg_address *a, const char *port, char out[static LIMIT_URL])
{
	char old[sizeof(a->port) + 2];
	snprintf(old, sizeof(old), ":%s/", a->port);
	const char *at = strstr(a->url, old);
	if (at == NULL || !str_format(out, LIMIT_URL, "%.*s:%s/%s", (int)(at - a->url), a->url,
				  port, at + strlen(old)))
		memcpy(out, a->url, sizeof(a->url));
}

void address_found(struct pgctx *p, const char *pid_file)
{
	const struct pg_address *a = &p->configured;
	struct pg_address is = *a;
	char lines[3][LIMIT_URL], first[LIMIT_URL];
	read_lines(pid_file, lines);
	const char *port = lines[0], *dir = lines[1], *host = lines[2];
	if (port[0] == '\0')
		return;
	first_host(a->listen, first);
	if (!str_copy(is.port, sizeof(is.port), port))
		return;
	url_with_port(a, port, is.url);
	if (dir[0] == '/')
		memcpy(is.dir, dir, sizeof(is.dir));
	if (host[0] != '\0' && !str_eq(host, first)) {
		memcpy(is.listen, host, sizeof(is.listen));
		snprintf(is.tcp, sizeof(is.tcp), "%s", is_loop(host) ? "localhost" : host);
	}
	move_to(p, &is);
}
