/* Checks the TLS files that a running server names. The server keeps what it has loaded, so a file
 * that was removed or made readable for others does harm only at the next start. Worker process. */
#pragma once
#include "worker/postgres/client/co_sql.h"

/* Fails only if PostgreSQL would refuse a file; result_text names the setting and the cause. */
struct seq_tls_files {
	struct co co;
	struct pgc *conn; /* with its connection parameters set */
	bool checked;	  /* result; false if the server or the files did not respond */
	unsigned at;	  /* private */
};
void seq_tls_files_step(struct co *co);
