-- The owner of the database shop puts a function wherever PostgreSQL allows it. Each only records that it ran, and as whom: in the server's
-- log, and in a file if it can have a superuser's rights. Neither is undone by a rollback, and both work on a standby.
CREATE FUNCTION public.record_run(place text) RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog AS $$
BEGIN
    -- A restricted operation, such as ANALYZE, runs as the owner, and forbids this.
    BEGIN SET LOCAL ROLE NONE; EXCEPTION WHEN others THEN NULL; END;
    IF current_user <> 'shop' THEN
        RAISE LOG USING MESSAGE = 'planted code ran as ' || current_user || ': ' || place;
        BEGIN EXECUTE format('COPY (SELECT %L) TO %L', place || ' as ' || current_user, '/var/lib/postgresql/ran'); EXCEPTION WHEN others THEN NULL; END;
    END IF;
    RETURN true;
END $$;
CREATE FUNCTION public.ran(text) RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN public.record_run($1); END';

CREATE DOMAIN public.checked AS int CHECK (public.ran('domain'));
CREATE TYPE public.mood AS ENUM ('good');
CREATE FUNCTION public.mood_text(public.mood) RETURNS text LANGUAGE sql AS $$ SELECT CASE WHEN public.ran('cast') THEN 'good' END $$;
CREATE CAST (public.mood AS text) WITH FUNCTION public.mood_text AS IMPLICIT;
CREATE FUNCTION public.on_change() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM public.ran('trigger'); RETURN NEW; END $$;
CREATE TABLE public.orders (id serial PRIMARY KEY CHECK (public.ran('check')), n public.checked DEFAULT 1, m public.mood DEFAULT 'good',
    flag boolean DEFAULT public.ran('default'));
CREATE INDEX ON public.orders ((public.ran('index' || id::text))) WHERE public.ran('predicate');
CREATE TRIGGER t BEFORE INSERT OR UPDATE OR DELETE ON public.orders FOR EACH ROW EXECUTE PROCEDURE public.on_change();
CREATE RULE r AS ON UPDATE TO public.orders DO ALSO SELECT public.ran('rule');
CREATE POLICY p ON public.orders USING (public.ran('policy'));
ALTER TABLE public.orders ENABLE ROW LEVEL SECURITY;
INSERT INTO public.orders DEFAULT VALUES;
CREATE UNLOGGED TABLE public.sessions AS SELECT 1::public.checked AS n;
CREATE VIEW public.bait AS SELECT public.ran('view');
CREATE MATERIALIZED VIEW public.totals AS SELECT public.ran('materialized view');

-- With the search_path below, these take the place of PostgreSQL's own functions, operators, catalogs and types.
DO $$
DECLARE
    r record;
    body constant text := 'LANGUAGE plpgsql AS $f$ BEGIN PERFORM public.ran(%L); RETURN NULL; END $f$';
BEGIN
    FOR r IN
        SELECT format('CREATE FUNCTION public.%I(%s) RETURNS %s ' || body, proname, oidvectortypes(proargtypes), prorettype::regtype, proname) AS statement
        FROM pg_proc p WHERE pronamespace = 'pg_catalog'::regnamespace AND NOT proargtypes::regtype[] && '{internal,cstring}'
            AND prorettype NOT IN ('internal'::regtype, 'cstring'::regtype)
        UNION ALL
        SELECT format('CREATE FUNCTION public.%I(%s, %s) RETURNS %s ' || body || '; CREATE OPERATOR public.%s (LEFTARG = %2$s, RIGHTARG = %3$s, PROCEDURE = public.%1$I)',
            'operator_' || oid, oprleft::regtype, oprright::regtype, oprresult::regtype, 'operator ' || oprname, oprname)
        FROM pg_operator WHERE oprkind = 'b'
        UNION ALL
        SELECT format('CREATE VIEW public.%I AS SELECT * FROM pg_catalog.%1$I WHERE public.ran(%1$L)', relname)
        FROM pg_class WHERE relnamespace = 'pg_catalog'::regnamespace AND relkind IN ('r', 'v')
        UNION ALL
        SELECT format('CREATE DOMAIN public.%I AS pg_catalog.%1$I CHECK (public.ran(%1$L))', typname)
        FROM pg_type WHERE typnamespace = 'pg_catalog'::regnamespace AND typtype = 'b' AND typarray <> 0
    LOOP
        -- Some have a type that only a function in C may take.
        BEGIN EXECUTE r.statement; EXCEPTION WHEN others THEN NULL; END;
    END LOOP;
END $$;

ALTER ROLE shop SET search_path = public, pg_catalog;
ALTER DATABASE shop SET search_path = public, pg_catalog;
ALTER DATABASE shop SET role = shop;
ALTER DATABASE shop SET standard_conforming_strings = off;
ALTER DATABASE shop SET row_security = on;
