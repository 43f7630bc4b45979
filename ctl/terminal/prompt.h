/* Prompts on the terminal. Part of pgregentctl. */
#pragma once
#include <stdbool.h>
#include <stddef.h>

/* The answer, not shown on a terminal while it is typed. */
void prompt_hidden(const char *text, char *out, size_t out_len);
/* The answer to "<text> [<def>]: "; def NULL: asks until there is one. End of input ends the run.
 */
void prompt_text(const char *text, const char *def, char *out, size_t out_len);
bool prompt_confirm(const char *text);
