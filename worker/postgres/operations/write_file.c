/* See write_file.h. Worker process. */
#include "worker/postgres/operations/write_file.h"

#include <string.h>

#include "common/core/ipc/files_msgs.h"

#define FILES_MS  30000
#define PIECE_MAX (LIMIT_IPC_FRAME - LIMIT_PATH * 2 - 256)
#define TRIES_MAX 5

static void send_piece(struct seq_put *s)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_IPC_FRAME - 256);
	size_t left = s->text->len - s->sent;
	s->piece = left < PIECE_MAX ? left : PIECE_MAX;
	uint64_t more = s->piece < left ? FILES_F_MORE : 0;
	buf_add(&tail, s->path, strlen(s->path) + 1);
	if (s->piece > 0)
		buf_add(&tail, s->text->data + s->sent, s->piece);
	co_write(&s->co, s->append ? FILES_APPEND : FILES_WRITE_ATOMIC, s->mode,
		s->append ? 0 : (int64_t)s->sent, s->append ? 0 : FILES_F_IF_CHANGED | more,
		tail.data, tail.len, FILES_MS);
}

void seq_put_step(struct co *co)
{
	struct seq_put *s = (struct seq_put *)co;
	CO_BEGIN(co);
	s->sent = 0;
	s->tries = 0;
	s->changed = false;
	do {
		send_piece(s);
		CO_WAIT(co);
		s->sent += s->piece;
		/* Another file was written in between: files holds the pieces of one only. */
		if (!co->ok && !s->append && s->sent > s->piece && !co->cancelled &&
			++s->tries < TRIES_MAX) {
			s->sent = 0;
			continue;
		}
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	} while (s->sent < s->text->len);
	s->changed = co->value == 1;
	CO_END(co);
}
