/* The pure decisions of a managed cluster: who gets a vote, what a token holds, who is admitted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/tokens.h"

/* A node is its role (V voter, L learner, - none), its state (r runs, w waits, s silent) and marks:
 * ! settled, x has left, p has the primary. The first node is the etcd leader. */
static unsigned parse_nodes(const char *text, struct vote_node *out)
{
	unsigned count = 0;
	for (const char *p = text; *p != '\0'; p += strspn(p, " "), count++) {
		size_t len = strcspn(p, " ");
		out[count] = (struct vote_node){ .role = *p == 'V'   ? ROLE_VOTER
							 : *p == 'L' ? ROLE_LEARNER
								     : ROLE_NONE,
			.state = p[1] == 'r'   ? STATE_RUNS
				 : p[1] == 'w' ? STATE_WAITS
					       : STATE_SILENT,
			.settled = memchr(p, '!', len) != NULL,
			.registered = memchr(p, 'x', len) == NULL,
			.rank = memchr(p, 'p', len) != NULL,
			.self = count == 0 };
		p += len;
	}
	return count;
}

static void votes(void **state)
{
	static const struct {
		const char *nodes;
		bool overdue;
		struct vote_plan plan;
	} rows[] = {
		{ "Vr -s", false, { VOTE_NOTHING, 0 } },
		{ "Vr -w", false, { VOTE_ADD, 1 } },
		{ "Vr -w -w", false, { VOTE_ADD, 1 } },
		/* The second vote waits for a third node that runs. */
		{ "Vr Lr!", false, { VOTE_NOTHING, 0 } },
		{ "Vr Lr! -s!", false, { VOTE_NOTHING, 0 } },
		{ "Vr Lr -w", false, { VOTE_NOTHING, 0 } },
		{ "Vr Lr! -w", false, { VOTE_PROMOTE, 1 } },
		{ "Vr Vr -w", false, { VOTE_ADD, 2 } },
		{ "Vr Vr Ls", false, { VOTE_NOTHING, 0 } },
		{ "Vr Vr Lr", false, { VOTE_PROMOTE, 2 } },
		/* Two votes do not last, and the primary's node keeps the one that remains. */
		{ "Vr Vr Ls", true, { VOTE_REMOVE, 1 } },
		{ "Vrp Vr", false, { VOTE_REMOVE, 1 } },
		{ "Vr Vrp", false, { VOTE_TRANSFER, 1 } },
		/* A removed node keeps its vote while the majority needs it; a lost one goes first.
		 */
		{ "Vr Vs Vrx", false, { VOTE_NOTHING, 2 } },
		{ "Vr Vsx Vrx", false, { VOTE_REMOVE, 1 } },
		{ "Vr Ls -w", false, { VOTE_NOTHING, 0 } },
		{ "Vr Ls!", false, { VOTE_NOTHING, 0 } },
		{ "Vr Ls! -w", false, { VOTE_REMOVE, 1 } },
		{ "Vr Vr Vs Lr!", false, { VOTE_NOTHING, 0 } },
		{ "Vr Vr Vr Lr", false, { VOTE_PROMOTE, 3 } },
		{ "Vr Vr Lr Vsx", false, { VOTE_REMOVE, 3 } },
		{ "Vrx Vs Vr", false, { VOTE_TRANSFER, 2 } },
		{ "Vrx Lr", false, { VOTE_PROMOTE, 1 } },
		{ "Vrx Ls", false, { VOTE_NOTHING, 0 } },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct vote_node nodes[8];
		unsigned count = parse_nodes(rows[i].nodes, nodes);
		struct vote_plan plan = votes_decide(nodes, count, rows[i].overdue);
		if (plan.action != rows[i].plan.action || plan.node != rows[i].plan.node)
			fail_msg(
				"%s: action %d for node %u", rows[i].nodes, plan.action, plan.node);
	}
}

static void a_token_survives_its_text_and_no_typo_does(void **state)
{
	static const char *const hosts[] = { "10.0.0.1", "2001:db8::1" };
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(hosts); i++) {
		AUTO(buf) text = BUF_INIT(TOKEN_TEXT_MAX);
		struct token t = { .port = 2422 }, back = { .port = 0 };
		assert_true(str_copy(t.host, sizeof(t.host), hosts[i]));
		pki_hash("authority", 9, t.pin);
		assert_int_equal(token_draw_secret(&t, NULL), ERR_OK);
		token_format(&t, &text);
		assert_int_equal(token_parse(buf_str(&text), &back, NULL), ERR_OK);
		assert_true(str_eq(t.host, back.host) && t.port == back.port &&
			    str_eq(t.pin, back.pin) && str_eq(t.secret, back.secret));
		for (size_t at = 0; at < text.len; at++) {
			char right = text.data[at];
			text.data[at] = right == 'a' ? 'b' : 'a';
			assert_int_equal(token_parse(text.data, &back, NULL), ERR_INVAL);
			text.data[at] = '\0';
			assert_int_equal(token_parse(text.data, &back, NULL), ERR_INVAL);
			text.data[at] = right;
		}
		buf_adds(&text, "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa");
		assert_int_equal(token_parse(buf_str(&text), &back, NULL), ERR_INVAL);
	}
}

#define KEY(digit)                                                                                 \
	"\"key\":\"" digit "123456789012345678901234567890123456789012345678901234567890123\""
#define NODE_A "{\"raft\":\"10.0.0.1:2222\",\"host\":\"10.0.0.1\"," KEY("a")

static void admission(void **state)
{
	static const struct {
		const char *request, *registry,
			*refusal; /* patches of a request that is admitted */
		size_t nodes;
	} rows[] = {
		{ "{}", "{}", NULL, 2 },
		{ "{\"name\":\"a-1\",\"node\":" NODE_A "}}", "{}", NULL, 1 },
		{ "{\"secret\":\"other\"}", "{}", "revoked", 1 },
		{ "{\"secret\":null}", "{}", "revoked", 1 },
		{ "{\"name\":\"A_1\"}", "{}", "is in use", 1 },
		{ "{\"name\":\"a\\nb\"}", "{}", "malformed", 1 },
		{ "{\"node\":{\"host\":\"10.0.0.9\"}}", "{}", "malformed", 1 },
		{ "{\"node\":{\"epoch\":99}}", "{}", "malformed", 1 },
		{ "{\"node\":null}", "{}", "malformed", 1 },
		{ "{\"node\":{" KEY("a") "}}", "{}", "registered as a-1", 1 },
		{ "{\"time\":1031}", "{}", "31 s ahead", 1 },
		{ "{\"node\":{\"postgres\":5432,\"rest\":8008}}", "{}", "runs as user postgres",
			1 },
		{ "{}", "{\"rotate\":true}", "is leaving", 1 },
		{ "{}", "{\"epoch\":2}", "is leaving", 1 },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		json_auto_t *registry = json_loads(
			"{\"superuser\":\"postgres\",\"epoch\":1,\"tokens\":{},\"left\":{},"
			"\"nodes\":{\"a-1\":" NODE_A ",\"epoch\":1}}}",
			0, NULL);
		json_auto_t *request = json_loads(
			"{\"name\":\"b\",\"secret\":\"s\",\"time\":1000,\"node\":{\"raft\":"
			"\"10.0.0.2:2222\",\"host\":\"10.0.0.2\"," KEY("b") "}}",
			0, NULL);
		json_auto_t *of_request = json_loads(rows[i].request, 0, NULL);
		json_auto_t *of_registry = json_loads(rows[i].registry, 0, NULL);
		assert_true(registry && request && of_request && of_registry);
		json_patch(request, of_request);
		json_patch(registry, of_registry);
		assert_int_equal(token_register(registry, "s", 1000, 60, &err), ERR_OK);
		bool admitted = admission_decide(registry, request, 1000, &err) == ERR_OK;
		if (admitted != (rows[i].refusal == NULL) ||
			(!admitted && strstr(err.text, rows[i].refusal) == NULL))
			fail_msg("row %u: %s", i, admitted ? "admitted" : err.text);
		assert_int_equal(
			json_object_size(json_object_get(registry, "nodes")), rows[i].nodes);
	}
}

static void when_a_certificate_is_renewed(void **state)
{
	struct err err = ERR_INIT;
	struct pki_subject subject = { .name = "n", .host = "10.0.0.1", .lifetime_s = 1000 };
	const int64_t now_s = 2000000000;
	json_auto_t *ca = pki_authority_new("a", &err), *other = pki_authority_new("a", &err);
	json_auto_t *key_text = pki_key_new(&err);
	const char *key = json_string_value(key_text);
	json_auto_t *crt_text = pki_issue(ca, key, &subject, now_s, &err);
	const char *crt = json_string_value(crt_text);
	(void)state;
	assert_int_equal(pki_renewal_s(crt, ca, key, 1000, now_s), now_s + 500);
	assert_int_equal(pki_renewal_s(crt, ca, key, 9000, now_s), now_s + 500);
	assert_int_equal(pki_renewal_s(crt, ca, key, 999, now_s), 0);
	assert_int_equal(pki_renewal_s(crt, ca, key, 1000, now_s - 86400), 0);
	assert_int_equal(pki_renewal_s(crt, other, key, 1000, now_s), 0);
	assert_int_equal(pki_renewal_s(crt, ca, json_path_str(other, "key"), 1000, now_s), 0);
	assert_int_equal(pki_renewal_s("damaged", ca, key, 1000, now_s), 0);
}

static json_t *registry_of(unsigned data_nodes, unsigned witnesses)
{
	json_t *registry = json_pack("{s:{}}", "nodes");
	for (unsigned i = 0; i < data_nodes + witnesses; i++)
		json_object_set_new(json_object_get(registry, "nodes"),
			(char[]){ (char)('a' + i), '\0' },
			json_pack("{s:i}", "postgres", i < data_nodes ? 5432 : 0));
	return registry;
}

static void quorum_commit_begins_once_and_not_by_an_upgrade(void **state)
{
	static const struct {
		unsigned data_nodes, witnesses, voters;
		bool in_old_cluster, in_new_cluster;
	} rows[] = {
		{ 1, 0, 1, false, false },
		{ 2, 0, 1, false, false },
		{ 1, 2, 3, false, false },
		{ 2, 1, 1, false, true },
		{ 2, 1, 3, false, true },
		{ 2, 3, 5, false, true },
		{ 3, 0, 1, false, false },
		{ 3, 0, 3, true, true },
		{ 3, 1, 4, true, true },
	};
	(void)state;
	for (unsigned r = 0; r < ARRAY_LEN(rows); r++) {
		json_auto_t *registry = registry_of(rows[r].data_nodes, rows[r].witnesses);
		assert_int_equal(
			registry_quorum_is_due(registry, rows[r].voters), rows[r].in_old_cluster);
		json_object_set_new(registry, "quorum_with_witness", json_true());
		assert_int_equal(
			registry_quorum_is_due(registry, rows[r].voters), rows[r].in_new_cluster);
		json_object_set_new(registry, "quorum_commit", json_true());
		assert_false(registry_quorum_is_due(registry, rows[r].voters));
	}
}

static void the_quorum_follows_the_nodes(void **state)
{
	static const unsigned rows[][3] = { /* data nodes, witnesses, quorum */
		{ 1, 0, 1 }, { 2, 1, 1 }, { 3, 0, 1 }, { 4, 0, 1 }, { 5, 0, 2 }, { 6, 0, 2 },
		{ 7, 0, 3 }, { 9, 0, 4 }, { 3, 1, 1 }, { 4, 1, 2 }, { 3, 2, 2 }, { 2, 3, 1 },
		{ 3, 4, 2 }
	};
	(void)state;
	for (unsigned r = 0; r < ARRAY_LEN(rows); r++) {
		json_auto_t *registry = registry_of(rows[r][0], rows[r][1]);
		assert_int_equal(registry_quorum(registry), 0);
		json_object_set_new(registry, "quorum_follows", json_true());
		assert_int_equal(registry_quorum(registry), rows[r][2]);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(votes),
		cmocka_unit_test(quorum_commit_begins_once_and_not_by_an_upgrade),
		cmocka_unit_test(the_quorum_follows_the_nodes),
		cmocka_unit_test(a_token_survives_its_text_and_no_typo_does),
		cmocka_unit_test(admission), cmocka_unit_test(when_a_certificate_is_renewed) };
	if (gnutls_global_init() != 0)
		return 1;
	return cmocka_run_group_tests(tests, NULL, NULL);
}
