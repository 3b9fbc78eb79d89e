-- Runs the statements that nodes repeat on large tables, and prints those that read too much. The caller provides the
-- table `statements`, with their names and texts.
CREATE PROCEDURE fill(count integer) LANGUAGE sql AS $$
    INSERT INTO dunlin.channels (name, last, time_us) SELECT 'c:' || n, count, 1 FROM generate_series(1, count) n;
    INSERT INTO dunlin.items (channel, number, time_us, previous_us, is_json, event, body, id, source, row_key, author)
    SELECT 'c:1', n, dunlin.microseconds(now()) + n, 0, true, 'row', '1', n, 'rows', int4send(n), n::text::bytea
    FROM generate_series(1, count) n;
    INSERT INTO dunlin.orders (kind, channel) SELECT 'reload', 'c:1' FROM generate_series(1, count);
    INSERT INTO dunlin.rooms SELECT 'Table', n::text::bytea, '', 0, '1' FROM generate_series(1, count) n;
    INSERT INTO dunlin.wake_times SELECT 'Table', n::text::bytea, n FROM generate_series(1, count) n;
    INSERT INTO dunlin.registry_log SELECT 'a', n, n, '' FROM generate_series(1, count) n;
    INSERT INTO dunlin.removals SELECT 'c:' || n, '', '', 0, 0 FROM generate_series(1, count) n;
    INSERT INTO dunlin.links SELECT 'c:' || n, 'joined', now() - n * interval '1 second' FROM generate_series(1, count) n;

    -- Each kind of queued row: joins, a TRUNCATE, erasures, whole rows, keys, and items with IDs.
    SELECT dunlin.queue_join('$linked', '{c:3}', 'c:{a.b}', 'joined') FROM generate_series(1, count);
    SELECT dunlin.reload_matching('truncated', '{c:9}', true) FROM generate_series(1, 3);
    INSERT INTO dunlin.queue (channel, erases, id) VALUES ('c:1', 'id', count - 1), ('c:1', 'at', '1-1');
    INSERT INTO dunlin.queue (channel, source, event, body, row_key)
    SELECT 'c:1', 'rows', 'row', '1', int4send(count - n) FROM generate_series(2, 5) n;
    INSERT INTO dunlin.queue (channel, source, event, body)
    SELECT 'c:' || least(n, 3), 'keys', 'reload', '{"keys":[1]}' FROM generate_series(1, count) n;
    INSERT INTO dunlin.queue (channel, event, body, id) SELECT 'c:1', 'e', '1', -n FROM generate_series(1, count) n;
$$;

-- The limits are a little above what the intended plans read, and far below the 20,000 rows of a table.
CREATE TABLE calls (name text, reads_max integer, arguments text[]);
INSERT INTO calls VALUES
    ('POLL', 3000, $${50000, 20, 600000, current_setting('test.mark'), "NULL"}$$),
    ('BACKLOG', 200, '{20}'),
    ('TAKE_ORDERS', 1200, $${"'{reload}'", 64}$$),
    ('END_ORDER', 60, '{100, -1}'),
    ('POSITIONS', 60, $${"'{c:1,c:2}'"}$$),
    ('KEEP', 60, $${"'{c:1,c:2}'"}$$),
    ('EXPIRE', 60, $${'c', 3600000000, 20}$$),
    ('FOLLOW_PARTITIONS', 60, '{}'),
    ('FOLLOW_WATCHES', 60, '{}'),
    ('FORGET_RELAYS', 60, '{20}'),
    ('READ_BEFORE', 60, $${'c:1', 9000, 20, 1000}$$),
    ('READ_AFTER', 60, $${'c:1', 9000, 20, 1000}$$),
    ('ERASE', 60, $${'c:2', 'user', '7', 50}$$),
    ('APPEND', 60, $${"'{e}'", "'{1}'", "'{t}'", "'{a}'", "'{new}'", "'{a}'", "'{c:1}'", 0}$$),
    ('APPEND', 300, ARRAY(SELECT quote_literal(array_fill(v, '{8}')) FROM unnest('{e,1,t,a,new,a}'::text[]) v)
        || $${"'{c:1,c:2,c:3,c:4,c:5,c:6,c:7,c:8}'", 0}$$),
    ('CLAIM', 450, $${"'{Table}'", 100000, 200000, 20}$$),
    ('SAVE', 60, $${"'{Table}'", "'{999}'", "'{a}'", "'{1}'", "'{1}'", "'{NULL}'", false}$$),
    ('STATE', 60, $${'Table', '999'}$$),
    ('PAUSE', 60, $${"'{Table}'::text[]", 1, 'a', -1, 60}$$),
    ('RENEW', 60, $${1, 'a', 5}$$),
    ('REFRESH', 60, $${-1, 'a'}$$),
    ('ORIGIN', 60, '{}'),
    ('READ', 60, $${'c:1', '', 20}$$),
    ('EXCHANGE', 100, $${'a', 19990, 19990, "'{1}'", "'{a}'"}$$),
    ('EXCHANGE_AND_PROBE', 60, $${'a', 19990, 19990, "'{}'", "'{}'", "NULL"}$$);

-- Reads are counted within a transaction, so the procedures must not commit.
SELECT regexp_replace(pg_get_functiondef(oid), 'COMMIT( AND CHAIN)?;', 'NULL;', 'g') FROM pg_proc
WHERE pronamespace = 'dunlin'::regnamespace AND prokind = 'p' \gexec

CREATE VIEW relations AS SELECT oid, relkind, reltuples FROM pg_class
WHERE relnamespace = 'dunlin'::regnamespace AND relkind IN ('r', 'i');
SELECT format('ALTER TABLE %s SET (autovacuum_enabled = off)', oid::regclass) FROM relations WHERE relkind = 'r' \gexec

-- A scan that discards entries inside an index returns no rows, so blocks count too.
CREATE VIEW reads AS
SELECT sum(pg_stat_get_xact_blocks_fetched(oid) + pg_stat_get_xact_tuples_returned(oid)) AS count FROM relations;

-- Counts a call's reads, and rolls it back.
CREATE FUNCTION reads_of(call calls) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    before bigint := (SELECT count FROM reads);
    statement text;
BEGIN
    SELECT s.text INTO STRICT statement FROM statements s WHERE s.name = call.name;
    FOR n IN 1..cardinality(call.arguments) LOOP
        statement := replace(statement, '$' || n, call.arguments[n]);
    END LOOP;
    EXECUTE statement;
    RAISE SQLSTATE 'UNDO1';
EXCEPTION WHEN SQLSTATE 'UNDO1' THEN
    RETURN (SELECT count FROM reads) - before;
END $$;

-- PostgreSQL may switch to a generic plan at the sixth run.
CREATE VIEW excess AS SELECT name, max(count) FROM (SELECT c.*, reads_of(c) AS count FROM calls c, generate_series(1, 7)) r
WHERE count > reads_max GROUP BY name;

SELECT set_config('test.mark', (dunlin.changes(NULL, 0)).mark, false) \gset
CALL fill(5);
VACUUM ANALYZE;
SELECT 'small tables', * FROM excess;

SELECT format('DELETE FROM %s', oid::regclass) FROM relations WHERE relkind = 'r' \gexec
CALL fill(20000);
SELECT set_config('test.mark', (dunlin.changes(NULL, 0)).mark, false) \gset
SELECT dunlin.publish('c:4', 'e', '1') \gset
SELECT 'plans for small tables', * FROM excess;

DISCARD PLANS;
SELECT 'statistics of small tables', * FROM excess;

VACUUM ANALYZE;
SELECT 'correct statistics', * FROM excess;

-- VACUUM leaves these numbers while the rows are not yet committed.
VACUUM;
UPDATE relations SET reltuples = 0;
SELECT 'no rows in many pages', * FROM excess;

VACUUM;
UPDATE relations SET reltuples = 1e9;
SELECT 'too many rows', * FROM excess;

VACUUM;
DELETE FROM pg_statistic WHERE starelid IN (SELECT oid FROM relations);
UPDATE relations SET reltuples = 0;
SELECT 'no rows and no column statistics', * FROM excess;
