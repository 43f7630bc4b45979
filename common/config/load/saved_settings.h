/* The settings of a cluster as its leader saves them in the backup repository, and the dynamic
 * configuration that a new cluster makes of them. No I/O.
 *
 * The document is stored, so its keys must keep their meaning:
 *   dynamic     the dynamic configuration
 *   first_rules bootstrap.pg_hba
 *   file        the parameters, pg_hba and pg_ident of the leader's file, which take precedence
 *   other_keys  the names of the further keys of that file that pgregent init would not write
 *   schedule    the schedule and the retention of the section backup
 *   superuser   that role's name
 * pgregent-backup adds:
 *   saved       the time, in seconds since 1970
 *   files       the text of each of PostgreSQL's configuration files that the user may edit
 *   adopted     the cluster was made by init --adopt
 *   authority   of the servers' certificates: "crt", and in an encrypted repository "key" */
#pragma once
#include <jansson.h>

#define SAVED_SETTINGS_FILE "pgregent.json"

/* backup.bootstrap_from.settings */
enum settings_choice { SETTINGS_MERGE, SETTINGS_ORIGINAL, SETTINGS_OWN };

/* tree: the member's file. parameters: those in effect. */
json_t *saved_settings_describe(
	const json_t *tree, const json_t *dynamic, const json_t *parameters);
/* The new cluster's dynamic configuration. own: the description of its first member, whose
 * "dynamic" is bootstrap.dcs. omitted gets a line for each thing that is left out. */
json_t *saved_settings_restore(
	const json_t *saved, const json_t *own, enum settings_choice choice, json_t *omitted);
