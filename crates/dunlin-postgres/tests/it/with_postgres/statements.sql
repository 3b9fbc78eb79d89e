-- Claims about statement triggers, arrays, partitions and copied triggers. It follows expect.sql.

-- A bulk write queues one row for each channel that it leaves or enters.
CALL expect($$CREATE TABLE orgs (id text PRIMARY KEY); INSERT INTO orgs VALUES ('a'), ('b');
    CREATE TABLE issues (id int PRIMARY KEY, org_id text DEFAULT 'a' REFERENCES orgs ON DELETE CASCADE, title text);
    SELECT dunlin.watch_table('issues', 'org:{org_id}')$$);
CALL expect($$INSERT INTO issues SELECT generate_series(1, 2000); SELECT assert_queued(1)$$, reload('org:a'));
CALL expect($$UPDATE issues SET org_id = 'b' WHERE id > 1; SELECT assert_queued(2)$$, reload('org:a'), reload('org:b'));
CALL expect($$DELETE FROM orgs WHERE id = 'b'; SELECT assert_queued(1)$$, reload('org:b'));
CALL expect($$DELETE FROM issues WHERE false$$);

-- Statements with several effects, and nested ones.
CALL expect($$INSERT INTO issues VALUES (1), (2) ON CONFLICT (id) DO UPDATE SET title = 'x'; SELECT assert_queued(2)$$,
    reload('org:a', keys => '[{"id":"1"},{"id":"2"}]'));
CALL expect($$WITH gone AS (DELETE FROM issues WHERE id = 2 RETURNING id) INSERT INTO issues SELECT id + 1 FROM gone$$,
    reload('org:a', keys => '[{"id":"2"},{"id":"3"}]'));
CREATE FUNCTION add_issue(id int) RETURNS text LANGUAGE sql AS 'INSERT INTO issues VALUES (id) RETURNING title';
CALL expect($$UPDATE issues SET title = add_issue(id + 1)$$,
    reload('org:a', keys => '[{"id":"1"},{"id":"2"},{"id":"3"},{"id":"4"}]'));

-- The triggers and their cached plans depend on no column.
CALL expect($$ALTER TABLE issues ADD extra int, ALTER id TYPE bigint; UPDATE issues SET extra = 1 WHERE id = 1;
    ALTER TABLE issues DROP extra; UPDATE issues SET title = '' WHERE id = 2$$, reload('org:a', keys => '[{"id":"1"},{"id":"2"}]'));

SELECT current_setting('server_version_num')::int >= 150000 AS has_merge \gset
\if :has_merge
CALL expect($$MERGE INTO issues USING (VALUES (1), (2), (5)) s (n) ON id = n WHEN MATCHED AND n = 1 THEN UPDATE SET title = 'm'
    WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT VALUES (n)$$,
    reload('org:a', keys => '[{"id":"1"},{"id":"2"},{"id":"5"}]'));
\endif

-- The row trigger alone switches publishing on and off, and it stands in for the others.
CALL expect($$ALTER TABLE issues DISABLE TRIGGER live; DELETE FROM issues WHERE id > 1; ALTER TABLE issues ENABLE TRIGGER live$$);
CALL expect($$ALTER TABLE issues DISABLE TRIGGER live_bulk_upd; UPDATE issues SET title = 'y';
    ALTER TABLE issues ENABLE TRIGGER live_bulk_upd$$, reload('org:a', keys => '[{"id":"1"}]'));
CALL expect($$CREATE TABLE base (title text); ALTER TABLE issues INHERIT base; UPDATE base SET title = 'z'$$,
    reload('org:a', keys => '[{"id":"1"}]'));
CALL expect($$SELECT dunlin.watch_table('issues', 'org:{org_id}', 'title')$$, reload('org:a'), reload('org:b'));
CALL expect($$UPDATE issues SET title = 'w'$$, 'org:a {"table":"issues","key":{"id":1},"row":{"id":1,"title":"w"}}');
CALL expect($$SELECT dunlin.watch_table('issues', 'org:{org_id}')$$, reload('org:a'), reload('org:b'));

-- A view can't stand in for a transition table.
CALL expect($$CREATE TEMPORARY VIEW dunlin_new AS SELECT 9 AS id, current_user AS org_id; GRANT SELECT ON dunlin_new TO PUBLIC;
    CREATE OR REPLACE TRIGGER live_bulk_ins AFTER INSERT ON issues
    EXECUTE FUNCTION dunlin.publish_row('org:{org_id}', '', '', 'issues');
    INSERT INTO issues VALUES (2); DROP VIEW dunlin_new$$, reload('org:a'), reload('org:b'));
CALL expect($$DROP TRIGGER live ON issues; DELETE FROM issues WHERE id = 2$$);

-- Cascades within one table run its statement triggers in an unusual order.
CALL expect($$CREATE TABLE tree (id int PRIMARY KEY, parent int REFERENCES tree ON DELETE CASCADE,
    friend int REFERENCES tree ON DELETE SET NULL);
    INSERT INTO tree VALUES (1, NULL, NULL), (2, 1, NULL), (3, 2, NULL), (4, NULL, 3), (5, NULL, 1), (6, 3, NULL);
    SELECT dunlin.watch_table('tree', 't:a')$$);
CALL expect($$DELETE FROM tree WHERE id = 1$$,
    reload('t:a', 'tree', '[{"id":"1"},{"id":"2"},{"id":"3"},{"id":"4"},{"id":"5"},{"id":"6"}]'));

-- Channels and keys have the text of their JSON.
CALL expect($$CREATE TABLE kinds (channel bool, key timestamptz, r numeric, PRIMARY KEY (key, r));
    SELECT dunlin.watch_table('kinds', 'k:{channel}/{r}')$$);
CALL expect($$SET LOCAL timezone = 'Asia/Tokyo'; SET LOCAL datestyle = 'German';
    INSERT INTO kinds VALUES (true, '2026-01-02 09:00', 1.50);
    DO 'BEGIN ASSERT (SELECT key::text FROM kinds) = ''02.01.2026 09:00:00 JST''; END'$$,
    reload('k:true/1.50', 'kinds', '[{"r":"1.50","key":"2026-01-02T00:00:00+00:00"}]'));
CALL expect($$SELECT dunlin.watch_table('kinds', 'z:{key}', 'r')$$, reload('k:true/1.50', 'kinds'));
CALL expect($$SET LOCAL timezone = 'Asia/Tokyo'; ALTER TABLE kinds RENAME r TO renamed; DELETE FROM kinds$$,
    reload('z:2026-01-02T00:00:00+00:00', 'kinds'));
CALL expect($$SET LOCAL timezone = 'Asia/Tokyo'; ALTER TABLE kinds RENAME renamed TO r;
    INSERT INTO kinds VALUES (true, '2026-01-02 09:00', 1)$$, 'z:2026-01-02T00:00:00+00:00 {"table":"kinds",'
    '"key":{"key":"2026-01-02T00:00:00+00:00","r":1},"row":{"key":"2026-01-02T00:00:00+00:00","r":1}}');

-- An array feeds a channel for each old and new element.
CALL expect($$CREATE TABLE posts (id int PRIMARY KEY, watchers text[]); SELECT dunlin.watch_table('posts', 'in:{watchers}')$$);
DO $$ BEGIN ASSERT dunlin.live_tables('in:ann') = '{}'; END $$;
CALL expect_error($$SELECT dunlin.watch_table('posts', 'in:{id[]}')$$, 'is not an array');
CALL expect_error($$SELECT dunlin.watch_table('posts', 'in:{watchers[]}', '*')$$, 'only without `columns`');
CALL expect_error($$SELECT dunlin.watch_table('posts', 'in:{watchers[]}/{watchers[]}')$$, 'only one placeholder');
CALL expect($$SELECT dunlin.watch_table('posts', 'in:{watchers[]}')$$);
CALL expect($$INSERT INTO posts VALUES (1, '{ann,ann,NULL}'), (2, '{}'), (3, NULL)$$, reload('in:ann', 'posts', '[{"id":"1"}]'));
CALL expect($$UPDATE posts SET watchers = '{bob}' WHERE id = 1$$,
    reload('in:ann', 'posts', '[{"id":"1"}]'), reload('in:bob', 'posts', '[{"id":"1"}]'));
CALL expect($$DELETE FROM posts WHERE id > 1$$);
DO $$ BEGIN ASSERT dunlin.live_tables('in:ann') = '{posts}'; END $$;

-- Partitions, including one that is newer than the call.
CALL expect($$CREATE TABLE logs (id int PRIMARY KEY) PARTITION BY RANGE (id);
    CREATE TABLE early PARTITION OF logs FOR VALUES FROM (0) TO (5000); SELECT dunlin.watch_table('logs', 'l:a');
    CREATE TABLE late PARTITION OF logs DEFAULT; RESET ROLE; SELECT dunlin.follow_partitions()$$);
CALL expect($$WITH direct AS (INSERT INTO late VALUES (9000) RETURNING 1) INSERT INTO logs SELECT 1 FROM direct$$,
    reload('l:a', 'logs', '[{"id":"1"},{"id":"9000"}]'));
CALL expect($$WITH direct AS (DELETE FROM late) DELETE FROM early$$, reload('l:a', 'logs', '[{"id":"1"},{"id":"9000"}]'));
CALL expect($$SELECT dunlin.watch_table('logs', 'l:a')$$, reload('l:a', 'logs'));
CALL expect($$INSERT INTO early SELECT generate_series(1, 2000); SELECT assert_queued(1)$$, reload('l:a', 'logs'));
CALL expect($$UPDATE logs SET id = id + 5000; SELECT assert_queued(1)$$, reload('l:a', 'logs'));
CALL expect($$INSERT INTO logs VALUES (1); INSERT INTO late VALUES (9000)$$, reload('l:a', 'logs', '[{"id":"1"},{"id":"9000"}]'));
\set follow 'RESET ROLE; SELECT dunlin.follow_partitions()'
CALL expect(:'follow');
CALL expect('ALTER TABLE logs DETACH PARTITION early;' || :'follow', reload('l:a', 'logs'));
CALL expect($$INSERT INTO early VALUES (2)$$);
CALL expect('ALTER TABLE logs ATTACH PARTITION early FOR VALUES FROM (0) TO (5000);' || :'follow', reload('l:a', 'logs'));
CALL expect('DROP TABLE late;' || :'follow', reload('l:a', 'logs'));

-- A newer partition has no trigger for TRUNCATE.
CALL expect('CREATE TABLE newest PARTITION OF logs DEFAULT;' || :'follow', reload('l:a', 'logs'));
CALL expect('TRUNCATE newest;' || :'follow', reload('l:a', 'logs'));
CALL expect(:'follow');

-- An UPDATE isn't mistaken for a MERGE, which would queue each row.
CALL expect($$SELECT dunlin.watch_table('logs', 'l:a'); INSERT INTO logs SELECT generate_series(6000, 7000)$$, reload('l:a', 'logs'));
PREPARE touch AS UPDATE logs SET id = id;
CREATE FUNCTION touch() RETURNS void LANGUAGE sql AS 'UPDATE logs SET id = id';
CREATE PROCEDURE touch_atomically() BEGIN ATOMIC UPDATE logs SET id = id; END;
EXECUTE touch;
CALL expect('SELECT assert_queued(1)', reload('l:a', 'logs'));
CALL expect('EXECUTE touch; SELECT touch(); CALL touch_atomically(); SELECT assert_queued(3)', reload('l:a', 'logs'));

-- A MERGE moves a row between partitions, however it is run.
\if :has_merge
\set merge 'MERGE INTO logs USING (VALUES (1)) s ON id IN (1, 9999) WHEN MATCHED THEN UPDATE SET id = 10000 - id'
SELECT reload('l:a', 'logs', '[{"id":"1"},{"id":"9999"}]') AS moved \gset
PREPARE move AS :merge;
CREATE FUNCTION move() RETURNS void LANGUAGE sql AS :'merge';
:merge;
CALL expect('', :'moved');
EXECUTE move;
CALL expect('', :'moved');
CALL expect('EXECUTE move', :'moved');
CALL expect('SELECT move()', :'moved');
CREATE FUNCTION touch(overload int) RETURNS void BEGIN ATOMIC :merge; END;
CREATE FUNCTION move_prepared() RETURNS void LANGUAGE sql AS 'EXECUTE move';
CALL expect('SELECT touch(1)', :'moved');
CALL expect('SELECT move_prepared()', :'moved');
-- With this plan, the insert precedes the update.
CALL expect($$SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off;
    MERGE INTO logs USING generate_series(0, 1) n ON id = n
    WHEN MATCHED THEN UPDATE SET id = 3 WHEN NOT MATCHED THEN INSERT VALUES (n)$$,
    reload('l:a', 'logs', '[{"id":"0"},{"id":"1"},{"id":"3"}]'));
\endif

-- The triggers that the manual of 0.1.5 gave for a child table.
CALL expect($recipe$CREATE TABLE comments (issue_id int, text text);
CREATE OR REPLACE FUNCTION comments_changed() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM dunlin.enqueue('org:' || org_id || '/issues', 'reload', '{"table": "comments", "keys": null}')
    FROM issues WHERE id IN (SELECT issue_id FROM changed) GROUP BY org_id;
    RETURN NULL;
END $$;
CREATE OR REPLACE TRIGGER live_insert AFTER INSERT ON comments REFERENCING NEW TABLE changed
    EXECUTE FUNCTION comments_changed();
CREATE OR REPLACE TRIGGER live_update AFTER UPDATE ON comments REFERENCING NEW TABLE changed
    EXECUTE FUNCTION comments_changed();
CREATE OR REPLACE TRIGGER live_delete AFTER DELETE ON comments REFERENCING OLD TABLE changed
    EXECUTE FUNCTION comments_changed();
$recipe$);
CALL expect($$INSERT INTO comments SELECT 1 FROM generate_series(1, 2000)$$, reload('org:a/issues', 'comments'));
CALL expect($$UPDATE comments SET text = 'x'$$, reload('org:a/issues', 'comments'));
CALL expect($$DELETE FROM comments$$, reload('org:a/issues', 'comments'));
DO $$ BEGIN
    ASSERT dunlin.live_tables('org:new/issues') = '{comments}';
    ASSERT dunlin.live_tables('org:new/isues') = '{}' AND dunlin.live_tables('orb:new/issues') = '{}';
    ASSERT dunlin.sends_reload($code$dunlin.enqueue(format('org:%s/issues', r ->> 'id'), 'reload', '{}');$code$, 'org:a/issues');
    ASSERT dunlin.sends_reload($code$name := 'org:' || id; PERFORM dunlin.enqueue(name, 'reload', '{}');$code$, 'org:a');
    ASSERT NOT dunlin.sends_reload($code$dunlin.enqueue('org:' || id, 'onLine', '{}');$code$, 'org:a');
    ALTER TABLE comments DISABLE TRIGGER USER;
    ASSERT dunlin.live_tables('org:new/issues') = '{}';
END $$;
