/* Why a member has refused a request, as a code. No client needs to read the body's English. */
#pragma once

#define REPLY_CODE_HEADER "Pgregent-Code"

enum reply_code {
	REPLY_OTHER = 0,
#define CODE(id, ...) REPLY_##id,
#include "common/status/reply_codes.def"
	REPLY_CODE_COUNT,
};

const char *reply_code_name(enum reply_code code);
/* header NULL: the member is Patroni or an earlier release, whose texts no longer change. */
enum reply_code reply_code_of(const char *header, const char *body);
