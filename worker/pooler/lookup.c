/* See lookup.h. */
#include "worker/pooler/lookup.h"

#include "worker/postgres/client/sql_text.h"

#define VIEW	     LOOKUP_SCHEMA ".pooler_logins"
#define OLD_FUNCTION "pgregent.pooler_login"

/* Each name has its schema, because PgBouncer before 1.25.1 can run the query with a client's
 * search_path. The old function is used only until a leader of this release has made the views. */
const char *lookup_query(bool by_old_function)
{
	if (!by_old_function)
		return "SELECT username, password FROM " VIEW
		       " WHERE username OPERATOR(pg_catalog.=) $1::pg_catalog.name";
	return "SELECT username, password FROM " OLD_FUNCTION "($1::pg_catalog.text) WHERE (SELECT"
	       " r.rolsuper FROM pg_catalog.pg_proc p JOIN pg_catalog.pg_roles r"
	       " ON r.oid OPERATOR(pg_catalog.=) p.proowner WHERE p.oid OPERATOR(pg_catalog.=)"
	       " '" OLD_FUNCTION "(pg_catalog.text)'::pg_catalog.regprocedure::pg_catalog.oid)";
}

static void declare_role(const struct pooler_settings *set, struct buf *block)
{
	buf_adds(block, "DECLARE r name := ");
	sql_add_literal(block, set->user);
	buf_adds(block, "; ");
}

/* The role can log in only when the views exist, because its first login opens the ports. A role
 * with CREATEROLE that has created it first is its administrator, and could set its password. */
void lookup_make_role(const struct pooler_settings *set, struct buf *block)
{
	declare_role(set, block);
	buf_adds(block,
		"administrator name := (SELECT m.rolname FROM pg_auth_members"
		" JOIN pg_roles m ON m.oid = member JOIN pg_roles o ON o.oid = roleid"
		" WHERE o.rolname = r AND admin_option AND NOT m.rolsuper LIMIT 1);"
		" BEGIN IF EXISTS (SELECT FROM pg_roles WHERE rolname = r AND (rolsuper OR"
		" rolreplication)) THEN RAISE 'the role % is a superuser or a replication role', r;"
		" ELSIF administrator IS NOT NULL THEN RAISE 'the role % has the ADMIN option on"
		" the role %, and could read password hashes: revoke it', administrator, r;"
		" ELSIF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = r) THEN"
		" EXECUTE format('CREATE ROLE %I NOLOGIN', r); END IF; END");
}

/* The role's own search_path takes precedence over one that the owner of a database sets. A
 * login trigger could fail for this role, or run an owner's code in the session that sees the
 * passwords. */
void lookup_enable_role(const struct pooler_settings *set, struct buf *block)
{
	declare_role(set, block);
	buf_adds(block,
		"BEGIN EXECUTE format('ALTER ROLE %I SET search_path = pg_catalog', r);"
		" EXECUTE format('ALTER ROLE %I SET default_transaction_isolation = %L', r, 'read committed');"
		" EXECUTE format('ALTER ROLE %I SET pg_stat_statements.track = none', r);"
		" IF current_setting('server_version_num')::int >= 170000 THEN"
		" EXECUTE format('ALTER ROLE %I SET event_triggers = off', r); END IF;"
		" IF (SELECT rolconnlimit = 0 FROM pg_roles WHERE rolname = r) THEN"
		" EXECUTE format('ALTER ROLE %I CONNECTION LIMIT -1', r); END IF;"
		" IF (SELECT rolvaliduntil <= now() FROM pg_roles WHERE rolname = r) THEN"
		" EXECUTE format('ALTER ROLE %I VALID UNTIL %L', r, 'infinity'); END IF;"
		" EXECUTE format('ALTER ROLE %I LOGIN PASSWORD %L', r, ");
	if (set->by_certificate)
		buf_adds(block, "NULL::text");
	else
		sql_add_literal(block, set->password);
	buf_adds(block, "); END");
}

/* Only the role's own sessions see rows: not its members, and not a SECURITY DEFINER function that
 * it owns. The join also keeps PostgreSQL from making the view updatable, which would let
 * pg_write_all_data write to pg_authid. A login that reuses a pooled connection never reaches
 * PostgreSQL's own test of CONNECT, so the view makes it. */
static void declare_view(const struct pooler_settings *set, struct buf *block)
{
	buf_addf(block,
		"body text := format('SELECT rolname AS username, CASE WHEN rolvaliduntil < now()"
		" THEN NULL ELSE rolpassword END AS password FROM pg_authid"
		" JOIN (SELECT 1) AS own_session ON session_user = %%L WHERE rolcanlogin%s"
		" AND has_database_privilege(pg_authid.oid, current_database(), ''CONNECT'')', "
		"r); ",
		set->allow_superusers ? "" : " AND NOT rolsuper AND NOT rolreplication");
}

/* Before PostgreSQL 13, allow_system_table_mods can be set only at the server's start. */
static const char make_schema[] =
	" IF to_regnamespace('" LOOKUP_SCHEMA "') IS NOT NULL THEN NULL;"
	" ELSIF current_setting('server_version_num')::int >= 130000 THEN"
	" SET LOCAL allow_system_table_mods = on; CREATE SCHEMA " LOOKUP_SCHEMA ";"
	" SET LOCAL allow_system_table_mods = off;"
	" ELSE CREATE SCHEMA pgregent_new_schema; UPDATE pg_namespace"
	" SET nspname = '" LOOKUP_SCHEMA "' WHERE nspname = 'pgregent_new_schema'; END IF;";

/* Nothing is written where all is in place, which is the rule after a promotion. The comment holds
 * the definition, because each version of PostgreSQL prints a view in its own way. Grants that come
 * from ALTER DEFAULT PRIVILEGES are revoked. */
static const char make_view[] =
	" IF NOT EXISTS (SELECT FROM pg_class c WHERE c.oid = to_regclass('" VIEW "')"
	" AND obj_description(c.oid, 'pg_class') = body"
	" AND pg_get_userbyid(relowner) = current_user"
	" AND has_schema_privilege(r, relnamespace, 'USAGE')"
	" AND has_table_privilege(r, c.oid, 'SELECT')) THEN"
	" DROP VIEW IF EXISTS " VIEW ";"
	" EXECUTE 'CREATE VIEW " VIEW " WITH (security_barrier) AS ' || body;"
	" EXECUTE format('COMMENT ON VIEW " VIEW " IS %L', body);"
	" REVOKE ALL ON " VIEW " FROM PUBLIC;"
	" FOR other IN SELECT DISTINCT grantee::regrole FROM pg_class c, aclexplode(relacl)"
	" WHERE c.oid = to_regclass('" VIEW "') AND grantee <> relowner"
	" LOOP EXECUTE 'REVOKE ALL ON " VIEW " FROM ' || other; END LOOP;"
	" EXECUTE format('GRANT USAGE ON SCHEMA " LOOKUP_SCHEMA " TO %I', r);"
	" EXECUTE format('GRANT SELECT ON " VIEW " TO %I', r); END IF;";

/* Without CASCADE, PostgreSQL keeps the function or the schema if a user's object needs it. */
static const char drop_function[] =
	" FOR other IN " OLD_FUNCTION_SQL " AND prosrc LIKE 'SELECT rolname, %FROM pg_authid%' LOOP"
	" BEGIN EXECUTE 'DROP FUNCTION ' || other::oid::regprocedure;"
	" BEGIN DROP SCHEMA pgregent; EXCEPTION WHEN dependent_objects_still_exist THEN NULL; END;"
	" EXCEPTION WHEN dependent_objects_still_exist THEN NULL; END; END LOOP;";

void lookup_prepare_database(
	const struct pooler_settings *set, bool drop_old_function, struct buf *block)
{
	declare_role(set, block);
	declare_view(set, block);
	buf_adds(block,
		"other text; BEGIN SET LOCAL client_min_messages = warning;"
		" IF NOT has_database_privilege(r, current_database(), 'CONNECT') THEN"
		" EXECUTE format('GRANT CONNECT ON DATABASE %I TO %I', current_database(), r);"
		" END IF;");
	buf_adds(block, make_schema);
	buf_adds(block, make_view);
	buf_adds(block, drop_old_function ? drop_function : "");
	buf_adds(block, " END");
}
