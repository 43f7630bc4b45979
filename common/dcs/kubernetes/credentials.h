/* Where the Kubernetes API is, and who asks: the service account of a pod, or a context of a
 * kubeconfig file. Worker and ctl. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <jansson.h>

#include "common/core/err.h"
#include "common/core/limits.h"
#include "common/ext/http.h"

#define KUBE_TOKEN_MAX 8192

struct kube_access {
	char server[LIMIT_URL]; /* https://host:port */
	char cacert[LIMIT_PATH], cert[LIMIT_PATH], key[LIMIT_PATH];
	bool insecure;
	char token_file[LIMIT_PATH]; /* "" = the token does not change */
	char token[KUBE_TOKEN_MAX];
	int64_t token_ms; /* when it was read */
	char user[LIMIT_NAME], password[LIMIT_NAME * 2];
	int fds[3]; /* what the kubeconfig holds itself, as files without a name; 0 = none */
};

MUST_USE enum err_code kube_access_open(
	struct kube_access *a, const json_t *section, struct err *err);
/* Tokens end and their file is renewed: it is read again when it is a minute old, and at once when
 * the one that is known was refused. */
void kube_access_token(struct kube_access *a, bool refused, int64_t now_ms);
void kube_access_done(struct kube_access *a);
