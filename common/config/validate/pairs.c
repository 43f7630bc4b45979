/* Settings that need another setting. See pairs.h. */
#include "common/config/validate/pairs.h"

#include "common/ext/json.h"

#define NO_EFFECT "has no effect without"

/* Half a login of the REST API is an error, which local_check.c reports. */
static const struct {
	const char *path, *needs, *text;
} pairs[] = {
	{ "etcd.username", "etcd.password", "logs in with an empty password without" },
	{ "etcd3.username", "etcd3.password", "logs in with an empty password without" },
	{ "etcd.password", "etcd.username", NO_EFFECT },
	{ "etcd3.password", "etcd3.username", NO_EFFECT },
	{ "etcd.key", "etcd.cert", NO_EFFECT },
	{ "etcd3.key", "etcd3.cert", NO_EFFECT },
	{ "consul.key", "consul.cert", NO_EFFECT },
	{ "zookeeper.key", "zookeeper.cert", NO_EFFECT },
	{ "zookeeper.key_password", "zookeeper.cert", NO_EFFECT },
	{ "zookeeper.cert", "zookeeper.use_ssl", NO_EFFECT },
	{ "zookeeper.cacert", "zookeeper.use_ssl", NO_EFFECT },
	{ "exhibitor.key", "exhibitor.cert", NO_EFFECT },
	{ "exhibitor.key_password", "exhibitor.cert", NO_EFFECT },
	{ "exhibitor.cert", "exhibitor.use_ssl", NO_EFFECT },
	{ "exhibitor.cacert", "exhibitor.use_ssl", NO_EFFECT },
	{ "restapi.keyfile", "restapi.certfile", NO_EFFECT },
	{ "restapi.keyfile_password", "restapi.certfile", NO_EFFECT },
	{ "ctl.keyfile", "ctl.certfile", NO_EFFECT },
	{ "ctl.keyfile_password", "ctl.certfile", NO_EFFECT },
};

void pairs_check(struct validate *v, const json_t *root)
{
	for (unsigned i = 0; i < ARRAY_LEN(pairs); i++) {
		if (json_truthy(json_path(root, pairs[i].path)) &&
			!json_truthy(json_path(root, pairs[i].needs)))
			validate_warn(v, pairs[i].path, "%s %s", pairs[i].text, pairs[i].needs);
	}
}
