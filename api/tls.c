/* TLS files. See tls.h. */
#include "api/tls.h"

#include <errno.h>
#include <fcntl.h>
#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/core/hash.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"

void tls_files_done(struct tls_files *f)
{
	if (f->key.data != NULL)
		explicit_bzero(f->key.data, f->key.len);
	if (f->monitoring_key.data != NULL)
		explicit_bzero(f->monitoring_key.data, f->monitoring_key.len);
	buf_done(&f->monitoring_cert);
	buf_done(&f->monitoring_key);
	buf_done(&f->cert);
	buf_done(&f->key);
	buf_done(&f->trust);
}

static enum err_code read_file(const char *path, const char *key, struct buf *out, struct err *err)
{
	char chunk[8192];
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return err_set(err, ERR_SYS, errno, "restapi.%s \"%s\"", key, path);
	for (;;) {
		ssize_t n = read(fd, chunk, sizeof(chunk));
		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return err_set(err, ERR_SYS, errno, "restapi.%s \"%s\"", key, path);
		if (n == 0)
			break;
		buf_add(out, chunk, (size_t)n);
		if (out->failed)
			return err_set(err, ERR_LIMIT, 0, "restapi.%s \"%s\": over %zu bytes", key,
				path, out->max);
	}
	return ERR_OK;
}

static uint64_t mix(uint64_t hash, const struct buf *b)
{
	return hash_add(hash_add_bytes(hash, b->data, b->len), 0xff);
}

/* The REST API also serves without these files. After an upgrade from a release that lacks them,
 * pgregent-store writes them and then reloads the agent. */
static void read_monitoring(const struct api_settings *s, const char *suffix, struct buf *out)
{
	struct err err = ERR_INIT;
	char path[LIMIT_PATH];
	const char *dir = json_path_text(s->raw, "managed_dir");
	if (json_is_true(json_object_get(s->raw, "managed")) && dir != NULL &&
		str_format(path, sizeof(path), "%s/" MONITORING_FILE ".%s", dir, suffix) &&
		read_file(path, "certfile", out, &err) != ERR_OK && err.sys_errno != ENOENT)
		log_error("could not read the certificate for monitoring: %s: %s", path,
			err.sys_errno != 0 ? strerror(err.sys_errno) : "it is too large");
}

enum err_code tls_files_read(struct tls_files *out, const struct api_settings *s, struct err *err)
{
	enum err_code rc = read_file(s->certfile, "certfile", &out->cert, err);
	if (rc == ERR_OK)
		rc = s->keyfile != NULL ? read_file(s->keyfile, "keyfile", &out->key, err)
					: read_file(s->certfile, "certfile", &out->key, err);
	if (rc == ERR_OK && s->cafile != NULL)
		rc = read_file(s->cafile, "cafile", &out->trust, err);
	read_monitoring(s, "crt", &out->monitoring_cert);
	read_monitoring(s, "key", &out->monitoring_key);
	out->hash = mix(mix(mix(HASH_START, &out->cert), &out->key), &out->trust);
	out->hash = mix(mix(out->hash, &out->monitoring_cert), &out->monitoring_key);
	return rc;
}

static gnutls_datum_t datum(const struct buf *b)
{
	return (gnutls_datum_t){ (unsigned char *)buf_str(b), (unsigned)b->len };
}

enum err_code tls_check(const struct tls_files *f, const struct api_settings *s,
	const char *priorities, struct err *err)
{
	gnutls_certificate_credentials_t cred;
	gnutls_priority_t cache;
	const char *where;
	gnutls_datum_t cert = datum(&f->cert), key = datum(&f->key), trust = datum(&f->trust);
	int rc = gnutls_priority_init(&cache, priorities, &where);
	if (rc < 0)
		return err_set(err, ERR_INVAL, 0, "restapi.ciphers: %s", gnutls_strerror(rc));
	gnutls_priority_deinit(cache);
	rc = gnutls_certificate_allocate_credentials(&cred);
	if (rc < 0)
		return err_set(err, ERR_NOMEM, 0, "TLS: %s", gnutls_strerror(rc));
	const char *what = "certfile";
	rc = gnutls_certificate_set_x509_key_mem2(
		cred, &cert, &key, GNUTLS_X509_FMT_PEM, s->keyfile_password, 0);
	if (rc >= 0 && f->trust.len > 0) {
		what = "cafile";
		rc = gnutls_certificate_set_x509_trust_mem(cred, &trust, GNUTLS_X509_FMT_PEM);
		rc = rc == 0 ? GNUTLS_E_NO_CERTIFICATE_FOUND : rc;
	}
	gnutls_certificate_free_credentials(cred);
	if (rc < 0)
		return err_set(err, ERR_INVAL, 0, "restapi.%s: %s", what, gnutls_strerror(rc));
	return ERR_OK;
}

void tls_fingerprint(const struct tls_files *f, char out[static TLS_FINGERPRINT_TEXT])
{
	gnutls_datum_t pem = datum(&f->cert), der = { NULL, 0 };
	unsigned char hash[TLS_FINGERPRINT_TEXT / 2];
	bool ok = gnutls_pem_base64_decode2("CERTIFICATE", &pem, &der) >= 0 &&
		  gnutls_hash_fast(GNUTLS_DIG_SHA256, der.data, der.size, hash) >= 0;
	gnutls_free(der.data);
	out[0] = '\0';
	for (unsigned i = 0; ok && i < sizeof(hash); i++)
		snprintf(out + 2 * i, 3, "%02x", hash[i]);
}

/* A certificate that was sent must verify, in both modes that ask for one. */
int tls_verify_peer(gnutls_session_t session)
{
	gnutls_typed_vdata_st purpose = { .type = GNUTLS_DT_KEY_PURPOSE_OID,
		.data = (unsigned char *)GNUTLS_KP_TLS_WWW_CLIENT };
	unsigned status = 0, n = 0;
	if (gnutls_certificate_get_peers(session, &n) == NULL || n == 0)
		return 0; /* REQUIRE refuses that itself */
	int rc = gnutls_certificate_verify_peers(session, &purpose, 1, &status);
	return rc == 0 && status == 0 ? 0 : -1;
}
