-- Claims about what a session caches for a trigger, and about the shortcut for one row. It follows expect.sql.
CALL expect($$CREATE TABLE issues (first text, id text PRIMARY KEY, org text DEFAULT 'a', secret text DEFAULT 'hidden');
    CREATE TABLE notes (secret text DEFAULT 'hidden', "100%" int PRIMARY KEY);
    SELECT dunlin.watch_table('issues', 'o:/{org}'), dunlin.watch_table('notes', 'n:%s')$$);
CALL expect($$INSERT INTO issues (id) VALUES (1); INSERT INTO notes ("100%") VALUES (2)$$,
    reload('n:%s', 'notes', '[{"100%":"2"}]'), reload('o:/a', keys => '[{"id":"1"}]'));

-- Values that a format string would get wrong.
SELECT format('CALL expect(%L, %L)', format('INSERT INTO issues (id) VALUES (%L)', id),
    reload('o:/a', keys => format('[{"id":%s}]', to_json(id))))
FROM unnest(ARRAY['', 'NULL', '"', '\', '''', '%s', E'a\nb', E'\t', 'ü']) id \gexec
CALL expect($$INSERT INTO issues (id, org) VALUES (2, NULL); INSERT INTO issues (id, org) VALUES (3, E'a\n1')$$);

-- Each change of the table takes effect at once.
\set edit 'UPDATE issues SET secret = secret WHERE id = ''1'';'
CALL expect(:'edit' || 'ALTER TABLE issues DROP first;' || :'edit', reload('o:/a', keys => '[{"id":"1"}]'));
CALL expect('ALTER TABLE issues RENAME id TO code; UPDATE issues SET org = org WHERE code = ''1'';
    ALTER TABLE issues RENAME code TO id', reload('o:/a', keys => '[{"code":"1"}]'));
CALL expect(:'edit' || 'ALTER TABLE issues DROP org, ADD org text DEFAULT ''b'';' || :'edit',
    reload('o:/a', keys => '[{"id":"1"}]'), reload('o:/b', keys => '[{"id":"1"}]'));
BEGIN;
ALTER TABLE issues DISABLE TRIGGER live;
:edit
ROLLBACK;
CALL expect(:'edit', reload('o:/b', keys => '[{"id":"1"}]'));

-- Wide tables, with the channel's column on either side of the limit.
SELECT format('ALTER TABLE issues ADD extra%s int DEFAULT %1$s', n) FROM generate_series(4, 40) n \gexec
CALL expect($$SELECT dunlin.watch_table('issues', 'w:{extra32}'), dunlin.watch_table('issues', 'w:{extra33}', name => 'second')$$,
    reload('o:/a'), reload('o:/b'));
CALL expect(:'edit' || 'ALTER TABLE issues ADD c1 int;' || :'edit',
    reload('w:32', keys => '[{"id":"1"}]'), reload('w:33', keys => '[{"id":"1"}]'));

-- A partition notices that its root was renamed.
CALL expect($$CREATE TABLE logs (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE TABLE rest PARTITION OF logs DEFAULT;
    SELECT dunlin.watch_table('logs', 'l:a')$$);
CALL expect($$INSERT INTO rest VALUES (1)$$, reload('l:a', 'logs', '[{"id":"1"}]'));
CALL expect($$ALTER TABLE logs RENAME TO lines; INSERT INTO rest VALUES (2)$$, reload('l:a', 'lines'), reload('l:a', 'logs'));
