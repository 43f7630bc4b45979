/* The cluster as a command has read it, and the fields of its members. Nothing here does I/O. Part
 * of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

/* The cluster as the commands need it, from either source. */
struct view {
	char scope[LIMIT_NAME], system_id[32], leader[LIMIT_NAME];
	json_t *doc;	/* as GET /cluster answers */
	json_t *config; /* NULL = no key */
	int64_t config_version;
	bool config_unreadable; /* the key is too large, so config is NULL */
	unsigned members_omitted;
	json_t *history;     /* array */
	struct cluster *c;   /* NULL over the local socket */
	int group;	     /* of Citus: -1 = none, or DCS_ALL_GROUPS */
	struct view *groups; /* of DCS_ALL_GROUPS; owned */
	unsigned group_count;
};

const char *member_str(const json_t *m, const char *key); /* "" = none */
bool member_is_leader(const json_t *m);
bool member_may_lead(const json_t *m);
bool member_has_role(const json_t *m, const char *role);
const json_t *member_find(const struct view *v, const char *name);
