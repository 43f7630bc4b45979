/* See client_lists.h. Worker process. */
#include "worker/vip/client_lists.h"

#include <string.h>

static void drop(struct client_list *list)
{
	client_set_done(&list->set);
	*list = (struct client_list){ 0 };
}

/* It uses up a free row, or else the oldest list. */
static struct client_list *add_first(struct client_lists *all, int64_t holder_id)
{
	unsigned last = 0;
	while (last + 1 < CLIENT_LISTS && all->rows[last].holder_id != 0)
		last++;
	drop(&all->rows[last]);
	memmove(&all->rows[1], &all->rows[0], last * sizeof(all->rows[0]));
	all->rows[0] = (struct client_list){ .holder_id = holder_id };
	return &all->rows[0];
}

static struct client_list *find(struct client_lists *all, int64_t holder_id)
{
	for (unsigned i = 0; i < CLIENT_LISTS; i++) {
		if (all->rows[i].holder_id == holder_id)
			return &all->rows[i];
	}
	return NULL;
}

/* The ID is random, and only the DCS has it. So it proves that the sender can read the DCS, also
 * where the REST API needs no login. */
enum err_code client_lists_update(struct client_lists *all, const struct client_update *u,
	const struct vip_key *key, struct err *err)
{
	if (u->holder_id == 0 || u->holder_id != key->holder_id)
		return err_set(err, ERR_DENIED, 0, "holder: the DCS key vip has another ID");
	struct client_list *list = find(all, u->holder_id);
	if (u->base != 0 && (list == NULL || list->version != u->base))
		return err_set(err, ERR_CONFLICT, 0,
			"base: this member does not have that version; begin again with 0");
	if (list == NULL)
		list = add_first(all, u->holder_id);
	if (!client_update_apply(u, &list->set))
		return err_set(err, ERR_LIMIT, 0, "opened: at most %d connections are kept",
			LIMIT_VIP_CLIENTS);
	list->version = u->version;
	return ERR_OK;
}

void client_lists_take(struct client_lists *all, int64_t holder_id, struct client_set *own)
{
	if (own->count > 0)
		client_set_take(&add_first(all, holder_id)->set, own);
}

void client_lists_expire(struct client_lists *all, const struct vip_key *key, int64_t now_ms)
{
	for (struct client_list *list = all->rows; list < all->rows + CLIENT_LISTS; list++) {
		if (list->holder_id == 0 || list->holder_id == key->holder_id)
			list->drop_ms = 0;
		else if (list->drop_ms == 0 && key->served)
			list->drop_ms = now_ms + CLIENT_LIST_KEPT_MS;
		else if (list->drop_ms != 0 && now_ms >= list->drop_ms)
			drop(list);
	}
}

void client_lists_collect(
	const struct client_lists *all, const struct client_set *alive, struct client_set *out)
{
	for (unsigned i = 0; i < CLIENT_LISTS; i++)
		(void)client_set_add_all(out, &all->rows[i].set, alive, LIMIT_VIP_CLIENTS);
}

unsigned client_lists_count(const struct client_lists *all, int64_t holder_id)
{
	for (unsigned i = 0; i < CLIENT_LISTS; i++) {
		if (all->rows[i].holder_id == holder_id)
			return all->rows[i].set.count;
	}
	return 0;
}

bool client_lists_are_empty(const struct client_lists *all)
{
	for (unsigned i = 0; i < CLIENT_LISTS; i++) {
		if (all->rows[i].set.count > 0)
			return false;
	}
	return true;
}

void client_lists_done(struct client_lists *all)
{
	for (unsigned i = 0; i < CLIENT_LISTS; i++)
		drop(&all->rows[i]);
}
