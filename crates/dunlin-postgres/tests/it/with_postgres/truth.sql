-- Runs generated statements, and compares what they publish with the rows that each channel has before and after. It
-- follows expect.sql, and reads the variables `seed`, `count` and `is_partitioned`.
SET client_min_messages = error;
SET ROLE web;
CREATE TABLE projects (id int PRIMARY KEY, org int, note int);
CREATE TABLE users (id int PRIMARY KEY, boss int REFERENCES users ON DELETE CASCADE ON UPDATE CASCADE, note int);

SELECT CASE WHEN :is_partitioned THEN 'PARTITION BY RANGE (id)' ELSE '' END AS layout \gset
CREATE TABLE issues (
    id int PRIMARY KEY, project int REFERENCES projects ON DELETE CASCADE ON UPDATE CASCADE, note int,
    assignee int REFERENCES users ON DELETE SET NULL ON UPDATE SET NULL,
    author int REFERENCES users ON DELETE CASCADE ON UPDATE CASCADE
) :layout;
CREATE TABLE comments (id int PRIMARY KEY, issue int REFERENCES issues ON DELETE CASCADE ON UPDATE CASCADE, note int) :layout;
CREATE TABLE logs (id int PRIMARY KEY, org int, note int, readers int[] GENERATED ALWAYS AS (ARRAY[org, note]) STORED) :layout;

\if :is_partitioned
-- One partition has its columns in another order, and one has a second level.
CREATE TABLE comments_low (note int, issue int, id int NOT NULL);
ALTER TABLE comments ATTACH PARTITION comments_low FOR VALUES FROM (0) TO (9);
CREATE TABLE comments_high PARTITION OF comments DEFAULT PARTITION BY RANGE (id);
CREATE TABLE comments_leaf PARTITION OF comments_high DEFAULT;
CREATE TABLE issues_low PARTITION OF issues FOR VALUES FROM (0) TO (9);
CREATE TABLE issues_high PARTITION OF issues DEFAULT;
CREATE TABLE logs_low PARTITION OF logs FOR VALUES FROM (0) TO (9);
\endif

CREATE PROCEDURE watch_all() LANGUAGE sql AS $$ SELECT FROM (VALUES
    ('projects', 'a:{org}', ''),
    ('projects', 'b:{org}', '*'),
    ('users', 'c:{boss}', ''),
    ('issues', 'd:{project}', ''),
    ('comments', 'e:{issue}', ''),
    ('logs', 'f:{org}', ''),
    ('logs', 'g:{readers[]}', ''),
    ('issues', 'h:{projects.org}', ''),
    ('comments', 'i:{issues.projects.org}', ''),
    ('users', 'j:{issues.projects.org}', ''),
    ('projects', 'k:{issues.users(assignee).id}', ''),
    ('users', 'l:{users.boss}', ''),
    ('comments', 'm:{issues.projects.org}/{issues.assignee}/{note}', ''),
    ('users', 'n:{issues(author).projects.org}/{boss}/all', '')
) w (name, channel, columns), dunlin.watch_table(name::regclass, channel, columns, name => 'live_' || left(channel, 1)) $$;
CALL watch_all();

-- A subscription runs no bulk triggers for its writes. In the replica role, this has the same effect.
CREATE PROCEDURE imitate_subscription() LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('test.is_subscription', true) = 'on' THEN
        EXECUTE (SELECT string_agg(format('ALTER TABLE ONLY %s ENABLE TRIGGER %I', tgrelid::regclass, tgname), ';')
            FROM pg_trigger WHERE tgname ~ '_bulk');
    END IF;
END $$;
CALL imitate_subscription();

\if :is_partitioned
CREATE TABLE logs_newer PARTITION OF logs DEFAULT;
\endif

-- What a route would return for each channel. It shows all columns on a join's path.
CREATE VIEW truth AS SELECT * FROM (
    SELECT unnest(ARRAY['a:', 'b:']) || org, id, p::text FROM projects p
    UNION SELECT 'c:' || boss, id, u::text FROM users u
    UNION SELECT 'd:' || project, id, i::text FROM issues i
    UNION SELECT 'e:' || issue, id, c::text FROM comments c
    UNION SELECT 'f:' || org, id, l::text FROM logs l
    UNION SELECT 'g:' || unnest(readers), id, l::text FROM logs l
    UNION SELECT 'h:' || org, i.id, concat(i, p) FROM issues i JOIN projects p ON p.id = project
    UNION SELECT 'i:' || org, c.id, concat(c, i, p)
    FROM comments c JOIN issues i ON i.id = issue JOIN projects p ON p.id = project
    UNION SELECT 'j:' || org, u.id, concat(u, i, p)
    FROM users u JOIN issues i ON u.id IN (assignee, author) JOIN projects p ON p.id = project
    UNION SELECT 'k:' || assignee, p.id, concat(p, i, u)
    FROM projects p JOIN issues i ON p.id = project JOIN users u ON u.id = assignee
    UNION SELECT 'l:' || b.boss, u.id, concat(u, b) FROM users u JOIN users b ON b.id = u.boss
    UNION SELECT 'm:' || org || '/' || assignee || '/' || c.note, c.id, concat(c, i, p)
    FROM comments c JOIN issues i ON i.id = issue JOIN projects p ON p.id = project
    UNION SELECT 'n:' || org || '/' || boss || '/all', u.id, concat(u, i, p)
    FROM users u JOIN issues i ON u.id = author JOIN projects p ON p.id = project
) t (channel, id, content) WHERE channel IS NOT NULL;
GRANT ALL ON ALL TABLES IN SCHEMA public TO writer;
RESET ROLE;

-- In a template, %1$s is a table, %2$s a column, %3$s its value, %4$s a condition, %5$s an ID, and %6$s a second table.
CREATE TABLE kinds (template text, effective int DEFAULT 0);
INSERT INTO kinds VALUES
    ('INSERT INTO %1$s (id, note) VALUES (%5$s, 1) ON CONFLICT (id) DO UPDATE SET %2$s = %3$s'),
    ('INSERT INTO %1$s (id, %2$s) SELECT n, %3$s FROM generate_series(1, %5$s) n ON CONFLICT (id) DO UPDATE SET %2$s = %3$s'),
    ('UPDATE %1$s SET %2$s = %3$s WHERE %4$s'),
    ('UPDATE %1$s SET note = note + 1 WHERE %4$s'),
    ('UPDATE %1$s SET id = id + 16, %2$s = %3$s WHERE %4$s'),
    ('DELETE FROM %1$s WHERE %4$s'),
    ('TRUNCATE %1$s CASCADE'),
    ('WITH gone AS (DELETE FROM %6$s WHERE %4$s) UPDATE %1$s SET %2$s = %3$s WHERE id = %5$s'),
    ('WITH gone AS (DELETE FROM %1$s WHERE %4$s RETURNING id) INSERT INTO %1$s (id, %2$s) SELECT id, %3$s FROM gone'),
    ('UPDATE %1$s SET %2$s = %3$s, id = id + run(''DELETE FROM %6$s WHERE id = %5$s'') WHERE %4$s');
INSERT INTO kinds SELECT 'MERGE INTO %1$s USING generate_series(1, 16) n ON id = n WHEN MATCHED AND %4$s THEN ' || action
FROM (VALUES
    ('UPDATE SET id = id + 16, %2$s = %3$s'),
    ('UPDATE SET id = id + 16 WHEN NOT MATCHED THEN INSERT (id, %2$s) VALUES (n, %3$s)'),
    ('UPDATE SET id = id + 16, %2$s = %3$s WHEN MATCHED AND id = %5$s THEN DELETE'),
    ('DELETE WHEN MATCHED AND id = %5$s THEN UPDATE SET %2$s = %3$s WHEN NOT MATCHED THEN INSERT (id) VALUES (n)')
) a (action) WHERE current_setting('server_version_num')::int >= 150000;

CREATE FUNCTION run(statement text) RETURNS int LANGUAGE plpgsql AS 'BEGIN EXECUTE statement; RETURN 0; END';
CREATE FUNCTION any_id() RETURNS int RETURN 1 + floor(random() * 16);
CREATE FUNCTION any_of(choices anyarray) RETURNS anyelement LANGUAGE sql
AS 'SELECT choices[1 + floor(random() * cardinality(choices))]';

CREATE FUNCTION generate(template text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    -- Partitioned tables count twice.
    tables text[] := ARRAY(SELECT relname FROM pg_class, generate_series(1, CASE relkind WHEN 'p' THEN 2 ELSE 1 END)
        WHERE relowner = 'web'::regrole AND relkind IN ('r', 'p') ORDER BY 1);
    target text := any_of(tables);
    columns text[] := ARRAY(SELECT attname FROM pg_attribute
        WHERE attrelid = target::regclass AND attnum > 0 AND attname NOT IN ('id', 'readers') ORDER BY 1);
BEGIN
    RETURN format(template, target, any_of(columns), any_of(ARRAY['NULL::int', any_id()::text, any_id()::text]),
        'id ' || any_of('{=,=,<,>}'::text[]) || any_id(), any_id(), any_of(tables));
END $$;

-- Replaces most of the rows that statements have deleted or moved.
CREATE PROCEDURE refill() LANGUAGE sql AS $$
    SELECT run(format('DELETE FROM %s WHERE id > 16', t)) FROM unnest('{projects,users,issues,comments,logs}'::text[]) t;
    INSERT INTO projects SELECT n, any_id(), 1 FROM generate_series(1, 16) n ON CONFLICT DO NOTHING;
    INSERT INTO users SELECT n, nullif(n / 3, 0), 1 FROM generate_series(1, 16) n ON CONFLICT DO NOTHING;
    INSERT INTO issues SELECT n, any_id(), 1, any_id(), any_id() FROM generate_series(1, 16) n ON CONFLICT DO NOTHING;
    INSERT INTO comments SELECT n, any_id(), 1 FROM generate_series(1, 14) n ON CONFLICT DO NOTHING;
    INSERT INTO logs SELECT n, any_id(), 1 FROM generate_series(1, 14) n ON CONFLICT DO NOTHING;
$$;

-- What the queue says about each channel's rows. `channel` is a pattern, and a null `id` stands for all rows.
CREATE VIEW notices AS
SELECT CASE channel WHEN '' THEN event ELSE channel END AS channel, (coalesce(b -> 'key', b #> '{keys,0}') ->> 'id')::int AS id
FROM dunlin.queue, CAST(convert_from(body, 'UTF8') AS jsonb) b;

-- Returns whether any channel's rows have changed.
CREATE FUNCTION check_statement(statement text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    before truth[] := ARRAY(SELECT t FROM truth t);
    after truth[];
    differences truth[];
    faults text;
BEGIN
    BEGIN
        SET LOCAL ROLE writer;
        EXECUTE statement;
        RESET ROLE;
    EXCEPTION WHEN integrity_constraint_violation OR triggered_data_change_violation THEN
        RETURN false;
    END;
    after := ARRAY(SELECT t FROM truth t);

    -- A prefix reaches only the channels that have had a subscriber.
    INSERT INTO dunlin.channels (name, last, time_us)
    SELECT t.channel, 0, 0 FROM unnest(before || after) t WHERE t.channel > 'm' ON CONFLICT DO NOTHING;
    PERFORM dunlin.follow_partitions(), dunlin.expand_joins(100000);

    differences := ARRAY(SELECT ROW(t.*) FROM unnest(before || after) t GROUP BY channel, id, content HAVING count(*) = 1);
    WITH n AS MATERIALIZED (TABLE notices) SELECT string_agg(d::text, ' ') INTO faults FROM unnest(differences) d
    WHERE NOT EXISTS (SELECT FROM n WHERE d.channel LIKE n.channel AND coalesce(n.id, d.id) = d.id);
    ASSERT faults IS NULL, format('%s did not publish %s', statement, faults);

    -- Reloading everything would pass that check.
    ASSERT statement ~ 'TRUNCATE' OR NOT EXISTS (SELECT FROM dunlin.queue WHERE channel = ''), statement || ' reloaded all';

    -- With several writes or a cascade within one table, a row can pass through a third channel.
    SELECT string_agg(n::text, ' ') INTO faults FROM (
        SELECT channel, id FROM notices WHERE id IS NOT NULL EXCEPT SELECT channel, id FROM unnest(before || after)
    ) n WHERE statement !~ 'WITH|run|refill' AND channel !~ '^c';
    ASSERT faults IS NULL, format('%s leaked %s', statement, faults);

    DELETE FROM dunlin.queue;
    DELETE FROM dunlin.links;
    RETURN differences <> '{}';
END $$;

-- Drops or disables some triggers, and repeats the calls, which skip the tables that they find unchanged.
CREATE PROCEDURE damage_and_repair() LANGUAGE plpgsql AS $$
BEGIN
    FOR n IN 1..6 LOOP
        EXECUTE any_of(ARRAY(
            SELECT format(d.template, t.tgname, t.tgrelid::regclass) FROM pg_trigger t,
                unnest(ARRAY['DROP TRIGGER %I ON %s', 'ALTER TABLE %2$s DISABLE TRIGGER %1$I']) d (template)
            WHERE NOT t.tgisinternal AND t.tgparentid = 0 ORDER BY 1
        ));
    END LOOP;

    CALL watch_all();
    CALL imitate_subscription();
    DELETE FROM dunlin.queue;
END $$;

CREATE PROCEDURE check_statements(count int) LANGUAGE plpgsql AS $$
DECLARE
    chosen text;
BEGIN
    FOR n IN 0..count - 1 LOOP
        -- Statements share a transaction, so that a flag that one leaves behind would affect the next.
        IF n % 4 = 0 THEN
            COMMIT;
            PERFORM check_statement('CALL refill()');
        END IF;

        -- A repair also covers the newer partition, so the first half has none.
        IF n % 60 = 0 AND n >= count / 2 THEN
            CALL damage_and_repair();
        END IF;

        chosen := any_of(ARRAY(SELECT template FROM kinds ORDER BY 1));
        IF check_statement(generate(chosen)) THEN
            UPDATE kinds SET effective = effective + 1 WHERE template = chosen;
        END IF;
    END LOOP;
    ASSERT (SELECT min(effective) FROM kinds) > 0, 'a kind of statement never changed a channel';
END $$;

SET jit = off;
SELECT setseed(1.0 / :seed), dunlin.follow_partitions();
DELETE FROM dunlin.queue;
CALL check_statements(:count);
