/* TLS in a container: certificates that are given as text, and the self-signed one that Spilo's
 * clients expect. See container.h. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/container/container_backup.h"
#include "common/config/load/env.h"
#include "common/config/params.h"
#include "common/config/validate/program.h"
#include "common/config/value.h"
#include "common/core/fd.h"

enum { SERVER_CERT, SERVER_KEY };

/* The variable has the text, and VARIABLE_FILE the path. */
static const struct tls_file {
	const char *variable, *setting, *name;
} files[] = {
	[SERVER_CERT] = { "SSL_CERTIFICATE", "postgresql.parameters.ssl_cert_file", "server.crt" },
	[SERVER_KEY] = { "SSL_PRIVATE_KEY", "postgresql.parameters.ssl_key_file", "server.key" },
	{ "SSL_CA", "postgresql.parameters.ssl_ca_file", "ca.crt" },
	{ "SSL_CRL", "postgresql.parameters.ssl_crl_file", "server.crl" },
	{ "SSL_RESTAPI_CERTIFICATE", "restapi.certfile", "restapi.crt" },
	{ "SSL_RESTAPI_PRIVATE_KEY", "restapi.keyfile", "restapi.key" },
	{ "SSL_RESTAPI_CA", "restapi.cafile", "restapi-ca.crt" },
};

struct place {
	char path[LIMIT_PATH];
	bool named; /* by VARIABLE_FILE */
};

static struct place in_default_dir(char *const *env, const char *name)
{
	const char *dir = container_var(env, "RW_DIR");
	struct place p = { .named = false };
	snprintf(p.path, sizeof(p.path), "%s/certs/%s", dir != NULL ? dir : "/run", name);
	return p;
}

static struct place place_of(char *const *env, const struct tls_file *f)
{
	char variable[64];
	struct place p = in_default_dir(env, f->name);
	snprintf(variable, sizeof(variable), "%s_FILE", f->variable);
	p.named = container_var(env, variable) != NULL;
	if (p.named)
		snprintf(p.path, sizeof(p.path), "%s", container_var(env, variable));
	return p;
}

static bool is_given(char *const *env, const struct tls_file *f)
{
	return container_var(env, f->variable) != NULL || place_of(env, f).named;
}

bool container_add_tls(struct container *c)
{
	const char *nossl = container_var(c->env, "ALLOW_NOSSL");
	bool own = is_given(c->env, &files[SERVER_CERT]), allowed = false;
	for (unsigned i = 0; i < ARRAY_LEN(files); i++) {
		struct place p = place_of(c->env, &files[i]);
		if (is_given(c->env, &files[i]))
			env_set(c->tree, files[i].setting, json_string(p.path));
	}
	if (own)
		env_set(c->tree, "postgresql.parameters.ssl", json_string("on"));
	if (nossl != NULL && !value_parse_bool(nossl, &allowed))
		container_wrong(c, "ALLOW_NOSSL: true or false is allowed");
	return !allowed && (own || nossl != NULL || container_under_operator(c->env));
}

static bool self_signed_asked(char *const *env)
{
	return container_under_operator(env) || container_var(env, "ALLOW_NOSSL") != NULL ||
	       container_var(env, "DCS_ENABLE_KUBERNETES_API") != NULL;
}

void container_amend_tls(char *const *env, bool from_spilo, json_t *parameters, struct buf *notes)
{
	static const char *const own[] = { "ssl", "ssl_cert_file", "ssl_key_file" };
	struct place cert = in_default_dir(env, "self-signed.crt"),
		     key = in_default_dir(env, "self-signed.key");
	if (!from_spilo && !self_signed_asked(env))
		return;
	for (unsigned i = 0; i < ARRAY_LEN(own); i++) {
		if (params_get(parameters, own[i]) != NULL)
			return;
	}
	if (access(cert.path, R_OK) < 0) {
		buf_addf(notes, "TLS is off, because openssl could not create %s\n", cert.path);
		return;
	}
	json_object_update_new(parameters, json_pack("{s:s,s:s,s:s}", "ssl", "on", "ssl_cert_file",
						   cert.path, "ssl_key_file", key.path));
	if (!container_under_operator(env) && container_var(env, "ALLOW_NOSSL") == NULL)
		buf_adds(notes,
			"unlike in Spilo, the default pg_hba.conf accepts connections without TLS: set ALLOW_NOSSL=false to refuse them\n");
}

/* ---- before the first start ---- */

static enum err_code write_text(
	const char *variable, const char *path, const char *text, struct err *err)
{
	AUTO_FD fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
	if (fd < 0 || fchmod(fd, 0600) < 0 ||
		write(fd, text, strlen(text)) != (ssize_t)strlen(text))
		return err_set(err, ERR_SYS, errno, "could not write %s to %s", variable, path);
	return ERR_OK;
}

/* The certificate is written last, so a pair that has it is complete. */
static enum err_code self_sign(struct place cert, struct place key, struct err *err)
{
	char program[LIMIT_PATH];
	if (access(cert.path, R_OK) == 0)
		return ERR_OK;
	if (!program_find(NULL, "openssl", program, sizeof(program)))
		return err_set(err, ERR_NOTFOUND, 0, "this image has no openssl");
	const char *const argv[] = { program, "req", "-x509", "-newkey", "ec", "-pkeyopt",
		"ec_paramgen_curve:prime256v1", "-nodes", "-days", "3650", "-subj", "/CN=pgregent",
		"-keyout", key.path, "-out", cert.path, NULL };
	enum err_code rc = program_run(argv, "", PROGRAM_REQUIRED_MS, NULL, err);
	if (rc == ERR_OK && chmod(key.path, 0600) < 0)
		rc = err_set(err, ERR_SYS, errno, "%s", key.path);
	if (rc != ERR_OK)
		unlink(cert.path);
	return rc;
}

static bool is_absent(const struct place *p)
{
	struct stat st;
	return p->named && p->path[0] == '/' && lstat(p->path, &st) < 0 && errno == ENOENT;
}

/* As in Spilo, a pair that is named and does not exist is created. Half of a pair is left alone. */
static enum err_code create_named_pair(char *const *env, struct err *err)
{
	struct err why = ERR_INIT;
	struct place cert = place_of(env, &files[SERVER_CERT]),
		     key = place_of(env, &files[SERVER_KEY]);
	if (!is_absent(&cert) || !is_absent(&key) || self_sign(cert, key, &why) == ERR_OK)
		return ERR_OK;
	unlink(key.path);
	return err_set(err, why.code, 0,
		"SSL_CERTIFICATE_FILE %s does not exist, and a self-signed certificate could not be created there: %s",
		cert.path, why.text);
}

enum err_code container_write_tls(char *const *env, struct err *err)
{
	struct err why = ERR_INIT;
	/* If it cannot be made, the error comes from the first file that is needed. */
	(void)mkdir(in_default_dir(env, "").path, 0700);
	for (unsigned i = 0; i < ARRAY_LEN(files); i++) {
		const char *text = container_var(env, files[i].variable);
		struct place p = place_of(env, &files[i]);
		if (text != NULL && write_text(files[i].variable, p.path, text, err) != ERR_OK)
			return err->code;
	}
	if (is_given(env, &files[SERVER_CERT]))
		return create_named_pair(env, err);
	struct place cert = in_default_dir(env, "self-signed.crt"),
		     key = in_default_dir(env, "self-signed.key");
	/* It is made in any case, because only the DCS shows whether a cluster is from Spilo. */
	if (self_sign(cert, key, &why) == ERR_OK || !container_under_operator(env))
		return ERR_OK;
	return err_set(err, why.code, 0,
		"could not create a self-signed certificate in %s: %s; set SSL_CERTIFICATE_FILE and SSL_PRIVATE_KEY_FILE",
		in_default_dir(env, "").path, why.text);
}
