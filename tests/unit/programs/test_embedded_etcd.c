/* The section raft: what it accepts, and what a node without data may do. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <ftw.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>
#include <gnutls/gnutls.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/state_files.h"
#include "worker/programs/etcd/formation.h"
#include "worker/programs/etcd/certificates.h"

static json_t *doc(const char *text)
{
	AUTO(buf) b = BUF_INIT(8192);
	buf_adds(&b, text);
	for (char *c = b.data; c != NULL && *c != '\0'; c++)
		*c = *c == '\'' ? '"' : *c;
	json_t *out = json_read(buf_str(&b), b.len, NULL);
	assert_non_null(out);
	return out;
}

static void sections_are_read_or_refused(void **state)
{
	(void)state;
	static const struct {
		const char *section, *refusal; /* NULL: accepted */
	} rows[] = {
		{ "{'self_addr': '10.0.0.1:2222', 'partner_addrs': ['10.0.0.2:2222'], 'password': "
		  "'123456789012'}",
			NULL },
		{ "{'self_addr': '10.0.0.1:2222', 'password': '12345'}",
			"raft.password is too short" },
		{ "{'self_addr': '10.0.0.1:2222'}", "raft.password is missing" },
		{ "{'self_addr': '127.0.0.1:1', 'partner_addrs': '127.0.0.1:2,localhost:3'}",
			NULL },
		{ "{'self_addr': '127.0.0.1:1', 'partner_addrs': ['127.0.0.1:2', 'db2:3']}",
			"raft.password is missing" },
		{ "{'self_addr': '127.0.0.1:1', 'bind_addr': '0.0.0.0:1'}",
			"raft.password is missing" },
		{ "{'self_addr': '127.db.example:1'}", "raft.password is missing" },
		{ "{'partner_addrs': ['[::1]:2222']}", NULL }, /* without a vote */
		{ "{'data_dir': '/x'}", "raft: self_addr is needed" },
		{ "{'self_addr': '10.0.0.1'}", "raft.self_addr 10.0.0.1: HOST:PORT is allowed" },
		{ "{'self_addr': '127.0.0.1:65436'}", "raft.self_addr 127.0.0.1:65436: HOST" },
		{ "{'self_addr': 'a,b:1'}", "raft.self_addr a,b:1: HOST:PORT is allowed" },
		{ "{'self_addr': 'a:1', 'partner_addrs': 7}", "raft.partner_addrs: a list" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct raft_settings s;
		struct err err = ERR_INIT;
		json_auto_t *section = doc(rows[i].section);
		enum err_code rc = raft_read(&s, section, &err);
		if ((rc == ERR_OK) != (rows[i].refusal == NULL) ||
			(rc != ERR_OK && !str_starts(err.text, rows[i].refusal)))
			fail_msg("%s: %s", rows[i].section, err.text);
	}
}

static void partners_count_in_either_form(void **state)
{
	(void)state;
	json_auto_t *list =
		doc("{'raft': {'self_addr': 'a:1', 'partner_addrs': ['a:1', 'b:1', 'c:1']}}");
	json_auto_t *text = doc("{'raft': {'self_addr': 'a:1', 'partner_addrs': 'b:1,c:1'}}");
	assert_int_equal(raft_node_count(list), 3);
	assert_int_equal(raft_node_count(text), 3);
}

static void clients_ask_the_own_etcd_first(void **state)
{
	(void)state;
	static const struct {
		const char *section, *hosts;
	} rows[] = {
		{ "{'self_addr': '10.0.0.1:2222', 'partner_addrs': ['10.0.0.2:2222', "
		  "'10.0.0.1:2222'], 'password': '123456789012', 'data_dir': '/d'}",
			"[\"https://10.0.0.1:2322\",\"https://10.0.0.2:2322\"]" },
		{ "{'self_addr': 'db1:2222', 'partner_addrs': ['db2:2222'], 'password': "
		  "'123456789012', 'data_dir': '/d'}",
			"[\"https://127.0.0.1:2322\",\"https://db2:2322\"]" },
		{ "{'self_addr': '10.0.0.1:2222', 'bind_addr': '0.0.0.0:3333', 'password': "
		  "'123456789012', 'data_dir': '/d'}",
			"[\"https://127.0.0.1:3433\"]" },
		{ "{'partner_addrs': '[::1]:2222', 'data_dir': '/d'}", "[\"https://[::1]:2322\"]" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct raft_settings s;
		struct err err = ERR_INIT;
		json_auto_t *section = doc(rows[i].section);
		assert_int_equal(raft_read(&s, section, &err), ERR_OK);
		json_auto_t *as = raft_as_etcd3(&s);
		AUTO_FREE char *hosts = json_compact(json_object_get(as, "hosts"));
		assert_string_equal(hosts, rows[i].hosts);
		assert_true(str_starts(json_path_str(as, "cacert"), "/d/"));
	}
}

#define SELF "127.0.0.1:1"
#define M(n)                                                                                       \
	"{'name': '127.0.0.1:" n "', 'peerURLs': ['https://127.0.0.1:" n "'], 'clientURLs': "      \
	"['x']}"
#define IDLE(n) "{'name': '127.0.0.1:" n "', 'peerURLs': ['https://127.0.0.1:" n "']}"
#define NEW(n)	"{'name': '', 'peerURLs': ['https://127.0.0.1:" n "']}"
#define ALL	"127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"

/* Each row: what the partners 2 and 3 say. A list is of one that runs, other text of one that
 * waits, NULL of one that is away. */
static void nobody_founds_a_second_cluster(void **state)
{
	(void)state;
	static const struct {
		const char *two, *three;
		bool self_runs, sure;
		enum forming what;
		const char *why;
	} rows[] = {
		{ NULL, NULL, false, false, FORM_WAIT,
			"the first start needs all nodes: waiting for 127.0.0.1:2, 127.0.0.1:3" },
		{ ALL, NULL, false, false, FORM_WAIT,
			"the first start needs all nodes: waiting for 127.0.0.1:3" },
		{ ALL, ALL, false, false, FORM_FOUND, "" },
		{ ALL, "127.0.0.1:1,127.0.0.1:3", false, false, FORM_WAIT,
			"the nodes have different member lists" },
		/* One of the others was quicker. */
		{ "[" IDLE("1") "," IDLE("2") "," IDLE("3") "]", ALL, false, true, FORM_FOLLOW,
			"" },
		{ NULL, "[" IDLE("1") "," M("2") "," M("3") "]", false, false, FORM_FOLLOW, "" },
		/* It ran once, and its data are gone: never again as the same member. */
		{ "[" M("1") "," M("2") "," M("3") "]", NULL, false, false, FORM_REPLACE, "" },
		{ "[" M("1") "," M("2") "," M("3") "]", NULL, true, false, FORM_WAIT,
			"another etcd responds at raft.self_addr" },
		{ "[" M("2") "," M("3") "]", NULL, false, false, FORM_ENTER, "" },
		{ "[" NEW("1") "," M("2") "," M("3") "]", NULL, false, false, FORM_JOIN, "" },
	};
	struct raft_settings s;
	struct err err = ERR_INIT;
	json_auto_t *section =
		doc("{'self_addr': '" SELF "', 'partner_addrs': '127.0.0.1:2,127.0.0.1:3'}");
	assert_int_equal(raft_read(&s, section, &err), ERR_OK);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct partner p[2] = { { .is = PARTNER_SILENT }, { .is = PARTNER_SILENT } };
		struct partner self = { .is = rows[i].self_runs ? PARTNER_RUNS : PARTNER_WAITS };
		struct forming_plan plan = { .what = FORM_WAIT };
		const char *said[] = { rows[i].two, rows[i].three };
		for (unsigned k = 0; k < 2; k++) {
			if (said[k] == NULL)
				continue;
			p[k].is = said[k][0] == '[' ? PARTNER_RUNS : PARTNER_WAITS;
			if (said[k][0] == '[')
				p[k].members = doc(said[k]);
			else
				assert_true(str_copy(p[k].names, sizeof(p[k].names), said[k]));
		}
		forming_decide(&s, p, &self, &plan);
		if (plan.what != rows[i].what || plan.sure != rows[i].sure ||
			!str_starts(plan.why, rows[i].why))
			fail_msg("row %u: %d %s", i, plan.what, plan.why);
		assert_int_equal(plan.absent, str_starts(plan.why, "the first start needs"));
		if (plan.what == FORM_FOUND || plan.what == FORM_FOLLOW || plan.what == FORM_JOIN)
			assert_string_equal(buf_str(&plan.members),
				"127.0.0.1:1=https://127.0.0.1:1,127.0.0.1:2=https://127.0.0.1:2,"
				"127.0.0.1:3=https://127.0.0.1:3");
		buf_done(&plan.members);
		json_decref(p[0].members);
		json_decref(p[1].members);
	}
}

static void who_stays_away_is_told_again(void **state)
{
	(void)state;
	static struct node n = { .set.partner_count = 2 };
	forming_patience(&n, 1000);
	n.partners[0].is = PARTNER_SILENT;
	n.partners[1].is = PARTNER_WAITS;
	n.said[0] = 'x';
	forming_patience(&n, 999 + RAFT_PATIENCE_MS);
	assert_true(n.patient_ms > 0 && n.said[0] == 'x' && n.partners[0].is == PARTNER_SILENT);
	forming_patience(&n, 1000 + RAFT_PATIENCE_MS);
	assert_true(n.patient_ms < 0 && n.said[0] == '\0');
	assert_true(n.partners[0].is == PARTNER_UNKNOWN && n.partners[1].is == PARTNER_WAITS);
	/* Once. */
	n.said[0] = 'x';
	forming_patience(&n, 10 * RAFT_PATIENCE_MS);
	assert_true(n.patient_ms < 0 && n.said[0] == 'x');
}

/* Numbers of etcd itself: one that comes late is one of the first only while nobody else has come
 * or gone. */
static void who_comes_late_is_one_of_the_first_or_not(void **state)
{
	(void)state;
	json_auto_t *first = doc("[" M("3") "," M("1") "," IDLE("2") "]");
	json_auto_t *changed = doc("[" M("3") "," M("1") "," IDLE("2") "," M("4") "]");
	assert_true(forming_is_first(first, "it", "7d368a6466adbf43"));
	assert_true(forming_is_first(first, "it", ""));
	assert_false(forming_is_first(first, "other", "7d368a6466adbf43"));
	assert_false(forming_is_first(changed, "it", "7d368a6466adbf43"));
}

/* db2 was given the file of db1, self_addr included: its process answers where db2 is expected, and
 * the real db1 at self_addr. Both would found the store as the member db1. */
static void a_copied_self_addr_is_noticed(void **state)
{
	(void)state;
	static const struct {
		const char *id;
		bool self;
		enum partner_is is;
	} rows[] = {
		{ ",'id':'other'", false, PARTNER_WAITS },
		{ ",'id':'own'", false, PARTNER_CONFUSED },
		{ ",'id':'own'", true, PARTNER_WAITS },
		{ ",'id':'other'", true, PARTNER_CONFUSED },
		{ "", false, PARTNER_WAITS },
		{ "", true, PARTNER_WAITS },
	};
	struct raft_settings s;
	struct err err = ERR_INIT;
	json_auto_t *section =
		doc("{'self_addr': '" SELF "', 'partner_addrs': '127.0.0.1:2,127.0.0.1:3'}");
	assert_int_equal(raft_read(&s, section, &err), ERR_OK);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		char text[200];
		struct partner p[3] = { { .is = PARTNER_WAITS, .names = ALL },
			{ .is = PARTNER_WAITS, .names = ALL }, { .is = PARTNER_WAITS } };
		struct forming_plan plan = { .what = FORM_WAIT };
		struct ask a = { .status = 200 };
		snprintf(text, sizeof(text), "{'waits':'" ALL "'%s}", rows[i].id);
		a.answer = doc(text);
		struct partner *asked = &p[rows[i].self ? 2 : 0];
		asked->is = partner_judge(asked, &a, "own", rows[i].self);
		json_decref(a.answer);
		assert_int_equal(asked->is, rows[i].is);
		forming_decide(&s, p, &p[2], &plan);
		assert_int_equal(
			plan.what, rows[i].is == PARTNER_CONFUSED ? FORM_WAIT : FORM_FOUND);
		assert_int_equal(plan.why[0] != '\0', plan.what == FORM_WAIT);
		buf_done(&plan.members);
	}
}

/* Each row: what node 1 names, what the others have said they name; who may be taken out. */
static void no_node_takes_out_healthy_votes_alone(void **state)
{
	(void)state;
	static const struct {
		const char *own, *names, *place;
		bool forsaken;
	} rows[] = {
		/* Its partner_addrs got lost. */
		{ "",
			"{'127.0.0.1:1': '" SELF "', '127.0.0.1:2': '" ALL "', '127.0.0.1:3': '" ALL
			"'}",
			"127.0.0.1:2", false },
		/* 1 and 2 have agreed that 3 goes; what 3 says of itself does not count. */
		{ "127.0.0.1:2",
			"{'127.0.0.1:1': '127.0.0.1:1,127.0.0.1:2', '127.0.0.1:2': "
			"'127.0.0.1:1,127.0.0.1:2', '127.0.0.1:3': '" ALL "'}",
			"127.0.0.1:3", true },
		{ "127.0.0.1:2",
			"{'127.0.0.1:1': '127.0.0.1:1,127.0.0.1:2', '127.0.0.1:2': '" ALL
			"', '127.0.0.1:3': '" ALL "'}",
			"127.0.0.1:3", false },
		{ "127.0.0.1:2", "{'127.0.0.1:1': '127.0.0.1:1,127.0.0.1:2'}", "127.0.0.1:3",
			false },
		{ "127.0.0.1:2,127.0.0.1:3", "{}", "127.0.0.1:3", false },
	};
	json_auto_t *members = doc("[" M("1") "," M("2") "," M("3") "]");
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct raft_settings s;
		struct err err = ERR_INIT;
		json_auto_t *section =
			json_pack("{s:s,s:s}", "self_addr", SELF, "partner_addrs", rows[i].own);
		json_auto_t *names = doc(rows[i].names);
		assert_int_equal(raft_read(&s, section, &err), ERR_OK);
		if (care_is_forsaken(&s, members, names, rows[i].place) != rows[i].forsaken)
			fail_msg("row %u", i);
	}
	/* Of two, the one that stays decides. */
	struct raft_settings s;
	struct err err = ERR_INIT;
	json_auto_t *section = doc("{'self_addr': '" SELF "'}");
	json_auto_t *two = doc("[" M("1") "," M("2") "]");
	json_auto_t *names = doc("{'127.0.0.1:1': '" SELF "', '127.0.0.1:2': '" ALL "'}");
	assert_int_equal(raft_read(&s, section, &err), ERR_OK);
	assert_true(care_is_forsaken(&s, two, names, "127.0.0.1:2"));
}

static void two_stores_are_noticed(void **state)
{
	(void)state;
	static const struct {
		const char *own, *theirs;
		bool apart;
	} rows[] = {
		{ "[" M("1") "]", "[" M("2") "]", true },
		{ "[" M("1") "]", "[" M("1") "," M("2") "]", false }, /* it was taken out */
		{ "[" M("1") "," M("2") "]", "[" M("2") "]", false },
		{ "[" M("1") "]", NULL, false },
	};
	struct raft_settings s;
	struct err err = ERR_INIT;
	json_auto_t *section = doc("{'self_addr': '" SELF "', 'partner_addrs': '127.0.0.1:2'}");
	assert_int_equal(raft_read(&s, section, &err), ERR_OK);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *own = doc(rows[i].own);
		json_auto_t *theirs = rows[i].theirs != NULL ? doc(rows[i].theirs) : NULL;
		struct partner p = { .is = theirs != NULL ? PARTNER_RUNS : PARTNER_WAITS,
			.members = theirs };
		assert_int_equal(partners_apart(&s, &p, own) != NULL, rows[i].apart);
	}
}

static void the_lead_is_not_given_away_in_every_round(void **state)
{
	(void)state;
	int64_t next_ms = 0;
	assert_true(care_aside_due(&next_ms, 1000));
	assert_false(care_aside_due(&next_ms, 6000));
	assert_false(care_aside_due(&next_ms, 60999));
	assert_true(care_aside_due(&next_ms, 61000));
}

/* ---- certificates ---- */

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	(void)st;
	(void)type;
	(void)ftw;
	return remove(path);
}

static size_t read_file(const struct raft_settings *s, const char *name, char out[4096])
{
	char path[LIMIT_PATH];
	assert_true(raft_file(s, name, path, sizeof(path)));
	FILE *f = fopen(path, "re");
	assert_non_null(f);
	size_t n = fread(out, 1, 4095, f);
	out[n] = '\0';
	assert_int_equal(fclose(f), 0);
	return n;
}

/* The disk was full when a new password came, and the old one was taken back. */
static void files_of_two_passwords_do_not_stay(void **state)
{
	(void)state;
	char dir[] = "/tmp/test_raft.XXXXXX", path[LIMIT_PATH], before[4096], after[4096];
	struct raft_settings s;
	struct err err = ERR_INIT;
	bool changed;
	assert_non_null(mkdtemp(dir));
	json_auto_t *section = json_pack(
		"{s:s,s:s,s:s}", "self_addr", SELF, "data_dir", dir, "password", "the-first-one");
	assert_int_equal(raft_read(&s, section, &err), ERR_OK);
	struct raft_settings next = s;
	assert_true(str_copy(next.password, sizeof(next.password), "the-second-one"));
	assert_int_equal(identity_write(&s, "it", &changed, &err), ERR_OK);
	assert_true(changed && read_file(&s, "ca.crt", before) > 0);
	assert_int_equal(identity_write(&s, "it", &changed, &err), ERR_OK);
	assert_false(changed);
	/* A directory in its place: it cannot be written. */
	assert_true(raft_file(&s, "node.key", path, sizeof(path)));
	assert_int_equal(unlink(path), 0);
	assert_int_equal(mkdir(path, 0700), 0);
	assert_int_not_equal(identity_write(&next, "it", &changed, &err), ERR_OK);
	read_file(&s, "ca.crt", after);
	assert_string_not_equal(before, after);
	assert_int_equal(rmdir(path), 0);
	FILE *f = fopen(path, "we");
	assert_non_null(f);
	assert_int_equal(fclose(f), 0);
	assert_int_equal(identity_write(&s, "it", &changed, &err), ERR_OK);
	read_file(&s, "ca.crt", after);
	assert_string_equal(before, after);
	assert_int_equal(nftw(dir, remove_one, 8, FTW_DEPTH | FTW_PHYS), 0);
}

/* The store ends while a typo waits in the file: the next one has what the worker goes on with. */
static void a_wrong_file_costs_no_vote(void **state)
{
	(void)state;
	static struct node node;
	char dir[] = "/tmp/test_raft.XXXXXX", file[64], kept[64];
	struct err err = ERR_INIT;
	assert_non_null(mkdtemp(dir));
	snprintf(file, sizeof(file), "%s/a.yml", dir);
	snprintf(kept, sizeof(kept), "%s/configuration.json", dir);
	FILE *f = fopen(file, "we");
	assert_non_null(f);
	assert_true(fputs("scope: it\netcd3: {host: a}\n", f) >= 0);
	assert_int_equal(fclose(f), 0);
	node.config = file;
	node.run_dir = dir;
	log_set_level(LOG_CRITICAL);
	assert_int_equal(node_read(&node, &err), ERR_INVAL);
	f = fopen(kept, "we");
	assert_non_null(f);
	assert_true(fputs("{\"scope\": \"it\", \"raft\": {\"self_addr\": \"" SELF "\"}}", f) >= 0);
	assert_int_equal(fclose(f), 0);
	assert_int_equal(node_read(&node, &err), ERR_OK);
	assert_string_equal(node.set.self.text, SELF);
	assert_int_equal(nftw(dir, remove_one, 8, FTW_DEPTH | FTW_PHYS), 0);
}

/* ---- what hangs ---- */

static int status_of(void (*child)(void))
{
	int status = 0;
	pid_t pid = fork();
	if (pid == 0) {
		child();
		_exit(7);
	}
	assert_int_equal(waitpid(pid, &status, 0), pid);
	return status;
}

static void hang(void)
{
	alive_say(1);
	pause(); /* the first alarm may be of a process that was frozen */
	pause();
}

static void go_on(void)
{
	alive_hold_signals();
	kill(getpid(), SIGHUP);
	kill(getpid(), SIGUSR1);
	kill(getpid(), SIGUSR2);
	alive_say(1);
	pause();
	alive_say(0);
}

static void a_process_that_hangs_ends(void **state)
{
	(void)state;
	int status = status_of(hang);
	assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGALRM);
	/* One that was only late, and was told to reload before it listened. */
	status = status_of(go_on);
	assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 7);
}

/* "No data" makes a node take out its own vote: only a directory that is not there means that. */
static void data_that_cannot_be_read_are_not_lost(void **state)
{
	(void)state;
	char dir[] = "/tmp/test_raft.XXXXXX", path[LIMIT_PATH];
	struct raft_settings s = { .self.port = 1 };
	struct err err = ERR_INIT;
	bool there = true;
	assert_non_null(mkdtemp(dir));
	assert_true(str_copy(s.dir, sizeof(s.dir), dir));
	assert_int_equal(etcd_has_data(&s, &there, &err), ERR_OK);
	assert_false(there);
	assert_true(raft_file(&s, "data", path, sizeof(path)));
	assert_int_equal(symlink("data", path), 0); /* a loop; root may read everything else */
	assert_int_equal(etcd_has_data(&s, &there, &err), ERR_SYS);
	assert_int_equal(unlink(path), 0);
	static const char *const dirs[] = { "data", "data/member", "data/member/wal",
		"data/member/wal/0.wal" };
	for (unsigned i = 0; i < ARRAY_LEN(dirs); i++) {
		assert_true(raft_file(&s, dirs[i], path, sizeof(path)));
		assert_int_equal(mkdir(path, 0700), 0);
	}
	assert_int_equal(etcd_has_data(&s, &there, &err), ERR_OK);
	assert_true(there);
	assert_int_equal(nftw(dir, remove_one, 8, FTW_DEPTH | FTW_PHYS), 0);
}

static void etcd_that_hangs_is_killed(void **state)
{
	(void)state;
	struct etcd e = { .out_fd = -1 };
	assert_false(etcd_end_hung(&e, true, 1000));
	/* The machine was asleep in between. */
	assert_false(etcd_end_hung(&e, false, 1000000));
	assert_false(etcd_end_hung(&e, false, 1179000));
	assert_false(etcd_end_hung(&e, true, 1180000));
	assert_false(etcd_end_hung(&e, false, 1181000));
	assert_true(etcd_end_hung(&e, false, 1361000));
	assert_true(str_starts(e.reason, "it has not responded"));
}

/* Whoever ends at each start is started ever more seldom; one that has served is wanted at once,
 * lest the store loses its majority for longer than a lease. */
static void etcd_that_served_starts_at_once(void **state)
{
	(void)state;
	struct etcd e = { .out_fd = -1, .started_ms = clock_boot_ms() };
	for (unsigned i = 0; i < 6; i++)
		etcd_ended(&e, SIGKILL, false);
	assert_true(e.next_start_ms > clock_boot_ms() + 5000);
	etcd_serves(&e);
	etcd_ended(&e, SIGKILL, false);
	assert_true(e.next_start_ms <= clock_boot_ms() + 250);
}

static void etcd_says_why_it_ends(void **state)
{
	(void)state;
	struct loop loop;
	struct etcd e;
	loop_init(&loop);
	etcd_init(&e, &loop);
	etcd_hear(&e, "{\"level\":\"warn\",\"msg\":\"slow fdatasync\"}");
	assert_string_equal(e.reason, "");
	etcd_hear(&e, "{\"level\":\"fatal\",\"msg\":\"discovery failed\",\"error\":\"no space\"}");
	assert_string_equal(e.reason, "discovery failed: no space");
	etcd_hear(&e,
		"{\"level\":\"fatal\",\"msg\":\"discovery failed\",\"error\":\"membership: too "
		"many learner members in cluster\"}");
	assert_non_null(strstr(e.reason, "start 3.5.26 or a later 3.5 on all nodes first"));
	assert_false(e.removed);
	etcd_hear(&e,
		"{\"level\":\"warn\",\"msg\":\"server error\",\"error\":\"the member has been "
		"permanently removed from the cluster\"}");
	assert_true(e.removed);
	assert_false(e.damaged);
	etcd_hear(&e, "panic: tocommit(90) is out of range [lastIndex(12)]. Was the raft log "
		      "corrupted, truncated, or lost?");
	assert_true(e.damaged);
	loop_done(&loop);
}

static void write_text(const char *path, const char *text)
{
	FILE *f = fopen(path, "w");
	assert_non_null(f);
	assert_true(fputs(text, f) >= 0);
	assert_int_equal(fclose(f), 0);
}

/* Its mount point is empty, as on the day of the first start. */
static void a_disk_that_comes_late_is_waited_for(void **state)
{
	(void)state;
	static const struct {
		const char *fstab, *mounts;
		bool there;
	} rows[] = {
		{ "", "/dev/a / ext4 rw 0 0\n", true },
		{ "UUID=1 /data ext4 nofail 0 2\n", "/dev/a / ext4 rw 0 0\n", false },
		{ "UUID=1 /data/ ext4 nofail 0 2\n", "/dev/a / ext4 rw 0 0\n", false },
		{ "UUID=1 /data ext4 nofail 0 2\n", "/dev/b /data ext4 rw 0 0\n", true },
		{ "UUID=1 /data/ ext4 nofail 0 2\n", "/dev/b /data ext4 rw 0 0\n", true },
		{ "UUID=1 /data ext4 noauto 0 2\n", "/dev/a / ext4 rw 0 0\n", true },
		{ "UUID=1 /dat ext4 defaults 0 2\nUUID=2 none swap sw 0 0\n", "", true },
		{ "UUID=1 / ext4 defaults 0 1\nnas:/x /data/my\\040store nfs _netdev 0 0\n",
			"/dev/a / ext4 rw 0 0\n", false },
	};
	char dir[] = "/tmp/pgregent-mounts.XXXXXX", fstab[64], mounts[64];
	struct raft_settings s = { .dir = "/data/my store/10.0.0.1_2222.etcd" };
	assert_non_null(mkdtemp(dir));
	assert_true(str_format(fstab, sizeof(fstab), "%s/fstab", dir) &&
		    str_format(mounts, sizeof(mounts), "%s/mounts", dir));
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		write_text(fstab, rows[i].fstab);
		write_text(mounts, rows[i].mounts);
		if ((files_mounted(&s, fstab, mounts, &err) == ERR_OK) != rows[i].there)
			fail_msg("row %u: %s", i, err.text);
	}
	struct err err = ERR_INIT;
	assert_int_equal(unlink(fstab), 0);
	assert_int_equal(files_mounted(&s, fstab, mounts, &err), ERR_OK);
	assert_int_equal(unlink(mounts), 0);
	assert_int_equal(rmdir(dir), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(sections_are_read_or_refused),
		cmocka_unit_test(partners_count_in_either_form),
		cmocka_unit_test(clients_ask_the_own_etcd_first),
		cmocka_unit_test(nobody_founds_a_second_cluster),
		cmocka_unit_test(who_comes_late_is_one_of_the_first_or_not),
		cmocka_unit_test(a_copied_self_addr_is_noticed),
		cmocka_unit_test(no_node_takes_out_healthy_votes_alone),
		cmocka_unit_test(two_stores_are_noticed),
		cmocka_unit_test(the_lead_is_not_given_away_in_every_round),
		cmocka_unit_test(files_of_two_passwords_do_not_stay),
		cmocka_unit_test(a_wrong_file_costs_no_vote),
		cmocka_unit_test(who_stays_away_is_told_again),
		cmocka_unit_test(a_process_that_hangs_ends),
		cmocka_unit_test(data_that_cannot_be_read_are_not_lost),
		cmocka_unit_test(etcd_that_hangs_is_killed),
		cmocka_unit_test(etcd_that_served_starts_at_once),
		cmocka_unit_test(etcd_says_why_it_ends),
		cmocka_unit_test(a_disk_that_comes_late_is_waited_for),
	};
	if (gnutls_global_init() != 0) /* as in main() of pgregent-store */
		return 1;
	return cmocka_run_group_tests(tests, NULL, NULL);
}
