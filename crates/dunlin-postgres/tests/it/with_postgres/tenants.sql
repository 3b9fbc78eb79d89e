-- Claims about what a watch keeps from other users and tenants. It follows expect.sql.

-- Row-level security hides a table's keys from the moment that it is enabled.
CALL expect($$CREATE TABLE issues (id text PRIMARY KEY, org text DEFAULT 'a'); SELECT dunlin.watch_table('issues', 'o:{org}')$$);
CALL expect($$INSERT INTO issues VALUES ('open')$$, reload('o:a', keys => '[{"id":"open"}]'));
CALL expect($$ALTER TABLE issues ENABLE ROW LEVEL SECURITY; INSERT INTO issues VALUES ('hidden')$$, reload('o:a'));
CALL expect($$INSERT INTO issues VALUES ('one'), ('two')$$, reload('o:a'));
CALL expect($$UPDATE issues SET org = 'b' WHERE id = 'hidden'$$, reload('o:a'), reload('o:b'));
CALL expect($$ALTER TABLE issues DISABLE TRIGGER live_bulk; DELETE FROM issues WHERE id = 'hidden'$$, reload('o:b'));
CALL expect($$ALTER TABLE issues DISABLE ROW LEVEL SECURITY; DELETE FROM issues WHERE id = 'open'$$,
    reload('o:a', keys => '[{"id":"open"}]'));

CALL expect($$CREATE TABLE logs (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF logs DEFAULT;
    SELECT dunlin.watch_table('logs', 'l:a')$$);
CALL expect($$INSERT INTO rest VALUES (1)$$, reload('l:a', 'logs', '[{"id":"1"}]'));
CALL expect($$ALTER TABLE logs ENABLE ROW LEVEL SECURITY; INSERT INTO rest VALUES (2)$$, reload('l:a', 'logs'));
CALL expect($$INSERT INTO logs VALUES (3)$$, reload('l:a', 'logs'));

-- A value that contains its placeholder's separator reaches no channel, whichever way the trigger takes.
CALL expect($$CREATE TABLE boards (id int PRIMARY KEY, org text, name text DEFAULT 'x', readers text[]);
    CREATE TABLE cards (board int REFERENCES boards);
    SELECT dunlin.watch_table('boards', 'keys:{org}/{name}'), dunlin.watch_table('cards', 'join:{boards.org}/cards'),
        dunlin.watch_table('boards', 'rows:{org}/{name}', 'name', name => 'rows'),
        dunlin.watch_table('boards', 'array:{readers[]}/inbox', name => 'array')$$);
CALL expect($$INSERT INTO boards VALUES (1, 'acme/hr', 'x', '{ann/x}')$$);
CALL expect($$INSERT INTO boards VALUES (2, 'acme/hr'), (3, 'acme/'); INSERT INTO cards VALUES (1)$$);
CALL expect($$ALTER TABLE boards DISABLE TRIGGER live_bulk; DELETE FROM boards WHERE id > 1$$);
CALL expect($$ALTER TABLE boards DROP readers, DROP CONSTRAINT boards_pkey CASCADE;
    SELECT dunlin.unwatch_table('cards'), dunlin.unwatch_table('boards', 'array'); DELETE FROM boards$$);

-- The last placeholder's separator is a slash.
CALL expect($$CREATE TABLE teams (id int PRIMARY KEY, org text, readers text[]); CREATE TABLE notes (team int REFERENCES teams);
    SELECT dunlin.watch_table('teams', 'keys:{org}'), dunlin.watch_table('notes', 'join:{teams.org}'),
        dunlin.watch_table('teams', 'rows:{org}', 'org', name => 'rows'),
        dunlin.watch_table('teams', 'array:{readers[]}', name => 'array')$$);
CALL expect($$INSERT INTO teams VALUES (1, 'acme/hr', '{ann/x}')$$);
CALL expect($$INSERT INTO teams VALUES (2, 'acme/hr'), (3, 'acme/'); INSERT INTO notes VALUES (1)$$);
CALL expect($$ALTER TABLE teams DISABLE TRIGGER live_bulk; DELETE FROM teams WHERE id > 1$$);

-- A star allows it.
CALL expect($$CREATE TABLE docs (id int PRIMARY KEY, path text, links text[]); CREATE TABLE edits (doc int REFERENCES docs);
    SELECT dunlin.watch_table('docs', 'dk:{*path}'), dunlin.watch_table('edits', 'dj:{*docs.path}'),
        dunlin.watch_table('docs', 'dr:{*path}', 'path', name => 'rows'),
        dunlin.watch_table('docs', 'da:{*links[]}', name => 'array')$$);
CALL expect($$INSERT INTO docs VALUES (1, 'a/b', '{c/d}')$$,
    reload('da:c/d', 'docs', '[{"id":"1"}]'), reload('dj:a/b', 'edits'), reload('dk:a/b', 'docs', '[{"id":"1"}]'),
    'dr:a/b {"table":"docs","key":{"id":1},"row":{"id":1,"path":"a/b"}}');
CALL expect($$INSERT INTO edits VALUES (1)$$, reload('dj:a/b', 'edits'));
CALL expect_error($$SELECT dunlin.watch_table('docs', 'dk:{*paht}')$$, 'has no column paht');

-- A value of a fixed form may contain its separator.
CALL expect($$CREATE TABLE files (id uuid PRIMARY KEY, org text, path text);
    SELECT dunlin.watch_table('files', 'f:{id}-{org}/{*path}')$$);
\set id a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11
CALL expect(format($$INSERT INTO files VALUES (%L, 'a-b', 'c/d')$$, :'id'),
    reload(format('f:%s-a-b/c/d', :'id'), 'files', format('[{"id":"%s"}]', :'id')));
