/* pgregent-files as the receiver of what a supervisor or a worker sends (see lib/conversation.c):
 * the whole program but for its signals, on real files in the directory of lib/sandbox.c. */
#include <stdlib.h>
#include <sys/socket.h>

#include "tests/fuzz/lib/conversation.h"

/* No archive has a main.c, and its message handlers are static. */
int files_main(int argc, char **argv);
#define main files_main
#include "worker/programs/files/main.c"
#undef main

static int far_end = -1, worker_end = -1;

static void write_file(const char *path, const char *text)
{
	FILE *f = fopen(path, "w");
	if (f == NULL || fputs(text, f) < 0 || fclose(f) != 0)
		abort();
}

/* Few inputs change a file, so the tree is made again only after one that did. */
static void make_files(void)
{
	static const char *const dirs[] = { "/data", "/data/global", "/data/pg_wal",
		"/data/pg_tblspc", "/run", "/other" };
	static bool made;
	if (!sandbox_take_changed() && made)
		return;
	sandbox_clear();
	for (unsigned i = 0; i < ARRAY_LEN(dirs); i++)
		if (mkdir(dirs[i], 0700) < 0)
			abort();
	write_file("/data/PG_VERSION", "15\n");
	write_file("/data/postgresql.conf", "port = 5432\n");
	write_file("/data/pg_hba.conf", "local all all trust\n");
	write_file("/data/postmaster.pid", "12345\n/data\n1700000000\n5432\n/tmp\n\n\n");
	write_file("/other/.s.PGSQL.5432.lock", "12345\n/data\n1700000000\n5432\n/other\n");
	write_file("/data/pg_wal/00000002.history", "1\t0/3000000\tno recovery target specified\n");
	/* Without /proc the program cannot prove that no process uses the data directory. */
	if (symlink("/other", "/data/pg_tblspc/16384") < 0 || mkdir("/proc", 0700) < 0)
		abort();
	made = sandbox_take_changed();
}

static void say(enum msg_type type, const void *payload, int fd)
{
	struct err err = ERR_INIT;
	if (ipc_send(far_end, type, 0, payload, NULL, 0, &fd, fd >= 0, &err) != ERR_OK)
		abort();
}

static void one_turn(void)
{
	struct err err = ERR_INIT;
	if (!files.sup.ended && loop_turn(&files.loop, 0, &err) != ERR_OK)
		abort();
}

void target_start(void)
{
	int pair[2];
	struct err err = ERR_INIT;
	make_files();
	if (ipc_pair(pair, &err) != ERR_OK || dup2(pair[1], SUPERVISOR_FD) < 0)
		abort();
	if (pair[1] != SUPERVISOR_FD)
		close(pair[1]);
	far_end = pair[0];
	memset(&files, 0, sizeof(files));
	files.umask = 0077;
	loop_init(&files.loop);
	if (open_supervisor(&err) != ERR_OK)
		abort();
	if (fuzz_sender != ROLE_WORKER)
		return;
	struct msg_peer peer = { .role = ROLE_WORKER, .incarnation = 1 };
	fuzz_welcome(far_end);
	if (ipc_pair(pair, &err) != ERR_OK)
		abort();
	say(MSG_PEER, &peer, pair[1]);
	close(pair[1]);
	worker_end = pair[0];
	one_turn();
}

void target_turn(void)
{
	one_turn();
	fuzz_drain(far_end);
	fuzz_drain(worker_end);
	/* A worker gone mad ends its own connection, never us. */
	INVARIANT(fuzz_sender != ROLE_WORKER || !files.sup.ended);
	INVARIANT(!files.sup.fence || (files.sup.gone && files.sup.welcomed));
}

/* A new worker connects; the supervisor sends WELCOME, or dies. */
void target_event(uint8_t what)
{
	int pair[2];
	struct err err = ERR_INIT;
	struct msg_peer peer = { .role = ROLE_WORKER, .incarnation = 2 };
	if (fuzz_sender == ROLE_SUPERVISOR && what % 4 == 0 && far_end >= 0) {
		close(far_end);
		far_end = -1;
	}
	if (fuzz_sender == ROLE_SUPERVISOR && what % 4 != 0 && far_end >= 0)
		fuzz_welcome(far_end);
	if (fuzz_sender != ROLE_WORKER || ipc_pair(pair, &err) != ERR_OK)
		return;
	say(MSG_PEER, &peer, pair[1]);
	close(pair[1]);
	close(worker_end);
	worker_end = pair[0];
}

void target_end(void)
{
	if (files.sup.welcomed) {
		peer_done(&files.peer);
		ops_done(&files.ops);
	}
	shm_done(&files.status);
	loop_done(&files.loop);
	if (far_end >= 0)
		close(far_end);
	if (worker_end >= 0)
		close(worker_end);
	far_end = worker_end = -1;
}

int target_socket(void)
{
	return fuzz_sender == ROLE_WORKER ? worker_end : far_end;
}

const enum ipc_role target_role = ROLE_FILES;
const enum ipc_role target_senders[4] = { ROLE_WORKER, ROLE_SUPERVISOR, ROLE_WORKER, ROLE_WORKER };
