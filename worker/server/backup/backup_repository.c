/* The DCS key /repository records the repository's location and its newest backup. This lets the
 * agent distinguish a lost repository from one that was never created. Worker process. */
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/config/secrets.h"
#include "common/ext/json.h"
#include "worker/server/backup/backup.h"

#define WRITE_AGAIN_MS 2000
#define FORMER_CONF    "pgbackrest-former.conf"

/* Returns the content of /repository, or NULL if the key is missing or outdated. The key survives a
 * new bootstrap or a manual pg_upgrade, and then describes the former cluster's backups. The system
 * identifier in the key reveals that. */
static const struct cluster_repository *remembered(const struct server *srv)
{
	const struct cluster *c = srv->store->c;
	if (c == NULL || c->repository.place[0] == '\0' || !cluster_init_valid(c) ||
		c->repository.version == srv->backup->key.replaced_version)
		return NULL;
	const struct pg_upgrade *u = pgu_peek(c);
	const char *id = c->repository.system_id;
	return str_eq(id, c->init) || (u != NULL && (str_eq(id, u->old_system_id) ||
							    str_eq(id, u->new_system_id)))
		       ? &c->repository
		       : NULL;
}

static void place_of(const struct backup_repository *repo, char out[static REPOSITORY_PLACE_BYTES])
{
	AUTO(buf) text = BUF_INIT(3 * LIMIT_PATH);
	const char *bucket = json_path_str(repo->options, "repo1-s3-bucket");
	buf_addf(&text, "stanza %s in %s%s%s", repo->stanza, bucket != NULL ? "s3://" : "",
		bucket != NULL ? bucket : "", json_path_or_empty(repo->options, "repo1-path"));
	utf8_copy(out, REPOSITORY_PLACE_BYTES, buf_str(&text));
}

/* Returns true if a leader has seen that the configured stanza belongs to this database system. */
static bool stanza_is_current(const struct server *srv)
{
	const struct cluster_repository *known = remembered(srv);
	char place[REPOSITORY_PLACE_BYTES];
	place_of(&srv->backup->set.own, place);
	return known != NULL && str_eq(known->system_id, srv->store->c->init) &&
	       str_eq(known->place, place);
}

void backup_repository_describe(const struct server *srv, json_t *request)
{
	const struct cluster_repository *known = remembered(srv);
	const json_t *options = srv->backup->set.own.options;
	char place[REPOSITORY_PLACE_BYTES];
	place_of(&srv->backup->set.own, place);
	json_object_set_new(request, BACKUP_REQUEST_PLACE, json_string(place));
	json_object_set_new(
		request, BACKUP_REQUEST_INTERVAL_S, json_integer(srv->backup->set.interval_s));
	json_object_set_new(
		request, BACKUP_REQUEST_STANZA_PENDING, json_boolean(!stanza_is_current(srv)));
	if (json_object_get(options, "repo1-type") == NULL &&
		json_object_get(options, "repo1-host") == NULL)
		json_object_set(
			request, BACKUP_REQUEST_DIRECTORY, json_object_get(options, "repo1-path"));
	if (known != NULL)
		json_object_set_new(request, BACKUP_REQUEST_REMEMBERED,
			json_pack("{s:s,s:s}", REMEMBERED_FIELD_PLACE, known->place,
				REMEMBERED_FIELD_BACKUP, known->backup));
	/* A site gets another system identifier when it is built again after a major upgrade. */
	const struct cluster *c = srv->store->c;
	if (known == NULL && c != NULL && json_path(srv->g->tree, "raft.site") != NULL &&
		str_eq(c->repository.place, place))
		json_object_set_new(request, BACKUP_REQUEST_FORMER_SYSTEM_ID,
			json_string(c->repository.system_id));
}

static void on_written(const struct dcs_event *e, void *arg)
{
	struct server *srv = arg;
	store_answered(srv->store, e->outcome);
}

static void write_when_changed(struct server *srv)
{
	struct backup *b = srv->backup;
	const struct cluster *c = srv->store->c;
	char place[REPOSITORY_PLACE_BYTES];
	if (clock_boot_ms() < b->key.next_ms ||
		(stanza_is_current(srv) && str_eq(c->repository.backup, b->seen.label)))
		return;
	place_of(&b->set.own, place);
	json_auto_t *value = json_pack(
		"{s:s,s:s,s:s}", "system_id", c->init, "place", place, "backup", b->seen.label);
	AUTO_FREE char *text = value != NULL ? json_compact(value) : NULL;
	int64_t version = c->repository.version;
	struct dcs_op op = { .kind = DCS_SET_REPOSITORY,
		.value = text,
		.when = version != 0 ? dcs_at(version) : DCS_ABSENT,
		.leader_only = true };
	b->key.next_ms = clock_boot_ms() + WRITE_AGAIN_MS;
	if (text != NULL)
		dcs_submit(srv->store->dcs, &op, on_written, srv);
}

void backup_repository_follow(struct server *srv)
{
	struct backup *b = srv->backup;
	const struct cluster_repository *known = remembered(srv);
	const char *label = known != NULL ? known->backup : "";
	if (!backup_configured(srv))
		return;
	bool current = stanza_is_current(srv);
	if (!str_eq(label, b->key.label_in_files) || current != b->key.current_in_files) {
		b->key.current_in_files = current;
		utf8_copy(b->key.label_in_files, sizeof(b->key.label_in_files), label);
		backup_write_files(srv);
	}
	if (backup_is_primary(srv) && b->seen.as_primary && b->seen.known &&
		b->seen.settings_serial == srv->pg.settings_serial && b->seen.error[0] == '\0')
		write_when_changed(srv);
}

void backup_repository_changes(struct server *srv, const struct backup_repository *coming)
{
	struct backup *b = srv->backup;
	char was[REPOSITORY_PLACE_BYTES], now[REPOSITORY_PLACE_BYTES];
	if (b->former.options == NULL && backup_configured(srv) && b->seen.as_primary) {
		b->former = b->set.own;
		json_incref(b->former.options);
	}
	place_of(&b->former, was);
	place_of(coming, now);
	if (str_eq(was, now)) {
		json_decref(b->former.options);
		b->former.options = NULL;
	}
}

static void on_move_noted(struct host *h, const struct host_reply *r, void *arg)
{
	static const char *const suffixes[] = { "", BACKUP_MISREAD_SUFFIX, BACKUP_OPENS_SUFFIX };
	struct server *srv = arg;
	json_auto_t *doc = backup_response(srv, r->data, r->data_len, r->text);
	char path[LIMIT_PATH];
	(void)h;
	srv->backup->former_job = 0;
	/* The error is left out, because it may show a secret that the agent no longer knows. */
	if (step_outcome_of(doc) != STEP_OK ||
		json_object_get(doc, BACKUP_FIELD_NOTE_ERROR) != NULL)
		log_warning(
			"could not note in the former backup repository that it has ended: pgregent init --from-backup will not warn of that");
	for (unsigned i = 0; i < ARRAY_LEN(suffixes); i++) {
		if (str_format(path, sizeof(path), "%s/" FORMER_CONF "%s",
			    srv->g->welcome.runtime_dir, suffixes[i]))
			unlink(path);
	}
}

/* It is tried once, because the usual reason for a move is that the repository is gone. */
void backup_repository_note_move(struct server *srv)
{
	struct backup *b = srv->backup;
	const struct cluster *c = srv->store->c;
	char place[REPOSITORY_PLACE_BYTES] = "";
	bool other_leads = !cluster_unlocked(c) && !str_eq(c->leader, srv->pg.name);
	if (b->former.options == NULL || b->former_job != 0 ||
		(!backup_is_primary(srv) && !other_leads))
		return;
	if (backup_configured(srv))
		place_of(&b->set.own, place);
	json_auto_t *options = json_pack("{s:o,s:s}", MOVE_OPTION_FORMER,
		other_leads ? NULL : backup_write_repository(srv, &b->former, FORMER_CONF),
		MOVE_OPTION_TO, place);
	json_decref(b->former.options);
	b->former.options = NULL;
	if (options != NULL)
		b->former_job =
			backup_job(srv, BACKUP_JOB_NOTE_MOVE, NULL, options, on_move_noted, srv);
}

void backup_repository_replaced(struct server *srv)
{
	struct backup *b = srv->backup;
	log_warning("the lost backup repository was replaced by pgregentctl backup new-repository");
	b->key.replaced_version = srv->store->c->repository.version;
	b->seen.known = false;
	b->seen.next_ms = b->seen.pause_ms = b->retry_ms = 0;
	backup_write_files(srv);
}

void backup_push_error(const struct server *srv, struct buf *out)
{
	AUTO(buf) text = BUF_INIT(LIMIT_JOB_OUTPUT);
	struct err err = ERR_INIT;
	if (!backup_configured(srv) || srv->backup->rival != NULL ||
		srv->backup->seen.rival[0] != '\0')
		return;
	if (runfile_read(srv->g->welcome.runtime_dir, BACKUP_PUSH_ERROR_FILE, &text, &err) ==
		ERR_OK)
		secrets_mask(srv->g->tree, buf_str(&text), out);
	else
		buf_adds(out, "see the log of PostgreSQL");
}
