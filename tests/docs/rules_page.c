/* Prints docs/reference/rules.md from the table of rules (make docs). */
#include <stdio.h>
#include <string.h>

#include "common/model/rules.h"

static const char intro[] =
	"# Rules\n"
	"\n"
	"A member logs each decision with the rule that made it, for example `rule=X45`.\n"
	"This page explains each rule and what you can do. If that column is empty, no action\n"
	"is needed. `pgregentctl why X45` prints the same text, and the\n"
	"[guarantees](#promises) that the rule upholds.\n"
	"\n"
	"`/sync`, `/failsafe` and similar names are [keys in the DCS](../by-hand/dcs.md#keys).\n"
	"*Quorum mode* is `synchronous_mode: quorum`, and *strict mode* is\n"
	"`synchronous_mode_strict`. [Concepts](concepts.md) defines the other terms.\n"
	"\n"
	"Numbered rules and rules with the letters A to O correspond to Patroni's decisions.\n"
	"Rules with X exist only in pgregent. A name in *italics* is a condition within other\n"
	"rules. It is never the result of an HA cycle, but may appear in an earlier log line.\n"
	"\n"
	"`make docs` generates this page from `common/model/rules.def`.\n";

static const char promises[] =
	"\n"
	"# Promises\n"
	"\n"
	"These guarantees describe what holds when processes die, hang or lose the network.\n"
	"They have exceptions, which [Guarantees and their exceptions](guarantees.md) lists.\n";

/* The page ends before this heading, because only the tests name what follows. */
static const char tests_only[] = "Other properties that the tests check";

static void print_rule(const struct rule_text *t)
{
	const char *mark = t->kind == RULE_KIND_PART ? "*" : "**";
	printf("| %s%s%s %s | %s | %s |\n", mark, t->name, mark, t->title, t->says, t->act);
}

int main(void)
{
	bool promised = false;
	fputs(intro, stdout);
	for (unsigned i = 0; rule_text_at(i) != NULL; i++) {
		const struct rule_text *t = rule_text_at(i), *next = rule_text_at(i + 1);
		if (strcmp(t->name, tests_only) == 0)
			break;
		bool promise = t->kind == RULE_KIND_PROMISE ||
			       (next != NULL && next->kind == RULE_KIND_PROMISE);
		if (promise && !promised)
			fputs(promises, stdout);
		promised = promise;
		if (t->kind == RULE_KIND_GROUP && promise)
			printf("\n## %s\n\n| guarantee | what holds |\n| --- | --- |\n", t->name);
		else if (t->kind == RULE_KIND_GROUP)
			printf("\n## %s\n\n| rule | condition and action | what you can do |\n"
			       "| --- | --- | --- |\n",
				t->name);
		else if (promise)
			printf("| **%s** %s | %s |\n", t->name, t->title, t->says);
		else
			print_rule(t);
	}
	return 0;
}
