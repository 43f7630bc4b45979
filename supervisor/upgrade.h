/* Upgrade in place: the old program checks the new one (--upgrade-check) and executes it in its own
 * process. The new one has a way back until it has come up. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

#include "common/core/ipc/ipc.h"
#include "common/core/ipc/supervisor_contract.h"

struct sup;
struct job;

/* ---- the old program ---- */

void upgrade_order(struct sup *s, const struct ipc_msg *m);
/* The job that asked the new program has ended. */
void upgrade_checked(struct sup *s, const struct job *j);
bool upgrade_check_ok(const char *output, unsigned len);
/* The new program is to be executed now. */
bool upgrade_due(struct sup *s);
int64_t upgrade_next_ms(const struct sup *s);
/* Execute s->upgrade.path; returns (logged) only when that failed. */
void upgrade_exec(struct sup *s);

/* ---- the new one ---- */

/* --upgrade-check: that it starts, and which messages it speaks. */
int upgrade_check_say(void);
/* What the program before has left open; -1 = nothing. */
struct upgrade_legacy {
	bool present; /* there was one */
	int lock_fd, data_fd;
	pid_t store_pid; /* 0 = wanted, but none runs */
	bool store_told; /* that program knew of pgregent-store */
};
const struct upgrade_legacy *upgrade_legacy(void);
/* From here until upgrade_succeeded a fault, a failure or 5 s end in the old program again. */
void upgrade_begin(char **argv);
void upgrade_succeeded(void);
void upgrade_roll_back(void); /* returns when there is no way back */
/* What the program before knew of the instance, as lines of --launch; NULL = this is the first. */
const char *upgrade_instance(void);
/* Where its run-time directory is, unless it said so: an older one tells only what was configured.
 */
void upgrade_runtime_base(char *out, size_t size);
/* OOM score at the first start, "" = this is the first. */
const char *upgrade_oom_saved(void);
enum upgrade_end upgrade_outcome(void);
