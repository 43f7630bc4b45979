/* The password of create-app --password-file. No message may contain it. See app.h. Part of
 * pgregentctl. */
#include <gnutls/crypto.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/root.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/ext/b64.h"
#include "common/ext/library.h"
#include "common/ext/tls_library.h"
#include "ctl/commands/create_app/app.h"
#include "ctl/terminal/fail.h"

#define FILE_BYTES (4 * APP_PASSWORD_BYTES)
#define KEY_BYTES  32
/* A role can store its own verifier, with a count that would take hours to check. */
#define ITERATIONS_MAX 10000000

static void read_file(const char *path, struct buf *out)
{
	struct err err = ERR_INIT;
	FILE *file = stdin;
	if (!str_eq(path, "-")) {
		AUTO_ROOT root = root_for_path(ROOT_READS_INPUT, path);
		file = fopen(path, "re");
		if (file == NULL)
			fail("Could not open the password file %s: %m", path);
	}
	if (text_input_read(file, out, &err) != ERR_OK)
		fail("Invalid password file %s: %s", path, err.text);
	if (file != stdin)
		(void)fclose(file);
}

void app_password_read(const char *path, char out[static APP_PASSWORD_BYTES])
{
	AUTO(buf) text = BUF_INIT(FILE_BYTES);
	read_file(path, &text);
	bool has_zero = strlen(buf_str(&text)) != text.len;
	if (text.len > 0)
		text_input_trim(text.data);
	if (has_zero || !str_is_one_line(buf_str(&text)))
		fail("Invalid password file %s: it must have one line without control characters",
			path);
	if (buf_str(&text)[0] == '\0')
		fail("Invalid password file %s: it is empty", path);
	if (!str_copy(out, APP_PASSWORD_BYTES, buf_str(&text)))
		fail("Invalid password file %s: the password has over %d bytes", path,
			APP_PASSWORD_BYTES - 1);
}

static struct {
	__typeof__(&gnutls_pbkdf2) pbkdf2;
	__typeof__(&gnutls_hmac_fast) hmac;
	__typeof__(&gnutls_hash_fast) hash;
} crypto;

static void open_library(void)
{
	static const struct library library = { .file = "libgnutls.so.30",
		.if_missing = "GnuTLS is not installed" };
	static const struct library_symbol symbols[] = { { "gnutls_pbkdf2", &crypto.pbkdf2 },
		{ "gnutls_hmac_fast", &crypto.hmac }, { "gnutls_hash_fast", &crypto.hash } };
	struct err err = ERR_INIT;
	if (tls_library_open(&err) != ERR_OK ||
		library_load(&library, symbols, ARRAY_LEN(symbols), &err) != ERR_OK)
		fail("Could not compare the password with the stored one: %s", err.text);
}

/* StoredKey and ServerKey of RFC 5802, as PostgreSQL writes them. */
static bool keys_are(const unsigned char salted[static KEY_BYTES], const char *expected)
{
	static const char client_text[] = "Client Key", server_text[] = "Server Key";
	unsigned char client[KEY_BYTES], stored[KEY_BYTES], server[KEY_BYTES];
	char keys[4 * KEY_BYTES];
	if (crypto.hmac(GNUTLS_MAC_SHA256, salted, KEY_BYTES, client_text, strlen(client_text),
		    client) < 0 ||
		crypto.hash(GNUTLS_DIG_SHA256, client, KEY_BYTES, stored) < 0 ||
		crypto.hmac(GNUTLS_MAC_SHA256, salted, KEY_BYTES, server_text, strlen(server_text),
			server) < 0)
		return false;
	AUTO_FREE char *first = b64_encode(stored, KEY_BYTES);
	AUTO_FREE char *second = b64_encode(server, KEY_BYTES);
	return first != NULL && second != NULL &&
	       str_format(keys, sizeof(keys), "%s:%s", first, second) && str_eq(keys, expected);
}

/* The form is SCRAM-SHA-256$ITERATIONS:SALT$KEYS. A login would be no proof, because pg_hba may
 * refuse this machine, or trust it. A password that SASLprep changes never matches, and is set
 * again.
 */
bool app_password_matches(const char *verifier, const char *password)
{
	static const char prefix[] = "SCRAM-SHA-256$";
	unsigned char salted[KEY_BYTES];
	char *end;
	size_t salt_len = 0;
	if (!str_starts(verifier, prefix))
		return false;
	long iterations = strtol(verifier + strlen(prefix), &end, 10);
	const char *keys = strchr(end, '$');
	if (*end != ':' || keys == NULL || iterations < 1 || iterations > ITERATIONS_MAX)
		return false;
	AUTO_FREE char *salt = b64_decode(end + 1, &salt_len);
	gnutls_datum_t key = { (unsigned char *)password, (unsigned)strlen(password) };
	gnutls_datum_t with = { (unsigned char *)salt, (unsigned)salt_len };
	open_library();
	return salt != NULL &&
	       crypto.pbkdf2(GNUTLS_MAC_SHA256, &key, &with, (unsigned)iterations, salted,
		       KEY_BYTES) == 0 &&
	       keys_are(salted, keys + 1);
}
