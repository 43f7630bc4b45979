/* May PostgreSQL call syncfs() after a crash, instead of fsync() for each of thousands of files
 * while a cluster waits for it? And where is pgregent-files? Worker process. */
#pragma once
#include <stdbool.h>
#include <stddef.h>

/* Before Linux 5.8 it says nothing of what could not be written. */
bool syncfs_tells(void);
/* The path of pgregent-files, which stands beside this program. */
bool syncfs_program(char *out, size_t len);
