/* Writes to Kubernetes objects. Each names the version that its conditions were seen to hold for,
 * so it happens upon that state or not at all, however late it arrives; and it may be sent again as
 * it is. A condition that does not hold is looked at once more in a fresh answer before it is told:
 * what the watch knows may be old. Worker and ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/iso8601.h"
#include "common/core/str.h"
#include "common/dcs/kubernetes/kubernetes.h"
#include "common/ext/json.h"

#define LOOKS_MAX  8 /* at an object that others write all the time */
#define RENEWS_MAX 2 /* on their way at a time; each more would be a connection with new keys */

struct kube_write {
	struct kube_write *next, **prev_next;
	struct kube *k;
	enum kube_slot slot;
	char name[KUBE_NAME], base[KUBE_VERSION];
	char key[KUBE_NAME + 16];
	char *value; /* NULL: the key goes */
	struct dcs_when when;
	char guard[DCS_LEASE], lease[DCS_LEASE]; /* "" = none */
	int64_t ttl_ms;				 /* of the lease */
	bool renews;				 /* the record, and nothing else of the key */
	struct dcs_way way;
	json_t *notes; /* that are written; the same in each attempt */
	uint64_t asked;
	int64_t asked_version, sent_at_ms;
	unsigned looks;
	bool fresh, before;
};

static void look(struct kube_write *w);

const struct kube_lease *kube_lease_of(const struct kube *k, const char *id)
{
	for (unsigned i = 0; i < ARRAY_LEN(k->leases); i++) {
		if (id[0] != '\0' && strcmp(k->leases[i].id, id) == 0)
			return &k->leases[i];
	}
	return NULL;
}

static void finish(struct kube_write *w, enum dcs_reply reply, int64_t version, const char *text)
{
	struct kube *k = w->k;
	struct dcs_said said = { .reply = reply,
		.sent_at_ms = w->sent_at_ms,
		.version = version,
		.before = w->before,
		.absent = reply == DCS_REPLY_COMPARE &&
			  kube_note(k->kinds[KUBE_LEADER].doc, "leader")[0] == '\0',
		.endpoint = (int)k->server,
		.text = text };
	struct dcs_way way = w->way;
	bool holding = w->slot == KUBE_LEADER && !w->renews;
	*w->prev_next = w->next;
	if (w->next != NULL)
		w->next->prev_next = w->prev_next;
	json_decref(w->notes);
	free(w->value);
	free(w);
	way.fn(&k->l, &said, way.arg);
	if (holding && !k->l.closing)
		kube_pod_check(k);
}

static bool notes_stand(const struct kube_write *w, const json_t *doc)
{
	const char *name;
	json_t *v;
	json_object_foreach(w->notes, name, v)
	{
		const char *wanted = json_string_value(v);
		if (strcmp(kube_note(doc, name), wanted != NULL ? wanted : "") != 0)
			return false;
	}
	return true;
}

static bool guard_holds(const struct kube_write *w, const json_t *doc)
{
	return w->guard[0] == '\0' || (strcmp(kube_note(doc, "leader"), w->k->l.name) == 0 &&
					      strcmp(kube_note(doc, "acquireTime"), w->guard) == 0);
}

/* The version of the key as it was written, or as it stands there. */
static void finish_ok(struct kube_write *w)
{
	struct kube *k = w->k;
	const struct kube_object *o = kube_object_at(k, w->slot);
	const json_t *doc = o != NULL ? o->doc : NULL;
	AUTO_FREE char *value = kube_value(doc, w->key);
	int64_t stamp = kube_stamp(doc, o != NULL ? o->version : "", w->key, value);
	/* What others have written after it may be known by now: then it is older than that. */
	bool stands = w->renews ? guard_holds(w, doc) : notes_stand(w, doc);
	finish(w, DCS_REPLY_OK,
		stands ? versions_wrote(&k->versions, w->key, stamp) : w->asked_version, "");
}

/* ---- conditions ---- */

static bool holds(const struct kube_write *w, const struct kube_object *o)
{
	const struct kube *k = w->k;
	const json_t *doc = o != NULL ? o->doc : NULL;
	AUTO_FREE char *value = kube_value(doc, w->key);
	int64_t stamp;
	if (!guard_holds(w, doc))
		return false;
	switch (w->when.is) {
	case DCS_WHEN_ANY: return true;
	case DCS_WHEN_ABSENT:
		return value == NULL ||
		       (strcmp(w->key, "leader") == 0 && kube_leader_ended(k, doc));
	case DCS_WHEN_AT:
		return versions_stamp(&k->versions, w->key, w->when.version, &stamp) &&
		       stamp == kube_stamp(doc, o != NULL ? o->version : "", w->key, value);
	}
	return false;
}

/* After an attempt without an answer: it was carried out if all that it wrote stands there. An
 * empty value is that of a race, and may be another's. */
static bool was_done(const struct kube_write *w, const json_t *doc)
{
	bool race = w->value != NULL && w->value[0] == '\0';
	return w->before && w->notes != NULL && doc != NULL && !race && notes_stand(w, doc);
}

/* ---- bodies ---- */

static json_t *now_note(void)
{
	char text[40];
	clock_iso8601(clock_wall_us(), text, sizeof(text));
	return json_string(text);
}

/* As Patroni has it: transitions counts changes of the name. */
static json_t *record_notes(const struct kube_write *w, const json_t *doc)
{
	const struct kube *k = w->k;
	char ttl[24], count[24];
	int64_t n = 0;
	bool first = kube_note(doc, "transitions")[0] == '\0' && kube_note(doc, "ttl")[0] == '\0';
	bool mine = strcmp(kube_note(doc, "leader"), k->l.name) == 0;
	if (!str_to_i64(kube_note(doc, "transitions"), &n) || n < 0 || n > INT32_MAX)
		n = 0;
	bool fits =
		str_format(ttl, sizeof(ttl), "%lld", (long long)(w->ttl_ms / 1000)) &&
		str_format(count, sizeof(count), "%lld", (long long)(first || mine ? n : n + 1));
	INVARIANT(fits);
	json_t *notes = json_pack("{s:s,s:s,s:s,s:s,s:o}", "leader", k->l.name, "acquireTime",
		w->lease, "ttl", ttl, "transitions", count, "renewTime", now_note());
	if (!k->set.use_endpoints && k->pod_uid[0] != '\0')
		json_object_set_new(
			notes, KUBE_LEADER_POD, json_sprintf("%s %s", w->lease, k->pod_uid));
	return notes;
}

static json_t *notes_of(const struct kube_write *w, const json_t *doc)
{
	if (w->renews)
		return json_pack("{s:o}", "renewTime", now_note());
	if (strcmp(w->key, "leader") == 0 && w->value != NULL)
		return record_notes(w, doc);
	json_t *notes = kube_notes(w->key, w->value);
	if (w->slot == KUBE_POD)
		json_object_set(notes, KUBE_STATUS_POD, json_path(doc, "metadata.uid"));
	return notes;
}

static void add_missing_labels(json_t *meta, const struct kube *k, const json_t *doc)
{
	const char *name;
	json_t *v;
	const json_t *there = json_path(doc, "metadata.labels");
	json_object_foreach(k->set.labels, name, v)
	{
		if (!json_equal(json_object_get(there, name), v)) {
			json_object_set(meta, "labels", k->set.labels);
			return;
		}
	}
}

/* A new object has nothing to be taken away, and the server would make texts of that. */
static json_t *notes_to_send(const struct kube_write *w, bool there)
{
	json_t *notes = json_object(), *v;
	const char *name;
	json_object_foreach(w->notes, name, v)
	{
		if (there || !json_is_null(v))
			json_object_set(notes, name, v);
	}
	return notes;
}

static json_t *body_of(const struct kube_write *w, const struct kube_object *o)
{
	struct kube *k = w->k;
	const json_t *doc = o != NULL ? o->doc : NULL;
	json_t *meta = json_pack(
		"{s:s,s:o}", "name", w->name, "annotations", notes_to_send(w, doc != NULL));
	json_t *body = json_pack("{s:o}", "metadata", meta);
	if (doc != NULL)
		json_object_set_new(meta, "resourceVersion", json_string(o->version));
	if (w->slot == KUBE_POD) {
		json_object_set_new(meta, "labels", kube_labels(k, w->value, kube_leads(k)));
		return body;
	}
	add_missing_labels(meta, k, doc);
	if (!k->set.use_endpoints || strcmp(w->key, "leader") != 0)
		return body;
	json_t *subsets = w->value != NULL ? kube_subsets(k, doc) : json_array();
	if (subsets != NULL)
		json_object_set_new(body, "subsets", subsets);
	return body;
}

/* ---- requests ---- */

static void refused(struct kube_write *w, const struct kube_said *said)
{
	w->before |= said->before || said->status == 0;
	finish(w, said->status == 0 ? DCS_REPLY_UNKNOWN : DCS_REPLY_DENIED, 0, said->text);
}

static void on_written(struct kube *k, const struct kube_said *said, void *arg)
{
	struct kube_write *w = arg;
	if (w->sent_at_ms == 0)
		w->sent_at_ms = said->sent_at_ms;
	if (said->status >= 200 && said->status < 300) {
		kube_learn_written(k, w->slot, w->name, said->body, w->base);
		finish_ok(w);
	} else if (said->status == 409 || (said->status == 404 && w->base[0] != '\0')) {
		w->before |= said->before;
		look(w);
	} else {
		refused(w, said);
	}
}

static void send(struct kube_write *w, const struct kube_object *o)
{
	struct kube *k = w->k;
	bool there = o != NULL && o->doc != NULL;
	char path[KUBE_NAME + 32];
	const char *kind = k->streams[w->slot == KUBE_POD].kind;
	if (!there && w->slot == KUBE_POD) {
		char text[200];
		bool fits = str_format(text, sizeof(text),
			"there is no pod %.60s in namespace %.60s: a member must have the name of its pod",
			w->name, k->set.namespace_);
		INVARIANT(fits);
		finish(w, DCS_REPLY_DENIED, 0, text);
		return;
	}
	if (!there && w->value == NULL) {
		finish_ok(w);
		return;
	}
	/* What is sent again after a doubt has to be recognised: it stays the same as long as the
	 * object does. Upon a later state it is made anew: who has seen the time of an old renewal,
	 * and not what came in between, would take the same time for none. */
	if (w->notes == NULL || !w->before || strcmp(w->base, there ? o->version : "") != 0) {
		json_decref(w->notes);
		w->notes = notes_of(w, there ? o->doc : NULL);
	}
	bool ok = str_copy(w->base, sizeof(w->base), there ? o->version : "") &&
		  str_format(path, sizeof(path), "/%s%s%s", kind, there ? "/" : "",
			  there ? w->name : "");
	INVARIANT(ok);
	if (!there && k->set.use_endpoints)
		kube_service(k, w->slot);
	w->asked_version = versions_ask(&k->versions);
	kube_call(k, &(struct kube_request){ .method = there ? "PATCH" : "POST",
			     .path = path,
			     .body = body_of(w, o),
			     .deadline_ms = w->way.deadline_ms,
			     .fresh = w->way.endpoint != DCS_ANYWHERE,
			     .fn = on_written,
			     .arg = w });
}

static void consider(struct kube_write *w)
{
	const struct kube_object *o = kube_object_at(w->k, w->slot);
	bool there = o != NULL && o->doc != NULL;
	if (was_done(w, there ? o->doc : NULL))
		finish_ok(w);
	else if (holds(w, o) && (there || w->fresh))
		send(w, o);
	else if (!w->fresh)
		look(w);
	else
		finish(w, DCS_REPLY_COMPARE, 0, "");
}

static void on_looked(struct kube *k, const struct kube_said *said, void *arg)
{
	struct kube_write *w = arg;
	if (said->status != 200 && said->status != 404) {
		refused(w, said);
		return;
	}
	w->fresh =
		kube_learn(k, w->slot, w->name, said->status == 200 ? said->body : NULL, w->asked);
	if (w->fresh)
		consider(w);
	else
		look(w);
}

static void look(struct kube_write *w)
{
	struct kube *k = w->k;
	char path[KUBE_NAME + 32];
	if (++w->looks > LOOKS_MAX) {
		finish(w, DCS_REPLY_UNKNOWN, 0,
			"too many conflicts with other writers of the object");
		return;
	}
	bool fits = str_format(
		path, sizeof(path), "/%s/%s", k->streams[w->slot == KUBE_POD].kind, w->name);
	INVARIANT(fits);
	w->asked = k->changes;
	w->fresh = false;
	kube_call(k, &(struct kube_request){ .method = "GET",
			     .path = path,
			     .deadline_ms = w->way.deadline_ms,
			     .fresh = w->way.endpoint != DCS_ANYWHERE,
			     .fn = on_looked,
			     .arg = w });
}

static struct kube_write *write_new(struct kube *k, const char *key, const struct dcs_way *way)
{
	struct kube_write *w = calloc(1, sizeof(*w));
	INVARIANT(w != NULL);
	w->k = k;
	w->slot = kube_slot_of(key);
	w->way = *way;
	bool fits = str_copy(w->key, sizeof(w->key), key) &&
		    str_copy(w->name, sizeof(w->name),
			    w->slot == KUBE_POD ? k->l.name : k->kinds[w->slot].name);
	INVARIANT(fits);
	w->next = k->writes;
	if (w->next != NULL)
		w->next->prev_next = &w->next;
	w->prev_next = &k->writes;
	k->writes = w;
	return w;
}

/* A live watch knows the object; else it is asked for first. */
static void begin(struct kube_write *w)
{
	struct kube *k = w->k;
	if (k->streams[w->slot == KUBE_POD].ready)
		consider(w);
	else
		look(w);
}

/* kube_pod_check() writes the member key too, so two writes can be on their way. The older one is
 * repeated after a conflict, and must not undo the newer one then. */
static void take_member_key(struct kube *k, const char *value)
{
	free(k->member);
	k->member = strdup(value);
	for (struct kube_write *w = k->writes; w != NULL; w = w->next) {
		if (w->slot == KUBE_POD) {
			free(w->value);
			w->value = strdup(value);
			INVARIANT(w->value != NULL);
		}
	}
}

void kube_write(struct dcs_layer *l, const struct dcs_call *call, const char *guard,
	const char *lease, const struct dcs_way *way)
{
	struct kube *k = (struct kube *)l;
	struct kube_write *w = write_new(k, call->key, way);
	w->value = call->act == DCS_ACT_DELETE ? NULL : strdup(call->value);
	w->when = call->when;
	/* The list of leases is short: this one may have left it when the write is repeated. */
	const struct kube_lease *own = lease != NULL ? kube_lease_of(k, lease) : NULL;
	w->ttl_ms = own != NULL ? own->ttl_ms : l->ttl_ms;
	bool fits = str_copy(w->guard, sizeof(w->guard), guard != NULL ? guard : "") &&
		    str_copy(w->lease, sizeof(w->lease), lease != NULL ? lease : "");
	INVARIANT(fits && (w->value != NULL || call->act == DCS_ACT_DELETE));
	if (w->slot == KUBE_POD)
		take_member_key(k, call->value);
	begin(w);
}

/* Nobody but the holder can write upon the record that names his lease: that it was written is the
 * proof, and what the others see of him. */
void kube_renew(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	struct kube *k = (struct kube *)l;
	unsigned count = 0;
	for (const struct kube_write *o = k->writes; o != NULL; o = o->next)
		count += o->renews;
	if (count >= RENEWS_MAX) {
		kube_answer_soon(
			k, DCS_REPLY_UNKNOWN, NULL, "earlier renewals have no response yet", way);
		return;
	}
	struct kube_write *w = write_new(k, "leader", way);
	w->renews = true;
	w->value = strdup(l->name);
	bool fits = str_copy(w->guard, sizeof(w->guard), lease);
	INVARIANT(fits && w->value != NULL);
	begin(w);
}
