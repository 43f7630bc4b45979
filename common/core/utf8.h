/* Texts for people that have to fit somewhere, and to stay valid in JSON. */
#pragma once
#include <stddef.h>

/* How many of the n bytes of text fit into max, when it is cut between characters. */
size_t utf8_fit(const char *text, size_t n, size_t max);
/* As much of the beginning of src as fits, with the final zero. */
void utf8_copy(char *dst, size_t dst_len, const char *src);
