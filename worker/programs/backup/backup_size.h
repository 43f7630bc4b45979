/* How much a backup will copy, and the time limit that follows from it. Part of pgregent-backup. */
#pragma once
#include <stdint.h>

/* An estimate: the size of the relation files that were changed in or after this second. */
int64_t backup_size_estimate(const char *data_dir, int64_t since_s);
/* For pgBackRest's archive-timeout. 0: its default is enough, or the configuration sets it. */
int64_t backup_size_archive_timeout_s(int64_t bytes, const char *config_text);
