/* Reloads PostgreSQL and the pooler when a TLS file of postgresql.parameters has been replaced, so
 * that a renewed certificate is in use before the old one expires. Worker process. */
#include <string.h>

#include "common/config/params.h"
#include "common/config/value.h"
#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/hash.h"
#include "common/core/log.h"
#include "worker/config/config.h"

#define FILES_MS 30000

/* The paths, each with its final zero. False: ssl is not on. */
static bool list_files(const json_t *parameters, struct buf *out)
{
	static const char *const files[][2] = { { "ssl_cert_file", "server.crt" },
		{ "ssl_key_file", "server.key" }, { "ssl_ca_file", "" }, { "ssl_crl_file", "" } };
	AUTO(buf) ssl = BUF_INIT(64);
	bool on = false;
	if (params_get(parameters, "ssl") != NULL)
		params_text(params_get(parameters, "ssl"), &ssl);
	if (!value_parse_setting_bool(buf_str(&ssl), &on) || !on)
		return false;
	for (unsigned i = 0; i < ARRAY_LEN(files); i++) {
		const char *path = json_string_value(params_get(parameters, files[i][0]));
		path = path != NULL ? path : files[i][1];
		if (path[0] != '\0')
			buf_add(out, path, strlen(path) + 1);
	}
	return out->len > 0 && !out->failed;
}

/* The reload waits until two checks agree, because a certificate and its key are replaced one after
 * the other. In maintenance mode it waits for the end of that mode. */
static void on_stat(struct host *h, const struct host_reply *r, void *arg)
{
	struct config *cf = arg;
	(void)h;
	cf->tls.asking = false;
	if (r->code != ANSWER_OK)
		return;
	uint64_t now = hash_add_bytes(1, r->data, r->data_len), before = cf->tls.seen;
	cf->tls.seen = now;
	if (cf->tls.loaded == 0 || cf->server->host.pg.state != PG_PROC_RUNNING)
		cf->tls.loaded = now;
	if (now == cf->tls.loaded || now != before || cf->g->set.pause)
		return;
	cf->tls.loaded = now;
	log_info("reloading PostgreSQL, because its TLS files have changed");
	cf->up->tls_changed(cf->arg);
}

void tls_watch_reloaded(struct config *cf)
{
	cf->tls.loaded = 0;
}

void tls_watch_follow(struct config *cf)
{
	int64_t now_ms = clock_boot_ms();
	if (cf->tls.asking || now_ms < cf->tls.next_ms)
		return;
	AUTO(buf) paths = BUF_INIT(4 * LIMIT_PATH);
	/* It runs when the worker wakes for a cycle, and must not miss one that comes a little
	 * early. */
	cf->tls.next_ms = now_ms + cf->g->set.loop_wait_ms / 2;
	bool on = list_files(json_object_get(cf->pg_section, "parameters"), &paths);
	uint64_t which = hash_add_bytes(1, paths.data, paths.len);
	/* Other paths are a change of the configuration, which has caused its own reload. */
	if (which != cf->tls.paths)
		cf->tls.loaded = 0;
	cf->tls.paths = which;
	if (!on || !cf->server->host.told)
		return;
	cf->tls.asking = true;
	host_files(&cf->server->host, FILES_STAT, 0, 0, 0, 0, paths.data, paths.len, FILES_MS,
		on_stat, cf);
}
