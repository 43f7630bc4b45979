/* Bodies of POST /pgregent/vip-clients, one on each line, for a member with an IPv4 address and for
 * one with an IPv6 address. The DCS names the sender of each as the holder. */
#include <netinet/in.h>

#include "common/ext/json.h"
#include "tests/fuzz/lib/fuzz.h"
#include "worker/vip/client_lists.h"

static void take_line(
	struct client_lists *all, const struct vip_ip *vip, const char *line, size_t len)
{
	AUTO(client_update) u = { 0 };
	AUTO(client_update) again = { 0 };
	json_auto_t *body = json_read(line, len, NULL);
	if (client_update_decode(body, vip, &u, NULL) != ERR_OK)
		return;
	AUTO_FREE char *text = client_update_encode(&u, vip);
	json_auto_t *copy = json_read_str(text);
	INVARIANT(client_update_decode(copy, vip, &again, NULL) == ERR_OK);
	INVARIANT(client_set_equals(&u.opened, &again.opened));
	INVARIANT(client_set_equals(&u.closed, &again.closed));
	if (client_lists_update(all, &u, &(struct vip_key){ .holder_id = u.holder_id }, NULL) ==
		ERR_OK)
		INVARIANT(client_lists_count(all, u.holder_id) >= u.opened.count);
}

static void run(const struct vip_ip *vip, const char *text)
{
	AUTO(client_lists) all = { 0 };
	AUTO(client_set) woken = { 0 };
	for (const char *line = text; *line != '\0'; line += strspn(line, "\n")) {
		size_t len = strcspn(line, "\n");
		take_line(&all, vip, line, len);
		line += len;
	}
	client_lists_collect(&all, &(struct client_set){ 0 }, &woken);
	for (unsigned i = 0; i < woken.count; i++) {
		const struct vip_client *c = &woken.rows[i];
		INVARIANT(vip_client_is_valid(c, vip->family, vip->bytes));
		INVARIANT(i == 0 || memcmp(c - 1, c, sizeof(*c)) < 0);
	}
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	(void)bytes;
	(void)size;
	run(&(struct vip_ip){ AF_INET, { 192, 0, 2, 10 } }, text);
	run(&(struct vip_ip){ AF_INET6, { 0x20, 0x01, 0x0d, 0xb8, [15] = 0x10 } }, text);
}
