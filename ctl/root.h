/* What pgregentctl does with root's rights when the agent's user has written its configuration.
 * That user names files, libraries and programs there. The guards sit where libpq connects and
 * where libcurl works, so that no command can forget them. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

/* Call it for each configuration that is read. path is its file or the agent's socket, and may be
 * "". The files that it names are then opened as its author (common/core/file_user.h). */
void root_note_configuration(const char *path, const json_t *tree);
/* Takes the IDs of the agent's user for good. Does nothing unless the process is root. */
void root_leave(void);
bool root_has_started_us(void); /* also after root_leave */
/* Before libpq gets these parameters: leaves root if one of them may name a file, and ends the run
 * if one names a library. */
void root_guard_libpq(const char *const *keys, const char *const *values);
/* Removes root's variables and working directory, for a program that runs after root_leave. */
void root_forget_environment(void);
/* After that: whether the program would miss a file that root means by this path. */
bool root_keeps_file(const char *path, int access_mode);
