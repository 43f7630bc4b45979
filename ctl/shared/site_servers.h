/* Questions to the PostgreSQL servers of two linked sites. Part of pgregentctl. */
#pragma once
#include "common/ext/sql.h"
#include "ctl/access/view.h"

#define SITE_TEXT_BYTES 4096

struct address {
	const char *host, *port;
};

struct position {
	int64_t timeline; /* 0 = not known */
	uint64_t lsn;
	char system_id[32];
};

/* site_loss.c: prints what the demotion of the cluster `v` discards, if it then follows the server
 * `other` of the site `name`. other.host is "" if none of that site's servers responds. */
void site_loss_print(
	const json_t *tree, const struct view *v, const char *name, struct address other);

/* Whether that standby has data that this primary's history lacks, so that it can never follow. */
bool site_has_parted(const json_t *tree, struct address primary, struct address standby);

/* other_site.c. role: "rewind" or "replication". Both log in with the node's certificate at both
 * sites. Returns one row, or NULL with the reason in out_error, which may be NULL. */
PGresult *site_server_ask(const json_t *tree, struct address at, const char *role, const char *sql,
	struct buf *out_error);
struct position site_server_position(const json_t *tree, struct address at, struct buf *out_error);
struct address site_member_address(const json_t *member, char port[static 24]);
