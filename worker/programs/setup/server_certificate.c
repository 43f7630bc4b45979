/* pgregent set --certificate: reads and checks the user's file. pgregent-setup. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/given_certificate.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/setup/setup.h"

#define LIBPQ_WITH_IP_NAMES 150000

static enum err_code check_addresses(
	const json_t *certificate, const json_t *registry, struct err *err)
{
	bool as_text = PQlibVersion() < LIBPQ_WITH_IP_NAMES;
	const char *name, *vip = json_path_str(registry, "settings.vip.address");
	json_t *node;
	if (clock_wall_us() / 1000000 >= given_certificate_end_s(certificate))
		return err_set(err, ERR_INVAL, 0, "it expires within a minute");
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		const char *host = json_path_or_empty(node, "host");
		if (json_path_int(node, "postgres") != 0 &&
			(!given_certificate_names(certificate, host, false) ||
				(as_text && !given_certificate_names(certificate, host, true))))
			return err_set(err, ERR_INVAL, 0,
				"it lacks the subjectAltName IP:%s%s, by which the other nodes verify %s",
				host, as_text ? ", or the same as a DNS name for this libpq" : "",
				name);
	}
	if (vip != NULL && !given_certificate_names(certificate, vip, false))
		fprintf(stderr,
			"Warning: the certificate lacks the virtual IP %s, so applications must connect by one of its host names.\n",
			vip);
	return ERR_OK;
}

json_t *server_certificate_read(const char *path, const json_t *registry, struct err *err)
{
	AUTO(buf) bytes = BUF_INIT(PRIVATE_FILE_MAX);
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	if (callers_file_read(path, &bytes, err) != ERR_OK)
		return NULL;
	if (text_input_decode(buf_str(&bytes), bytes.len, &text, err) != ERR_OK) {
		err_wrap(err, "--certificate %s", path);
		return NULL;
	}
	json_auto_t *certificate = given_certificate_read(buf_str(&text), err);
	if (certificate != NULL && check_addresses(certificate, registry, err) == ERR_OK)
		return json_incref(certificate);
	err_wrap(err, "--certificate %s", path);
	return NULL;
}

void server_certificate_trust(json_t *settings, const json_t *coming)
{
	const char *present = json_path_or_empty(settings, "certificate.root");
	const char *next = json_path_or_empty(coming, "root");
	if (present[0] == '\0' && next[0] == '\0')
		json_object_del(settings, "server_authorities");
	else
		json_object_set_new(settings, "server_authorities",
			json_sprintf("%s%s", present, str_eq(present, next) ? "" : next));
}

void server_certificate_summarize(json_t *settings)
{
	const json_t *certificate = json_object_get(settings, "certificate");
	time_t expires = json_path_int(certificate, "expires");
	char day[32] = "";
	struct tm utc;
	json_object_del(settings, "server_authorities");
	if (certificate == NULL)
		return;
	if (gmtime_r(&expires, &utc) != NULL)
		strftime(day, sizeof(day), "%Y-%m-%d", &utc);
	json_object_set_new(settings, "certificate",
		json_sprintf("%s, until %s", json_path_or_empty(certificate, "subject"), day));
}
