/* See heartbeat_process.h. */
#include "supervisor/heartbeat_process.h"

#include <signal.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/ipc/heartbeat_contract.h"
#include "common/core/log.h"
#include "supervisor/spawn.h"
#include "supervisor/sup.h"

#define RECEIVE_MAX 64

static void connect_worker(struct sup *s)
{
	struct err err = ERR_INIT;
	struct msg_peer worker = { .role = ROLE_WORKER }, heartbeat = { .role = ROLE_HEARTBEAT };
	int pair[2] = { -1, -1 };
	if (ipc_pair(pair, &err) == ERR_OK && ipc_send(s->heartbeat.fd, MSG_PEER, 0, &worker, NULL,
						      0, &pair[0], 1, &err) == ERR_OK)
		helper_send(s, HELPER_WORKER, MSG_PEER, 0, &heartbeat, NULL, 0, &pair[1], 1);
	else
		log_error("could not connect the worker to pgregent-heartbeat: %s", err.text);
	fd_close(&pair[0]);
	fd_close(&pair[1]);
}

static void start(struct sup *s)
{
	char path[LIMIT_PATH];
	struct err err = ERR_INIT;
	int pair[2] = { -1, -1 };
	s->heartbeat.wanted = false;
	if (!launch_program(&s->launch, "heartbeat", path, sizeof(path)))
		return;
	enum err_code rc = ipc_pair(pair, &err);
	char *argv[] = { path, NULL };
	/* Like the dead-man, it may lock its memory and use real-time scheduling. */
	struct spawn sp = { .path = path,
		.argv = argv,
		.envp = s->launch.env_plain,
		.fds = { -1, 1, 2, pair[1] },
		.fd_count = 4,
		.gate_fd = -1,
		.kind = PRIV_DEADMAN,
		.parent_death_signal = SIGKILL,
		.umask = s->privs.umask };
	if (rc == ERR_OK)
		rc = spawn_child(&s->privs, &sp, &s->heartbeat.pid, NULL, &err);
	fd_close(&pair[1]);
	if (rc != ERR_OK) {
		log_error("could not start pgregent-heartbeat: %s", err.text);
		fd_close(&pair[0]);
		return;
	}
	s->heartbeat.fd = pair[0];
	connect_worker(s);
}

static void kill_process(struct heartbeat_process *h)
{
	fd_close(&h->fd);
	if (h->pid != 0)
		kill(h->pid, SIGKILL);
}

void heartbeat_process_order(struct sup *s, const struct ipc_msg *m)
{
	struct heartbeat_process *h = &s->heartbeat;
	uint32_t op = ((const struct msg_heartbeat_process *)m->payload)->op;
	if (op == HEARTBEAT_CONNECT && h->fd >= 0) {
		connect_worker(s);
		return;
	}
	kill_process(h);
	h->wanted = op != HEARTBEAT_STOP;
	if (h->wanted && h->pid == 0)
		start(s);
}

void heartbeat_process_receive(struct sup *s)
{
	for (unsigned i = 0; i < RECEIVE_MAX && s->heartbeat.fd >= 0; i++) {
		struct ipc_msg m;
		enum err_code rc = ipc_recv(
			s->heartbeat.fd, ROLE_HEARTBEAT, ROLE_SUPERVISOR, &s->rx, &m, NULL);
		if (rc == ERR_AGAIN)
			return;
		if (rc != ERR_OK) {
			kill_process(&s->heartbeat);
			return;
		}
		for (int k = 0; k < m.fd_count; k++)
			close(m.fds[k]);
		const struct msg_grant *grant = m.payload;
		s->now_ms = clock_boot_ms();
		sup_guard(s, (struct guard_event){ .kind = GUARD_EV_GRANT,
				     .epoch = grant->epoch,
				     .sent_at_ms = grant->sent_at_ms });
	}
}

bool heartbeat_process_reaped(struct sup *s, pid_t pid)
{
	struct heartbeat_process *h = &s->heartbeat;
	if (h->pid == 0 || pid != h->pid)
		return false;
	h->pid = 0;
	fd_close(&h->fd);
	if (h->wanted)
		start(s);
	return true;
}
