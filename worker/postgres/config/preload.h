/* Before a planned restart: are the libraries there that the server is to load at its start, and
 * are its configuration files valid? One misspelled word would keep it down. Worker process. */
#pragma once
#include "worker/postgres/config/tls_files.h"
#include "worker/postgres/pgctx.h"

/* Fails only for another major version, a missing library, an invalid line or a TLS file;
 * result_text names it. A server that cannot be asked is no reason against a restart. */
struct seq_preload {
	struct co co;
	struct pgctx *p;
	/* private */
	struct seq_tls_files tls;
	int64_t until_ms;
};
void seq_preload_step(struct co *co);
