/* Does a pg_hba file let somebody in at all? Pure; run by the worker. */
#pragma once
#include <stdbool.h>

#define HBA_FIELDS_MAX 7 /* type, database, user, address, mask, method, first option */

struct hba_field {
	char text[512];	 /* of a list: its words, separated by commas */
	bool quoted;	 /* the first word: then it is a name, never a keyword */
	bool has_quotes; /* in any word */
};

/* Reads up to the end of the line or a comment, and returns the number of fields. */
unsigned hba_split(const char *line, struct hba_field out[static HBA_FIELDS_MAX]);
/* Is there a rule for this user and database ("replication": physical replication) that does not
 * reject? Addresses are not looked at. Whatever only PostgreSQL can tell (groups, patterns,
 * included files) counts as one: a warning must be right. */
bool hba_lets_in(const char *text, const char *user, const char *database);
