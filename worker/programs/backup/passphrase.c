/* A cipher_pass is the text that was typed. But a repository of 0.2.0 may be encrypted with the
 * number that YAML made of it. Where the two differ, the agent writes a second configuration, which
 * is used only if it opens the repository. Part of pgregent-backup. */
#include <string.h>
#include <unistd.h>

#include "common/config/sections/backup.h"
#include "common/ext/json.h"
#include "worker/programs/backup/backup.h"

static bool opens(const struct job *j, const char *config, const char *stanza, int64_t seconds)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct repo r = { .j = j, .config = config, .stanza = stanza };
	struct path info = path_of("archive/%s/archive.info", stanza);
	return repo_try(&r, seconds, (const char *[]){ "repo-get", info.s, NULL }, &output) &&
	       strstr(buf_str(&output), "[backrest]") != NULL;
}

/* The link saves the question for later steps, until the agent is reloaded. */
void passphrase_choose(struct job *j, const char *which, int64_t seconds)
{
	json_t *repository = request_value(j, which);
	const char *typed = json_path_str(repository, REPO_FIELD_CONFIG);
	const char *misread = json_path_str(repository, REPO_FIELD_MISREAD_CONFIG);
	const char *stanza = json_path_str(repository, REPO_FIELD_STANZA);
	if (typed == NULL || misread == NULL || stanza == NULL)
		return;
	struct path link = path_of("%s" BACKUP_OPENS_SUFFIX, typed), chosen = { "" };
	if (readlink(link.s, chosen.s, sizeof(chosen.s) - 1) <= 0) {
		if (seconds == 0)
			return;
		bool typed_opens = opens(j, typed, stanza, seconds);
		if (!typed_opens && !opens(j, misread, stanza, seconds))
			return;
		chosen = path_of("%s", typed_opens ? typed : misread);
		int ignored = symlink(chosen.s, link.s);
		(void)ignored;
	}
	json_object_set_new(repository, REPO_FIELD_CONFIG, json_string(chosen.s));
}
