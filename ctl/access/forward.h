/* Defines a function of a library that is loaded at the first call. The including file defines
 * LIBRARY and IF_MISSING. */
#pragma once
#include "common/ext/library.h"
#include "ctl/terminal/fail.h"

static void load(const char *name, void *slot)
{
	static const struct library library = {
		.file = LIBRARY, .if_missing = IF_MISSING, .global = true
	};
	struct err err = ERR_INIT;
	if (library_load(&library, &(struct library_symbol){ name, slot }, 1, &err) != ERR_OK)
		fail("%s", err.text);
}

#define FORWARD(result, name, parameters, arguments)                                               \
	result name parameters                                                                     \
	{                                                                                          \
		static __typeof__(&name) real;                                                     \
		if (real == NULL)                                                                  \
			load(#name, &real);                                                        \
		return real arguments;                                                             \
	}
