/* See certificates.h. pgregent-store process. */
#include "worker/programs/etcd/certificates.h"

#include <errno.h>
#include <fcntl.h>
#include <gnutls/abstract.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/file.h"
#include "common/core/str.h"
#include "worker/programs/etcd/x509.h"

#define ROUNDS	    210000 /* of the stretching */
#define MARK_ROUNDS 10000  /* of what tells whether the files are of this password still */
#define KEY_BYTES   32
#define PEM_MAX	    8192

struct authority {
	unsigned char master[KEY_BYTES];
	gnutls_x509_privkey_t key;
	gnutls_x509_crt_t crt;
};

/* A different key for each purpose, all of the master's. */
static int derive(
	const unsigned char master[KEY_BYTES], const char *purpose, unsigned char out[KEY_BYTES])
{
	return gnutls_hmac_fast(
		GNUTLS_MAC_SHA256, master, KEY_BYTES, purpose, strlen(purpose), out);
}

/* Ed25519: any 32 bytes are a private key, and a signature needs no randomness. */
static int make_key(const struct authority *a, const char *purpose, gnutls_x509_privkey_t *out)
{
	static const unsigned char head[16] = { 0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06,
		0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20 }; /* PKCS#8 around it */
	unsigned char der[sizeof(head) + KEY_BYTES];
	gnutls_datum_t d = { der, sizeof(der) };
	memcpy(der, head, sizeof(head));
	int rc = derive(a->master, purpose, der + sizeof(head));
	if (rc == 0)
		rc = gnutls_x509_privkey_init(out);
	if (rc == 0)
		rc = gnutls_x509_privkey_import_pkcs8(
			*out, &d, GNUTLS_X509_FMT_DER, NULL, GNUTLS_PKCS_PLAIN);
	gnutls_memset(der, 0, sizeof(der));
	return rc;
}

/* Valid at any time: a node whose clock is wrong has to find the others, too, and whoever has the
 * password can make a new certificate at once. */
static int make_crt(const struct authority *a, struct x509_request r, gnutls_x509_crt_t *out)
{
	unsigned char serial[KEY_BYTES];
	char purpose[400];
	if (!str_format(purpose, sizeof(purpose), "serial %s", r.name))
		return GNUTLS_E_SHORT_MEMORY_BUFFER;
	int rc = derive(a->master, purpose, serial);
	r.serial = serial;
	r.until = GNUTLS_X509_NO_WELL_DEFINED_EXPIRATION;
	r.digest = GNUTLS_DIG_SHA512;
	return rc == 0 ? x509_make(&r, out) : rc;
}

static int make_authority(struct authority *a, const char *password, const char *scope)
{
	char salt[LIMIT_NAME + 32];
	gnutls_datum_t word = { (unsigned char *)password, (unsigned)strlen(password) };
	if (!str_format(salt, sizeof(salt), "pgregent store %s", scope))
		return GNUTLS_E_SHORT_MEMORY_BUFFER;
	gnutls_datum_t s = { (unsigned char *)salt, (unsigned)strlen(salt) };
	int rc = gnutls_pbkdf2(GNUTLS_MAC_SHA512, &word, &s, ROUNDS, a->master, KEY_BYTES);
	if (rc == 0)
		rc = make_key(a, "authority", &a->key);
	struct x509_request r = { .name = "pgregent store", .key = a->key };
	return rc == 0 ? make_crt(a, r, &a->crt) : rc;
}

/* node: also a server, at these hosts. One for clients has none: etcd would compare them with where
 * a client comes from. */
static int make_leaf(const struct authority *a, const char *name, const struct raft_settings *node,
	gnutls_x509_privkey_t *key, gnutls_x509_crt_t *crt)
{
	int rc = make_key(a, name, key);
	const char *hosts[] = { "127.0.0.1", "::1", "localhost",
		node != NULL ? node->self.host : NULL, node != NULL ? node->bind.host : NULL,
		NULL };
	struct x509_request r = { .name = name,
		.key = *key,
		.issuer = a->crt,
		.issuer_key = a->key,
		.client = true,
		.hosts = node != NULL ? hosts : NULL };
	return rc == 0 ? make_crt(a, r, crt) : rc;
}

/* ---- files ---- */

static bool is_there(const char *path, const char *text, size_t len)
{
	char old[PEM_MAX];
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	return fd >= 0 && read(fd, old, sizeof(old)) == (ssize_t)len && memcmp(old, text, len) == 0;
}

static enum err_code write_if_changed(const struct raft_settings *s, const char *name,
	const void *text, size_t len, bool *changed, struct err *err)
{
	char path[LIMIT_PATH];
	if (!raft_file(s, name, path, sizeof(path)))
		return err_set(err, ERR_LIMIT, 0, "raft.data_dir is too long");
	if (is_there(path, text, len))
		return ERR_OK;
	*changed = true;
	return file_write(path, text, len, (struct file_options){ .many_writers = true }, err);
}

static enum err_code write_crt(const struct raft_settings *s, const char *name,
	gnutls_x509_crt_t crt, bool *changed, struct err *err)
{
	gnutls_datum_t pem = { NULL, 0 };
	if (gnutls_x509_crt_export2(crt, GNUTLS_X509_FMT_PEM, &pem) < 0)
		return err_set(err, ERR_NOMEM, 0, "certificate %s", name);
	enum err_code rc = write_if_changed(s, name, pem.data, pem.size, changed, err);
	gnutls_free(pem.data);
	return rc;
}

static enum err_code write_key(const struct raft_settings *s, const char *name,
	gnutls_x509_privkey_t key, bool *changed, struct err *err)
{
	gnutls_datum_t pem = { NULL, 0 };
	if (gnutls_x509_privkey_export2_pkcs8(
		    key, GNUTLS_X509_FMT_PEM, NULL, GNUTLS_PKCS_PLAIN, &pem) < 0)
		return err_set(err, ERR_NOMEM, 0, "key %s", name);
	enum err_code rc = write_if_changed(s, name, pem.data, pem.size, changed, err);
	gnutls_memset(pem.data, 0, pem.size);
	gnutls_free(pem.data);
	return rc;
}

static enum err_code write_leaf(const struct authority *a, const struct raft_settings *s,
	const char *name, const struct raft_settings *node, bool *changed, struct err *err)
{
	char subject[300], key_file[32], crt_file[32];
	gnutls_x509_privkey_t key = NULL;
	gnutls_x509_crt_t crt = NULL;
	if (!str_format(
		    subject, sizeof(subject), node != NULL ? "%s %s" : "%s", name, s->self.text) ||
		!str_format(key_file, sizeof(key_file), "%s.key", name) ||
		!str_format(crt_file, sizeof(crt_file), "%s.crt", name))
		return err_set(err, ERR_LIMIT, 0, "raft.self_addr is too long");
	int tls = make_leaf(a, subject, node, &key, &crt);
	enum err_code rc = tls == 0 ? ERR_OK
				    : err_set(err, ERR_STATE, 0, "certificate %s: %s", subject,
					      gnutls_strerror(tls));
	if (rc == ERR_OK)
		rc = write_key(s, key_file, key, changed, err);
	if (rc == ERR_OK)
		rc = write_crt(s, crt_file, crt, changed, err);
	gnutls_x509_crt_deinit(crt);
	gnutls_x509_privkey_deinit(key);
	return rc;
}

static enum err_code make_dir(const char *dir, struct err *err)
{
	char path[LIMIT_PATH];
	if (!str_copy(path, sizeof(path), dir))
		return err_set(err, ERR_LIMIT, 0, "raft.data_dir is too long");
	for (char *c = path + 1; *c != '\0'; c++) {
		if (*c != '/')
			continue;
		*c = '\0';
		(void)!file_make_dir(path, 0755, err); /* the last one tells */
		*c = '/';
	}
	if (file_make_dir(path, 0700, err) != ERR_OK)
		return err_set(err, ERR_SYS, err->sys_errno,
			"raft.data_dir: a directory writable by this user is needed: %s", path);
	return ERR_OK;
}

/* Of what the files were made, so that a node whose etcd has crashed need not stretch the password
 * before it starts the next. Who can read it can read the keys beside it. */
static bool make_mark(const struct raft_settings *s, const char *scope, char out[static 80])
{
	unsigned char bytes[KEY_BYTES];
	char salt[LIMIT_NAME + 700];
	gnutls_datum_t word = { (unsigned char *)s->password, (unsigned)strlen(s->password) };
	if (!str_format(salt, sizeof(salt), "mark 1 %s %s %s", scope, s->self.text, s->bind.text))
		return false;
	gnutls_datum_t d = { (unsigned char *)salt, (unsigned)strlen(salt) };
	if (gnutls_pbkdf2(GNUTLS_MAC_SHA512, &word, &d, MARK_ROUNDS, bytes, sizeof(bytes)) != 0)
		return false;
	for (unsigned i = 0; i < sizeof(bytes); i++)
		snprintf(out + 2 * i, 3, "%02x", bytes[i]);
	return true;
}

static bool is_complete(const struct raft_settings *s, const char *mark)
{
	static const char *const files[] = { "ca.crt", "client.crt", "client.key", "node.crt",
		"node.key" };
	char path[LIMIT_PATH];
	for (unsigned i = 0; i < (s->self.text[0] != '\0' ? ARRAY_LEN(files) : 3); i++) {
		if (!raft_file(s, files[i], path, sizeof(path)) || access(path, R_OK) < 0)
			return false;
	}
	return raft_file(s, "mark", path, sizeof(path)) && is_there(path, mark, strlen(mark));
}

enum err_code identity_write(
	const struct raft_settings *s, const char *scope, bool *out_changed, struct err *err)
{
	struct authority a = { .key = NULL };
	char mark[80] = "";
	bool unused;
	*out_changed = false;
	enum err_code rc = make_dir(s->dir, err);
	if (rc != ERR_OK || (make_mark(s, scope, mark) && is_complete(s, mark)))
		return rc;
	/* Files of two passwords may stand there until all are written. */
	char path[LIMIT_PATH];
	if (raft_file(s, "mark", path, sizeof(path)) && file_remove(path, err) != ERR_OK)
		return err->code;
	int tls = make_authority(&a, s->password, scope);
	if (tls != 0)
		rc = err_set(err, ERR_STATE, 0,
			"could not create the embedded etcd's certificate authority: %s",
			gnutls_strerror(tls));
	if (rc == ERR_OK)
		rc = write_crt(s, "ca.crt", a.crt, out_changed, err);
	if (rc == ERR_OK)
		rc = write_leaf(&a, s, "client", NULL, out_changed, err);
	if (rc == ERR_OK && s->self.text[0] != '\0')
		rc = write_leaf(&a, s, "node", s, out_changed, err);
	if (rc == ERR_OK) /* the last one: it says that all are there */
		rc = write_if_changed(s, "mark", mark, strlen(mark), &unused, err);
	gnutls_x509_crt_deinit(a.crt);
	gnutls_x509_privkey_deinit(a.key);
	gnutls_memset(&a, 0, sizeof(a));
	return rc;
}
