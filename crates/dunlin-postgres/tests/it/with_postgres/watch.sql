-- Claims about `dunlin.watch_table`, and about triggers whose table has changed. It follows expect.sql.

-- Mistakes fail the call.
CALL expect($$CREATE TABLE issues (id bigint PRIMARY KEY, org text DEFAULT 'a', title text, at timestamp);
    GRANT ALL ON issues TO writer; CREATE TABLE keyless (id int)$$);
CALL expect_error($$SELECT dunlin.watch_table('issues', 'org:{orb}')$$, 'has no column orb');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'org:{org')$$, 'invalid channel');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'issues')$$, 'invalid channel');
CALL expect_error($$SELECT dunlin.watch_table('issues', NULL)$$, 'accepts no NULL');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'org:a', 'tile')$$, 'has no column tile');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'org:a', 'title', 'who')$$, 'has no column who');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'org:a', '*')$$, 'timestamp without a zone');
CALL expect_error($$SELECT dunlin.watch_table('keyless', 'org:a')$$, 'needs a primary key');
CALL expect_error($$CREATE TRIGGER live BEFORE UPDATE ON issues FOR EACH ROW
    EXECUTE FUNCTION suppress_redundant_updates_trigger(); SELECT dunlin.watch_table('issues', 'org:a')$$, 'unrelated trigger');
CALL expect_error($$RESET ROLE; REVOKE EXECUTE ON FUNCTION dunlin.publish_row FROM web; SET ROLE web;
    SELECT dunlin.reload_table('issues')$$, 'permission denied');

-- Only exact keys are published, in one item for each channel. Writers need no grant.
CALL expect($$SELECT dunlin.watch_table('issues', 'org:{org}')$$);
CALL expect($$SET LOCAL ROLE writer; INSERT INTO issues VALUES (1), (9007199254740993); UPDATE issues SET title = 'x'$$,
    reload('org:a', keys => '[{"id":"1"},{"id":"9007199254740993"}]'));
CALL expect($$UPDATE issues SET org = 'b', id = 2 WHERE id = 1$$,
    reload('org:a', keys => '[{"id":"1"}]'), reload('org:b', keys => '[{"id":"2"}]'));
CALL expect($$INSERT INTO issues VALUES (3, NULL), (4, repeat('x', 200))$$);
CALL expect($$INSERT INTO issues SELECT generate_series(100, 200)$$, reload('org:a'));
CALL expect($$TRUNCATE issues$$, reload('org:a'), reload('org:b'));

-- No change of the table fails a write.
CALL expect($$ALTER TABLE issues RENAME title TO summary; INSERT INTO issues VALUES (1)$$, reload('org:a', keys => '[{"id":"1"}]'));
CALL expect($$ALTER TABLE issues RENAME org TO team; INSERT INTO issues VALUES (2)$$, reload('org:a'), reload('org:b'));
CALL expect($$DO 'BEGIN DELETE FROM issues; RAISE division_by_zero; EXCEPTION WHEN division_by_zero THEN END';
    DELETE FROM issues WHERE id = 2$$, reload('org:a'), reload('org:b'));
-- Many transactions share one reload.
SELECT 'UPDATE issues SET id = 1' FROM generate_series(1, 3) \gexec
CALL expect('', reload('org:a'), reload('org:b'));
CALL expect($$SELECT dunlin.watch_table('issues', 'org:{team}')$$, reload('org:a'), reload('org:b'));
CALL expect($$ALTER TABLE issues RENAME TO "Task"; DELETE FROM "Task"$$, reload('org:a', 'Task'), reload('org:a'));
DO $$ BEGIN
    ASSERT dunlin.live_tables('org:new') @> '{Task,issues}' AND dunlin.live_tables('orb:a') = '{}';
    DROP TABLE "Task";
    ASSERT dunlin.live_tables('org:a') = '{}';
END $$;

-- The same holds for a manual trigger, whose items are unchanged until then. `watch_table` replaces it.
CALL expect($$CREATE TABLE notes (id int PRIMARY KEY, title text); CREATE TRIGGER live AFTER INSERT OR UPDATE OR DELETE
    ON notes FOR EACH ROW EXECUTE FUNCTION dunlin.publish_row('n:a', 'title'); INSERT INTO notes VALUES (1, 'old')$$,
    'n:a {"table":"notes","key":{"id":1},"row":{"id":1,"title":"old"}}');
CALL expect($$ALTER TABLE notes RENAME title TO summary; DELETE FROM notes$$, reload('n:a', 'notes'));
CALL expect($$SELECT dunlin.watch_table('notes', 'n:a', 'summary')$$, reload('n:a', 'notes'));
CALL expect($$CREATE TRIGGER early BEFORE INSERT ON notes FOR EACH ROW EXECUTE FUNCTION dunlin.publish_row();
    INSERT INTO notes VALUES (1, 'new')$$, 'n:a {"table":"notes","key":{"id":1},"row":{"id":1,"summary":"new"}}');
CALL expect($$ALTER TABLE notes DROP CONSTRAINT notes_pkey; DELETE FROM notes$$, reload('n:a', 'notes'));
CALL expect($$CREATE TRIGGER late AFTER TRUNCATE ON keyless EXECUTE FUNCTION dunlin.publish_row('n:a'); TRUNCATE keyless$$,
    'n:a {"table":"keyless"}');
DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM dunlin.items WHERE event = 'row'); END $$;

-- Partitions, a second channel, and a key that is too long to send.
CALL expect($$CREATE TABLE logs (id text PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF logs DEFAULT;
    SELECT dunlin.watch_table('logs', 'l:a'), dunlin.watch_table('logs', 'l:ü', name => 'second')$$);
CALL expect($$INSERT INTO rest VALUES (repeat('x', 700))$$, reload('l:a', 'logs'), reload('l:ü', 'logs'));
CALL expect($$TRUNCATE rest$$, reload('l:a', 'logs'), reload('l:ü', 'logs'));
CALL expect($$SELECT dunlin.watch_table('logs', 'l:a')$$, reload('l:a', 'logs'), reload('l:ü', 'logs'));

-- ENABLE TRIGGER makes a trigger ignore replicated writes, until the call is repeated.
CALL expect($$ALTER TABLE logs ENABLE TRIGGER USER; ALTER TABLE rest ENABLE TRIGGER USER; SELECT dunlin.watch_table('logs', 'l:a')$$,
    reload('l:a', 'logs'), reload('l:ü', 'logs'));
CALL expect($$RESET ROLE; SET LOCAL session_replication_role = replica; INSERT INTO logs VALUES ('r')$$,
    reload('l:a', 'logs', '[{"id":"r"}]'));

-- A dump's script brings the queue and its sequence, so its rows publish nothing.
CALL expect($$RESET ROLE; SET LOCAL session_replication_role = replica; SET LOCAL check_function_bodies = off;
    INSERT INTO logs VALUES ('restored')$$);

-- A virtual column is never published as null.
SELECT current_setting('server_version_num')::int >= 180000 AS has_virtual_columns \gset
\if :has_virtual_columns
CALL expect($$CREATE TABLE lines (id int PRIMARY KEY, total int GENERATED ALWAYS AS (id * 2)); CREATE TRIGGER live
    AFTER INSERT ON lines FOR EACH ROW EXECUTE FUNCTION dunlin.publish_row('v:2'); INSERT INTO lines VALUES (0)$$,
    reload('v:2', 'lines'));
CALL expect($$CREATE OR REPLACE TRIGGER live AFTER INSERT ON lines FOR EACH ROW
    EXECUTE FUNCTION dunlin.publish_row('v:{total}', 'id'); INSERT INTO lines VALUES (1)$$, reload('v:2', 'lines'));
CALL expect_error($$SELECT dunlin.watch_table('lines', 'v:{total}')$$, 'make it STORED');
CALL expect_error($$SELECT dunlin.watch_table('lines', 'v:2', '*')$$, 'make it STORED');
CALL expect($$SELECT dunlin.watch_table('lines', 'v:{id}')$$, reload('v:2', 'lines'));
CALL expect($$INSERT INTO lines VALUES (2)$$, reload('v:2', 'lines', '[{"id":"2"}]'));
\endif
