/* Measures the stage that a long step is in, and reports it to the worker. A failed measurement
 * must not fail the step. Part of pgregent-backup. */
#pragma once
#include "common/model/step_progress.h"
#include "worker/programs/backup/backup.h"

/* Without this call the others report nothing. job_pid is the process that the supervisor knows. */
void stage_open(const struct job *j, enum step_work work, pid_t job_pid);
void stage_close(void);

/* Each of these ends the stage before it. */
void stage_begin(const char *name); /* It has no measure. */
/* It is measured by what this step's child processes read, or write. */
void stage_begin_reading(const char *name, int64_t total_bytes);
void stage_begin_writing(const char *name, int64_t total_bytes);
/* It is measured by PostgreSQL's log. end_lsn 0 = unknown. */
void stage_begin_replay(const char *log_file, uint32_t segment_size, uint64_t end_lsn);

void stage_measure(void); /* Call it often. process_run() does so by itself. */
/* The start of the last segment that this log says was restored; 0 = none. */
uint64_t stage_restored_lsn(const char *log, uint32_t segment_size);
