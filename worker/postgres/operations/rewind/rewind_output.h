/* Reads the lines of pg_rewind --progress, such as " 1024/20480 kB (5%) copied". Worker process. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/* Of the last such line. False: there is none. */
bool rewind_output_progress(const char *output, int64_t *out_done_bytes, int64_t *out_total_bytes);
/* What follows the last such line, or all output if there is none. */
const char *rewind_output_after_progress(const char *output);
