/* See vip_process.h. */
#include "supervisor/vip_process.h"

#include <signal.h>
#include <unistd.h>

#include "common/core/log.h"
#include "supervisor/spawn.h"
#include "supervisor/sup.h"

static void start(struct sup *s)
{
	char path[LIMIT_PATH];
	struct err err = ERR_INIT;
	int pair[2];
	bool wanted = s->vip.for_worker == s->helpers[HELPER_WORKER].incarnation;
	s->vip.for_worker = 0;
	if (!wanted || !launch_program(&s->launch, "vip", path, sizeof(path)))
		return;
	if (ipc_pair(pair, &err) != ERR_OK) {
		log_error("could not start pgregent-vip: %s", err.text);
		return;
	}
	char *argv[] = { path, NULL };
	struct spawn sp = { .path = path,
		.argv = argv,
		.envp = s->launch.env_plain,
		.fds = { -1, 1, 2, pair[1] },
		.fd_count = 4,
		.gate_fd = -1,
		.kind = PRIV_NETWORK,
		.parent_death_signal = SIGKILL,
		.umask = s->privs.umask };
	struct msg_peer peer = { .role = ROLE_VIP };
	if (spawn_child(&s->privs, &sp, &s->vip.pid, NULL, &err) == ERR_OK)
		helper_send(s, HELPER_WORKER, MSG_PEER, 0, &peer, NULL, 0, &pair[0], 1);
	else
		log_error("could not start pgregent-vip: %s", err.text);
	close(pair[0]);
	close(pair[1]);
}

/* The previous process must have exited first. It could otherwise carry out an old order, and add
 * the address after the new one has reported its removal. */
void vip_process_order(struct sup *s)
{
	s->vip.for_worker = s->helpers[HELPER_WORKER].incarnation;
	if (s->vip.pid != 0)
		kill(s->vip.pid, SIGKILL);
	else
		start(s);
}

/* With fast_failover the address would expire before the worker misses a response. It notices an
 * exit at once. */
void vip_process_look_for_stop(struct sup *s)
{
	if (spawn_is_stopped(s->vip.pid))
		kill(s->vip.pid, SIGKILL);
}

bool vip_process_reaped(struct sup *s, pid_t pid)
{
	if (s->vip.pid == 0 || pid != s->vip.pid)
		return false;
	s->vip.pid = 0;
	if (s->vip.for_worker != 0)
		start(s);
	return true;
}
