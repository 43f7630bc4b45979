/* Prints docs/reference/irreversible-steps.md from common/model/irreversible.def. */
#include <stdio.h>

#include "common/model/evidence.h"

struct row {
	const char *name, *about;
};

static const struct row kinds[] = {
#define EVIDENCE(id, key, about) { key, about },
#include "common/model/irreversible.def"
};

static const struct row steps[] = {
#define STEP(id, name, about, needs) { name, about },
#include "common/model/irreversible.def"
};

static const char head[] =
	"# Steps that cannot be undone\n\n"
	"Before pgregent rewinds a server or deletes data, it checks the reason again and logs "
	"it:\n\n"
	"    irreversible step begins step=rewind stopped=\"no postmaster\" diverged=\"timeline 1 "
	"at 0/5000028, switch point 0/4012F30\" source=\"node2 is a primary on timeline 2\" "
	"age_ms=41\n\n"
	"A query that fails or times out proves nothing. The step is then postponed, the data "
	"stays "
	"as it is, and the agent tries again later.\nEvidence that is older than %d s does not "
	"count "
	"either. `make docs` generates this page.\n\n"
	"## Steps\n\n| step | what it does | evidence that it needs |\n| --- | --- | --- |\n";

int main(void)
{
	printf(head, EVIDENCE_MAX_AGE_MS / 1000);
	for (enum irreversible_step step = 0; step < IRREVERSIBLE_COUNT; step++) {
		const char *comma = "";
		printf("| `%s` | %s | ", steps[step].name, steps[step].about);
		for (enum evidence_kind kind = 0; kind < EVIDENCE_COUNT; kind++) {
			if (!evidence_is_needed(step, kind))
				continue;
			printf("%s`%s`", comma, kinds[kind].name);
			comma = ", ";
		}
		printf(" |\n");
	}
	printf("\n## Evidence\n\n| evidence | what was observed |\n| --- | --- |\n");
	for (enum evidence_kind kind = 0; kind < EVIDENCE_COUNT; kind++)
		printf("| `%s` | %s |\n", kinds[kind].name, kinds[kind].about);
	return 0;
}
