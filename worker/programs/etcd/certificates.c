/* See certificates.h. pgregent-store process. */
#include "worker/programs/etcd/certificates.h"

#include <arpa/inet.h>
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

#include "common/core/buf.h"
#include "common/core/str.h"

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

/* What all have in common. Valid at any time: a node whose clock is wrong has to find the others,
 * too, and whoever has the password makes a new one at once. */
static int begin_crt(const struct authority *a, const char *name, gnutls_x509_privkey_t key,
	gnutls_x509_crt_t *out)
{
	unsigned char serial[KEY_BYTES];
	char purpose[400];
	if (!str_format(purpose, sizeof(purpose), "serial %s", name))
		return GNUTLS_E_SHORT_MEMORY_BUFFER;
	int rc = derive(a->master, purpose, serial);
	serial[0] = (serial[0] & 0x3f) | 0x40; /* positive, always of the same length */
	if (rc == 0)
		rc = gnutls_x509_crt_init(out);
	gnutls_x509_crt_t c = rc == 0 ? *out : NULL;
	if (rc == 0)
		rc = gnutls_x509_crt_set_version(c, 3);
	if (rc == 0)
		rc = gnutls_x509_crt_set_serial(c, serial, 16);
	if (rc == 0)
		rc = gnutls_x509_crt_set_activation_time(c, 0);
	if (rc == 0)
		rc = gnutls_x509_crt_set_expiration_time(c, GNUTLS_X509_NO_WELL_DEFINED_EXPIRATION);
	if (rc == 0)
		rc = gnutls_x509_crt_set_dn_by_oid(
			c, GNUTLS_OID_X520_COMMON_NAME, 0, name, (unsigned)strlen(name));
	return rc == 0 ? gnutls_x509_crt_set_key(c, key) : rc;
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
	if (rc == 0)
		rc = begin_crt(a, "pgregent store", a->key, &a->crt);
	if (rc == 0)
		rc = gnutls_x509_crt_set_basic_constraints(a->crt, 1, 0);
	if (rc == 0)
		rc = gnutls_x509_crt_set_key_usage(a->crt, GNUTLS_KEY_KEY_CERT_SIGN);
	return rc == 0 ? gnutls_x509_crt_sign2(a->crt, a->crt, a->key, GNUTLS_DIG_SHA512, 0) : rc;
}

static int add_host(gnutls_x509_crt_t c, const char *host)
{
	unsigned char ip[16];
	unsigned flags = GNUTLS_FSAN_APPEND;
	if (host[0] == '\0')
		return 0;
	if (inet_pton(AF_INET, host, ip) == 1)
		return gnutls_x509_crt_set_subject_alt_name(c, GNUTLS_SAN_IPADDRESS, ip, 4, flags);
	if (inet_pton(AF_INET6, host, ip) == 1)
		return gnutls_x509_crt_set_subject_alt_name(c, GNUTLS_SAN_IPADDRESS, ip, 16, flags);
	return gnutls_x509_crt_set_subject_alt_name(
		c, GNUTLS_SAN_DNSNAME, host, (unsigned)strlen(host), flags);
}

/* node: also a server, at these hosts. One for clients has none: etcd would compare them with where
 * a client comes from. */
static int make_leaf(const struct authority *a, const char *name, const struct raft_settings *node,
	gnutls_x509_privkey_t *key, gnutls_x509_crt_t *crt)
{
	int rc = make_key(a, name, key);
	if (rc == 0)
		rc = begin_crt(a, name, *key, crt);
	if (rc == 0)
		rc = gnutls_x509_crt_set_key_purpose_oid(*crt, GNUTLS_KP_TLS_WWW_CLIENT, 0);
	if (rc == 0)
		rc = gnutls_x509_crt_set_key_usage(*crt, GNUTLS_KEY_DIGITAL_SIGNATURE);
	if (node != NULL) {
		const char *hosts[] = { "127.0.0.1", "::1", "localhost", node->self.host,
			node->bind.host };
		if (rc == 0)
			rc = gnutls_x509_crt_set_key_purpose_oid(*crt, GNUTLS_KP_TLS_WWW_SERVER, 0);
		for (unsigned i = 0; rc == 0 && i < ARRAY_LEN(hosts); i++)
			rc = add_host(*crt, hosts[i]);
	}
	return rc == 0 ? gnutls_x509_crt_sign2(*crt, a->crt, a->key, GNUTLS_DIG_SHA512, 0) : rc;
}

/* ---- files ---- */

static bool is_there(const char *path, const char *text, size_t len)
{
	char old[PEM_MAX];
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	return fd >= 0 && read(fd, old, sizeof(old)) == (ssize_t)len && memcmp(old, text, len) == 0;
}

static enum err_code write_file(const struct raft_settings *s, const char *name, const void *text,
	size_t len, bool *changed, struct err *err)
{
	char path[LIMIT_PATH], next[LIMIT_PATH];
	if (!raft_file(s, name, path, sizeof(path)) ||
		!str_format(next, sizeof(next), "%s.%d", path, getpid()))
		return err_set(err, ERR_LIMIT, 0, "raft.data_dir is too long");
	if (is_there(path, text, len))
		return ERR_OK;
	*changed = true;
	(void)unlink(next);
	AUTO_FD fd = open(next, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0 || write(fd, text, len) != (ssize_t)len || fsync(fd) < 0 ||
		rename(next, path) < 0)
		return err_set(err, ERR_SYS, errno, "%s", path);
	return ERR_OK;
}

static enum err_code write_crt(const struct raft_settings *s, const char *name,
	gnutls_x509_crt_t crt, bool *changed, struct err *err)
{
	gnutls_datum_t pem = { NULL, 0 };
	if (gnutls_x509_crt_export2(crt, GNUTLS_X509_FMT_PEM, &pem) < 0)
		return err_set(err, ERR_NOMEM, 0, "certificate %s", name);
	enum err_code rc = write_file(s, name, pem.data, pem.size, changed, err);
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
	enum err_code rc = write_file(s, name, pem.data, pem.size, changed, err);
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
		(void)mkdir(path, 0755); /* the last one tells */
		*c = '/';
	}
	if (mkdir(path, 0700) < 0 && errno != EEXIST)
		return err_set(err, ERR_SYS, errno,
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
	if (raft_file(s, "mark", path, sizeof(path)) && unlink(path) < 0 && errno != ENOENT)
		return err_set(err, ERR_SYS, errno, "%s", path);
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
		rc = write_file(s, "mark", mark, strlen(mark), &unused, err);
	gnutls_x509_crt_deinit(a.crt);
	gnutls_x509_privkey_deinit(a.key);
	gnutls_memset(&a, 0, sizeof(a));
	return rc;
}
