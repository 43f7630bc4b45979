/* A rule of the log in words. Pure. */
#pragma once
#include <stdbool.h>
#include <stdio.h>

/* By its name, with or without "rule=", in small letters, too. False: there is none. */
bool why_write(FILE *to, const char *word);
