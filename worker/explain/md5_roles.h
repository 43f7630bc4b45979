/* The part of the query of activity.c that finds roles whose password is stored as MD5, as those of
 * a dump from version 13 or older are. SCRAM cannot use such a password. No hash leaves the server.
 */
#pragma once

/* The rules that can admit the role `u` over the network. A pattern may or may not apply, so it
 * counts only if it admits the role. */
#define MD5_RULES_OF_ROLE_SQL                                                                      \
	"SELECT * FROM h WHERE (rolreplication OR database <> '{replication}')"                    \
	" AND (user_name && ARRAY['all', u.rolname::text] OR NOT scram"                            \
	" AND array_to_string(user_name, ' ') ~ '(^| )/' OR EXISTS (SELECT FROM pg_authid g"       \
	" WHERE g.rolname = ANY (ARRAY(SELECT substr(n, 2)::name FROM unnest(user_name) n"         \
	" WHERE n LIKE '+%')) AND pg_has_role(u.oid, g.oid, 'member')))"

/* The first rule that asks the role for SCRAM, unless a rule with another method admits it. That
 * one does not count if it is shadowed, or if it is only for this machine while others are not. */
#define MD5_REJECTING_LINE_SQL(usable)                                                             \
	"WITH own AS (" MD5_RULES_OF_ROLE_SQL " AND (scram OR " usable                             \
	")) SELECT line_number FROM own WHERE scram"                                               \
	" AND NOT EXISTS (SELECT FROM own o WHERE NOT scram"                                       \
	" AND (NOT loopback OR NOT EXISTS (SELECT FROM own WHERE NOT loopback))"                   \
	" AND NOT EXISTS (SELECT FROM own e WHERE scram AND place < o.place"                       \
	" AND ('all' = ANY (database) OR database @> o.database)"                                  \
	" AND (address = 'all' OR netmask = '0.0.0.0' OR (address, netmask) = (o.address,"         \
	" o.netmask)))) ORDER BY loopback, place LIMIT 1"

/* PostgreSQL sees the address of a pooler's node, and knows such addresses only from its standbys.
 */
#define MD5_RULE_IS_FOR_NODES_SQL                                                                  \
	"CASE WHEN netmask IS NULL THEN address = 'all' ELSE (SELECT coalesce(bool_or(CASE"        \
	" WHEN family(client_addr) = family(netmask::inet) THEN (client_addr & netmask::inet)"     \
	" = (address::inet & netmask::inet) ELSE false END), true) FROM "                          \
	"pg_stat_get_activity(NULL)"                                                               \
	" WHERE backend_type = 'walsender' AND datid IS NULL AND client_addr IS NOT NULL) END"

/* PgBouncer knows no groups or patterns (worker/pooler/hba_rules.c). */
#define MD5_DIRECT_LINE_SQL MD5_REJECTING_LINE_SQL("true")
#define MD5_POOLED_LINE_SQL                                                                        \
	MD5_REJECTING_LINE_SQL("for_nodes AND user_name && ARRAY['all', u.rolname::text]")

/* Gives {"all", "direct", "pooled"}, each with the first role, its line, the next names and the
 * count. */
#define MD5_ROLES_SQL                                                                              \
	"WITH h AS (SELECT *, row_number() OVER () AS place,"                                      \
	" auth_method = 'scram-sha-256' AS scram, address ~ '^(127[.]|::1$|localhost$|samehost$)'" \
	" AS loopback, " MD5_RULE_IS_FOR_NODES_SQL " AS for_nodes"                                 \
	" FROM pg_hba_file_rules WHERE type <> 'local' AND auth_method <> 'reject'),"              \
	" m AS (SELECT rolname, (" MD5_DIRECT_LINE_SQL ") AS direct, (" MD5_POOLED_LINE_SQL ")"    \
	" AS pooled FROM (SELECT * FROM pg_authid WHERE rolcanlogin AND rolpassword LIKE 'md5%'"   \
	" ORDER BY rolname LIMIT 1000) u OFFSET 0)"                                                \
	" SELECT json_object_agg(kind, found) FROM (SELECT kind, json_build_object("               \
	"'count', count(*), 'role', min(rolname::text COLLATE \"C\"),"                             \
	" 'line', (array_agg(line ORDER BY rolname))[1], 'others',"                                \
	" array_to_string((array_agg(rolname ORDER BY rolname))[2:6], ', ')) AS found FROM m,"     \
	" LATERAL (VALUES ('all', 0), ('direct', direct), ('pooled', pooled)) k (kind, line)"      \
	" WHERE line IS NOT NULL GROUP BY kind) f"
