/* pgregent-api: the REST API over TCP, TLS and the local Unix socket. Answers from the shared
 * pages, hands commands to the worker. Holds no credentials of store or database and never waits
 * before it answers a role or lease question. Descriptor 3 is the supervisor. */
#include <errno.h>
#include <gnutls/gnutls.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/api.h"
#include "api/link_api.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/signals.h"

static struct process {
	struct api api;
	struct link link;
} process;

static void on_signal(struct loop *l, int fd, short revents, void *arg)
{
	struct signalfd_siginfo info;
	(void)l;
	(void)revents;
	(void)arg;
	while (read(fd, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
		if (info.ssi_signo == SIGTERM || info.ssi_signo == SIGINT)
			supervised_signal(&process.link.sup);
	}
}

static void after_turn(struct loop *l, void *arg)
{
	(void)l;
	(void)arg;
	names_follow(&process.api.names, &process.api.settings, &process.api.view, clock_boot_ms());
	facts_flush(&process.api);
	http_run_ready(&process.api.http);
	facts_flush(&process.api); /* what was read just now */
	http_after_turn(&process.api.http);
}

static enum err_code setup(struct err *err)
{
	static const int taken[] = { SIGTERM, SIGINT, SIGHUP, 0 };
	struct api *a = &process.api;
	umask(0077);
	loop_init(&a->loop);
	a->loop.after_turn = after_turn;
	a->worker_fd = -1;
	view_init(&a->view);
	names_init(&a->names, &a->loop);
	http_init(&a->http, a);
	ports_init(&a->ports, a);
	enum err_code rc = signals_listen(&a->loop, taken, on_signal, NULL, err);
	return rc == ERR_OK ? link_open(&process.link, a, err) : rc;
}

static void teardown(void)
{
	struct api *a = &process.api;
	http_done(&a->http);
	ports_done(&a->ports);
	names_done(&a->names);
	facts_done(a);
	status_text_done(&a->status);
	view_release(&a->view);
	settings_free(&a->settings);
	loop_done(&a->loop);
}

int main(int argc, char **argv)
{
	if (argc == 2 && strcmp(argv[1], "--version") == 0) {
		printf("pgregent-api %s\n", PGREGENT_VERSION);
		return 0;
	}
	struct stat st;
	if (argc != 1 || fstat(SUPERVISOR_FD, &st) < 0 || !S_ISSOCK(st.st_mode)) {
		fprintf(stderr,
			"pgregent-api is started by pgregent, with its socket as descriptor %d\n",
			SUPERVISOR_FD);
		return 2;
	}
	log_open("api: ", STDERR_FILENO, LOG_INFO);
	struct err err = ERR_INIT;
	enum err_code rc = setup(&err);
	if (rc == ERR_OK)
		rc = loop_run(&process.api.loop, &err);
	if (rc != ERR_OK)
		log_fatal("%s", err.text);
	teardown(); /* the ports are the next one's */
	supervised_last(&process.link.sup, NULL);
	return rc == ERR_OK ? 0 : 1;
}
