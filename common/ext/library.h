/* Loads a shared library at its first use, so that a process which never needs the library does not
 * pay for it. A library is never unloaded. */
#pragma once
#include <stdbool.h>
#include <stddef.h>

#include "common/core/err.h"

struct library {
	const char *file;	/* "libpq.so.5" */
	const char *if_missing; /* begins the error when the file cannot be loaded */
	const char *if_too_old; /* ends the error when a symbol is missing; may be NULL */
	bool global;		/* RTLD_GLOBAL */
};

struct library_symbol {
	const char *name;
	void *slot; /* address of the pointer that receives the symbol */
};

/* Fills the slots of all symbols. May be called again for more symbols. ERR_STATE when the library
 * or a symbol is missing; some slots may be filled then. */
MUST_USE enum err_code library_load(const struct library *library,
	const struct library_symbol *symbols, size_t count, struct err *err);
