/* Shared context of the sequences on the local server. Worker process. See pgctx.h. */
#include "worker/postgres/pgctx.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/params.h"
#include "common/core/clock.h"
#include "common/core/hash.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/dns.h"
#include "common/ext/json.h"
#include "common/model/session_options.h"
#include "worker/postgres/client/conninfo.h"
#include "worker/postgres/config/passfile.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/operations/source_timeouts.h"
#include "worker/postgres/process_state.h"

void pgctx_init(struct pgctx *p, struct host *h, struct loop *loop)
{
	memset(p, 0, sizeof(*p));
	p->h = h;
	p->loop = loop;
	p->state = PG_STATE_STOPPED;
	pgc_init(&p->sql, loop, "worker");
	pgc_init(&p->remote, loop, "leader");
	pgc_init(&p->wake.conn, loop, "worker");
}

static void changed(struct pgctx *p)
{
	if (p->on_change != NULL)
		p->on_change(p, p->on_change_arg);
}

void pgctx_set_role(struct pgctx *p, enum pg_role role)
{
	if (p->role == role)
		return;
	log_info("role %s -> %s", pg_role_word(p->role), pg_role_word(role));
	p->role = role;
	changed(p);
}

void pgctx_set_state(struct pgctx *p, enum pg_state state)
{
	if (p->state == state && p->state_since_ms != 0)
		return;
	log_info("state %s -> %s", pg_state_word(p->state), pg_state_word(state));
	p->state = state;
	p->state_since_ms = clock_boot_ms();
	changed(p);
}

void pgctx_set_major(struct pgctx *p, int32_t major)
{
	/* A data directory that cannot be read has version 0, and must not close open sessions. */
	bool is_new = major != 0 && major != p->major;
	p->major = major;
	if (is_new && p->on_address != NULL)
		p->on_address(p, p->on_address_arg);
}

void pgctx_set_target(struct pgctx *p, const struct pg_target *target)
{
	p->target = *target;
	p->follow_known = true;
	const char *name = target->kind == TARGET_NONE ? "" : target->name;
	str_copy_or_empty(p->following, sizeof(p->following), name);
}

void pgctx_set_follow_known(struct pgctx *p, bool known)
{
	p->follow_known = known;
}

void pgctx_follow_nobody(struct pgctx *p)
{
	p->follow_known = false;
	p->following[0] = '\0';
}

void pgctx_know_ssn(struct pgctx *p)
{
	p->ssn_known = true;
}

bool pgctx_set_ssn(struct pgctx *p, bool managed, const char *ssn)
{
	if (strlen(ssn) >= sizeof(p->ssn))
		return false;
	if (p->ssn[0] == '\0' || ssn[0] == '\0')
		p->ssn_empty_ms = clock_boot_ms();
	memcpy(p->ssn, ssn, strlen(ssn) + 1);
	p->ssn_managed = managed;
	return true;
}

void pgctx_observe_ssn(struct pgctx *p, const char *in_effect)
{
	if (in_effect[0] == '\0')
		p->ssn_empty_ms = clock_boot_ms();
}

/* A checkpointer begins with the settings of its postmaster. */
bool pgctx_commits_would_wait(const struct pgctx *p)
{
	return p->ssn[0] != '\0' && (p->checkpointer_read_ms > p->ssn_empty_ms ||
					    p->h->pg.started_at_ms >= p->ssn_empty_ms);
}

void pgctx_set_pending(struct pgctx *p, json_t *pending)
{
	json_decref(p->pending_restart);
	p->pending_restart = pending;
}

void pgctx_set_bootstrapping(struct pgctx *p, bool on)
{
	p->bootstrapping = on;
}

void pgctx_set_accept_due(struct pgctx *p, bool due)
{
	p->accept_due = due;
}

void pgctx_set_callback(struct pgctx *p, enum pg_callback callback)
{
	p->callback_pending = callback;
}

void pgctx_set_own_wal(struct pgctx *p, bool own_wal, bool crash_recovered)
{
	p->own_wal = own_wal;
	p->crash_recovered = crash_recovered;
}

void pgctx_set_promote_committed(struct pgctx *p, bool committed)
{
	p->promote_committed = committed;
}

void pgctx_set_long_job(
	struct pgctx *p, enum long_job_kind kind, uint64_t id, const struct pg_target *source)
{
	p->long_job = (struct long_job){ .kind = kind, .id = id };
	if (source != NULL)
		p->long_job.source = *source;
}

void pgctx_suspend_restore(struct pgctx *p, bool suspended)
{
	p->settings_serial += p->restore_suspended != suspended;
	p->restore_suspended = suspended;
}

void pgctx_set_error(struct pgctx *p, const char *text)
{
	snprintf(p->last_error, sizeof(p->last_error), "%s", text);
}

void pgctx_set_cluster_major(struct pgctx *p, int32_t major)
{
	p->cluster_major = major;
}

void pgctx_set_programs(struct pgctx *p, json_t *programs)
{
	json_decref(p->programs);
	p->programs = json_incref(programs);
}

const char *pgctx_programs_peek(const struct pgctx *p, int32_t major)
{
	char key[16];
	snprintf(key, sizeof(key), "%d", (int)major);
	return json_string_value(json_object_get(p->programs, key));
}

bool pgctx_program(const struct pgctx *p, const char *program, char *out, size_t len)
{
	const char *name = json_path_str(json_object_get(p->pg, "bin_name"), program);
	if (name == NULL || name[0] == '\0')
		name = program;
	bool new_data = p->major == 0 || p->state == PG_STATE_CREATING_REPLICA;
	const char *found = pgctx_programs_peek(
		p, new_data && p->cluster_major != 0 ? p->cluster_major : p->major);
	const char *dir = found != NULL ? found : p->bin_dir;
	return dir[0] != '\0' ? str_format(out, len, "%s/%s", dir, name) : str_copy(out, len, name);
}

static const json_t *auth_section(const struct pgctx *p, const char *section)
{
	const json_t *all = json_object_get(p->pg, "authentication");
	const json_t *a = json_object_get(all, section);
	/* No rewind user, or none that could have the rights: the superuser's. */
	if (strcmp(section, "rewind") == 0 && (a == NULL || (p->major != 0 && p->major < 11)))
		a = json_object_get(all, "superuser");
	return a;
}

const char *pgctx_auth(const struct pgctx *p, const char *section, const char *key)
{
	const char *v = json_string_value(json_object_get(auth_section(p, section), key));
	return v != NULL && v[0] != '\0' ? v : NULL;
}

bool pgctx_auth_words(const struct pgctx *p, const char *section, struct conninfo *out)
{
	return conninfo_set_auth(out, auth_section(p, section)) &&
	       (conninfo_get(out, "krbsrvname") != NULL ||
		       conninfo_set(out, "krbsrvname", json_path_text(p->pg, "krbsrvname")));
}

/* For connections of our own. Words that our libpq is too old for would keep it from trying. */
static bool set_auth(const struct pgctx *p, struct pgc_params *c, const char *section)
{
	static struct conninfo words; /* large */
	const char *key;
	words.count = 0;
	bool ok = pgctx_auth_words(p, section, &words);
	for (unsigned i = 0; ok && (key = conninfo_word_peek(i)) != NULL; i++) {
		const char *value = conninfo_get(&words, key);
		if (value != NULL && pgc_knows(key))
			ok = pgc_params_set(c, key, value);
	}
	return ok;
}

static bool set_common(const struct pgctx *p, struct pgc_params *c, const char *purpose,
	const char *statement_timeout, const char *options)
{
	char text[CONNINFO_VALUE_MAX + 200];
	const char *own = pgc_params_get(c, "options");
	return str_format(text, sizeof(text), "%s%s-c statement_timeout=%s %s",
		       own != NULL ? own : "", own != NULL ? " " : "", statement_timeout,
		       options) &&
	       pgc_params_set(c, "options", text) && pgc_params_set(c, "dbname", p->database) &&
	       str_format(text, sizeof(text), "Patroni %s", purpose) &&
	       pgc_params_set(c, "application_name", text) &&
	       pgc_params_set(c, "fallback_application_name", "Patroni") &&
	       pgc_params_set(c, "connect_timeout", "3");
}

static bool set_local(
	const struct pgctx *p, struct pgc *conn, struct pgc_params *c, const char *host)
{
	conn->names = p->names;
	return pgc_params_set(c, "port", p->local_port) && pgc_params_set(c, "host", host);
}

/* Another server may have our port. */
static bool is_foreign(const void *host, int backend_pid)
{
	return process_is_foreign(((const struct host *)host)->pg.pid, backend_pid);
}

static bool configure_local(const struct pgctx *p, struct pgc *conn, const struct pgc_params *c)
{
	bool ok = pgc_configure(conn, c);
	conn->is_foreign = is_foreign;
	conn->is_foreign_arg = p->h;
	return ok;
}

static bool params_local(const struct pgctx *p, struct pgc *conn, const char *database,
	const char *statement_timeout, const char *more, const char *encoding)
{
	struct pgc_params c = { .count = 0 };
	AUTO(buf) options = BUF_INIT(CONNINFO_VALUE_MAX * 2);
	bool ok = set_auth(p, &c, "superuser") && set_local(p, conn, &c, p->local_host) &&
		  set_common(p, &c, conn->purpose, statement_timeout, SESSION_OPTIONS);
	if (ok) {
		/* With enable_sort = off or the like, each catalog query would take seconds to
		 * compile. */
		buf_addf(&options, "%s%s%s", pgc_params_get(&c, "options"),
			p->major >= 11 ? " -c jit=off" : "", more);
		/* The agent's queries would lead the list of the most frequent ones. */
		buf_adds(&options, " -c pg_stat_statements.track=none");
		/* A login trigger could fail, or wait for a synchronous standby. */
		buf_adds(&options, p->major >= 17 ? " -c event_triggers=off" : "");
		ok = !options.failed && pgc_params_set(&c, "options", buf_str(&options)) &&
		     (encoding == NULL || pgc_params_set(&c, "client_encoding", encoding)) &&
		     pgc_params_set(&c, "dbname", database) && configure_local(p, conn, &c);
	}
	if (!ok)
		log_error("could not build the connection parameters: out of memory");
	pgc_params_done(&c);
	return ok;
}

void pgctx_params_local(const struct pgctx *p, struct pgc *conn, const char *statement_timeout)
{
	/* SQL_ASCII turns the conversion off. One name in another encoding would fail a query. */
	params_local(p, conn, p->database, statement_timeout, "", "SQL_ASCII");
}

/* In force before the first statement is read, and after a new connection again. The names with a
 * dot are of extensions: where one is not loaded, its setting does nothing. */
void pgctx_params_database(
	const struct pgctx *p, struct pgc *conn, const char *database, const char *options)
{
	AUTO(buf) quiet = BUF_INIT(2048);
	buf_adds(&quiet, " -c log_statement=none -c log_min_duration_statement=-1"
			 " -c log_min_error_statement=panic -c log_error_verbosity=terse"
			 " -c pg_stat_statements.track_utility=off -c pgaudit.log=none");
	buf_adds(&quiet, p->major >= 12 ? " -c log_transaction_sample_rate=0" : "");
	buf_adds(&quiet, p->major >= 13 ? " -c log_min_duration_sample=-1" : "");
	buf_adds(&quiet, user_database_options(p->major));
	buf_adds(&quiet, options);
	params_local(p, conn, database, "0", buf_str(&quiet), NULL);
}

bool pgctx_params_local_in(const struct pgctx *p, struct pgc *conn, const char *database)
{
	return params_local(p, conn, database, "0", user_database_options(p->major), "SQL_ASCII");
}

void pgctx_params_secret(const struct pgctx *p, struct pgc *conn)
{
	pgctx_params_database(p, conn, p->database, "");
}

void pgctx_params_local_repl(const struct pgctx *p, struct pgc *conn)
{
	struct pgc_params c = { .count = 0 };
	bool ok = set_auth(p, &c, "replication") && set_local(p, conn, &c, p->local_repl_host) &&
		  set_common(p, &c, conn->purpose, "0", "") &&
		  pgc_params_set(&c, "options", NULL) &&
		  pgc_params_set(&c, "replication", "true") && configure_local(p, conn, &c);
	if (!ok)
		log_error("could not build the connection parameters: out of memory");
	pgc_params_done(&c);
}

/* The name serves certificates and passwords; libpq wants it once for each address. */
static bool set_host(struct pgc_params *c, const char *host, const char *hostaddr)
{
	AUTO(buf) names = BUF_INIT(DNS_ADDRS_MAX * (LIMIT_URL + 1));
	buf_adds(&names, host);
	for (const char *p = hostaddr; (p = strchr(p, ',')) != NULL; p++)
		buf_addf(&names, ",%s", host);
	return !names.failed && pgc_params_set(c, "host", buf_str(&names));
}

bool pgctx_params_remote(const struct pgctx *p, struct pgc *conn, const char *section,
	const char *hostaddr, const char *host, const char *port)
{
	struct pgc_params c = { .count = 0 };
	conn->names = p->names;
	bool ok = set_auth(p, &c, section) && set_host(&c, host, hostaddr) &&
		  pgc_params_set(&c, "hostaddr", hostaddr) && pgc_params_set(&c, "port", port) &&
		  set_common(p, &c, conn->purpose, "2000", REMOTE_SESSION_OPTIONS) &&
		  source_timeouts_set(p, &c) && pgc_configure(conn, &c);
	pgc_params_done(&c);
	return ok;
}

const json_t *pgctx_replica_methods(const struct pgctx *p)
{
	const json_t *methods = json_object_get(p->pg, "create_replica_methods");
	if (json_array_size(methods) == 0)
		methods = json_object_get(p->pg, "create_replica_method");
	return json_array_size(methods) > 0 ? methods : NULL;
}

bool pgctx_parse_url(const char *url, char *host, size_t host_len, char *port, size_t port_len)
{
	const char *p = strstr(url, "://");
	if (p == NULL)
		return false;
	p += 3;
	size_t n = strcspn(p, "/?");
	const char *at = memchr(p, '@', n);
	if (at != NULL) {
		n -= (size_t)(at + 1 - p);
		p = at + 1;
	}
	const char *colon = NULL;
	for (size_t i = 0; i < n; i++)
		colon = p[i] == ':' ? p + i : p[i] == ']' ? NULL : colon;
	size_t h = colon != NULL ? (size_t)(colon - p) : n;
	if (h > 1 && p[0] == '[' && p[h - 1] == ']') {
		if (!str_copy_n(host, host_len, p + 1, h - 2))
			return false;
	} else if (!str_copy_n(host, host_len, p, h)) {
		return false;
	}
	if (colon == NULL)
		return str_copy(port, port_len, "5432");
	return str_copy_n(port, port_len, colon + 1, n - h - 1);
}

#define RECOVERY_ROWS_MAX  32
#define RECOVERY_TRIES_MAX 3
#define RECOVERY_SETTLE_MS 1000	 /* a reload takes effect within this time */
#define RECOVERY_ALIKE_MS  60000 /* then it is compared again, whatever has changed */

/* Before 12 recovery.conf is no setting: what the receiver uses is all that can be seen. */
static bool receiver_differs(const struct recovery *wanted, const struct pg_sql *f)
{
	static struct conninfo have; /* large */
	struct conninfo want = wanted->conninfo;
	if (!wanted->has_conninfo || f->receiver_conninfo[0] == '\0' ||
		!conninfo_parse(f->receiver_conninfo, &have))
		return false;
	conninfo_del(&want, "dbname");
	const char *slot = json_string_value(params_get(wanted->settings, "primary_slot_name"));
	return !conninfo_covers(&have, &want, 11) ||
	       (slot != NULL && strcmp(f->receiver_slot, slot) != 0);
}

static uint64_t sign_of(const struct pgctx *p, const struct recovery *wanted, const char *rows)
{
	AUTO(buf) text = BUF_INIT(LIMIT_CONNINFO * 4);
	conninfo_format(&wanted->conninfo, p->major, &text);
	char *set = json_dumps(wanted->settings, JSON_SORT_KEYS);
	uint64_t sign = hash_add_str(hash_add_str(HASH_START, rows), set);
	free(set);
	return hash_add_str(sign, buf_str(&text));
}

/* What the comparison rests on, without the work of it: at rest it is always the same. */
static uint64_t sign_of_facts(
	const struct pgctx *p, const struct pg_sql *f, const struct pg_target *target)
{
	uint64_t sign = hash_add(HASH_START, p->settings_serial);
	sign = hash_add(sign, (uint64_t)p->major << 32 | (uint64_t)p->role << 16 |
				      (uint64_t)p->hot_standby_feedback << 8 | target->kind);
	const char *const texts[] = { target->name, target->host, target->port, p->ssn,
		f->receiver_conninfo, f->receiver_slot, f->recovery_json };
	for (unsigned i = 0; i < ARRAY_LEN(texts); i++)
		sign = hash_add(hash_add_str(sign, texts[i]), i);
	return sign;
}

static void compare_settings(const struct pgctx *p, const struct pg_sql *f,
	const struct recovery *wanted, const json_t *list, struct recovery_verdict *v)
{
	struct recovery_row rows[RECOVERY_ROWS_MAX];
	char conf[LIMIT_PATH], automatic[LIMIT_PATH];
	unsigned n = 0;
	memset(v, 0, sizeof(*v));
	if (!str_format(conf, sizeof(conf), "%s/%s.conf", p->config_dir, p->conf_name) ||
		!str_format(automatic, sizeof(automatic), "%s/postgresql.auto.conf", p->data_dir))
		return;
	for (size_t i = 0; i < json_array_size(list) && n < ARRAY_LEN(rows); i++) {
		const json_t *row = json_array_get(list, i);
		rows[n] = (struct recovery_row){ json_string_value(json_array_get(row, 0)),
			json_string_value(json_array_get(row, 1)),
			json_string_value(json_array_get(row, 2)),
			json_string_value(json_array_get(row, 3)),
			json_is_true(json_array_get(row, 4)) };
		if (rows[n].name != NULL && rows[n].context != NULL)
			n++;
	}
	/* A promotion removes the signal file while the server is still in recovery: its absence is
	 * no reason to restart. That this server was adopted is known by follow_known. */
	struct recovery_state s = { .major = p->major,
		.signal_there = true,
		.conf_file = conf,
		.auto_file = automatic,
		.receiver_conninfo = f->receiver_conninfo,
		.receiver_slot = f->receiver_slot };
	recovery_compare(wanted, &s, rows, n, v);
}

/* Is a further reload worth it? */
static bool reload_helps(struct pgctx *p, const struct pg_sql *f, const char *reason)
{
	if (p->reload_tries == 0 || p->reloaded_sign != p->differs_sign)
		return true;
	if (f->asked_at_ms < p->reloaded_ms + RECOVERY_SETTLE_MS)
		return false;
	if (p->reload_tries == RECOVERY_TRIES_MAX) {
		log_warning(
			"recovery setting %s still has the wrong value after reloading PostgreSQL",
			reason);
		p->reload_tries++; /* said once */
	}
	return p->reload_tries < RECOVERY_TRIES_MAX;
}

void pgctx_recovery_restarted(struct pgctx *p)
{
	if (p->restarted_sign != p->differs_sign)
		log_info("restarting PostgreSQL once to apply changed recovery settings");
	p->restarted_sign = p->differs_sign;
}

void pgctx_recovery_reloaded(struct pgctx *p)
{
	p->reload_tries = p->reloaded_sign == p->differs_sign ? p->reload_tries + 1 : 1;
	p->reloaded_sign = p->differs_sign;
	p->reloaded_ms = clock_boot_ms();
}

void pgctx_check_recovery(struct pgctx *p, const struct pg_sql *f, const struct pg_target *target,
	bool *out_differ, bool *out_restart)
{
	static struct recovery wanted; /* large */
	struct err err = ERR_INIT;
	struct recovery_verdict v = { .differs = false };
	*out_differ = false;
	passfile_keep(p, f);
	/* Before 13 nobody who waits for WAL hears of another upstream. */
	*out_restart = !f->valid && p->state == PG_STATE_STARTING && p->follow_known &&
		       p->major != 0 && p->major < 13;
	if (!f->valid || !f->in_recovery || !p->follow_known || p->bootstrapping)
		return;
	uint64_t facts = sign_of_facts(p, f, target);
	if (facts == p->alike_sign && clock_boot_ms() - p->alike_ms < RECOVERY_ALIKE_MS) {
		p->reload_tries = 0;
		return;
	}
	p->alike_sign = 0;
	if (render_recovery(p, target, &wanted, &err) != ERR_OK)
		return;
	if (p->major < 12) {
		bool differs = receiver_differs(&wanted, f);
		p->differs_sign =
			hash_add_str(sign_of(p, &wanted, f->receiver_conninfo), f->receiver_slot);
		recovery_done(&wanted);
		*out_differ = *out_restart = differs && p->differs_sign != p->restarted_sign;
		return;
	}
	json_auto_t *list = f->recovery_json != NULL ? json_loads(f->recovery_json, 0, NULL) : NULL;
	compare_settings(p, f, &wanted, list, &v);
	p->differs_sign = sign_of(p, &wanted, f->recovery_json);
	recovery_done(&wanted);
	if (!v.differs) {
		p->reload_tries = 0;
		p->alike_sign = facts;
		p->alike_ms = clock_boot_ms();
	}
	*out_restart = v.confirmed;
	*out_differ = v.confirmed || (v.differs && reload_helps(p, f, v.reason));
	if (*out_differ)
		log_info("recovery setting differs name=%s restart=%d", v.reason, v.confirmed);
}

static unsigned word_count(const char *list)
{
	unsigned n = 1;
	for (; *list != '\0'; list++)
		n += *list == ',';
	return n;
}

/* The n-th word takes the place of the list, which is never shorter. */
static void keep_word(char *list, unsigned n)
{
	const char *from = list;
	for (; n > 0 && *from != '\0'; from++)
		n -= *from == ',';
	size_t len = strcspn(from, ",");
	memmove(list, from, len);
	list[len] = '\0';
}

void pgctx_one_host(struct pg_target *target, unsigned turn)
{
	unsigned hosts = word_count(target->host), ports = word_count(target->port);
	turn %= hosts;
	keep_word(target->host, turn);
	keep_word(target->port, ports == hosts ? turn : 0); /* libpq: one port serves all */
}
