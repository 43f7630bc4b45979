/* Small string helpers that never truncate in silence. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/core/err.h"

/* Copy with the final zero; false (and dst left empty) when it does not fit. */
MUST_USE bool str_copy(char *dst, size_t dst_len, const char *src);
/* The same for n bytes of src (no zero needed there; an embedded zero ends it). */
MUST_USE bool str_copy_n(char *dst, size_t dst_len, const char *src, size_t n);
/* For a text that is optional: dst is left empty when src is NULL or does not fit. */
void str_copy_or_empty(char *dst, size_t dst_len, const char *src);
/* Of a text that is too long, its end, from a word on: a program tells last why it failed. */
void str_copy_end(char *dst, size_t dst_len, const char *src);
/* Print into dst; false (and dst left empty) when it does not fit. */
MUST_USE bool str_format(char *dst, size_t dst_len, const char *fmt, ...) PRINTF(3, 4);
bool str_eq(const char *a, const char *b);	  /* NULL equals NULL only */
bool str_eq_nocase(const char *a, const char *b); /* ASCII case only */
bool str_starts(const char *s, const char *prefix);
bool str_ends(const char *s, const char *suffix);
bool str_is_one_line(const char *s); /* no byte below the blank */
int str_hex_digit(char c);	     /* its value, in either case; -1 = not a digit */
/* The first line of len bytes, without what would break a log line; cut to fit. */
void str_copy_first_line(char *dst, size_t dst_len, const char *text, size_t len);
/* Whether word is one of the words; the last of them is NULL. */
bool str_among(const char *word, const char *const *words);
bool str_among_nocase(const char *word, const char *const *words);
/* Whether word is an item of a list such as "a,b,c". */
bool str_in_list(const char *word, const char *list, char separator);
/* For qsort() of an array of strings. */
int str_order(const void *a, const void *b);
/* Whole text is a decimal integer in range; blanks are not accepted. */
MUST_USE bool str_to_i64(const char *s, int64_t *out);
MUST_USE bool str_to_u64(const char *s, uint64_t *out);
/* "X/Y" (hex) to bytes and back. out needs 18 bytes. */
MUST_USE bool str_to_lsn(const char *s, uint64_t *out);
void str_from_lsn(uint64_t lsn, char out[static 20]);
/* Member name to replication slot name: small letters as in lower.h, '-' and '.' to '_', else
 * u%04d; at most 63 bytes. */
void str_slot_name(const char *member, char out[static 64]);
bool str_is_slot_name(const char *name); /* PostgreSQL accepts it */
/* Scope to the name of a service in DNS: small letters, '.', '_' and blanks to '-', else u%04d; at
 * most 230 bytes. */
void str_service_name(const char *scope, char out[static 231]);
