/* Prints docs/operations.md from common/model/operations.def. */
#include <stdio.h>

#include "common/model/operations.h"

static const struct {
	const char *title, *route;
} commands[] = {
#define COMMAND(id, title, route, ...) { title, route },
#include "common/model/operations.def"
};

static const char *const phase_texts[] = {
#define PHASE(id, name, text, advice) text,
#include "common/model/operations.def"
};

static const char head[] =
	"# Which operations may overlap\n\n"
	"Every command that changes a cluster first checks what else is going on. It is then "
	"allowed, "
	"allowed with a warning, or refused:\n\n"
	"    $ pgregent leave node3\n"
	"    pgregent: a major upgrade is not finished, and this member is the kept replica, which "
	"stays stopped as the only way back. End it with pgregentctl pg-upgrade --finish or "
	"--back.\n\n"
	"A refused command changes nothing, also with `--force`, and exits with [status "
	"1](commands.md#exit-status-of-pgregentctl).\nThe REST API "
	"responds with `Pgregent-Code: operation_conflict`,\nand gives a warning in the header "
	"`Pgregent-Warning`. **A failover, automatic or manual, is never refused and never "
	"waits.** "
	"Nor is `pgregent --recover-store`, which runs when the DCS cannot be read. "
	"Members that run\nPatroni or an earlier release do not check requests that are sent to "
	"them "
	"directly. `make docs` generates this page.\n\n"
	"## The lock\n\n"
	"A restore, a major upgrade, a rolling restart, a join and a leave add themselves to the "
	"[DCS key](store.md#keys) `operation` by compare-and-swap.\nOf two that start at the same "
	"moment, the second therefore sees the first, and the tables below apply to it.\n\n"
	"| holder | holds the lock until |\n| --- | --- |\n"
	"| restore, major upgrade | its own key, `restore` or `pg_upgrade`, has its first phase. "
	"From "
	"then on that key counts |\n"
	"| rolling restart | `pgregentctl` ends. It renews the lock while it runs |\n"
	"| join | the node is a member |\n| leave | the node is no member any more, or the command "
	"ends |\n\n"
	"The members remove a holder that was not renewed for 30 s, so the lock never needs to be "
	"cleared by hand. `pgregentctl status` shows it as\nthe condition `operation_lock_held` or "
	"`rolling_restart`. With `--format json`, `operations` lists the phases that hold.\n\n"
	"## Phases\n\nSeveral can hold at once.\n\n| phase | meaning |\n| --- | --- |\n";

static enum ruling_kind judge(enum cluster_command command, enum operation_phase phase,
	const char *member, struct ruling *out)
{
	struct operation op = { .phase = phase, .subject = "NAME" };
	return operation_judge(&op, (struct intent){ .command = command, .member = member }, out);
}

static bool is_always_allowed(enum cluster_command command)
{
	struct ruling r;
	for (enum operation_phase phase = 0; phase < PHASE_COUNT; phase++) {
		if (judge(command, phase, "NAME", &r) != RULING_ALLOWED)
			return false;
	}
	return true;
}

static void print_command(enum cluster_command command)
{
	struct ruling r, other;
	printf("\n### %s\n\n", commands[command].title);
	if (commands[command].route[0] != '\0')
		printf("REST: `%s`\n\n", commands[command].route);
	printf("| phase | result | message |\n| --- | --- | --- |\n");
	for (enum operation_phase phase = 0; phase < PHASE_COUNT; phase++) {
		if (judge(command, phase, "NAME", &r) != RULING_ALLOWED)
			printf("| `%s` | %s%s | %s |\n", operation_phase_name(phase),
				r.kind == RULING_REFUSED ? "refused" : "warning",
				judge(command, phase, "another", &other) == r.kind
					? ""
					: " for that member",
				r.text);
	}
}

int main(void)
{
	fputs(head, stdout);
	for (enum operation_phase phase = 0; phase < PHASE_COUNT; phase++) {
		printf("| `%s` | ", operation_phase_name(phase));
		printf(phase_texts[phase], "NAME");
		printf(" |\n");
	}
	printf("\n## Always allowed\n\n| command | REST |\n| --- | --- |\n");
	for (enum cluster_command command = 0; command < CMD_COUNT; command++) {
		if (is_always_allowed(command))
			printf("| %s | %s |\n", commands[command].title, commands[command].route);
	}
	printf("\n## Warnings and refusals\n\nA command is allowed in each phase that its table "
	       "does "
	       "not list.\n");
	for (enum cluster_command command = 0; command < CMD_COUNT; command++) {
		if (!is_always_allowed(command))
			print_command(command);
	}
	return ferror(stdout) != 0;
}
