/* Mistakes in the settings that decide what is deleted. Elsewhere the default replaces an invalid
 * or misspelled setting. Here the default may delete what the user meant to keep, so the deletion
 * is suspended until the mistake is corrected. */
#pragma once
#include "common/config/validate/validate.h"

/* A shorter time between backups was probably meant as days or hours. */
#define BACKUP_INTERVAL_SHORT_S	     60
#define BACKUP_FULL_INTERVAL_SHORT_S 600

enum deletion {
	DELETION_BACKUPS = 0,
	DELETION_SLOTS,
	DELETION_DATA_DIR,
	DELETION_LOG_FILES,
	DELETION_COUNT,
};

/* True: there is a mistake, and why names it. local is the configuration as it was written, before
 * validate_fit. Either document may be NULL. */
bool deletion_in_doubt(
	enum deletion what, const json_t *local, const json_t *dynamic, struct buf *why);
/* Warns of valid settings that would soon displace all earlier backups. */
void deletion_warn(struct validate *v, const json_t *local);
