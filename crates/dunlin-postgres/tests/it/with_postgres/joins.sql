-- Claims about channels that follow foreign keys. It follows expect.sql, and truth.sql covers the kinds of statements.
CALL expect($$CREATE TABLE projects (id int PRIMARY KEY, org text, readers text[]);
    CREATE TABLE users (id int PRIMARY KEY, name text);
    CREATE TABLE issues (id int PRIMARY KEY, project int REFERENCES projects, assignee int REFERENCES users,
        author int REFERENCES users, title text);
    CREATE TABLE comments (issue_id int REFERENCES issues ON DELETE CASCADE, body text);
    GRANT ALL ON comments TO writer;
    INSERT INTO projects VALUES (1, 'a', '{ann,bob}'), (2, 'b', NULL); INSERT INTO users VALUES (1), (2);
    INSERT INTO issues VALUES (1, 1, 1, NULL), (2, 2, 2, 1)$$);

-- Mistakes fail the call.
CALL expect_error($$SELECT dunlin.watch_table('comments', 'o:{projects.org}')$$, 'no foreign key connects');
CALL expect_error($$SELECT dunlin.watch_table('comments', 'o:{issues..id}')$$, 'no foreign key connects');
CALL expect_error($$SELECT dunlin.watch_table('users', 'o:{issues(title).id}')$$, 'no foreign key connects');
CALL expect_error($$SELECT dunlin.watch_table('comments', 'o:{issues.org}')$$, 'has no column org');
CALL expect_error($$SELECT dunlin.watch_table('comments', 'o:{issues.}')$$, 'invalid channel');
CALL expect_error($$SELECT dunlin.watch_table('comments', '{issues.id}')$$, 'invalid channel');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'o:{id}/{projects.org}')$$, 'distant tables must come first');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'o:{projects.org}/{users.id}')$$, 'must lie on one path');
CALL expect_error($$SELECT dunlin.watch_table('issues', '{projects.org}{id}:a')$$, 'can name the namespace');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'o:{projects.org}/{name}')$$, 'has no column name');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'o:{projects.org}', '*')$$, 'only without `columns`');
CALL expect_error($$SELECT dunlin.watch_table('issues', 'o:{projects.readers}')$$, 'needs []');
CALL expect_error($$ALTER TABLE projects ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
    SELECT dunlin.watch_table('issues', 'o:{projects.org}')$$, 'cannot bypass the row-level security');

-- The table needs no primary key, its writers need no grant, and policies hide no channel.
\set watch 'SELECT dunlin.watch_table(''comments'', ''o:{issues.projects.org}'');'
CALL expect(:'watch' || 'ALTER TABLE projects ENABLE ROW LEVEL SECURITY');
CALL expect($$SET LOCAL ROLE writer; INSERT INTO comments VALUES (1)$$, reload('o:a', 'comments'));
DO $$ BEGIN ASSERT dunlin.live_tables('o:new') = '{comments}'; END $$;

-- A changed or cleared key tells both channels.
CALL expect($$UPDATE comments SET issue_id = 2$$, reload('o:a', 'comments'), reload('o:b', 'comments'));
CALL expect($$UPDATE comments SET issue_id = NULL$$, reload('o:b', 'comments'));
CALL expect($$DELETE FROM comments$$);

-- Any other update on the path reloads its own channel. It records no link, which would reach other tenants' writes.
DELETE FROM dunlin.links;
CALL expect($$UPDATE issues SET title = 'x' WHERE id = 1$$, reload('o:a', 'comments'));
CALL expect($$UPDATE projects SET readers = '{}' WHERE id = 2$$, reload('o:b', 'comments'));
CALL expect($$UPDATE projects SET readers = NULL WHERE id = 2$$, reload('o:b', 'comments'));
CALL expect($$UPDATE projects SET readers = NULL WHERE false$$);
DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM dunlin.links); END $$;

-- An update that changes no value there reloads nothing, whatever its size, its trigger and its columns' types.
CALL expect($$ALTER TABLE projects ADD far json DEFAULT '{}'; INSERT INTO projects (id) SELECT generate_series(11, 30)$$);
CALL expect($$UPDATE issues SET title = title; UPDATE projects SET org = org WHERE id = 1; SELECT assert_queued(0)$$);
CALL expect($$UPDATE projects SET org = org; SELECT assert_queued(0)$$);
CALL expect($$ALTER TABLE projects DISABLE TRIGGER dunlin_comments_live_3_bulk; UPDATE projects SET org = org;
    ALTER TABLE projects ENABLE ALWAYS TRIGGER dunlin_comments_live_3_bulk$$);
CALL expect($$UPDATE projects SET far = '[]' WHERE id = 1$$, reload('o:a', 'comments'));
CALL expect($$ALTER TABLE projects DROP far; DELETE FROM projects WHERE id > 10$$);
CALL expect($$UPDATE projects SET org = org WHERE id = 1$$);

-- A bulk write queues one row, and the row trigger switches the others off.
CALL expect($$INSERT INTO comments SELECT 1 FROM generate_series(1, 2000); SELECT assert_queued(1)$$, reload('o:a', 'comments'));
CALL expect($$ALTER TABLE comments DISABLE TRIGGER live; DELETE FROM comments; ALTER TABLE comments ENABLE TRIGGER live$$);

-- A superuser's call leaves the function with the table's owner. A replica's bulk load queues one row too.
\set both 'VARIADIC ARRAY[reload(''o:a'', ''comments''), reload(''o:b'', ''comments'')]'
CALL expect('RESET ROLE; ' || :'watch', :both);
DO $$ BEGIN ASSERT (SELECT proowner = 'web'::regrole FROM pg_proc WHERE proname = 'dunlin_comments_live'); END $$;
CALL expect($$RESET ROLE; SET LOCAL session_replication_role = replica; INSERT INTO comments VALUES (1)$$,
    reload('o:a', 'comments'));
CALL expect($$RESET ROLE; SET LOCAL session_replication_role = replica;
    INSERT INTO comments SELECT 1 FROM generate_series(1, 20); SELECT assert_queued(1)$$, reload('o:a', 'comments'));

-- No change of the schema or the grants fails a write, and no trigger blocks one.
\set edit 'UPDATE comments SET body = body;'
CALL expect(:'edit' || 'ALTER TABLE comments ALTER issue_id TYPE bigint; ALTER TABLE issues DROP title, ALTER id TYPE bigint;'
    || :'edit', reload('o:a', 'comments'));
CALL expect('ALTER TABLE issues RENAME project TO parent;' || :'edit', :both);
CALL expect(:'watch', :both);
CALL expect(:'edit', reload('o:a', 'comments'));
CALL expect('ALTER TABLE projects RENAME TO teams;' || :'edit' || 'ALTER TABLE teams RENAME TO projects', :both);
CALL expect('ALTER TABLE projects FORCE ROW LEVEL SECURITY;' || :'edit' || 'ALTER TABLE projects NO FORCE ROW LEVEL SECURITY', :both);
REVOKE EXECUTE ON FUNCTION dunlin.enqueue_as_text FROM web;
CALL expect(:'edit');
CALL expect_error(:'watch', 'cannot call dunlin.enqueue_as_text');
GRANT EXECUTE ON FUNCTION dunlin.enqueue_as_text TO web;

-- A role that may execute the function can't make it read a table of its own, or choose the channel.
CALL expect($$GRANT EXECUTE ON FUNCTION dunlin_comments_live TO writer; SET LOCAL ROLE writer; CREATE TABLE other (issue_id int);
    CREATE TRIGGER other AFTER INSERT ON other FOR EACH ROW EXECUTE FUNCTION dunlin_comments_live('x:a', '', '', 'x', '1', '');
    INSERT INTO other VALUES (1); DROP TABLE other$$, :both);

-- A new table with a renamed one's name has its own function. One with a dropped table's name takes over.
CALL expect('ALTER TABLE comments RENAME TO archive; CREATE TABLE comments (issue_id int REFERENCES issues);' || :'watch', :both);
CALL expect($$DELETE FROM archive; INSERT INTO comments VALUES (2)$$, :both);
CALL expect('DROP FUNCTION dunlin_comments_live2 CASCADE; DROP TABLE archive;' || :'watch', :both);

-- Another template removes the triggers of the previous path.
CALL expect($$SELECT dunlin.watch_table('comments', 'p:{issues.parent}')$$, :both);
DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = 'projects'::regclass AND NOT tgisinternal); END $$;
CALL expect($$ALTER TABLE comments ADD PRIMARY KEY (issue_id); SELECT dunlin.watch_table('comments', 'p:{issue_id}')$$);
DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM pg_proc WHERE proname ~ '^dunlin_comments'); END $$;

-- A step follows all keys between its tables, unless it names one.
CALL expect($$SELECT dunlin.watch_table('users', 'u:{issues.projects.org}/{issues.projects.id}'),
    dunlin.watch_table('users', 'v:{issues(assignee).projects.readers[]}', name => 'second');
    RESET ROLE; DELETE FROM dunlin.queue$$);
CALL expect($$UPDATE users SET name = 'x' WHERE id = 1$$,
    reload('u:a/1', 'users'), reload('u:b/2', 'users'), reload('v:ann', 'users'), reload('v:bob', 'users'));
CALL expect($$UPDATE issues SET author = 2 WHERE id = 1$$,
    reload('u:a/1', 'users'), reload('v:ann', 'users'), reload('v:bob', 'users'));

-- A placeholder can come from an earlier step. A change of a later one reloads the channels that have its prefix.
CALL expect($$SELECT dunlin.unwatch_table('users'); RESET ROLE; DELETE FROM dunlin.queue$$);
CALL expect($$CREATE TABLE stars (project int REFERENCES projects ON DELETE CASCADE, people text[]);
    INSERT INTO projects VALUES (3, 's%'), (4, 'st'); SELECT dunlin.watch_table('stars', 's:{projects.org}/{people[]}')$$);
\set starred 'reload(''s:s%/ann'', ''stars''), reload(''s:s%/bob'', ''stars'')'
CALL expect($$INSERT INTO stars VALUES (3, '{ann,bob}'), (4, '{cy}')$$, :starred, reload('s:st/cy', 'stars'));
DELETE FROM dunlin.links;
CALL expect($$UPDATE projects SET readers = '{}' WHERE id = 3$$, :starred);
DO $$ BEGIN ASSERT NOT EXISTS (SELECT FROM dunlin.links); END $$;
CALL expect($$DELETE FROM projects WHERE id = 3$$, :starred);
SELECT count(dunlin.lock_channel('s:st/' || n, 0)) FROM generate_series(1, 1500) n;
DELETE FROM projects WHERE id = 4;
DO $$ BEGIN
    WHILE EXISTS (SELECT FROM dunlin.queue) LOOP PERFORM dunlin.drain(1000, 600000); END LOOP;
    ASSERT (SELECT count(DISTINCT channel) FROM dunlin.items WHERE channel LIKE 's:st/%') = 1501;
END $$;

-- Names stay text, also those of the function's variables. Keys can have several columns, and other collations.
CREATE SCHEMA "My app" AUTHORIZATION web;
CALL expect($call$CREATE TABLE "My app"."Team's" (plan text COLLATE "C", "into" int, query date, PRIMARY KEY (plan, "into"));
    CREATE TABLE "%s $$" (channels text COLLATE "POSIX", "a""b" int, FOREIGN KEY (channels, "a""b") REFERENCES "My app"."Team's");
    INSERT INTO "My app"."Team's" VALUES ('x', 1, '2026-01-02'), ('x', 2, '2026-01-03');
    SELECT dunlin.watch_table('"%s $$"', 'q:%''{Team''s.query}')$call$);
CALL expect($call$INSERT INTO "%s $$" VALUES ('x', 1)$call$, reload('q:%''2026-01-02', '%s$$'));
CALL expect($$CREATE TABLE dotted ("a.b" int PRIMARY KEY); SELECT dunlin.watch_table('dotted', 'd:{a.b}')$$);
CALL expect($$INSERT INTO dotted VALUES (1)$$, reload('d:1', 'dotted', '[{"a.b":"1"}]'));

-- A call for a partition can't remove the join of its whole table.
CALL expect($$CREATE TABLE logs (id int PRIMARY KEY, project int REFERENCES projects) PARTITION BY LIST (id);
    CREATE TABLE rest PARTITION OF logs DEFAULT; SELECT dunlin.watch_table('logs', 'l:{projects.org}')$$);
CALL expect_error($$SELECT dunlin.watch_table('rest', 'r:{id}')$$, 'already has an unrelated trigger');

-- The statement triggers that a join leaves behind don't block a later call, which keeps the caller's timeout.
CALL expect($$ALTER TABLE logs DETACH PARTITION rest; DROP TRIGGER live ON logs; SET LOCAL lock_timeout = '1min';
    SELECT dunlin.watch_table('rest', 'r:{projects.org}'), dunlin.watch_table('logs', 'l:{id}');
    DO 'BEGIN ASSERT current_setting(''lock_timeout'') = ''1min''; END'$$);
CALL expect($$INSERT INTO rest VALUES (1, 1), (2, 1); SELECT assert_queued(1)$$, reload('r:a', 'rest'));

-- `unwatch_table` finds a join after a rename, a swap and a drop, and leaves other watches alone.
CREATE VIEW watching AS SELECT tgname FROM pg_trigger WHERE NOT tgisinternal UNION ALL SELECT proname FROM pg_proc;
SELECT count(*) AS object_count FROM watching \gset
CALL expect($$CREATE TABLE tags (id int PRIMARY KEY, project int REFERENCES projects) PARTITION BY LIST (id);
    CREATE TABLE all_tags PARTITION OF tags DEFAULT;
    SELECT dunlin.watch_table('tags', 't:{projects.org}'), dunlin.watch_table('tags', 't:all', 'project', name => 'rows');
    ALTER TABLE tags RENAME TO "Old tags"; CREATE TABLE tags (project int REFERENCES projects);
    SELECT dunlin.watch_table('tags', 't:new/{projects.org}'), dunlin.unwatch_table('"Old tags"')$$);
CALL expect_error($$SELECT dunlin.unwatch_table('all_tags', 'rows')$$, 'its whole table is watched');
CALL expect($$INSERT INTO tags VALUES (1); INSERT INTO "Old tags" VALUES (1, 1)$$,
    reload('t:all', 'Oldtags'), reload('t:all', 'tags'), reload('t:new/a', 'tags'));
CALL expect($$DROP TABLE tags; SELECT dunlin.unwatch_table('public.tags'), dunlin.unwatch_table('"Old tags"', 'rows');
    RESET ROLE; DELETE FROM dunlin.queue$$);
CALL expect($$SELECT dunlin.unwatch_table('tags'); DELETE FROM "Old tags"$$);
SELECT format('DO %L', format('BEGIN ASSERT (SELECT count(*) FROM watching) = %s; END', :object_count)) \gexec

-- The functions outlive dunlin's schema.
SET client_min_messages = error;
DROP SCHEMA dunlin CASCADE;
UPDATE users SET name = 'y';
TRUNCATE users CASCADE;
