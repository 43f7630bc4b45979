/* One IPC frame (ipc_check), from every role to every other. */
#include "common/core/ipc/ipc.h"
#include "tests/fuzz/lib/fuzz.h"

static void check_frame(const char *frame, size_t size, enum ipc_role from, enum ipc_role to)
{
	struct ipc_msg m;
	unsigned count;
	if (ipc_check(frame, size, from, to, &m, NULL) != ERR_OK)
		return;
	INVARIANT(sizeof(struct ipc_hdr) + msg_payload_size(m.type) + m.tail_len == size);
	INVARIANT(m.tail_len == 0 || msg_allows_tail(m.type));
	if (m.tail_len == 0 || !ipc_tail_valid(m.tail, m.tail_len, &count))
		return;
	for (const char *s = NULL; (s = ipc_tail_next(m.tail, m.tail_len, s)) != NULL;)
		count--;
	INVARIANT(count == 0);
}

/* bytes comes from malloc, and so has the alignment that ipc_check needs. */
void fuzz_one(const char *bytes, size_t size, const char *text)
{
	(void)text;
	for (unsigned from = 1; from < ROLE_COUNT; from++)
		for (unsigned to = 1; to < ROLE_COUNT; to++)
			check_frame(bytes, size, (enum ipc_role)from, (enum ipc_role)to);
}
