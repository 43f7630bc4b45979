/* Reads a file of this node without blocking on a pipe or a device. Part of pgregentctl. */
#pragma once
#include "common/core/buf.h"

/* Appends at most the last max_bytes of a regular file. Returns 0, or an errno. */
int file_tail_read(const char *path, size_t max_bytes, struct buf *out, bool *out_cut);
