/* What a worker leaves on its page for the next one, so that a primary in failsafe mode outlives a
 * worker while the store is away (X74). Worker process. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/ipc/shm_layout.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/store/store.h"

static json_t *left(const struct cluster *c, const struct ha_failsafe_memory *m)
{
	json_t *map = json_object(), *sent = json_object();
	for (unsigned i = 0; i < c->failsafe_count; i++)
		json_object_set_new(map, c->failsafe[i].name, json_string(c->failsafe[i].api_url));
	for (unsigned i = 0; i < m->sent_count; i++)
		json_object_set_new(sent, m->sent[i].name, json_string(m->sent[i].api_url));
	json_t *o = json_pack("{s:I,s:I,s:o,s:o}", "version", (json_int_t)c->failsafe_version,
		"emptied", (json_int_t)m->emptied_version, "map", map, "sent", sent);
	/* Less than all of it would be a round that leaves somebody out (S18). */
	if (o == NULL || json_object_size(map) != c->failsafe_count ||
		json_object_size(sent) != m->sent_count) {
		json_decref(o);
		return NULL;
	}
	return o;
}

/* An old text must not stay where the new one does not fit. */
static void put(struct store *st, const char *text)
{
	struct err err = ERR_INIT;
	if (shm_doc_write(&st->g->page, DOC_HEIR, text, strlen(text), clock_boot_ms(), &err) ==
		ERR_OK)
		return;
	log_error("could not save the state for the next worker: %s", err.text);
	if (shm_doc_write(&st->g->page, DOC_HEIR, "", 0, clock_boot_ms(), &err) != ERR_OK)
		log_error("could not clear the saved worker state: %s", err.text);
}

void heir_leave(struct store *st, const struct ha_view *v, const struct ha_failsafe_memory *m)
{
	json_auto_t *o = failsafe_bequeathed(v, m) ? left(v->c, m) : NULL;
	char *text = o != NULL ? json_dumps(o, JSON_COMPACT) : NULL;
	/* What PostgreSQL is has not been seen yet: no reason to drop what was taken. */
	if (text == NULL && heir_stands(st) && v->role == PG_ROLE_UNINITIALIZED)
		return;
	bool same =
		text == NULL || st->heir == NULL ? text == st->heir : strcmp(text, st->heir) == 0;
	if (!same && st->g->page.region != NULL)
		put(st, text != NULL ? text : "");
	free(st->heir);
	st->heir = text;
}

bool heir_stands(const struct store *st)
{
	return !st->fresh && st->g->mem->failsafe.lock_was_held;
}

/* NULL: not as expected. */
static struct failsafe_member *read_map(const json_t *map)
{
	const char *name;
	json_t *url;
	unsigned count = 0;
	struct failsafe_member *list = calloc(json_object_size(map) + 1, sizeof(*list));
	if (list == NULL || json_object_size(map) > LIMIT_MEMBERS) {
		free(list);
		return NULL;
	}
	json_object_foreach((json_t *)map, name, url)
	{
		struct failsafe_member *m = &list[count++];
		if (!json_is_string(url) || !str_copy(m->name, sizeof(m->name), name) ||
			!str_copy(m->api_url, sizeof(m->api_url), json_string_value(url))) {
			free(list);
			return NULL;
		}
	}
	return list;
}

static bool read_sent(struct ha_failsafe_memory *m, const json_t *sent)
{
	const char *name;
	json_t *url;
	json_object_foreach((json_t *)sent, name, url)
	{
		if (!json_is_string(url) ||
			!failsafe_inherit_sent(m, name, json_string_value(url), clock_boot_ms()))
			return false;
	}
	return true;
}

/* All or nothing: m stays as it is when something cannot be read. */
static bool read_all(struct store *st, struct ha_failsafe_memory *m, const char *text, size_t len)
{
	struct err err;
	const json_t *map, *sent;
	json_int_t version, emptied;
	json_auto_t *o = json_read(text, len, &err);
	if (o == NULL ||
		json_unpack(o, "{s:I,s:I,s:o,s:o}", "version", &version, "emptied", &emptied, "map",
			&map, "sent", &sent) != 0 ||
		!json_is_object(map) || !json_is_object(sent))
		return false;
	AUTO_FREE struct ha_failsafe_memory *trial = malloc(sizeof(*trial));
	if (trial == NULL)
		return false;
	*trial = *m;
	struct failsafe_member *list = read_sent(trial, sent) ? read_map(map) : NULL;
	if (list == NULL)
		return false;
	store_inherit(st, list, (unsigned)json_object_size(map), version);
	failsafe_inherit(trial, emptied);
	*m = *trial;
	return true;
}

/* What others see stays what it was, too. */
static void keep_shown(struct store *st, const struct shm *page)
{
	static const enum shm_worker_doc docs[] = { DOC_CLUSTER, DOC_CONFIG, DOC_HISTORY,
		DOC_FAILSAFE };
	store_inherit_seen(st, shm_scalar_get(page, WRK_DCS_LAST_SEEN_S));
	for (unsigned i = 0; i < ARRAY_LEN(docs); i++) {
		struct err err = ERR_INIT;
		AUTO(buf) text = BUF_INIT(LIMIT_PAGE_DOC);
		int64_t at_ms = 0;
		enum err_code rc = shm_doc_read(page, docs[i], &text, &at_ms, NULL, &err);
		if (rc == ERR_OK)
			rc = shm_doc_write(
				&st->g->page, docs[i], buf_str(&text), text.len, at_ms, &err);
		if (rc != ERR_OK && rc != ERR_NOTFOUND)
			log_warning(
				"could not read the previous worker's saved state: document %d: %s",
				(int)docs[i], err.text);
	}
}

void heir_take(struct store *st, struct ha_failsafe_memory *m, const struct shm *page)
{
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(LIMIT_PAGE_DOC);
	/* A first answer of the store that was faster knows more. */
	if (st->fresh || m->lock_was_held || st->g->page.region == NULL)
		return;
	keep_shown(st, page);
	enum err_code rc = shm_doc_read(page, DOC_HEIR, &text, NULL, NULL, &err);
	if (rc == ERR_NOTFOUND || (rc == ERR_OK && text.len == 0))
		return;
	if (rc != ERR_OK || !read_all(st, m, text.data, text.len)) {
		log_warning(
			"could not restore /failsafe from the previous worker's saved state: %s",
			rc != ERR_OK ? err.text : "unexpected content");
		return;
	}
	/* Should this one end before its first decision; a decision that it leads no more drops it.
	 */
	st->heir = strdup(buf_str(&text));
	put(st, st->heir != NULL ? st->heir : "");
	log_info("restored /failsafe from the previous worker members=%u rule=X74",
		st->c->failsafe_count);
}
