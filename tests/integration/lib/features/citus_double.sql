-- A double of the parts of Citus that an HA agent uses: two catalog tables, four functions with their locks and refusals, and a table
-- whose rows go to the workers. It has no two-phase commit, and does not send its metadata to the workers.
CREATE TYPE noderole AS ENUM ('primary', 'secondary', 'unavailable');
CREATE FUNCTION double_remote(dsn text, statement text) RETURNS text LANGUAGE c STRICT AS '$libdir/dblink', 'dblink_exec';

-- A table cannot be created in pg_catalog, but it can be moved there.
CREATE SCHEMA citus;
CREATE TABLE citus.pg_dist_node (
    nodeid serial PRIMARY KEY,
    groupid int NOT NULL,
    nodename text NOT NULL,
    nodeport int NOT NULL,
    hasmetadata bool NOT NULL DEFAULT true,
    isactive bool NOT NULL DEFAULT true,
    noderole noderole NOT NULL,
    nodecluster name NOT NULL,
    metadatasynced bool NOT NULL DEFAULT true,
    UNIQUE (nodename, nodeport));
CREATE UNIQUE INDEX ON citus.pg_dist_node (groupid) WHERE noderole = 'primary';
CREATE TABLE citus.pg_dist_authinfo (nodeid int, rolename name, authinfo text, UNIQUE (nodeid, rolename));
ALTER TABLE citus.pg_dist_node SET SCHEMA pg_catalog;
ALTER TABLE citus.pg_dist_authinfo SET SCHEMA pg_catalog;

-- Runs the statement on the primary of one worker group, or of each.
CREATE FUNCTION double_on_workers(statement text, only_group int DEFAULT NULL) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM double_remote(format('host=%s port=%s dbname=%s user=%s %s', n.nodename, n.nodeport, current_database(), current_user, a.authinfo),
                          statement)
       FROM pg_dist_node n LEFT JOIN pg_dist_authinfo a ON a.rolename = current_user
      WHERE n.noderole = 'primary' AND n.groupid <> 0 AND n.groupid = coalesce(only_group, n.groupid);
END $$;

-- Like Citus, these two need every primary of a worker: they fail if one is down, and hang if one hangs.
CREATE FUNCTION citus_add_node(host text, port int, of_group int, role noderole, cluster name) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO pg_dist_node (groupid, nodename, nodeport, noderole, nodecluster) VALUES (of_group, host, port, role, cluster)
        ON CONFLICT (nodename, nodeport) DO NOTHING;
    PERFORM double_on_workers('DO $x$ BEGIN PERFORM FROM pg_dist_node; END $x$');
    RETURN (SELECT nodeid FROM pg_dist_node WHERE nodename = host AND nodeport = port);
END $$;

CREATE FUNCTION citus_remove_node(host text, port int) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM pg_dist_node WHERE nodename = host AND nodeport = port;
    IF NOT FOUND THEN
        RAISE 'no node has the address %:%', host, port;
    END IF;
    PERFORM double_on_workers('DO $x$ BEGIN PERFORM FROM pg_dist_node; END $x$');
END $$;

CREATE FUNCTION citus_set_coordinator_host(host text, port int, role noderole, cluster name) RETURNS void LANGUAGE sql AS $$
    INSERT INTO pg_dist_node (groupid, nodename, nodeport, noderole, nodecluster) VALUES (0, host, port, role, cluster)
        ON CONFLICT (groupid) WHERE noderole = 'primary' DO UPDATE SET nodename = host, nodeport = port
$$;

-- Writers share the advisory lock (1, group). The update of a primary takes it alone until its transaction ends.
CREATE FUNCTION citus_update_node(node int, host text, port int, force bool, cooldown_ms int) RETURNS void LANGUAGE plpgsql
SET lock_timeout = 0 AS $$
DECLARE
    old pg_dist_node;
BEGIN
    SELECT * INTO STRICT old FROM pg_dist_node WHERE nodeid = node;
    PERFORM set_config('lock_timeout', CASE WHEN force THEN cooldown_ms ELSE 0 END::text, true);
    WHILE old.noderole = 'primary' LOOP
        BEGIN
            PERFORM pg_advisory_xact_lock(1, old.groupid);
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            PERFORM pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND classid = 1 AND objid = old.groupid AND granted;
        END;
    END LOOP;
    UPDATE pg_dist_node SET nodename = host, nodeport = port WHERE nodeid = node;
END $$;

CREATE FUNCTION double_route() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    groups int[] := TG_ARGV[0];
    target int := groups[1 + (hashtext(NEW::text) & 1023) % cardinality(groups)];
BEGIN
    PERFORM pg_advisory_xact_lock_shared(1, target);
    PERFORM double_on_workers(format('INSERT INTO %1$I SELECT (%2$L::%1$I).*', TG_TABLE_NAME, NEW), target);
    RETURN NULL;
END $$;

-- The rows are only on the workers, in a table of the same name.
CREATE FUNCTION create_distributed_table(name regclass, by_column text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM double_on_workers(format('CREATE TABLE %s (%s)', name, string_agg(attname || ' ' || atttypid::regtype, ', ' ORDER BY attnum)))
       FROM pg_attribute WHERE attrelid = name AND attnum > 0;
    EXECUTE format('CREATE TRIGGER route BEFORE INSERT ON %s FOR EACH ROW EXECUTE FUNCTION double_route(%L)', name,
                   (SELECT array_agg(DISTINCT groupid) FROM pg_dist_node WHERE groupid <> 0));
END $$;
