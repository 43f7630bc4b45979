/* What the files that read the variables of a container share. */
#pragma once
#include "common/config/container/container.h"

/* Spilo has stored this name in the standby clusters that it made. */
#define STANDBY_METHOD	"bootstrap_standby_with_wale"
#define STANDBY_RESTORE CONTAINER_BACKUP_SCRIPT " standby-fetch \"%f\" \"%p\""

struct container {
	char *const *env;
	const struct container_host *host;
	json_t *tree;
	struct buf *notes; /* what is not taken */
	struct buf found;  /* what is wrong */
};

/* The value of a variable; NULL: not set, or empty. Borrowed. */
const char *container_var(char *const *env, const char *name);
void container_wrong(struct container *c, const char *fmt, ...) PRINTF(2, 3);
void container_add_backup(struct container *c);
void container_add_spilo(struct container *c);
/* Zalando's operator always sets HUMAN_ROLE. */
bool container_under_operator(char *const *env);
/* True: connections without TLS are to be refused. */
bool container_add_tls(struct container *c);
void container_amend_tls(char *const *env, bool from_spilo, json_t *parameters, struct buf *notes);
