/* What a fuzz target defines (fuzz_one), and what fuzz.c and sandbox.c give to every target. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "common/core/invariant.h"

/* Runs one input, and fails through INVARIANT or a sanitizer. bytes has exactly size bytes, so that
 * a read past the end is reported; text is a copy with a final zero. */
void fuzz_one(const char *bytes, size_t size, const char *text);

/* Reads every byte, so that the sanitizers check the range. */
void fuzz_touch(const void *bytes, size_t size);
#define FUZZ_TERMINATED(array) (memchr((array), '\0', sizeof(array)) != NULL)

/* The entry point of libFuzzer, which replay.c calls as well. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* The boot clock. It is reset before each input and advances only when a target adds to it. */
extern int64_t sandbox_now_ms;
/* Every open() returns a new empty file, and access() finds every absolute path. */
extern bool sandbox_invents_files;

/* Aborts unless the linker has redirected the calls that sandbox.c replaces. */
void sandbox_check(void);
/* Removes every file from the directory that the target sees as "/". */
void sandbox_clear(void);
/* Whether a file may have been written since the last call. */
bool sandbox_take_changed(void);
