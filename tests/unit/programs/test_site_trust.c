/* Whom a site accepts as a node of the other, and which of its own nodes it has to keep. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/authorities.h"
#include "worker/programs/etcd/managed/moves.h"
#include "worker/programs/etcd/managed/site.h"
#include "worker/programs/etcd/managed/site_reports.h"

static const char *key_of(char name)
{
	static char keys[26][PKI_HASH_TEXT];
	return memset(keys[name - 'a'], name, PKI_HASH_TEXT - 1);
}

/* Each letter is a node. An upper-case one has moved since the other site heard of it. */
static json_t *nodes_of(const char *names)
{
	json_t *nodes = json_object();
	for (; *names != '\0'; names++) {
		char name[] = { (char)(*names | 0x20), '\0' };
		json_object_set_new(nodes, name,
			json_pack("{s:o,s:o,s:i,s:s}", "raft",
				json_sprintf("10.0.0.%d:2222", *names), "host",
				json_sprintf("10.0.0.%d", *names), "postgres", 5432, "key",
				key_of(name[0])));
	}
	return nodes;
}

/* A site of the nodes a and b, and the registry of the site that hears of it. */
struct pair {
	json_t *registry, *authorities, *hearer;
};

static void pair_done(struct pair *p)
{
	json_decref(p->registry);
	json_decref(p->authorities);
	json_decref(p->hearer);
}

static void add_generation(struct pair *p)
{
	struct err err = ERR_INIT;
	char id[PKI_HASH_TEXT];
	assert_int_equal(authorities_add_generation(p->authorities, id, &err), ERR_OK);
	json_array_append_new(json_object_get(p->registry, "trusted"), json_string(id));
	json_object_del(p->registry, "rotate");
	json_object_set_new(
		p->registry, "epoch", json_integer(json_path_int(p->registry, "epoch") + 1));
}

static void hear(struct pair *p)
{
	struct err err = ERR_INIT;
	json_auto_t *description = site_describe(p->registry, p->authorities, NULL);
	assert_int_equal(site_store(p->hearer, description, &err), ERR_OK);
}

static struct pair linked(void)
{
	struct err err = ERR_INIT;
	struct pair p = { json_pack("{s:s,s:[],s:o}", "scope", "site2", "trusted", "nodes",
				  nodes_of("ab")),
		authorities_new(&err), json_object() };
	add_generation(&p);
	hear(&p);
	return p;
}

static bool accepts(const struct pair *p, char peer, const json_t *authorities, char vouched)
{
	struct err err = ERR_INIT;
	json_auto_t *request =
		json_pack("{s:o}", "vouchers", site_vouchers(authorities, key_of(vouched)));
	return site_check_sender(p->hearer, request, key_of(peer), &err) == ERR_OK;
}

static void a_new_node_is_accepted_after_any_number_of_leaves(void **state)
{
	AUTO(pair) p = linked();
	AUTO(pair) stranger = linked();
	(void)state;
	for (int i = 0; i < 3; i++) {
		assert_true(accepts(&p, 'c', p.authorities, 'c'));
		add_generation(&p);
	}
	assert_true(accepts(&p, 'a', NULL, 'a'));
	assert_false(accepts(&p, 'c', NULL, 'c'));
	assert_false(accepts(&p, 'd', p.authorities, 'c'));
	assert_false(accepts(&p, 'c', stranger.authorities, 'c'));
	json_object_del(p.hearer, "site");
	assert_false(accepts(&p, 'c', p.authorities, 'c'));
}

static void a_removed_node_is_refused_at_each_step_of_its_leave(void **state)
{
	AUTO(pair) p = linked();
	json_auto_t *copied = json_deep_copy(p.authorities);
	(void)state;
	json_object_del(json_object_get(p.registry, "nodes"), "b");
	json_object_set_new(p.registry, "rotate", json_true());
	for (int step = 0; step < 3; step++) {
		if (step == 1)
			add_generation(&p);
		if (step == 2)
			json_array_remove(json_object_get(p.registry, "trusted"), 0);
		hear(&p);
		assert_false(accepts(&p, 'b', copied, 'b'));
		assert_false(accepts(&p, 'x', copied, 'x'));
		assert_int_equal(accepts(&p, 'c', p.authorities, 'c'), step > 0);
	}
}

static void a_report_counts_as_long_as_its_sender_is_accepted(void **state)
{
	AUTO(pair) p = linked();
	char authority[PKI_HASH_TEXT];
	(void)state;
	site_voucher_authority(p.hearer, authority);
	json_auto_t *heard = json_pack("{s:{s:{},s:{s:s},s:{s:s}}}", "nodes", key_of('a'),
		key_of('c'), "voucher", authority, key_of('d'), "voucher", "");
	json_t *reports = json_object_get(heard, "nodes");
	site_reports_sum_up(heard, p.hearer);
	assert_int_equal(json_object_size(reports), 2);
	assert_non_null(json_object_get(reports, key_of('c')));
	/* b may run 0.3.0. */
	assert_true(json_is_false(json_object_get(heard, "all_report")));
	json_object_del(json_object_get(p.registry, "nodes"), "b");
	add_generation(&p);
	hear(&p);
	site_reports_sum_up(heard, p.hearer);
	assert_int_equal(json_object_size(reports), 1);
	assert_true(json_is_true(json_object_get(heard, "all_report")));
}

static void a_site_that_was_recovered_from_an_older_epoch_is_heard(void **state)
{
	AUTO(pair) p = linked();
	json_auto_t *missed = json_deep_copy(p.registry);
	(void)state;
	add_generation(&p);
	hear(&p);
	json_object_update(p.registry, missed);
	json_object_set_new(p.registry, "nodes", nodes_of("ac"));
	hear(&p);
	assert_false(site_has_key(p.hearer, key_of('c')));
	json_object_set_new(p.registry, "recovered", json_integer(1800000000));
	hear(&p);
	assert_true(site_has_key(p.hearer, key_of('c')));
}

/* The roles are 'p' for a primary cluster, 's' for a standby cluster, and '?' if not said. */
static json_t *described(const char *names, char role)
{
	return json_pack("{s:o,s:o*}", "nodes", nodes_of(names), "primary",
		role == '?' ? NULL : json_boolean(role == 'p'));
}

static json_t *registry_of(const char *nodes, const char *confirmed, const char *roles)
{
	json_auto_t *sent = confirmed != NULL ? described(confirmed, roles[0]) : NULL;
	return json_pack("{s:o,s:o,s:o*}", "nodes", nodes_of(nodes), "site",
		described("z", roles[1]), "site_knows", sent != NULL ? site_knowledge(sent) : NULL);
}

static void which_node_may_leave(void **state)
{
	static const struct {
		const char *nodes, *confirmed, *roles, *down, *leaving;
		bool needed;
	} rows[] = {
		{ "ab", "ab", "ps", "", "a", false },
		{ "ab", "a", "ps", "", "a", true },
		{ "ab", "a", "ps", "a", "a", true },
		{ "ab", "a", "ps", "", "b", false },
		{ "abc", "ab", "ps", "b", "a", true },
		{ "abc", "ab", "ps", "b", "b", false },
		{ "abc", "ab", "ps", "ab", "a", false },
		{ "aB", "ab", "ps", "", "a", true },
		{ "Ab", "a", "ps", "", "a", true },
		{ "bc", "a", "ps", "", "b", false },
		/* Only a site whose partner is known to stay may replace all its nodes. */
		{ "ab", "a", "sp", "", "a", false },
		{ "ab", "a", "s?", "", "a", true },
		{ "ab", "a", "?p", "", "a", true },
		{ "ab", "a", "ss", "", "a", true },
		{ "ab", "a", "pp", "", "a", true },
		/* Nothing was confirmed since the upgrade. */
		{ "ab", NULL, "??", "", "a", true },
		{ "ab", NULL, "??", "", "b", false },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *registry =
			registry_of(rows[i].nodes, rows[i].confirmed, rows[i].roles);
		json_auto_t *down = nodes_of(rows[i].down);
		if (site_needs_node(registry, rows[i].leaving, down) != rows[i].needed)
			fail_msg("row %u", i);
		json_object_del(registry, "site");
		assert_false(site_needs_node(registry, rows[i].leaving, down));
	}
}

static void which_move_ends_the_contact(void **state)
{
	static const struct {
		const char *confirmed, *roles, *moved;
		bool ends;
	} rows[] = {
		{ "ab", "ps", "Ab", false },
		{ "ab", "ps", "AB", true },
		{ "a", "ps", "Ab", true },
		{ "a", "ps", "aB", false },
		{ "ab", "sp", "AB", false },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *registry = registry_of("ab", rows[i].confirmed, rows[i].roles);
		json_auto_t *moved = nodes_of(rows[i].moved);
		if (site_contact_ends(registry, moved) != rows[i].ends)
			fail_msg("row %u", i);
	}
}

/* "former" is for etcd's members, and nobody would remove it there. */
static void a_node_of_the_other_site_gets_an_address(void **state)
{
	struct err err = ERR_INIT;
	json_auto_t *registry = registry_of("a", "a", "ps"),
		    *given = json_pack("{s:s}", "z", "10.1.0.9");
	(void)state;
	assert_int_equal(moves_enter(registry, given, &err), ERR_OK);
	assert_string_equal(json_path_str(registry, "site.nodes.z.raft"), "10.1.0.9:2222");
	assert_string_equal(json_path_str(registry, "site.nodes.z.host"), "10.1.0.9");
	assert_null(json_path(registry, "site.nodes.z.former"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_new_node_is_accepted_after_any_number_of_leaves),
		cmocka_unit_test(a_removed_node_is_refused_at_each_step_of_its_leave),
		cmocka_unit_test(a_report_counts_as_long_as_its_sender_is_accepted),
		cmocka_unit_test(a_site_that_was_recovered_from_an_older_epoch_is_heard),
		cmocka_unit_test(which_node_may_leave),
		cmocka_unit_test(which_move_ends_the_contact),
		cmocka_unit_test(a_node_of_the_other_site_gets_an_address),
	};
	if (gnutls_global_init() != 0)
		return 1;
	return cmocka_run_group_tests(tests, NULL, NULL);
}
