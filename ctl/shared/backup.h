/* What the commands backup and restore share. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

#define BACKUP_SHOW_MS	   3000
#define BACKUP_UNSUPPORTED "it runs Patroni or an older pgregent, which cannot take part"

/* The response of a member, a new reference. NULL unless its status is 200 and it has no "error";
 * then why has the cause. */
json_t *backup_post(struct ctl *c, const json_t *member, const char *route, const json_t *body,
	int64_t wait_ms, struct buf *why);
int64_t backup_poll_pause_ms(int64_t began_ms);
void backup_poll_sleep(int64_t began_ms);
struct shown {
	char s[64];
};
struct shown backup_time(int64_t wall_us); /* in the local zone, with its offset */
struct shown backup_bytes(int64_t bytes);
