/* See credentials.h. */
#include "common/dcs/kubernetes/credentials.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/core/log.h"
#include "common/core/root.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "common/model/defaults.h"

#define ACCOUNT		 "/var/run/secrets/kubernetes.io/serviceaccount/"
#define TOKEN_AGE_MS	 60000
#define REFUSED_AGAIN_MS 1000

/* ---- tokens ---- */

/* A token is one line. False, and what is known stays: there is none to be read. */
static bool read_token(struct kube_access *a)
{
	char text[KUBE_TOKEN_MAX];
	struct err err = ERR_INIT;
	FILE *file = fopen(root_readable(a->token_file), "re");
	if (file == NULL)
		return false;
	enum err_code rc = text_input_value(file, text, sizeof(text), &err);
	fclose(file);
	return rc == ERR_OK && str_copy(a->token, sizeof(a->token), text);
}

void kube_access_token(struct kube_access *a, bool refused, int64_t now_ms)
{
	int64_t age_ms = refused ? REFUSED_AGAIN_MS : TOKEN_AGE_MS;
	if (a->token_file[0] == '\0' || (a->token_ms != 0 && now_ms - a->token_ms < age_ms))
		return;
	a->token_ms = now_ms;
	if (!read_token(a))
		log_warning("kubernetes: could not read a token from %s: using the previous one",
			a->token_file);
}

/* ---- in a pod ---- */

static bool has_content(const char *path)
{
	char c;
	int fd = open(root_readable(path), O_RDONLY | O_CLOEXEC);
	bool ok = fd >= 0 && read(fd, &c, 1) == 1;
	if (fd >= 0)
		close(fd);
	return ok;
}

static const char *env(const char *name)
{
	const char *v = getenv(name);
	return v != NULL ? v : "";
}

/* Host and port alone are no proof of a pod with an account. */
static bool in_pod(struct kube_access *a, const char *cacert)
{
	const char *host = env("KUBERNETES_SERVICE_HOST"), *port = env("KUBERNETES_SERVICE_PORT");
	const char *format = strchr(host, ':') != NULL ? "https://[%s]:%s" : "https://%s:%s";
	if (host[0] == '\0' || port[0] == '\0' || !has_content(cacert) ||
		!str_format(a->server, sizeof(a->server), format, host, port) ||
		!str_copy(a->cacert, sizeof(a->cacert), cacert) ||
		!str_copy(a->token_file, sizeof(a->token_file), ACCOUNT "token"))
		return false;
	return read_token(a);
}

/* ---- kubeconfig ---- */

/* {clusters: [{name: x, cluster: {...}}]}: what stands under that name; NULL = nothing. */
static const json_t *named(const json_t *file, const char *kind, const char *name)
{
	char list[16];
	const json_t *row;
	size_t i;
	if (!str_format(list, sizeof(list), "%ss", kind))
		return NULL;
	json_array_foreach(json_object_get(file, list), i, row)
	{
		if (strcmp(json_path_or_empty(row, "name"), name) == 0)
			return json_object_get(row, kind);
	}
	return NULL;
}

/* Keys and certificates that stand in the file itself go to libcurl by a file without a name. */
static bool keep_data(int *out_fd, char *path, const char *base64)
{
	size_t len = 0;
	AUTO_FREE char *bytes = b64_decode(base64, &len);
	int fd = bytes != NULL ? memfd_create("kubeconfig", MFD_CLOEXEC) : -1;
	*out_fd = fd > 0 ? fd : 0;
	return fd > 0 && write(fd, bytes, len) == (ssize_t)len &&
	       str_format(path, LIMIT_PATH, "/proc/self/fd/%d", fd);
}

/* A relative name is one beside the kubeconfig. */
static bool file_or_data(const json_t *o, const char *key, const char *config, int *out_fd,
	char path[static LIMIT_PATH])
{
	char data_key[64];
	if (!str_format(data_key, sizeof(data_key), "%s-data", key))
		return false;
	const char *data = json_path_or_empty(o, data_key), *file = json_path_or_empty(o, key);
	const char *slash = strrchr(config, '/');
	if (data[0] != '\0')
		return keep_data(out_fd, path, data);
	if (file[0] == '\0' || file[0] == '/' || slash == NULL)
		return str_copy(path, LIMIT_PATH, file);
	return str_format(path, LIMIT_PATH, "%.*s/%s", (int)(slash - config), config, file);
}

static enum err_code take_user(
	struct kube_access *a, const json_t *user, const char *config, struct err *err)
{
	static const char *const programs[] = { "exec", "auth-provider" };
	for (unsigned i = 0; i < ARRAY_LEN(programs); i++) {
		if (json_object_get(user, programs[i]) != NULL)
			return err_set(err, ERR_INVAL, 0,
				"%s: a user with \"%s\" is not supported, because it runs a program for each login; allowed are token, tokenFile, username with password, and client certificates",
				config, programs[i]);
	}
	bool ok = file_or_data(user, "client-certificate", config, &a->fds[0], a->cert) &&
		  file_or_data(user, "client-key", config, &a->fds[1], a->key) &&
		  str_copy(a->token, sizeof(a->token), json_path_or_empty(user, "token")) &&
		  str_copy(a->token_file, sizeof(a->token_file),
			  json_path_or_empty(user, "tokenFile"));
	if (ok && a->token[0] == '\0' && a->token_file[0] == '\0')
		ok = str_copy(a->user, sizeof(a->user), json_path_or_empty(user, "username")) &&
		     str_copy(a->password, sizeof(a->password),
			     json_path_or_empty(user, "password"));
	if (!ok)
		return err_set(err, ERR_LIMIT, 0, "%s: a value of the user is too long", config);
	if (a->token_file[0] != '\0' && !read_token(a))
		return err_set(err, ERR_NOTFOUND, 0, "%s: no token can be read from %s", config,
			a->token_file);
	return ERR_OK;
}

static enum err_code outside(struct kube_access *a, const json_t *section, struct err *err)
{
	char path[LIMIT_PATH];
	const char *context = json_path_or_empty(section, "context");
	if (context[0] == '\0')
		context = DEFAULT_KUBE_CONTEXT;
	bool fits = env("KUBECONFIG")[0] != '\0'
			    ? str_copy(path, sizeof(path), env("KUBECONFIG"))
			    : str_format(path, sizeof(path), "%s/.kube/config", env("HOME"));
	if (!fits || access(root_readable(path), F_OK) != 0)
		return err_set(err, ERR_NOTFOUND, 0,
			"kubernetes: this is not a pod with a service account (KUBERNETES_SERVICE_HOST, KUBERNETES_SERVICE_PORT, " ACCOUNT
			"token and ca.crt), and there is no kubeconfig (KUBECONFIG, or %s)",
			fits ? path : "~/.kube/config");
	json_auto_t *file = yaml_read_file(root_readable(path), err);
	root_note_naming_file(path);
	if (file == NULL)
		return err_wrap(err, "%s", path);
	const json_t *c = named(file, "context", context);
	const json_t *cluster = named(file, "cluster", json_path_or_empty(c, "cluster"));
	const json_t *user = named(file, "user", json_path_or_empty(c, "user"));
	if (cluster == NULL || user == NULL)
		return err_set(err, ERR_NOTFOUND, 0,
			"%s has no context %s with a cluster and a user: set kubernetes.context",
			path, context);
	if (!str_copy(a->server, sizeof(a->server), json_path_or_empty(cluster, "server")) ||
		!file_or_data(cluster, "certificate-authority", path, &a->fds[2], a->cacert) ||
		!str_starts(a->server, "http"))
		return err_set(err, ERR_INVAL, 0, "%s: cluster %s: server is not a URL", path,
			json_path_or_empty(c, "cluster"));
	while (str_ends(a->server, "/"))
		a->server[strlen(a->server) - 1] = '\0';
	a->insecure = json_is_true(json_object_get(cluster, "insecure-skip-tls-verify"));
	return take_user(a, user, path, err);
}

enum err_code kube_access_open(struct kube_access *a, const json_t *section, struct err *err)
{
	const char *cacert = json_path_or_empty(section, "cacert");
	if (in_pod(a, cacert[0] != '\0' ? cacert : ACCOUNT "ca.crt"))
		return ERR_OK;
	*a = (struct kube_access){ 0 };
	return outside(a, section, err);
}

void kube_access_done(struct kube_access *a)
{
	for (unsigned i = 0; i < ARRAY_LEN(a->fds); i++) {
		if (a->fds[i] > 0)
			close(a->fds[i]);
		a->fds[i] = 0;
	}
}
