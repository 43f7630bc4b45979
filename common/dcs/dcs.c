/* The store's interface: dispatch and choice of the backend. See dcs.h. */
#include "common/dcs/dcs.h"

#include <stdio.h>
#include <string.h>

#include "common/dcs/again.h"
#include "common/dcs/consul/consul.h"
#include "common/dcs/etcd/v2/etcd2.h"
#include "common/dcs/etcd/v3/etcd3.h"
#include "common/dcs/kubernetes/kubernetes.h"
#include "common/dcs/zookeeper/backend.h"
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/model/stores.h"

static const struct dcs_ops *const backends[] = {
	&dcs_consul,
	&dcs_etcd,
	&dcs_etcd3,
	&dcs_kubernetes,
	&dcs_exhibitor,
	&dcs_zookeeper,
	&dcs_raft,
};

const struct dcs_ops *dcs_backend(const char *name)
{
	for (unsigned i = 0; i < ARRAY_LEN(backends); i++) {
		if (strcmp(backends[i]->name, name) == 0)
			return backends[i];
	}
	return NULL;
}

enum err_code dcs_choose(const json_t *local_tree, char out_backend[static 16], char *out_others,
	size_t others_len, struct err *err)
{
	out_backend[0] = '\0';
	if (others_len > 0)
		out_others[0] = '\0';
	for (unsigned i = 0; i < store_name_count; i++) {
		const char *name = store_names[i].name;
		if (json_object_get(local_tree, name) == NULL)
			continue;
		if (out_backend[0] == '\0') {
			snprintf(out_backend, 16, "%s", name);
		} else {
			size_t n = strlen(out_others);
			snprintf(out_others + n, others_len - n, "%s%s", n > 0 ? ", " : "", name);
		}
	}
	if (out_backend[0] == '\0')
		return err_set(err, ERR_NOTFOUND, 0, STORES_MISSING);
	return ERR_OK;
}

void dcs_list(char *out, size_t len)
{
	size_t n = 0;
	for (unsigned i = 0; i < ARRAY_LEN(backends) && n < len; i++) {
		if (backends[i]->missing == NULL)
			n += (size_t)snprintf(
				out + n, len - n, "%s%s", n > 0 ? ", " : "", backends[i]->name);
	}
}

enum err_code dcs_known(const char *backend, struct err *err)
{
	char list[160];
	const struct dcs_ops *ops = dcs_backend(backend);
	if (ops != NULL && ops->missing == NULL)
		return ERR_OK;
	dcs_list(list, sizeof(list));
	if (ops != NULL)
		return err_set(err, ERR_STATE, 0, "DCS %s: %s, or use one of %s", backend,
			ops->missing, list);
	return err_set(err, ERR_STATE, 0, "DCS %s is not supported: this version supports %s",
		backend, list);
}

enum err_code dcs_open(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
	struct http *http, struct err *err)
{
	const struct dcs_ops *ops = dcs_backend(cfg->backend);
	if (ops == NULL || ops->missing != NULL)
		return dcs_known(cfg->backend, err);
	enum err_code rc = ops->open(out, cfg, loop, http, err);
	if (rc != ERR_OK)
		return rc;
	struct dcs_base *base = (struct dcs_base *)*out;
	base->loop = loop;
	base->retry_timeout_ms = cfg->retry_timeout_ms;
	return ERR_OK;
}

static const struct dcs_ops *ops_of(struct dcs *d)
{
	return ((struct dcs_base *)d)->ops;
}

enum err_code dcs_reconfigure(struct dcs *d, const struct dcs_config *cfg, struct err *err)
{
	((struct dcs_base *)d)->retry_timeout_ms = cfg->retry_timeout_ms;
	return ops_of(d)->reconfigure(d, cfg, err);
}

uint64_t dcs_submit(struct dcs *d, const struct dcs_op *op, dcs_done_fn fn, void *arg)
{
	return op->kind == DCS_ACQUIRE ? again_submit(d, op, fn, arg)
				       : ops_of(d)->submit(d, op, fn, arg);
}

void dcs_watch(struct dcs *d, dcs_watch_fn fn, void *arg)
{
	ops_of(d)->watch(d, fn, arg);
}

const char *dcs_session(struct dcs *d)
{
	return ops_of(d)->session(d);
}

bool dcs_owns(struct dcs *d, const char *session)
{
	return session[0] != '\0' && ops_of(d)->owns(d, session);
}

bool dcs_holding(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING])
{
	return ops_of(d)->holding(d, c, out);
}

bool dcs_writes_two(struct dcs *d)
{
	return ops_of(d)->writes_two;
}

void dcs_close(struct dcs *d)
{
	if (d == NULL)
		return;
	again_close(d);
	ops_of(d)->close(d);
}
