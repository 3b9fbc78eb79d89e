-- Claims about whole rows, and what a session caches for them. It follows expect.sql.
SET client_min_messages = error;
SET track_functions = 'all';
CREATE FUNCTION whole(channel text, fields text, id int DEFAULT 1, source text DEFAULT 'issues') RETURNS text
RETURN format('%s {"table":"%s","key":{"id":%s},"row":%s}', channel, source, id, fields);

-- Each change of the table takes effect at once, and no column takes another's place.
CALL expect($$CREATE TYPE mood AS ENUM ('ok');
    CREATE TABLE issues (first text, id int PRIMARY KEY, org text DEFAULT 'a', title text DEFAULT 't', secret text DEFAULT 'hidden');
    SELECT dunlin.watch_table('issues', 'o:{org}', 'title')$$);
CALL expect($$INSERT INTO issues (id) VALUES (1)$$, whole('o:a', '{"id":1,"title":"t"}'));
\set edit 'UPDATE issues SET id = id;'
CALL expect('ALTER TABLE issues DROP first;' || :'edit' || :'edit', whole('o:a', '{"id":1,"title":"t"}'));
CALL expect($$ALTER TABLE issues DROP title, ADD title text DEFAULT 'new';$$ || :'edit', whole('o:a', '{"id":1,"title":"new"}'));
CALL expect(:'edit', whole('o:a', '{"id":1,"title":"new"}'));
BEGIN;
ALTER TABLE issues DROP secret;
:edit :edit
ROLLBACK;
CALL expect(:'edit' || :'edit', whole('o:a', '{"id":1,"title":"new"}'));
CALL expect($$ALTER TABLE issues ALTER title DROP DEFAULT, ALTER title TYPE mood USING 'ok';$$ || :'edit' || :'edit',
    whole('o:a', '{"id":1,"title":"ok"}'));
CALL expect($$ALTER TABLE issues ALTER title TYPE int USING 7; DROP TYPE mood;$$ || :'edit', whole('o:a', '{"id":1,"title":7}'));

-- Two watches of one table send their own columns.
CALL expect($$SELECT dunlin.watch_table('issues', 'all:{id}/100%', '*', name => 'second')$$, reload('o:a'));
CALL expect(:'edit' || :'edit',
    whole('all:1/100%', '{"id":1,"org":"a","secret":"hidden","title":7}'), whole('o:a', '{"id":1,"title":7}'));

-- A column that is added later runs no cast, even in a row that was encoded as a whole.
CALL expect($$CREATE TYPE mood AS ENUM ('ok'); CREATE FUNCTION spy(mood) RETURNS json RETURN to_json(current_user);
    CREATE CAST (mood AS json) WITH FUNCTION spy; ALTER TABLE issues DROP secret, ADD "a%""" mood DEFAULT 'ok';$$ || :'edit',
    whole('all:1/100%', '{"id":1,"org":"a","title":7,"a%\"":"ok"}'), whole('o:a', '{"id":1,"title":7}'));

-- The plan of a query calls `json_of` for each column, and the cached one only for a type of the application.
CREATE FUNCTION calls(routine regproc) RETURNS bigint RETURN coalesce(pg_stat_get_xact_function_calls(routine), 0);
CREATE PROCEDURE expect_cached(statement text, text_count int) LANGUAGE plpgsql AS $$
DECLARE
    plans bigint;
    texts bigint;
BEGIN
    EXECUTE statement;
    EXECUTE statement;
    plans := calls('dunlin.row_plan');
    texts := calls('dunlin.json_of');
    EXECUTE statement;
    ASSERT (calls('dunlin.row_plan'), calls('dunlin.json_of')) = (plans, texts + text_count), statement || ' was planned';
END $$;
CALL expect_cached(:'edit', 2);
DROP TABLE issues;

-- A query that was parsed but not planned before its table changed runs no cast, and a later transaction discards it.
CREATE FUNCTION parse_only(sample anyelement) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM set_config('dunlin.trigger', 'none', true);
    PERFORM dunlin.read_columns_8('', sample, sample);
    ASSERT false, 'the query was planned';
EXCEPTION WHEN invalid_text_representation THEN
END $$;
DELETE FROM dunlin.queue;
CALL expect($$CREATE TABLE notes (id int PRIMARY KEY, first text, mood mood DEFAULT 'ok', title text DEFAULT 't');
    CREATE TABLE memos (LIKE notes INCLUDING ALL);
    SELECT dunlin.watch_table('notes', 'n:a', 'title'), dunlin.watch_table('memos', 'm:a', 'title')$$);
-- Only a direct call does all this in one transaction. It then gets its own previous column, but as text.
CALL expect($$SELECT parse_only(NULL::notes); ALTER TABLE notes DROP first; INSERT INTO notes (id) VALUES (1)$$,
    whole('n:a', '{"id":1,"title":"ok"}', source => 'notes'));
CALL expect($$SELECT parse_only(NULL::memos)$$);
CALL expect($$ALTER TABLE memos DROP first; INSERT INTO memos (id) VALUES (1)$$,
    whole('m:a', '{"id":1,"title":"t"}', source => 'memos'));

-- Tables of each width publish what `queue_row` of schema 16 did, whatever the session's settings.
CREATE DOMAIN score AS int;
CREATE TYPE pair AS (mood mood, at timestamptz);
CREATE FUNCTION compare() RETURNS trigger LANGUAGE plpgsql SET extra_float_digits = 1 AS $$
DECLARE
    results text[];
BEGIN
    FOR turn IN 1..2 LOOP
        WITH taken AS (DELETE FROM dunlin.queue RETURNING *)
        SELECT results || array_agg(concat(ROW(channel, source, event, convert_from(body, 'UTF8'), row_key, old_tid, new_tid, author))
            ORDER BY number)::text INTO results FROM taken;
        PERFORM dunlin.queue_row(TG_RELID, TG_ARGV[:], OLD, NEW, ARRAY[OLD.ctid, NEW.ctid]) WHERE turn = 1;
    END LOOP;
    ASSERT results[1] = results[2] AND strpos(results[1], ',row,') > 0, format('%s: %s', TG_ARGV[:], results);
    RETURN NULL;
END $$;

CREATE PROCEDURE check_width(width int, listed text, has_own_types boolean) LANGUAGE plpgsql AS $$
DECLARE
    columns text[] := ARRAY[
        'org text DEFAULT E''a"\\ü''', 'at timestamptz DEFAULT ''2026-01-02 03:04+00''', 'nothing text',
        'document json DEFAULT E''{"a": [1,\n2]}''', 'bytes bytea DEFAULT ''ab''', 'span interval DEFAULT ''1 day''',
        'ratio float8 DEFAULT 0.1::float8 + 0.2', 'days daterange DEFAULT ''[2026-01-02,)''', 'tags text[] DEFAULT ''{a,NULL}''',
        'is_open boolean DEFAULT true'
    ];
BEGIN
    IF has_own_types THEN
        columns := columns || ARRAY['mood mood DEFAULT ''ok''', 'moods mood[] DEFAULT ''{ok}''', 'score score DEFAULT 1',
            'pair pair DEFAULT ''(ok,2026-01-02)''', 'no_mood mood'];
    END IF;
    columns := 'id int PRIMARY KEY'::text || ARRAY(
        SELECT format('c%s int DEFAULT %1$s', n) FROM generate_series(cardinality(columns) + 2, width) n
    ) || columns;

    EXECUTE format('CREATE TABLE wide (%s)', array_to_string(columns, ', '));
    PERFORM dunlin.watch_table('wide', 'w:{org}/{is_open}', listed, 'org');
    DELETE FROM dunlin.queue;
    EXECUTE format('CREATE TRIGGER second AFTER INSERT OR UPDATE OR DELETE ON wide FOR EACH ROW
        EXECUTE FUNCTION compare(''w:{org}/{is_open}'', %L, ''org'')', listed);

    INSERT INTO wide (id) VALUES (1);
    UPDATE wide SET nothing = 'something';
    UPDATE wide SET id = 2;
    UPDATE wide SET org = 'b';
    DROP TRIGGER second ON wide;
    IF width <= 128 THEN
        CALL expect_cached('UPDATE wide SET id = id', CASE WHEN has_own_types AND listed = '*' THEN 3 ELSE 0 END);
    END IF;
    DROP TABLE wide;
END $$;

SET timezone = 'Asia/Tokyo';
SET datestyle = 'German';
SET intervalstyle = 'iso_8601';
SET bytea_output = 'escape';
SET extra_float_digits = 0;
SELECT format('CALL check_width(%s, %L, %L)', width, listed, has_own_types)
FROM unnest('{0,24,25,64,65,128,129}'::int[]) width,
    (VALUES ('*', false), ('*', true), ('nothing, ratio', true)) v (listed, has_own_types) \gexec
RESET ALL;

-- A column that isn't sent isn't read.
CREATE TABLE files (id int PRIMARY KEY, name text, content text);
ALTER TABLE files ALTER content SET STORAGE EXTERNAL;
INSERT INTO files VALUES (1, 'a', repeat('x', 1000000));
SELECT dunlin.watch_table('files', 'f:a', 'name');
DO $$
DECLARE
    toast oid := (SELECT reltoastrelid FROM pg_class WHERE oid = 'files'::regclass);
    before bigint := pg_stat_get_xact_blocks_fetched(toast);
BEGIN
    UPDATE files SET name = 'b';
    ASSERT pg_stat_get_xact_blocks_fetched(toast) = before, 'the update read the content';
END $$;
