/* One run of the checks, for pgregentctl doctor and pgregentctl report. Nothing here changes the
 * cluster. Part of pgregentctl. */
#pragma once
#include <sys/types.h>

#include "common/status/checks.h"
#include "ctl/ctl.h"

struct doctor {
	struct ctl *c;
	const char *scope; /* NULL = not known */
	json_t *status;	   /* of gather_status; owned; NULL = nobody responds */
	json_t *doc;	   /* findings and not_checked (common/status/checks.h); owned */
	json_t *responses; /* of POST /pgregent/checks, by member; owned */

	/* The member on this machine (node.c). */
	const char *node;    /* its name; NULL = there is none */
	json_t *tree;	     /* its configuration; owned */
	const json_t *facts; /* of its response; NULL = its agent did not respond */
	const char *config_file;
	char data_dir[LIMIT_PATH];
};

/* doctor.c */
void doctor_run(struct doctor *d, struct ctl *c, const char *scope);
void doctor_done(struct doctor *d);

/* cluster.c: these need d->status. */
void doctor_ask_members(struct doctor *d);
void doctor_check_cluster(struct doctor *d);

/* fences.c: this needs d->status. */
void doctor_check_fences(struct doctor *d);

/* node.c */
void doctor_find_node(struct doctor *d);
/* A relative name starts from the agent's working directory. False: NULL, empty or too long. */
MUST_USE bool doctor_path(const struct doctor *d, const char *name, char out[static LIMIT_PATH]);
void doctor_check_address(struct doctor *d);
void doctor_check_memory(struct doctor *d);

/* files.c */
void doctor_check_files(struct doctor *d);

/* certificates.c. Of a file of authorities, one valid certificate is enough. */
void doctor_check_certificate(
	struct doctor *d, const char *setting, const char *path, bool authorities);
