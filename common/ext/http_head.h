/* What the status line and headers of an HTTP/1 response mean for its body and its connection
 * (RFC 9112). Pure. The plain HTTP client uses it. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/err.h"

struct http_head {
	long status;
	bool chunked, sized; /* neither: the body ends with the connection */
	uint64_t length;     /* if sized */
	bool closes;	     /* the connection serves no further request */
};

/* text: all lines, each with its CRLF; folded lines are joined in place. False: it is no HTTP/1, or
 * the end of the body cannot be known. */
MUST_USE bool http_head_read(char *text, struct http_head *out);
