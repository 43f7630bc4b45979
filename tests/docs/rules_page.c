/* Prints docs/rules.md from the table of rules (make docs). */
#include <stdio.h>
#include <string.h>

#include "common/model/rules.h"

static const char intro[] =
	"# Rules\n"
	"\n"
	"Each decision of a member stands in its log and ends in the rule that made it,\n"
	"`rule=X45` for instance. This page says what each rule decides, and what you can do;\n"
	"where that is empty, nothing has to be done. `pgregentctl why X45` says the same in\n"
	"the terminal.\n"
	"\n"
	"The member that may write has the *leader key* in the *store* (etcd), and renews it\n"
	"all the time; the *lease* says how long it lasts without that. `/sync`, `/failsafe`,\n"
	"`/history` and the like are other keys of the cluster there. A *request* is a\n"
	"switchover or failover that somebody asked for. *Maintenance mode* begins with\n"
	"`pgregentctl pause`. The commands are explained in [operate.md](operate.md).\n"
	"\n"
	"Rules with the letters A to O decide as Patroni does, those with X are our own. A\n"
	"name in *italics* ends no decision: it is a condition inside of others, and may\n"
	"stand in a line before them. *Keeps* names the [promises](#promises) that the rule\n"
	"is for.\n"
	"\n"
	"This page is written by `make docs` from `common/model/rules.def`.\n";

static const char promises[] =
	"\n"
	"# Promises\n"
	"\n"
	"What holds when processes die, hang or are cut off. [guarantees.md](guarantees.md)\n"
	"lists the known exceptions.\n"
	"The simulator (`tests/sim`) checks most of them after each event\n"
	"of its histories, and names the one that was broken; `world_` are those of the\n"
	"search over the processes of one node (`tests/unit/guard/README.md`).\n";

static void print_rule(const struct rule_text *t)
{
	const char *mark = t->kind == RULE_KIND_PART ? "*" : "**";
	printf("| %s%s%s %s | %s | %s | %s |\n", mark, t->name, mark, t->title, t->says, t->act,
		t->keeps);
}

int main(void)
{
	bool promised = false;
	fputs(intro, stdout);
	for (unsigned i = 0; rule_text_at(i) != NULL; i++) {
		const struct rule_text *t = rule_text_at(i), *next = rule_text_at(i + 1);
		bool promise = t->kind == RULE_KIND_PROMISE ||
			       (next != NULL && next->kind == RULE_KIND_PROMISE);
		if (promise && !promised)
			fputs(promises, stdout);
		promised = promise;
		if (t->kind == RULE_KIND_GROUP && promise)
			printf("\n## %s\n\n| promise | what holds |\n| --- | --- |\n", t->name);
		else if (t->kind == RULE_KIND_GROUP)
			printf("\n## %s\n\n| rule | what is decided, and when | what you can do | "
			       "keeps |\n"
			       "| --- | --- | --- | --- |\n",
				t->name);
		else if (promise)
			printf("| **%s** %s | %s |\n", t->name, t->title, t->says);
		else
			print_rule(t);
	}
	return 0;
}
