/* The authority that signs the servers' certificates. Applications trust it, so it can outlive its
 * cluster: in the file of pgregent authority, or in an encrypted repository. pgregent-setup. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/file.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/ext/json.h"
#include "common/model/backup_steps.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/setup/setup.h"

#define TRIAL_S 3600

static json_t *pem_block(const char *text, const char *label)
{
	char begin[48], end[48];
	snprintf(begin, sizeof(begin), "-----BEGIN %s-----", label);
	snprintf(end, sizeof(end), "-----END %s-----", label);
	const char *from = strstr(text, begin), *to = from != NULL ? strstr(from, end) : NULL;
	return to != NULL ? json_sprintf("%.*s%s\n", (int)(to - from), from, end) : NULL;
}

static bool can_sign(const json_t *authority)
{
	struct pki_subject subject = { .name = CLIENT_NAME, .lifetime_s = TRIAL_S };
	int64_t now_s = clock_wall_us() / 1000000;
	struct err err = ERR_INIT;
	json_auto_t *key = pki_key_new(&err);
	json_auto_t *crt = pki_issue(authority, json_string_value(key), &subject, now_s, &err);
	return crt != NULL && pki_renewal_s(json_string_value(crt), authority,
				      json_string_value(key), TRIAL_S, now_s) != 0;
}

static json_t *read_authority(const char *path, struct err *err)
{
	AUTO(buf) bytes = BUF_INIT(PRIVATE_FILE_MAX);
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	if (callers_file_read(path, &bytes, err) != ERR_OK)
		return NULL;
	if (text_input_decode(buf_str(&bytes), bytes.len, &text, err) != ERR_OK) {
		err_wrap(err, "--authority %s", path);
		return NULL;
	}
	json_auto_t *all = json_read(buf_str(&text), text.len, NULL);
	json_auto_t *authority =
		all != NULL
			? json_incref(json_object_get(all, "postgres"))
			: json_pack("{s:o?,s:o?}", "crt", pem_block(buf_str(&text), "CERTIFICATE"),
				  "key", pem_block(buf_str(&text), "PRIVATE KEY"));
	if (can_sign(authority))
		return json_incref(authority);
	err_set(err, ERR_INVAL, 0,
		"--authority %s: the file has no certificate authority with its private key. Allowed are the file of pgregent authority, and a node's " AUTHORITIES_FILE,
		path);
	return NULL;
}

json_t *authority_choose(const struct setup *s, struct err *err)
{
	json_t *saved = json_path(s->original, FIELD_IN(INSPECT_FIELD_SETTINGS, "authority"));
	if (s->o.authority == NULL && !can_sign(saved))
		return authorities_new(err);
	json_t *kept =
		s->o.authority != NULL ? read_authority(s->o.authority, err) : json_incref(saved);
	return kept != NULL ? json_pack("{s:o,s:{}}", "postgres", kept, "generations") : NULL;
}

static bool is_own(const struct setup *s, const json_t *authority)
{
	char own[PKI_HASH_TEXT], other[PKI_HASH_TEXT];
	pki_fingerprint(json_path_str(s->authorities, "postgres.crt"), own);
	pki_fingerprint(json_path_str(authority, "crt"), other);
	return own[0] != '\0' && str_eq(own, other);
}

bool authority_is_original(const struct setup *s)
{
	return is_own(s, json_path(s->original, FIELD_IN(INSPECT_FIELD_SETTINGS, "authority")));
}

enum err_code authority_match(const struct setup *s, struct err *err)
{
	if (s->o.authority == NULL)
		return ERR_OK;
	json_auto_t *given = read_authority(s->o.authority, err);
	if (given == NULL)
		return err->code;
	return is_own(s, given)
		       ? ERR_OK
		       : err_set(err, ERR_CONFLICT, 0,
				 "--authority would have no effect: this machine is the node %s of cluster %s already, which has another one",
				 s->name, s->node.scope);
}

enum err_code command_authority(struct setup *s, struct err *err)
{
	const char *path = s->o.words[0];
	if (path == NULL)
		return err_set(err, ERR_INVAL, 0, "usage: pgregent authority [OPTIONS] FILE");
	if (node_files_open(s, err) != ERR_OK)
		return err->code;
	const json_t *authority = json_object_get(s->authorities, "postgres");
	if (!can_sign(authority))
		return err_set(err, ERR_STATE, 0,
			"%s/" AUTHORITIES_FILE " is damaged: run this on another node",
			s->state_dir);
	AUTO(buf) pem = BUF_INIT(PRIVATE_FILE_MAX);
	buf_addf(&pem, "%s%s", json_path_str(authority, "crt"), json_path_str(authority, "key"));
	struct file_options o = { .no_replace = true, .many_writers = true };
	if (pem.failed)
		return err_set(err, ERR_NOMEM, 0, "could not write %s: out of memory", path);
	AUTO_ROOT root = root_for_new_file(ROOT_WRITES_OUTPUT, path);
	if (file_write(path, pem.data, pem.len, o, err) != ERR_OK)
		return err->code;
	printf("Wrote postgres-ca.crt and its private key to %s. "
	       "Keep that file secret, and away from the nodes.\nAfter their loss, give it to pgregent init --authority.\n",
		path);
	return ERR_OK;
}
