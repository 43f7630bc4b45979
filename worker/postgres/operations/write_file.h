/* A file of any size, written through pgregent-files: what does not fit into one request goes in
 * pieces. Worker process. */
#pragma once
#include "worker/base/coroutine.h"

struct seq_put {
	struct co co;
	char path[LIMIT_PATH * 2]; /* relative: from the data directory */
	const struct buf *text;	   /* stays as it is until the end */
	uint32_t mode;
	bool append;  /* behind what is there; else the file is replaced, if it is another one */
	bool changed; /* result of replacing */
	/* private */
	size_t sent, piece;
	unsigned tries;
};
void seq_put_step(struct co *co);
