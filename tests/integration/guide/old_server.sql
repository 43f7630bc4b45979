-- The databases that the guide moves in. PostgreSQL 13 stores these passwords as MD5 hashes.
ALTER ROLE postgres PASSWORD 'old-secret';
CREATE ROLE wiki LOGIN PASSWORD 'old-secret';
CREATE ROLE editor LOGIN PASSWORD 'editors-secret';
CREATE DATABASE wiki OWNER wiki;
-- A managed service gives its customer no more than this.
CREATE ROLE crm LOGIN CREATEDB CREATEROLE REPLICATION PASSWORD 'old-secret';
CREATE ROLE sales LOGIN PASSWORD 'old-secret';
CREATE DATABASE crm OWNER crm;

-- Each table has this as a constraint, so a page fails if it lets a superuser run the owner's code.
\set unprivileged 'CREATE FUNCTION unprivileged() RETURNS boolean LANGUAGE sql AS $$ SELECT NOT rolsuper FROM pg_catalog.pg_roles WHERE rolname = current_user $$'

\connect wiki
CREATE EXTENSION pg_stat_statements;
SET ROLE wiki;
:unprivileged;
CREATE TABLE pages (id serial PRIMARY KEY, title text UNIQUE, CHECK (unprivileged()));
CREATE TABLE revisions (page int REFERENCES pages, body text, CHECK (unprivileged()));
INSERT INTO pages (title) SELECT 'Page ' || n FROM generate_series(1, 1000) n;
INSERT INTO revisions SELECT id, E'Grüße\n' || md5(title) FROM pages;
GRANT SELECT, UPDATE ON pages TO editor;

\connect crm
SET ROLE crm;
:unprivileged;
CREATE EXTENSION citext;
CREATE FUNCTION passes(id bigint) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    -- This stands for a long copy. A wait for the lock would count as stuck.
    WHILE id = 5000 AND NOT pg_catalog.pg_try_advisory_xact_lock_shared(94) LOOP
        PERFORM pg_catalog.pg_sleep(1);
    END LOOP;
    RETURN true;
END $$;
CREATE TABLE contacts (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name citext, seen timestamptz DEFAULT now(), CHECK (unprivileged()));
CREATE TABLE notes (id bigserial PRIMARY KEY CHECK (passes(id)), contact bigint REFERENCES contacts, body text, CHECK (unprivileged()));
CREATE TABLE tags (contact bigint, tag text, CHECK (unprivileged()));
INSERT INTO contacts (name) SELECT 'Contact ' || n FROM generate_series(1, 1000) n;
INSERT INTO notes (contact, body) SELECT n % 1000 + 1, md5(n::text) FROM generate_series(1, 10000) n;
INSERT INTO tags SELECT id, 'old' FROM contacts;
GRANT SELECT ON contacts TO sales;

-- One transaction of the application inserts, updates and deletes.
CREATE FUNCTION work() RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    added bigint;
BEGIN
    INSERT INTO contacts (name) VALUES (md5(random()::text)) RETURNING id INTO added;
    INSERT INTO notes (contact, body) VALUES (added, 'new');
    INSERT INTO tags VALUES (added, 'new');
    UPDATE contacts SET seen = now() WHERE id = added - 500;
    UPDATE notes SET body = body || '+' WHERE id = added * 7 % 10000;
    DELETE FROM tags WHERE contact = added - 1000 AND added % 2 = 0;
    RETURN added;
END $$;
