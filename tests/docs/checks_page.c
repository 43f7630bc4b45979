/* Prints docs/reference/checks.md from common/status/checks.def. */
#include <stdio.h>

int main(void)
{
	printf("# Findings of pgregentctl doctor\n\n"
	       "[`pgregentctl doctor`](doctor.md) reports these findings, and the present "
	       "[conditions](events.md). The names are stable.\n"
	       "`make docs` generates this page.\n");
#define HEADING(text)                                                                              \
	printf("\n## %s\n\n| name | level | reported when | why it matters | fix |\n"              \
	       "| --- | --- | --- | --- | --- |\n",                                                \
		text);
#define FINDING(id, name, level, when, why, fix)                                                   \
	printf("| `%s` | %s | %s | %s | %s |\n", name, level, when, why, fix);
#include "common/status/checks.def"
	return ferror(stdout) != 0;
}
