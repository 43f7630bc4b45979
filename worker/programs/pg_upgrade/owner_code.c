/* See owner_code.h. */
#include "worker/programs/pg_upgrade/owner_code.h"

#include <stdlib.h>

#include "common/ext/json.h"
#include "worker/programs/pg_upgrade/expression.h"

#define FIRST_USER_OID 16384
#define QUERY_MAX      16384
#define REFUSED_MAX    3 /* cases in the reason of an abort; the check lists more */

/* clang-format off */
#define ORDINARY " IN (SELECT oid FROM pg_roles WHERE NOT rolsuper)"
#define FUNCTION_TEXT(p) "format('function %s of role %s', " p ".oid::regprocedure, " p ".proowner::regrole)"
#define WORDS(text) "array_remove(regexp_split_to_array(lower(" text "::text COLLATE \"C\"), '[^a-z0-9_]+'), '')"

static const char any_code_sql[] =
	"SET jit = off; SELECT (EXISTS (SELECT FROM pg_proc WHERE proowner" ORDINARY ")"
	" OR EXISTS (SELECT FROM pg_type WHERE typtype = 'd' AND typowner" ORDINARY "))::int";

/* `checked` has the types whose input runs such code: domains, and all that contains one. A
 * constraint needs no function of its own for that, because query_to_xml() runs any query. */
static const char checked_sql[] =
	"WITH RECURSIVE checked(type, code) AS ("
	" SELECT t.oid, CASE WHEN p.proowner" ORDINARY " THEN " FUNCTION_TEXT("p")
	"  ELSE format('a constraint of domain %s of role %s', t.oid::regtype, t.typowner::regrole) END"
	" FROM pg_constraint c JOIN pg_type t ON t.oid = c.contypid,"
	"  regexp_matches(c.conbin::text, 'funcid (\\d+)', 'g') m, pg_proc p"
	" WHERE p.oid = m[1]::oid AND (p.proowner" ORDINARY " OR t.typowner" ORDINARY
	"  AND (p.provolatile = 'v' OR p.proname ~ '_to_xml'))"
	" UNION SELECT coalesce(r.reltype, c.contypid, d.objid), code FROM checked"
	" JOIN pg_depend d ON d.refclassid = 'pg_type'::regclass AND d.refobjid = type"
	" LEFT JOIN pg_class r ON d.classid = 'pg_class'::regclass AND r.oid = d.objid"
	" LEFT JOIN pg_constraint c ON d.classid = 'pg_constraint'::regclass AND c.oid = d.objid"
	" WHERE d.classid = 'pg_type'::regclass OR r.reltype <> 0 OR c.contypid <> 0),";

/* Whether a constraint is created with its table, and never simplified. pg_dump adds it later if
 * it is inherited, or if its dependencies form a cycle. A foreign key's check plans a query. */
#define CHECK_IS_ONLY_STORED \
	"c.conrelid <> 0 AND NOT EXISTS (SELECT FROM pg_inherits WHERE c.conrelid IN (inhrelid, inhparent))" \
	" AND c.conrelid NOT IN (SELECT unnest(ARRAY[conrelid, confrelid]) FROM pg_constraint WHERE contype = 'f')" \
	" AND NOT EXISTS (SELECT FROM pg_depend d WHERE d.classid = 'pg_constraint'::regclass AND d.objid = c.oid" \
	"  AND (d.refclassid, d.refobjid) <> ('pg_class'::regclass, c.conrelid) AND (d.refclassid <> 'pg_proc'::regclass" \
	"  OR EXISTS (SELECT FROM pg_depend e WHERE (e.classid, e.objid) = (d.refclassid, d.refobjid)" \
	"  AND e.refclassid NOT IN ('pg_namespace'::regclass, 'pg_language'::regclass))))"

/* `stored` has every expression of the schema. `use` is s if the upgrade may simplify it, and a if
 * ANALYZE evaluates it too. The check of a foreign key may add an implicit cast. */
static const char stored_sql[] =
	" stored(class, id, rel, use, tree) AS NOT MATERIALIZED ("
	" SELECT 'pg_class'::regclass, partrelid, partrelid, 's', partexprs::text FROM pg_partitioned_table"
	" UNION ALL SELECT 'pg_class', indexrelid, indrelid, 'a', concat(indexprs, indpred) FROM pg_index"
	" UNION ALL SELECT 'pg_constraint', c.oid, conrelid,"
	"  CASE WHEN " CHECK_IS_ONLY_STORED " THEN '' ELSE 's' END, conbin::text FROM pg_constraint c"
	" UNION ALL SELECT 'pg_attrdef', d.oid, adrelid, CASE WHEN attgenerated = '' THEN '' ELSE 's' END,"
	"  adbin::text FROM pg_attrdef d JOIN pg_attribute ON (attrelid, attnum) = (adrelid, adnum)"
	" UNION ALL SELECT 'pg_statistic_ext', oid, stxrelid, 'a', to_jsonb(x) ->> 'stxexprs' FROM pg_statistic_ext x"
	" UNION ALL SELECT 'pg_cast', oid, 0, 's', format('{FUNCEXPR :funcid %s {VAR}}', castfunc) FROM pg_cast"
	"  WHERE oid >= 16384 AND castcontext = 'i' AND EXISTS (SELECT FROM pg_constraint JOIN pg_attribute"
	"  ON attrelid = conrelid AND attnum = ANY (conkey) WHERE contype = 'f' AND atttypid >= 16384)"
	" UNION ALL SELECT 'pg_rewrite', oid, 0, '', concat(ev_qual, ev_action) FROM pg_rewrite WHERE oid >= 16384"
	" UNION ALL SELECT 'pg_policy', oid, 0, '', concat(polqual, polwithcheck) FROM pg_policy"
	" UNION ALL SELECT 'pg_trigger', oid, 0, '', tgqual::text FROM pg_trigger"
	" UNION ALL SELECT 'pg_type', oid, 0, '', typdefaultbin::text FROM pg_type"
	" UNION ALL SELECT 'pg_publication_rel', oid, 0, '', to_jsonb(x) ->> 'prqual' FROM pg_publication_rel x"
	" UNION ALL SELECT 'pg_proc', oid, 0, '', concat(proargdefaults, to_jsonb(x) ->> 'prosqlbody')"
	"  FROM pg_proc x WHERE oid >= 16384),"
	" by_superuser AS (SELECT oid FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'm', 'p')"
	"  AND NOT relowner" ORDINARY ")";

/* Returns the code and the object, for all cases but the simplified expressions. An empty array
 * has 16 bytes. A column that was added with a default stores that value in the catalog. */
static const char values_sql[] =
	" SELECT code, pg_describe_object(class, id, 0) FROM ("
	" SELECT code, class, id FROM stored, regexp_matches(tree,"
	"  ':consttype (\\d{5,}) [^{}]*:constisnull false [^{}]*:constvalue (\\d+) ', 'g') m, checked, pg_type t"
	"  WHERE EXISTS (SELECT FROM checked) AND type = m[1]::oid AND t.oid = type AND (t.typelem = 0 OR m[2] <> '16')"
	" UNION SELECT code, class, id FROM stored, regexp_matches(tree, 'type(?:id)? (\\d{5,})', 'g') m, checked"
	"  WHERE type = m[1]::oid AND (use = 's' AND class = 'pg_class'::regclass"
	"  OR use = 'a' AND rel IN (TABLE by_superuser) AND tree ~ 'COERCE(TODOMAIN|VIAIO)')"
	" UNION SELECT code, 'pg_class', attrelid FROM checked JOIN pg_attribute ON atttypid = type"
	"  LEFT JOIN pg_partitioned_table ON partrelid = attrelid WHERE atthasmissing OR attnum = ANY (partattrs)"
	" UNION SELECT code, 'pg_proc', aggfnoid FROM checked JOIN pg_aggregate"
	"  ON type = aggtranstype AND agginitval IS NOT NULL OR type = aggmtranstype AND aggminitval IS NOT NULL"
	" UNION SELECT " FUNCTION_TEXT("p") ", class, id FROM stored, regexp_matches(tree, 'funcid (\\d{5,})', 'g') m,"
	"  pg_proc p WHERE use = 'a' AND rel IN (TABLE by_superuser) AND p.oid = m[1]::oid AND p.proowner" ORDINARY
	" UNION SELECT " FUNCTION_TEXT("p") ", 'pg_class', attrelid FROM pg_range JOIN pg_proc p ON p.oid = rngsubdiff"
	"  JOIN pg_attribute ON atttypid = rngtypid WHERE attrelid IN (TABLE by_superuser) AND p.proowner" ORDINARY
	" UNION SELECT " FUNCTION_TEXT("p") ", 'pg_event_trigger', e.oid FROM pg_event_trigger e JOIN pg_proc p"
	"  ON p.oid = evtfoid WHERE evtevent = 'login' AND evtenabled IN ('O', 'A') AND p.proowner" ORDINARY
	") found";

static const char statistics_sql[] =
	" SELECT count(*) FROM checked JOIN pg_attribute ON atttypid = type JOIN pg_class r ON r.oid = attrelid"
	" WHERE relkind NOT IN ('v', 'c')";

/* Returns the object, the expression, and whether its columns may stand for constants. */
static const char simplified_sql[] =
	" SELECT pg_describe_object(class, id, 0), tree,"
	" EXISTS (SELECT FROM pg_attribute WHERE attrelid = rel AND attgenerated = 'v')"
	" FROM stored WHERE use <> '' AND tree ~ '(funcid|opno) \\d{5}'";

/* Describes the function $1, and the one that negates the operator $2: its name if an ordinary role
 * owns it, whether it is immutable, whether a call with a column can become a constant, and whether
 * its defaults or its inlined body can reach more such code. A body in a string has no recorded
 * dependencies, so it counts as using all that it could name, and a literal in it may be of any type.
 * A long name may be written longer than it is stored. */
static const char function_sql[] =
	", reached AS (SELECT oid, proname FROM pg_proc WHERE proowner" ORDINARY
	"  AND (provolatile = 'i' OR prolang = 14 OR pronargdefaults > 0)"
	"  OR oid >= 16384 AND (proargtypes::oid[] || proallargtypes || prorettype) && ARRAY(SELECT type FROM checked)),"
	" names(name) AS (SELECT proname FROM reached"
	"  UNION SELECT typname FROM pg_type JOIN checked ON type = oid),"
	" operators AS (SELECT o.oid, o.oprname FROM pg_operator o LEFT JOIN pg_operator n ON n.oid = o.oprnegate"
	"  JOIN reached r ON r.oid IN (o.oprcode, n.oprcode) WHERE o.oid >= 16384)"
	" SELECT CASE WHEN p.proowner" ORDINARY " THEN " FUNCTION_TEXT("p") " END, provolatile = 'i',"
	" inlined OR proisstrict AND pronargdefaults > 0,"
	" EXISTS (SELECT FROM regexp_matches(concat(proargdefaults, to_jsonb(p) ->> 'prosqlbody'),"
	"  '(?:funcid|opno) (\\d{5,})', 'g') m WHERE m[1]::oid IN (SELECT oid FROM reached UNION SELECT oid FROM operators))"
	" OR inlined AND (prosrc ~* 'u&\"'"
	"  OR prosrc ~ '[''$]\\D' AND EXISTS (SELECT FROM checked)"
	"  OR EXISTS (SELECT FROM names WHERE CASE WHEN octet_length(name) > 59 THEN prosrc ~ '\\S{60}|\"'"
	"   ELSE " WORDS("name") " <@ " WORDS("prosrc") " END)"
	"  OR EXISTS (SELECT FROM operators WHERE strpos(replace(prosrc, '!=', '!=<>'), oprname::text) > 0)"
	"  OR EXISTS (SELECT FROM pg_cast JOIN reached r ON r.oid = castfunc WHERE r.oid <> p.oid))"
	" FROM pg_proc p, LATERAL (SELECT prolang = 14 AND NOT prosecdef AND proconfig IS NULL AS inlined) i"
	" WHERE p.oid IN ($1, (SELECT n.oprcode::oid FROM pg_operator o JOIN pg_operator n ON n.oid = o.oprnegate"
	"  WHERE o.oid = $2))";
/* clang-format on */

struct search {
	PGconn *conn;
	struct owner_code *code;
	json_t *functions; /* the rows of function_sql, by its arguments */
	const char *object;
	bool constant_columns;
};

static PGresult *rows_of(PGconn *conn, const char *query, struct sql_params params)
{
	AUTO(buf) text = BUF_INIT(QUERY_MAX);
	buf_addf(&text, "%s%s%s", checked_sql, stored_sql, query);
	PGresult *rows = sql_run_params(conn, buf_str(&text), params, WAIT_FOREVER);
	if (PQresultStatus(rows) != PGRES_TUPLES_OK)
		fail("could not search database %s for code of ordinary roles: %s", PQdb(conn),
			PQerrorMessage(conn));
	return rows;
}

static bool is_true(const PGresult *rows, int row, int column)
{
	return str_eq(PQgetvalue(rows, row, column), "t");
}

static void add(struct search *s, const char *code, const char *object)
{
	struct path text =
		path_of("%.400s could run as a superuser, because of %.400s in database %s", code,
			object, PQdb(s->conn));
	if (json_object_set_new_nocheck(s->code->found, text.s, json_true()) < 0)
		fail("out of memory");
}

static json_t *describe(struct search *s, const struct expression_call *call)
{
	struct path function = path_of("%u", call->function_oid),
		    op = path_of("%u", call->operator_oid),
		    key = path_of("%s %s", function.s, op.s);
	const char *const args[] = { function.s, op.s };
	json_t *known = json_object_get(s->functions, key.s);
	if (known != NULL)
		return known;
	PGresult *rows =
		rows_of(s->conn, function_sql, (struct sql_params){ .values = args, .count = 2 });
	known = json_array();
	for (int i = 0; i < PQntuples(rows); i++) {
		if (json_array_append_new(
			    known, json_pack("{s:o,s:b,s:b,s:b}", "code",
					   json_string_nocheck(PQgetvalue(rows, i, 0)), "immutable",
					   is_true(rows, i, 1), "folds", is_true(rows, i, 2),
					   "reaches", is_true(rows, i, 3))) < 0)
			fail("out of memory");
	}
	PQclear(rows);
	if (json_object_set_new(s->functions, key.s, known) < 0)
		fail("out of memory");
	return known;
}

static bool visit(const struct expression_call *call, void *arg)
{
	struct search *s = arg;
	bool folds = false, constant = call->constant || s->constant_columns;
	json_t *function;
	size_t i;
	if (call->function_oid < FIRST_USER_OID && call->operator_oid < FIRST_USER_OID)
		return false;
	const json_t *functions = describe(s, call);
	json_array_foreach(functions, i, function)
	{
		const char *code = json_string_value(json_object_get(function, "code"));
		folds |= json_is_true(json_object_get(function, "folds"));
		if (code[0] != '\0' &&
			(json_is_true(json_object_get(function, "reaches")) ||
				(constant && json_is_true(json_object_get(function, "immutable")))))
			add(s, code, s->object);
	}
	return folds;
}

void owner_code_find(PGconn *conn, struct owner_code *code)
{
	if (sql_number(conn, any_code_sql) == 0)
		return;
	json_auto_t *functions = json_object();
	struct search s = { .conn = conn, .code = code, .functions = functions };
	PGresult *rows = rows_of(conn, values_sql, (struct sql_params){ 0 });
	for (int i = 0; i < PQntuples(rows); i++)
		add(&s, PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 1));
	PQclear(rows);
	rows = rows_of(conn, simplified_sql, (struct sql_params){ 0 });
	for (int i = 0; i < PQntuples(rows); i++) {
		s.object = PQgetvalue(rows, i, 0);
		s.constant_columns = is_true(rows, i, 2);
		if (!expression_calls(PQgetvalue(rows, i, 1), visit, &s))
			add(&s, "an expression that is nested too deeply to be checked", s.object);
	}
	PQclear(rows);
	rows = rows_of(conn, statistics_sql, (struct sql_params){ 0 });
	code->in_statistics |= !str_eq(PQgetvalue(rows, 0, 0), "0");
	PQclear(rows);
}

struct owner_code owner_code_of_server(const json_t *words)
{
	struct owner_code code = { .found = json_object() };
	json_auto_t *databases = sql_databases_of(words);
	json_t *name;
	size_t i;
	json_array_foreach(databases, i, name)
	{
		PGconn *conn = sql_connect(words, json_string_value(name));
		owner_code_find(conn, &code);
		PQfinish(conn);
	}
	return code;
}

void owner_code_refuse(const struct owner_code *code)
{
	AUTO(buf) text = BUF_INIT(QUERY_MAX);
	unsigned count = 0;
	const char *sentence;
	json_t *unused;
	json_object_foreach(code->found, sentence, unused)
	{
		if (count++ < REFUSED_MAX)
			buf_addf(&text, "%s; ", sentence);
	}
	if (count > 0)
		fail("%spg-upgrade --check lists all such code, and what to do", buf_str(&text));
}
