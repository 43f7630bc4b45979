/* Texts for people that have to fit somewhere, and to stay valid in JSON. */
#pragma once
#include <stddef.h>

/* How many of the n bytes of text fit into max, when it is cut between characters. */
size_t utf8_fit(const char *text, size_t n, size_t max);
/* As much of the beginning of src as fits, with the final zero. */
void utf8_copy(char *dst, size_t dst_len, const char *src);
/* Replaces each byte that is not part of valid UTF-8. PostgreSQL returns the names of databases and
 * roles in whatever encoding they were created, and one such byte makes a JSON document invalid. */
void utf8_repair(char *text, char replacement);
