/* See previous_worker.h. Worker process. */
#include "worker/postgres/operations/lifecycle/previous_worker.h"

#include <string.h>

#include "common/core/ipc/files_msgs.h"
#include "worker/postgres/operations/clone/bootstrap.h"

#define FILES_MS 30000

void seq_found_step(struct co *co)
{
	struct seq_found *s = (struct seq_found *)co;
	struct pgctx *p = s->p;
	struct pg_files f;
	CO_BEGIN(co);
	if (!control_gone(p)) {
		co_files(co, FILES_PROBE, 0, 0, 0, NULL, 0, FILES_MS);
		CO_WAIT(co);
		if (!co->ok || co->data.len != sizeof(f))
			CO_RETURN(co, false, "data directory: %s", co->note);
		memcpy(&f, co->data.data, sizeof(f));
		if (p->major == 0)
			pgctx_set_major(p, f.major);
		bootstrap_recall(p, &f);
	}
	p->found = true;
	CO_END(co);
}
