/* Writes all files of a data directory to disk, on each of its volumes. That can take minutes, so
 * the worker runs it as an external command: pgregent-files --sync DATA_DIR. */
#pragma once
#include "common/core/err.h"

MUST_USE enum err_code sync_data_dir(const char *data_dir, struct err *err);
