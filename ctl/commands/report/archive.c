/* See archive.h. Part of pgregentctl. */
#include "ctl/commands/report/archive.h"

#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/secrets.h"
#include "common/core/clock.h"
#include "common/core/file.h"
#include "common/core/iso8601.h"
#include "common/core/root.h"
#include "ctl/commands/report/rows.h"
#include "ctl/terminal/fail.h"

#define BLOCK	  512
#define DIRECTORY "pgregent-report"

/* POSIX ustar. */
struct tar_header {
	char name[100], mode[8], uid[8], gid[8], size[12], mtime[12], checksum[8], type;
	char link[100], magic[6], version[2], rest[247];
};
_Static_assert(sizeof(struct tar_header) == BLOCK, "a tar header is one block");

static const char zeros[2 * BLOCK];

void archive_init(struct archive *a)
{
	*a = (struct archive){ .secrets = json_object(),
		.tar = BUF_INIT(ARCHIVE_BYTES),
		.contents = BUF_INIT(ARCHIVE_TEXT_BYTES),
		.missing = BUF_INIT(ARCHIVE_TEXT_BYTES) };
}

void archive_done(struct archive *a)
{
	json_decref(a->secrets);
	buf_done(&a->tar);
	buf_done(&a->contents);
	buf_done(&a->missing);
}

/* ---- masking ---- */

/* Where the string literal after the word PASSWORD begins; NULL = none follows. */
static const char *literal_after(const char *word_end)
{
	const char *p = word_end + strspn(word_end, " \t\r\n=");
	const char *quote = p + (strncasecmp(p, "U&", 2) == 0 ? 2 : *p == 'E' || *p == 'e');
	return *quote == '\'' || (*p == '$' && p > word_end) ? p : NULL;
}

/* The rest of the line is masked, because the literal may be quoted again inside DO or EXECUTE, and
 * its end cannot be told then. */
static void mask_sql(const char *text, struct buf *out)
{
	static const char word[] = "password";
	const char *copied = text;
	for (const char *at = text; *at != '\0';) {
		const char *literal =
			(*at == 'p' || *at == 'P') && strncasecmp(at, word, strlen(word)) == 0
				? literal_after(at + strlen(word))
				: NULL;
		if (literal == NULL) {
			at++;
			continue;
		}
		buf_add(out, copied, (size_t)(literal - copied));
		buf_adds(out, SECRET_MASK);
		copied = at = strchrnul(literal, '\n');
	}
	buf_adds(out, copied);
}

static void mask(const struct archive *a, const char *text, struct buf *out)
{
	AUTO(buf) without_sql = BUF_INIT(ARCHIVE_TEXT_BYTES);
	mask_sql(text, &without_sql);
	secrets_mask(a->secrets, buf_str(&without_sql), out);
	if (without_sql.failed || out->failed)
		fail("could not mask the secrets: out of memory");
}

/* Strings are masked one by one: in JSON text, escapes would hide a password from the search. */
static json_t *masked_copy(const struct archive *a, const json_t *doc)
{
	json_t *copy = json_deep_copy(doc), *item;
	json_auto_t *queue = json_pack("[O]", copy);
	const char *key;
	bool ok = queue != NULL;
	for (size_t i = 0; ok && i < json_array_size(queue); i++) {
		json_t *value = json_array_get(queue, i);
		AUTO(buf) text = BUF_INIT(ARCHIVE_TEXT_BYTES);
		if (json_is_string(value)) {
			AUTO(buf) without_secrets = BUF_INIT(ARCHIVE_TEXT_BYTES);
			mask(a, json_string_value(value), &without_secrets);
			rows_mask_message(buf_str(&without_secrets), &text);
			ok = json_string_set(value, buf_str(&text)) == 0 ||
			     json_string_set(value, SECRET_MASK) == 0;
		} else if (json_is_array(value)) {
			ok = json_array_extend(queue, value) == 0;
		} else {
			ok = rows_mask_object(value);
		}
		json_object_foreach(value, key, item) ok &= json_array_append(queue, item) == 0;
	}
	if (!ok)
		fail("could not mask the secrets: out of memory");
	return copy;
}

/* ---- entries ---- */

static void add_entry(struct archive *a, const char *name, const char *data, size_t len)
{
	struct tar_header h = { .mode = "0000600",
		.uid = "0000000",
		.gid = "0000000",
		.type = '0',
		.magic = "ustar",
		.version = { '0', '0' } };
	unsigned sum = 0;
	put_format(h.name, sizeof(h.name), DIRECTORY "/%s", name);
	put_format(h.size, sizeof(h.size), "%011zo", len);
	put_format(h.mtime, sizeof(h.mtime), "%011llo",
		(unsigned long long)(clock_wall_us() / 1000000));
	memset(h.checksum, ' ', sizeof(h.checksum));
	for (size_t i = 0; i < sizeof(h); i++)
		sum += ((const unsigned char *)&h)[i];
	put_format(h.checksum, sizeof(h.checksum), "%06o", sum);
	buf_add(&a->tar, &h, sizeof(h));
	buf_add(&a->tar, data, len);
	buf_add(&a->tar, zeros, (BLOCK - len % BLOCK) % BLOCK);
}

static void add_row(struct buf *list, const char *name, const char *text)
{
	buf_addf(list, "  %-20s ", name);
	buf_add_shown(list, text);
	buf_adds(list, "\n");
}

void archive_add_text(struct archive *a, const char *name, const char *what, const char *text)
{
	AUTO(buf) masked = BUF_INIT(ARCHIVE_TEXT_BYTES);
	mask(a, text, &masked);
	add_entry(a, name, buf_str(&masked), masked.len);
	add_row(&a->contents, name, what);
}

/* The secrets go first, because a part of one would not be recognized. */
void archive_add_log(
	struct archive *a, const char *name, const char *what, const char *log, bool journal)
{
	AUTO(buf) without_secrets = BUF_INIT(ARCHIVE_TEXT_BYTES);
	AUTO(buf) masked = BUF_INIT(ARCHIVE_TEXT_BYTES);
	mask(a, log, &without_secrets);
	rows_mask_log(buf_str(&without_secrets), journal, &masked);
	if (masked.failed)
		fail("could not mask the values of rows: out of memory");
	add_entry(a, name, buf_str(&masked), masked.len);
	add_row(&a->contents, name, what);
}

void archive_add_json(struct archive *a, const char *name, const char *what, const json_t *doc)
{
	json_auto_t *masked = masked_copy(a, doc);
	AUTO_FREE char *text = json_dumps(masked, JSON_INDENT(2) | JSON_ENSURE_ASCII);
	AUTO(buf) file = BUF_INIT(ARCHIVE_BYTES);
	if (text != NULL)
		buf_addf(&file, "%s\n", text);
	if (file.len == 0)
		fail("out of memory");
	add_entry(a, name, file.data, file.len);
	add_row(&a->contents, name, what);
}

void archive_omit(struct archive *a, const char *name, const char *fmt, ...)
{
	AUTO(buf) reason = BUF_INIT(ARCHIVE_TEXT_BYTES);
	va_list ap;
	va_start(ap, fmt);
	buf_addv(&reason, fmt, ap);
	va_end(ap);
	add_row(&a->missing, name, buf_str(&reason));
}

/* ---- the file ---- */

void archive_write(struct archive *a, const char *path)
{
	AUTO(buf) manifest = BUF_INIT(ARCHIVE_TEXT_BYTES);
	char now[40];
	struct err err = ERR_INIT;
	sigset_t all, before;
	clock_iso8601(clock_wall_us(), now, sizeof(now));
	buf_addf(&manifest,
		"Report of pgregentctl " PGREGENT_VERSION ", %s\n\n"
		"Secrets, query text and errors that can hold the values of rows are replaced by " SECRET_MASK
		".\nThe logs have only the first line of each message of PostgreSQL.\n\n"
		"Contents:\n%s\nNot collected:\n%s",
		now, buf_str(&a->contents),
		a->missing.len > 0 ? buf_str(&a->missing) : "  nothing\n");
	archive_add_text(a, "MANIFEST", "this list", buf_str(&manifest));
	buf_add(&a->tar, zeros, sizeof(zeros));
	if (a->tar.failed)
		fail("could not build the report: it exceeds %d bytes, or memory ran out",
			ARCHIVE_BYTES);
	/* A signal must not leave the temporary file behind. */
	sigfillset(&all);
	sigprocmask(SIG_BLOCK, &all, &before);
	struct file_options o = { .no_replace = true, .many_writers = true };
	AUTO_ROOT root = root_for_new_file(ROOT_WRITES_OUTPUT, path);
	enum err_code rc = file_write(path, a->tar.data, a->tar.len, o, &err);
	sigprocmask(SIG_SETMASK, &before, NULL);
	if (rc != ERR_OK)
		fail("%s", err.text);
}
