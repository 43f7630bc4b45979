/* The rules by which members decide, and the promises that these keep. One table (rules.def) gives
 * the names in the log, what they mean, and the page docs/reference/rules.md. Worker, files, api
 * and pgregentctl use it. */
#pragma once
#include <stdbool.h>

/* Those that can end a decision. */
enum rule {
#define RULE(id, ...) RULE_##id,
#define PART(...)
#define GROUP(...)
#include "common/model/rules.def"
	RULE_COUNT
};

/* "X45", as the log has it. */
const char *rule_name(enum rule rule);

enum rule_kind { RULE_KIND_GROUP, RULE_KIND_DECIDES, RULE_KIND_PART, RULE_KIND_PROMISE };

struct rule_text {
	enum rule_kind kind;
	const char *name;  /* of a group: its heading */
	const char *title; /* a few words */
	const char *says;  /* one sentence: what is decided when, or what always holds */
	const char *keeps; /* names of promises, "" = none */
	const char *act;   /* what an operator can do, "" = nothing has to be done */
};

/* In the order of the page; NULL after the last one. */
const struct rule_text *rule_text_at(unsigned i);
/* By name, in capitals or not; NULL = there is no such rule or promise. */
const struct rule_text *rule_text_of(const char *name);
