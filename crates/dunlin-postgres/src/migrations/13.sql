-- Live tables: calls that spare the application's locks, placeholders from several tables of a path, tables that were
-- replaced, `unwatch_table`, and cheaper single-row writes. Orders also reach servers outside the cluster. This locks no
-- table and changes no trigger. The two rules at the top of migration 5 apply, and docs/design/018-live-tables.md explains
-- the design.
--
-- `split_template`, `join_query` and `create_path_triggers` remain for the calls that run during this migration.

-- Part 1: locking tables without a deadlock at the application's expense.

-- A table and its partitions. Unlike `partition_tree`, this omits the children of plain inheritance.
CREATE FUNCTION dunlin.table_parts(relation oid) RETURNS oid[] LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT CASE c.relkind WHEN 'p' THEN dunlin.partition_tree(c.oid) ELSE ARRAY[c.oid] END
    FROM pg_class c WHERE c.oid = relation
$$;

-- The other transactions whose locks on a table keep this one from blocking its writers, or also its readers.
CREATE FUNCTION dunlin.lock_holders(part oid, blocks_readers boolean) RETURNS SETOF pg_locks LANGUAGE sql
SET search_path = pg_catalog, pg_temp AS $$
    SELECT l.* FROM pg_locks l JOIN pg_database d ON d.oid = l.database AND d.datname = current_database()
    WHERE l.locktype = 'relation' AND l.relation = part AND l.granted AND l.pid IS DISTINCT FROM pg_backend_pid()
    AND l.mode <> 'SIReadLock' AND (blocks_readers OR l.mode NOT IN ('AccessShareLock', 'RowShareLock'))
$$;

-- How long this transaction can wait for a lock without causing another one to abort. It is NULL, for no limit, if this one
-- has locked only catalogs, whose OIDs are below 16384.
--
-- A process looks for a deadlock once, `deadlock_timeout` after it began to wait, and aborts itself if it finds one. So our
-- wait must end well before the next such check. The margins allow for a late timer, both theirs and ours.
CREATE FUNCTION dunlin.harmless_wait() RETURNS interval LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT least(min(l.waitstart) FILTER (WHERE l.waitstart > c.now - 2 * c.timeout), c.now) + c.timeout / 2 - c.now
    FROM pg_locks l, (SELECT clock_timestamp(), current_setting('deadlock_timeout')::interval) c (now, timeout)
    GROUP BY c.now, c.timeout
    HAVING bool_or(l.pid = pg_backend_pid() AND l.locktype <> 'virtualxid' AND (l.relation < 16384) IS NOT TRUE)
$$;

-- Locks one table. If others may be waiting for this transaction, it fails after `wait_max` at the latest.
CREATE FUNCTION dunlin.lock_part(part regclass, blocks_readers boolean, wait_max interval) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    statement text := format('LOCK TABLE ONLY %s IN %s MODE', part,
        CASE WHEN blocks_readers THEN 'ACCESS EXCLUSIVE' ELSE 'SHARE ROW EXCLUSIVE' END);
    callers_timeout text := current_setting('lock_timeout');
    harmless interval;
BEGIN
    -- Reading `pg_locks` for each of many partitions would take quadratic time.
    BEGIN
        EXECUTE statement || ' NOWAIT';
        RETURN;
    EXCEPTION WHEN lock_not_available THEN
        PERFORM pg_stat_clear_snapshot();
    END;

    -- Autovacuum, which has no role, yields only to a wait of `deadlock_timeout`. This mode blocks no reads or writes.
    PERFORM FROM dunlin.lock_holders(part, false) h JOIN pg_stat_activity a ON a.pid = h.pid WHERE a.usesysid IS NULL;
    IF FOUND THEN
        EXECUTE format('LOCK TABLE ONLY %s IN SHARE UPDATE EXCLUSIVE MODE', part);
    END IF;

    harmless := dunlin.harmless_wait();
    IF harmless IS NULL THEN
        EXECUTE statement;
    ELSIF harmless < '1 ms' THEN
        EXECUTE statement || ' NOWAIT';
    ELSE
        PERFORM set_config('lock_timeout', ceil(extract(epoch FROM least(harmless, wait_max)) * 1000)::text, true);
        EXECUTE statement;
        PERFORM set_config('lock_timeout', callers_timeout, true);
    END IF;
END $$;

-- Whether one of these processes waits for this transaction, directly or behind others.
CREATE FUNCTION dunlin.blocks_any(pids integer[]) RETURNS boolean LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    WITH RECURSIVE chain (pid) AS (SELECT unnest(pids) UNION SELECT unnest(pg_blocking_pids(c.pid)) FROM chain c)
    SELECT EXISTS (SELECT FROM chain c WHERE c.pid = pg_backend_pid())
$$;

-- Takes the locks for creating triggers on some tables, and for dropping them from others. If a table stays busy, it
-- releases them all, and starts again with that one. It can't release the transaction's earlier locks, so it fails if the
-- table's user waits for one of those.
CREATE FUNCTION dunlin.take_locks(creating oid[], dropping oid[]) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    hint CONSTANT text := 'Retry the transaction, or begin it with dunlin.lock_tables for all tables of its channels.';
    callers_timeout interval := nullif(current_setting('lock_timeout')::interval, '0');
    deadline timestamptz := clock_timestamp() + coalesce(callers_timeout, '1 minute');
    exclusive oid[] := ARRAY(SELECT unnest(dunlin.table_parts(t)) FROM unnest(dropping) t);
    -- CREATE TRIGGER needs fewer privileges than LOCK. Without those, it waits for its table as usual.
    parts oid[] := ARRAY(
        SELECT c.oid FROM unnest(ARRAY(SELECT unnest(dunlin.table_parts(t)) FROM unnest(creating) t) || exclusive)
        WITH ORDINALITY p (oid, place) JOIN pg_class c ON c.oid = p.oid
        WHERE c.relkind IN ('r', 'p') AND has_table_privilege(c.oid, 'UPDATE, DELETE, TRUNCATE')
        GROUP BY c.oid ORDER BY min(p.place)
    );
    wait_max interval := '100 ms';
    part oid;
    holders record;
    first_holders text[];
BEGIN
    LOOP
        BEGIN
            FOREACH part IN ARRAY parts LOOP
                PERFORM dunlin.lock_part(part, part = ANY (exclusive), least(wait_max, callers_timeout));
            END LOOP;
            RETURN;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            parts := part || array_remove(parts, part);
        END;

        SELECT array_agg(h.pid) AS pids, array_agg(h.virtualtransaction) AS transactions INTO holders
        FROM dunlin.lock_holders(part, part = ANY (exclusive)) h;
        IF dunlin.blocks_any(holders.pids) THEN
            RAISE deadlock_detected USING HINT = hint, MESSAGE = format(
                'cannot lock %s: a transaction that uses it is waiting for an earlier lock of this one', part::regclass);
        END IF;

        -- Like LOCK, this outwaits one long transaction. The deadline is for those that keep overlapping.
        first_holders := coalesce(first_holders, holders.transactions);
        IF callers_timeout IS NULL AND first_holders && holders.transactions THEN
            deadline := clock_timestamp() + '1 minute';
        ELSIF clock_timestamp() >= deadline THEN
            RAISE lock_not_available USING HINT = hint,
                MESSAGE = format('cannot lock %s: other transactions kept using it', part::regclass);
        END IF;

        wait_max := wait_max + '50 ms';
        PERFORM pg_sleep(0.01);
    END LOOP;
END $$;

-- Blocks the tables' writers until the transaction ends, so that its calls of `watch_table` need no further lock.
CREATE FUNCTION dunlin.lock_tables(VARIADIC relations regclass[]) RETURNS void LANGUAGE sql
SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.take_locks(relations::oid[], '{}')
$$;

-- Part 2: cheaper triggers.

-- See migration 11. For the root of a table with one level of partitions, `partition_count` says how many of them have the
-- statement triggers, if all do.
CREATE OR REPLACE FUNCTION dunlin.cacheable_plan(relation oid, trigger_name name) RETURNS jsonb LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    arguments text[];
    is_row boolean;
    is_before boolean;
    plan jsonb;
    takes_statements boolean;
BEGIN
    SELECT dunlin.trigger_arguments(t.tgargs), t.tgtype & 1 > 0, t.tgtype & 2 > 0 INTO arguments, is_row, is_before
    FROM pg_trigger t WHERE t.tgrelid = relation AND t.tgname = trigger_name AND t.tgnargs >= 4 AND t.tgtype & 32 = 0;
    IF NOT FOUND OR arguments[2] <> '' THEN
        RETURN NULL;
    END IF;

    plan := dunlin.trigger_plan(relation, arguments);
    takes_statements := plan -> 'takes_statements';

    -- An old snapshot can also lack a trigger or the key.
    IF current_setting('transaction_isolation') <> 'read committed'
    AND (NOT takes_statements OR dunlin.may_be_altered(relation)) THEN
        RETURN NULL;
    END IF;

    IF takes_statements AND NOT is_row AND (NOT is_before OR pg_partition_root(relation) IS NULL) THEN
        plan := plan || jsonb_build_object('plain_flag', plan -> 'flag');
    ELSIF takes_statements AND NOT is_row AND pg_partition_root(relation) = relation THEN
        plan := plan || jsonb_build_object('partition_count', (
            SELECT count(*) FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid
            LEFT JOIN pg_trigger t ON t.tgrelid = c.oid AND t.tgname = trigger_name
            WHERE i.inhparent = relation HAVING bool_and(c.relkind = 'r' AND t.oid IS NOT NULL)
        ));
    END IF;
    IF is_before OR cardinality(arguments) <> 4 OR arguments[4] <> dunlin.source_name(relation) THEN
        RETURN plan;
    END IF;

    SELECT plan || jsonb_object_agg(o.name,
        dunlin.keys_query(relation, arguments[1], dunlin.trigger_inputs(is_row, o.name), true))
    INTO plan FROM unnest('{INSERT,UPDATE,DELETE}'::text[]) o (name);
    IF NOT is_row THEN
        plan := plan || jsonb_build_object('row_format', dunlin.row_format(relation, arguments[1], arguments[4]));
    END IF;
    RETURN plan;
EXCEPTION WHEN OTHERS THEN
    -- Without a cached plan, the trigger meets the same error and reports it.
    RETURN NULL;
END $$;

-- See migration 11.
CREATE OR REPLACE FUNCTION dunlin.must_publish(plan jsonb, relation oid, trigger_name name, timing text, operation text)
RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    flag text := plan ->> 'flag';
    depth text := (pg_trigger_depth() - 1)::text;
    state text := current_setting(flag, true);
    partition_count bigint := plan ->> 'partition_count';
BEGIN
    IF timing = 'AFTER' THEN
        PERFORM set_config(flag, '', true);
        RETURN (plan -> 'takes_statements')::boolean OR state IS NOT DISTINCT FROM depth;
    END IF;

    -- Attaching a partition doesn't wait for writers, so the cached count can be too low.
    IF partition_count IS NOT NULL THEN
        PERFORM FROM pg_inherits i WHERE i.inhparent = relation OFFSET partition_count;
    END IF;

    IF partition_count IS NULL OR FOUND THEN
        -- The flag would hide a direct write to a newer partition from within this statement.
        IF NOT (plan -> 'takes_statements')::boolean OR dunlin.has_newer_partition(pg_partition_root(relation), trigger_name) THEN
            state := set_config(flag, '', true);
            RETURN false;
        ELSIF pg_partition_root(relation) IS NULL THEN
            state := set_config(flag, depth, true);
            RETURN false;
        END IF;
    END IF;

    IF state IS DISTINCT FROM depth || ' merge' THEN
        -- That function expects a statement as its caller.
        PERFORM WHERE operation = 'UPDATE' AND dunlin.may_be_merge();
        state := set_config(flag, CASE WHEN FOUND THEN depth || ' merge' ELSE depth END, true);
    END IF;
    RETURN false;
END $$;

-- A search for a word is much cheaper than a regular expression, so it comes first.
DECLARE
    definition text := pg_get_functiondef('dunlin.may_be_merge'::regproc);
    ending integer := strpos(definition, 'IF statement IS NULL OR statement ~* pattern THEN');
BEGIN
    IF ending = 0 THEN
        RAISE 'cannot migrate dunlin.may_be_merge, because its definition was edited';
    END IF;
    EXECUTE left(definition, ending - 1) || $end$IF statement IS NULL
    OR (strpos(lower(statement), 'merge') > 0 AND statement ~* pattern) THEN
        RETURN true;
    ELSIF strpos(lower(statement), 'execute') = 0 THEN
        RETURN false;
    END IF;

    PERFORM FROM pg_prepared_statements p
    WHERE strpos(lower(p.statement COLLATE "C"), 'merge') > 0 AND p.statement COLLATE "C" ~* pattern;
    RETURN FOUND AND statement ~* E'\\mexecute\\M';
END $function$ $end$;
END;

-- Sets how values are written as text, and returns the previous settings. Most writes need none of them, so they are no
-- SET clauses of `publish_row`.
CREATE FUNCTION dunlin.swap_formats(formats text[]) RETURNS text[] LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    previous text[] := ARRAY[current_setting('timezone'), current_setting('datestyle'), current_setting('intervalstyle'),
        current_setting('bytea_output')];
    ignored text[] := ARRAY[set_config('timezone', formats[1], true), set_config('datestyle', formats[2], true),
        set_config('intervalstyle', formats[3], true), set_config('bytea_output', formats[4], true)];
BEGIN
    RETURN previous;
END $$;

ALTER FUNCTION dunlin.queue_row
SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres' SET bytea_output = 'hex';
ALTER FUNCTION dunlin.reload_instead
SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres' SET bytea_output = 'hex';

-- See migrations 10 and 11. Its block with an EXCEPTION clause must not write, or each call would use up a subtransaction
-- ID. PL/pgSQL prepares each expression again in every transaction, so the path of a single row has as few as possible.
CREATE OR REPLACE FUNCTION dunlin.publish_row() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET extra_float_digits = 1
SET jit = off SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_variable
DECLARE
    cache_key text := set_config('dunlin.trigger', concat(TG_RELID, ' ', TG_NAME), true);
    plan jsonb := CASE WHEN TG_RELID = dunlin.cached_table() OR TG_RELID = dunlin.cached_root()
        THEN dunlin.cached_plan() -> cache_key END;
    plain_flag text := plan ->> 'plain_flag';
    -- An assignment is much cheaper than PERFORM.
    ignored text;
    changed bigint;
    row_format text;
    old_text text;
    new_text text;
    lines text[];
    is_formatted boolean;
    query text;
    callers_formats text[];
    channels text[];
    keys text[];
BEGIN
    IF plain_flag IS NOT NULL THEN
        IF TG_WHEN = 'BEFORE' THEN
            ignored := set_config(plain_flag, (pg_trigger_depth() - 1)::text, true);
            RETURN NULL;
        END IF;
        ignored := set_config(plain_flag, '', true);
    ELSIF plan IS NOT NULL AND TG_WHEN = 'BEFORE' AND TG_LEVEL = 'STATEMENT' AND TG_NARGS = 4 THEN
        ignored := dunlin.must_publish(plan, TG_RELID, TG_NAME, TG_WHEN, TG_OP);
        RETURN NULL;
    ELSIF TG_NARGS = 4 AND TG_ARGV[1] = '' AND TG_OP <> 'TRUNCATE' AND (TG_LEVEL, TG_WHEN) <> ('ROW', 'BEFORE')
    AND TG_WHEN <> 'INSTEAD OF' AND TG_ARGV[0] ~ '^[^:]+:.' THEN
        IF TG_LEVEL = 'STATEMENT'
        AND NOT dunlin.must_publish(coalesce(plan, dunlin.trigger_plan(TG_RELID, TG_ARGV[:])), TG_RELID, TG_NAME, TG_WHEN, TG_OP)
        THEN
            RETURN NULL;
        END IF;
    ELSIF TG_NARGS NOT BETWEEN 1 AND 4 OR TG_ARGV[0] !~ '^[^:]+:.' OR TG_WHEN <> 'AFTER'
    OR (TG_LEVEL = 'ROW') = (TG_OP = 'TRUNCATE') THEN
        RAISE WARNING 'the trigger % on % publishes nothing; replace it by calling dunlin.watch_table',
            TG_NAME, dunlin.source_name(TG_RELID);
        -- In a BEFORE trigger, NULL would skip the write.
        RETURN CASE TG_OP WHEN 'DELETE' THEN OLD ELSE NEW END;
    ELSIF TG_OP = 'TRUNCATE' THEN
        PERFORM dunlin.reload_matching(dunlin.source_name(TG_RELID), TG_ARGV[:], TG_NARGS = 4);
        RETURN NULL;
    ELSE
        PERFORM dunlin.queue_row(TG_RELID, TG_ARGV[:], OLD, NEW,
            ARRAY[CASE WHEN TG_OP <> 'INSERT' THEN OLD.ctid END, CASE WHEN TG_OP <> 'DELETE' THEN NEW.ctid END]);
        RETURN NULL;
    END IF;

    BEGIN
        IF TG_LEVEL = 'ROW' THEN
            changed := 1;
        ELSE
            -- A trigger without transition tables would read a caller's view with our rights.
            IF coalesce(to_regclass('dunlin_old'), to_regclass('dunlin_new')) IS NOT NULL THEN
                RAISE 'a temporary relation is named dunlin_old or dunlin_new';
            ELSIF TG_OP = 'DELETE' THEN
                PERFORM FROM dunlin_old LIMIT 1001;
            ELSE
                PERFORM FROM dunlin_new LIMIT 1001;
            END IF;
            GET DIAGNOSTICS changed = ROW_COUNT;
        END IF;

        -- Planning a query would cost as much as the write itself. These two are planned once, and fit any table, because
        -- they name its columns by position. The zeros stand in for those that it lacks.
        row_format := plan ->> 'row_format';
        IF changed = 1 AND row_format IS NOT NULL THEN
            IF TG_OP <> 'INSERT' THEN
                SELECT format(row_format, c1, c2, c3, c4, c5, c6, c7, c8, c9, c10, c11, c12, c13, c14, c15, c16,
                    c17, c18, c19, c20, c21, c22, c23, c24, c25, c26, c27, c28, c29, c30, c31, c32)
                INTO old_text FROM (
                    SELECT *, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0
                    FROM dunlin_old
                ) r (c1, c2, c3, c4, c5, c6, c7, c8, c9, c10, c11, c12, c13, c14, c15, c16,
                    c17, c18, c19, c20, c21, c22, c23, c24, c25, c26, c27, c28, c29, c30, c31, c32);
            END IF;
            IF TG_OP <> 'DELETE' THEN
                SELECT format(row_format, c1, c2, c3, c4, c5, c6, c7, c8, c9, c10, c11, c12, c13, c14, c15, c16,
                    c17, c18, c19, c20, c21, c22, c23, c24, c25, c26, c27, c28, c29, c30, c31, c32)
                INTO new_text FROM (
                    SELECT *, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0
                    FROM dunlin_new
                ) r (c1, c2, c3, c4, c5, c6, c7, c8, c9, c10, c11, c12, c13, c14, c15, c16,
                    c17, c18, c19, c20, c21, c22, c23, c24, c25, c26, c27, c28, c29, c30, c31, c32);
            END IF;

            -- The query below handles a row that moves, and values that are null, long or need escaping.
            lines := string_to_array(coalesce(new_text, old_text), E'\n');
            is_formatted := (old_text <> new_text) IS NOT TRUE AND cardinality(lines) = 3 AND octet_length(lines[2]) <= 598
                AND lines[3] !~ E'NULL|["\\\\\\x01-\\x1f]' AND dunlin.is_channel_name(lines[1]);
        END IF;

        IF is_formatted IS NOT TRUE THEN
            query := plan ->> TG_OP;
            IF changed = 0 THEN
                RETURN NULL;
            ELSIF query IS NULL AND TG_ARGV[3] <> dunlin.source_name(TG_RELID) THEN
                RAISE 'the table was renamed from %', TG_ARGV[3];
            ELSIF query IS NULL OR changed > 1000 THEN
                query := dunlin.keys_query(TG_RELID, TG_ARGV[0], dunlin.trigger_inputs(TG_LEVEL = 'ROW', TG_OP),
                    lists_keys => changed <= 1000);
            END IF;

            IF strpos(query, 'dunlin.json_of(') > 0 THEN
                callers_formats := dunlin.swap_formats('{UTC,ISO,postgres,hex}');
            END IF;
            EXECUTE query INTO channels, keys USING OLD, NEW;
            IF callers_formats IS NOT NULL THEN
                callers_formats := dunlin.swap_formats(callers_formats);
            END IF;
        END IF;
    EXCEPTION WHEN OTHERS THEN
        IF TG_LEVEL = 'ROW' THEN
            PERFORM dunlin.reload_instead(TG_RELID, TG_ARGV[:], SQLERRM, OLD),
                dunlin.reload_instead(TG_RELID, TG_ARGV[:], SQLERRM, NEW);
        ELSE
            -- Given a value that is no row, this reloads all channels.
            PERFORM dunlin.reload_instead(TG_RELID, TG_ARGV[:], SQLERRM, false);
        END IF;
        RETURN NULL;
    END;

    IF is_formatted THEN
        INSERT INTO dunlin.queue (channel, source, event, body)
        VALUES (lines[1], TG_ARGV[3], 'reload', convert_to(lines[2], 'UTF8'));
    ELSE
        PERFORM dunlin.queue_keys(TG_ARGV[3], channels, keys);
    END IF;
    RETURN NULL;
END $$;

-- Part 3: placeholders from several steps, as in `ws:{boards.workspace_id}/user/{user_id}`. They run from the last step to
-- the first, so the steps from any one on determine a prefix of the channel.

-- A template's literals and placeholders. A literal belongs to the step of the placeholder before it, or else the first.
CREATE FUNCTION dunlin.template_parts(relation oid, template text)
RETURNS TABLE (number bigint, literal text, path text[], column_name text, step integer) LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    WITH parts AS (
        SELECT m.number, m.part[2] AS literal, n.names[:cardinality(n.names) - 1] AS path, n.names[cardinality(n.names)] AS name
        FROM regexp_matches(template, '[{]([^{}]+)[}]|([^{]+|[{])', 'g') WITH ORDINALITY m (part, number)
        LEFT JOIN pg_attribute a ON a.attrelid = relation AND m.part[1] IN (a.attname::text, a.attname || '[]'),
        -- The name of a column may contain a dot too.
        LATERAL (SELECT CASE WHEN a.attname IS NULL THEN string_to_array(m.part[1], '.') ELSE ARRAY[m.part[1]] END) n (names)
    )
    SELECT p.*, 1 + coalesce(min(cardinality(p.path)) OVER (ORDER BY p.number), max(cardinality(p.path)) OVER ())
    FROM parts p
$$;

-- The path to a template's most distant table, or NULL without a join.
CREATE FUNCTION dunlin.template_path(relation oid, template text) RETURNS text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    part record;
    previous text[];
    longest text[];
BEGIN
    FOR part IN SELECT * FROM dunlin.template_parts(relation, template) p WHERE p.literal IS NULL ORDER BY p.number LOOP
        IF cardinality(part.path) > cardinality(previous) AND previous = part.path[:cardinality(previous)] THEN
            RAISE invalid_parameter_value USING
                MESSAGE = format('invalid channel %L: the placeholders of more distant tables must come first', template),
                HINT = 'For example, write org:{projects.org_id}/user/{user_id}.';
        ELSIF part.path <> previous[:cardinality(part.path)] THEN
            RAISE invalid_parameter_value USING
                MESSAGE = format('invalid channel %L: all placeholders must lie on one path', template),
                HINT = 'For the ID of another table, name the column of its foreign key, such as {user_id} for {users.id}.';
        END IF;
        previous := part.path;
        longest := coalesce(longest, part.path);
    END LOOP;
    RETURN array_to_string(nullif(longest, '{}'), '.');
END $$;

-- The columns of a step that lead to the next one, and those that its placeholders name, each as `far.name`.
CREATE FUNCTION dunlin.step_columns(tables regclass[], template text, step integer, OUT links text, OUT outputs text)
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT string_agg(DISTINCT 'far.' || quote_ident(c.name), ', ') FILTER (WHERE c.is_link),
        string_agg(DISTINCT 'far.' || quote_ident(c.name), ', ')
    FROM (
        SELECT unnest(k.near_columns)::text, true
        FROM dunlin.step_keys(tables[step], nullif(split_part(dunlin.template_path(tables[1], template), '.', step), '')) k
        UNION ALL SELECT regexp_replace(p.column_name, '[[]]$', ''), false
        FROM dunlin.template_parts(tables[1], template) p WHERE p.step = step_columns.step AND p.literal IS NULL
    ) c (name, is_link)
$$;

-- The query for an array of the channels, or their prefixes, that a step's changed rows lead to. The column `dunlin_tail`
-- carries the end of the name from one step to the next.
CREATE FUNCTION dunlin.step_lookup(tables regclass[], template text, step integer, operation text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    names text[] := ARRAY[NULL] || string_to_array(dunlin.template_path(tables[1], template), '.');
    columns record;
    lookup text;
    tail text;
BEGIN
    FOR n IN step..cardinality(tables) LOOP
        columns := dunlin.step_columns(tables, template, n);
        IF n = step THEN
            SELECT string_agg(format('SELECT %s FROM %s far', columns.outputs, i.name), ' UNION ALL ') INTO lookup
            FROM unnest(dunlin.trigger_inputs(false, operation)) i (name);
        ELSE
            SELECT string_agg(format(CASE WHEN tail IS NULL
                THEN 'SELECT %s FROM %s far WHERE EXISTS (SELECT FROM (%s) near WHERE %s)'
                ELSE 'SELECT %s, near.dunlin_tail FROM %s far, (%s) near WHERE %s'
            END, columns.outputs, tables[n], lookup, k.condition), ' UNION ALL ') INTO lookup
            FROM dunlin.step_keys(tables[n - 1], names[n]) k;
        END IF;

        SELECT nullif(concat_ws(' || ',
            string_agg(coalesce(quote_literal(p.literal) || '::text', dunlin.text_expression(tables[n], p.column_name)),
                ' || ' ORDER BY p.number),
            CASE WHEN tail IS NOT NULL THEN 'dunlin_tail' END
        ), '') INTO tail FROM dunlin.template_parts(tables[1], template) p WHERE p.step = n;

        IF tail IS NOT NULL AND n < cardinality(tables) THEN
            lookup := format('SELECT DISTINCT %s, (%s) COLLATE "C" AS dunlin_tail FROM (%s) far', columns.links, tail, lookup);
        END IF;
    END LOOP;
    RETURN format('SELECT ARRAY(SELECT DISTINCT (%s) COLLATE "C" FROM (%s) r)', tail, lookup);
END $$;

-- The WHERE clause that skips an update of a later step if it leaves the path as it was.
CREATE FUNCTION dunlin.step_filter(tables regclass[], template text, step integer, operation text) RETURNS text
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT format(' WHERE ARRAY(SELECT concat(ROW(%1$s)) FROM dunlin_old far)'
        ' <> ARRAY(SELECT concat(ROW(%1$s)) FROM dunlin_new far)',
        (dunlin.step_columns(tables, template, step)).outputs || string_agg(', far.' || quote_ident(c.name), ''))
    FROM dunlin.step_keys(tables[step - 1], (string_to_array(dunlin.template_path(tables[1], template), '.'))[step - 1]) k,
        unnest(k.far_columns) c (name)
    HAVING step > 1 AND operation = 'UPDATE'
$$;

-- See migration 11. Later schemas must keep all that this source calls, and all that the one of migration 11 calls.
CREATE OR REPLACE FUNCTION dunlin.join_source(tables regclass[], template text) RETURNS text LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT format($source$
-- Generated by dunlin.watch_table. To change it, repeat that call.
#variable_conflict use_column
DECLARE
    cache_key text := set_config('dunlin.trigger', concat(TG_RELID, ' ', TG_NAME), true);
    plan jsonb;
    plain_flag text;
    changed bigint;
    query text;
    channels text[];
    mark text;
    ignored text;
BEGIN
    IF TG_OP <> 'TRUNCATE' THEN
        BEGIN
            plan := CASE WHEN TG_RELID = dunlin.cached_table() THEN dunlin.cached_plan() -> cache_key END;
            plain_flag := plan ->> 'plain_flag';
            IF plain_flag IS NULL THEN
                IF TG_LEVEL = 'STATEMENT' AND NOT dunlin.must_publish(
                    coalesce(plan, dunlin.trigger_plan(TG_RELID, TG_ARGV[:])), TG_RELID, TG_NAME, TG_WHEN, TG_OP
                ) THEN
                    RETURN NULL;
                END IF;
            ELSIF TG_WHEN = 'BEFORE' THEN
                ignored := set_config(plain_flag, (pg_trigger_depth() - 1)::text, true);
                RETURN NULL;
            ELSE
                ignored := set_config(plain_flag, '', true);
            END IF;

            -- Reading another role's table or view could run its code with this function's rights.
            IF coalesce(pg_partition_root(TG_RELID), TG_RELID) IS DISTINCT FROM to_regclass((%3$L::text[])[TG_ARGV[4]::integer])
            OR coalesce(to_regclass('dunlin_old'), to_regclass('dunlin_new')) IS NOT NULL THEN
                RAISE '%% was renamed, or a temporary relation is named dunlin_old or dunlin_new', TG_TABLE_NAME;
            END IF;

            -- Small writes share one plan, which could be very slow for a large one.
            CASE TG_ARGV[4] || TG_OP%4$s
            END CASE;
            IF query IS NOT NULL THEN
                EXECUTE CASE TG_LEVEL WHEN 'ROW' THEN dunlin.for_one_row(query, TG_OP) ELSE query END
                INTO channels USING OLD, NEW;
                IF channels IS NULL THEN
                    RETURN NULL;
                END IF;
            END IF;
        EXCEPTION WHEN OTHERS THEN
            mark := format('(%%s %%s)', %1$L, %2$L);
            IF strpos(current_setting('dunlin.reported', true), mark) > 0 THEN
                RETURN NULL;
            END IF;
            PERFORM set_config('dunlin.reported', concat(current_setting('dunlin.reported', true), mark), true);
            RAISE WARNING 'dunlin cannot publish a change of %%, so pages reload: %%', %1$L, SQLERRM
                USING HINT = 'Call dunlin.watch_table with the current names.';
        END;
    END IF;

    -- Catching this error instead would use up a subtransaction ID for each write.
    IF has_schema_privilege(to_regnamespace('dunlin'), 'USAGE')
    AND has_function_privilege(to_regproc('dunlin.enqueue_as_text'), 'EXECUTE') THEN
        ignored := dunlin.enqueue_as_text(NULL, (%5$L::text[])[TG_ARGV[4]::integer], channels::text, %2$L, %1$L);
    ELSE
        RAISE WARNING 'dunlin cannot publish a change of %%: the role %% cannot call dunlin.enqueue_as_text',
            %1$L, current_user;
    END IF;
    RETURN NULL;
END $source$, dunlin.source_name(tables[1]), template, ARRAY(SELECT coalesce(pg_partition_root(t), t) FROM unnest(tables) t),
    string_agg(format($branch$
            WHEN '%1$s%2$s' THEN
                IF TG_LEVEL = 'STATEMENT' THEN
                    PERFORM FROM %3$s%4$s LIMIT 10;
                    GET DIAGNOSTICS changed = ROW_COUNT;
                END IF;
                IF changed = 0 THEN
                    RETURN NULL;
                ELSIF changed < 10 THEN
                    %5$s
                    INTO channels;
                ELSE
                    query := %6$L;
                END IF;$branch$, s.step, o.name, CASE o.name WHEN 'DELETE' THEN 'dunlin_old' ELSE 'dunlin_new' END,
        filter, lookup, concat(lookup, filter)), '' ORDER BY o.place, s.step),
    ARRAY(
        SELECT CASE WHEN n = 1 THEN '$joined'
            WHEN n > (SELECT min(p.step) FROM dunlin.template_parts(tables[1], template) p) THEN '$prefixed' ELSE '$linked' END
        FROM generate_series(1, cardinality(tables)) n
    ))
    FROM generate_series(1, cardinality(tables)) s (step),
        unnest('{UPDATE,INSERT,DELETE}'::text[]) WITH ORDINALITY o (name, place),
        dunlin.step_lookup(tables, template, s.step, o.name) lookup, dunlin.step_filter(tables, template, s.step, o.name) filter
$$;

-- See migration 11. A prefix is queued as a link whose name ends with the byte 1, which no channel contains.
CREATE OR REPLACE FUNCTION dunlin.queue_join(event text, channels text[], template text, source text) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    channel text;
    began timestamptz := CASE current_setting('transaction_isolation')
        WHEN 'read committed' THEN greatest(now(), statement_timestamp()) ELSE now() END;
BEGIN
    IF channels IS NULL THEN
        PERFORM dunlin.reload_matching(source, ARRAY[template], true);
        RETURN;
    END IF;

    IF event = '$prefixed' THEN
        INSERT INTO dunlin.queue (channel, source, event, body, id, added)
        SELECT '>', source, '$linked', CASE WHEN dunlin.is_channel_name(p || 'x') THEN convert_to(p || chr(1), 'UTF8') END,
            template, began
        FROM unnest(coalesce(nullif(channels, '{}'), '{NULL}')) p;
        RETURN;
    END IF;

    FOREACH channel IN ARRAY coalesce(nullif(channels, '{}'), '{NULL}') LOOP
        IF NOT dunlin.is_channel_name(channel) THEN
            RAISE WARNING 'a row of % is not published, because the name of its channel is invalid', source;
            channel := NULL;
        END IF;
        INSERT INTO dunlin.queue (channel, source, event, body, id, added)
        VALUES ('>', source, event, convert_to(channel, 'UTF8'), template, began);
    END LOOP;
END $$;

-- Replaces each prefix among a join's names with the channels that have it. A large group is left to `expand_truncate`.
CREATE FUNCTION dunlin.expand_prefixes(names text[], template text, source text) RETURNS text[] LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    channels text[] := ARRAY(SELECT n FROM unnest(names) n WHERE right(n, 1) <> chr(1));
    prefix text;
    members text[];
BEGIN
    FOR prefix IN SELECT left(n, -1) FROM unnest(names) n WHERE right(n, 1) = chr(1) GROUP BY n LOOP
        -- Only a constant pattern lets the planner use a range of the index.
        EXECUTE format('SELECT ARRAY(SELECT name FROM dunlin.channels WHERE name LIKE %L ORDER BY name LIMIT 1000)',
            dunlin.channel_pattern(prefix || '{rest}')) INTO members;
        IF cardinality(members) = 1000 THEN
            PERFORM dunlin.reload_matching(source, ARRAY[prefix || '{rest}'], true);
        ELSE
            channels := channels || ARRAY(SELECT m FROM unnest(members) m WHERE m LIKE dunlin.channel_pattern(template));
        END IF;
    END LOOP;
    RETURN channels;
END $$;

DECLARE
    edit record;
    definition text;
BEGIN
    FOR edit IN SELECT * FROM (VALUES
        ('dunlin.enqueue_as_text', $$'$linked')$$, $$'$linked', '$prefixed')$$),
        ('dunlin.expand_joins', 'r.channel LIKE watch.pattern', '(r.channel LIKE watch.pattern OR right(r.channel, 1) = chr(1))'),
        ('dunlin.expand_joins', 'watch.channels || missed',
            'dunlin.expand_prefixes(watch.channels || missed, watch.template, watch.source)')
    ) e (name, before, after) LOOP
        definition := pg_get_functiondef(edit.name::regproc);
        IF strpos(definition, edit.before) = 0 THEN
            RAISE 'cannot migrate %, because its definition was edited', edit.name;
        END IF;
        EXECUTE replace(definition, edit.before, edit.after);
    END LOOP;
END;

-- Part 4: tables that were replaced by a copy, which has no triggers.

-- The row triggers of `watch_table` that calls and nodes have seen, each with its table's name at that time. A missing row
-- is added again. Once the table has left that name, `vacated` says since when, and `writes` counts those to its successor.
CREATE TABLE dunlin.watches (
    relation oid NOT NULL, schema_name name NOT NULL, table_name name NOT NULL, stored_arguments bytea NOT NULL,
    vacated timestamptz, writes bigint
);

-- Nodes repeat this, so it decodes no trigger that is known. Type 29 is that of our row triggers. A function whose owner
-- can't publish doesn't count.
CREATE FUNCTION dunlin.remember_watches() RETURNS void LANGUAGE sql SET search_path = pg_catalog, pg_temp SET jit = off AS $$
    WITH unknown AS MATERIALIZED (
        SELECT c.oid, n.nspname, c.relname, t.tgargs, t.tgfoid FROM pg_trigger t
        JOIN pg_class c ON c.oid = t.tgrelid AND c.relpersistence <> 't' JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE t.tgtype = 29 AND t.tgparentid = 0
        AND (t.tgnargs = 6 OR (t.tgnargs = 4 AND t.tgfoid = 'dunlin.publish_row'::regproc))
        AND NOT EXISTS (SELECT FROM dunlin.watches w
            WHERE (w.relation, w.schema_name, w.table_name, w.stored_arguments) = (c.oid, n.nspname, c.relname, t.tgargs))
    )
    INSERT INTO dunlin.watches SELECT u.oid, u.nspname, u.relname, u.tgargs FROM unknown u JOIN pg_proc p ON p.oid = u.tgfoid
    WHERE p.oid = 'dunlin.publish_row'::regproc
    OR (dunlin.is_join_function(p.oid) AND has_function_privilege(p.proowner, 'dunlin.enqueue_as_text'::regproc, 'EXECUTE'))
$$;

-- The remembered triggers that have left their table, or whose table has left its name. `successor` has that name now.
CREATE FUNCTION dunlin.displaced_watches() RETURNS TABLE (tid tid, watch dunlin.watches, arguments text[], successor oid)
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp SET jit = off AS $$
    SELECT w.ctid, w, dunlin.trigger_arguments(w.stored_arguments), nullif(c.oid, w.relation) FROM dunlin.watches w
    LEFT JOIN pg_namespace n ON n.nspname = w.schema_name
    LEFT JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = w.table_name AND c.relkind IN ('r', 'p')
    LEFT JOIN pg_trigger t ON t.tgrelid = w.relation AND t.tgrelid = c.oid AND t.tgtype = 29 AND t.tgargs = w.stored_arguments
    WHERE t.oid IS NULL
$$;

-- Whether a displaced trigger needs no more attention: it was restored or removed, or its table is gone for good.
CREATE FUNCTION dunlin.is_settled(watch dunlin.watches, arguments text[], successor oid) RETURNS boolean LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT CASE
        -- A later step matters only as long as the first one does.
        WHEN arguments[5] <> '1' AND NOT EXISTS (
            SELECT FROM dunlin.watches w, convert_to(arguments[1], 'UTF8') template
            WHERE CASE WHEN position(template IN w.stored_arguments) = 1
                THEN dunlin.trigger_arguments(w.stored_arguments) = arguments[:4] || ARRAY['1', arguments[6]] END
        ) THEN true
        WHEN successor IS NOT NULL THEN EXISTS (
            SELECT FROM pg_trigger t WHERE t.tgrelid = successor AND t.tgtype = 29 AND t.tgargs = watch.stored_arguments
        )
        WHEN EXISTS (SELECT FROM pg_class c WHERE c.oid = watch.relation) THEN NOT EXISTS (
            SELECT FROM pg_trigger t WHERE t.tgrelid = watch.relation AND t.tgtype = 29 AND t.tgargs = watch.stored_arguments
        )
        ELSE coalesce(watch.vacated < now() - interval '1 day', false)
    END
$$;

-- A number that grows when a table is written, as soon as the writer has reported its statistics. It also changes if the
-- table is truncated or replaced.
CREATE FUNCTION dunlin.write_count(relation oid) RETURNS bigint LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT sum(c.relfilenode::bigint + pg_stat_get_tuples_inserted(c.oid) + pg_stat_get_tuples_updated(c.oid)
        + pg_stat_get_tuples_deleted(c.oid))::bigint
    FROM unnest(dunlin.table_parts(relation)) p (oid) JOIN pg_class c ON c.oid = p.oid
$$;

-- Nodes call this to reload the channels of replaced tables that were written. It returns a description of each one.
CREATE FUNCTION dunlin.follow_watches() RETURNS text[] LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    entry record;
    is_settled boolean;
    write_count bigint;
    reports text[] := '{}';
BEGIN
    IF NOT pg_try_advisory_xact_lock(hashtext('dunlin.watches'), 0) THEN
        RETURN reports;
    END IF;

    PERFORM dunlin.remember_watches();
    FOR entry IN SELECT * FROM dunlin.displaced_watches() d ORDER BY d.arguments[5] LOOP
        is_settled := dunlin.is_settled(entry.watch, entry.arguments, entry.successor);
        write_count := dunlin.write_count(entry.successor);
        CONTINUE WHEN NOT is_settled AND (entry.watch).vacated IS NOT NULL
            AND write_count IS NOT DISTINCT FROM (entry.watch).writes;

        -- The migration that repairs the table may still be running.
        PERFORM FROM dunlin.watches w WHERE w.ctid = entry.tid FOR UPDATE SKIP LOCKED;
        CONTINUE WHEN NOT FOUND;
        IF is_settled THEN
            DELETE FROM dunlin.watches w WHERE w.ctid = entry.tid;
            CONTINUE;
        END IF;

        UPDATE dunlin.watches w SET vacated = now(), writes = write_count WHERE w.ctid = entry.tid;
        IF entry.successor IS NOT NULL THEN
            PERFORM dunlin.reload_matching(NULL, entry.arguments, true);
            reports := reports || format('%s, on the way from %s to %s',
                entry.successor::regclass, entry.arguments[4], entry.arguments[1]);
        END IF;
    END LOOP;
    RETURN reports;
END $$;

-- See migration 8. A call also shows that its author knows the table as it is now, so its lost triggers are forgotten.
CREATE OR REPLACE FUNCTION dunlin.reload_table(reloaded regclass) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NOT has_function_privilege(
        coalesce(nullif(current_setting('role'), 'none'), session_user), 'dunlin.publish_row()', 'EXECUTE'
    ) THEN
        RAISE insufficient_privilege USING MESSAGE = 'permission denied for function dunlin.publish_row';
    END IF;
    PERFORM dunlin.reload_matching(dunlin.source_name(reloaded), t.arguments, true)
    FROM dunlin.live_triggers() t WHERE t.relation = reloaded;

    DELETE FROM dunlin.watches w WHERE w.ctid = ANY (ARRAY(
        SELECT d.tid FROM dunlin.displaced_watches() d WHERE d.arguments[4] = dunlin.source_name(reloaded)
    ));
    PERFORM dunlin.remember_watches();
END $$;

-- Part 5: creating only what is missing, and removing it.

-- Whether `create_triggers` would leave a table as it is. A type's bits are ROW, BEFORE, INSERT, DELETE, UPDATE and TRUNCATE.
CREATE FUNCTION dunlin.has_triggers(relation regclass, name text, routine regprocedure, arguments text[]) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT bool_and(EXISTS (
        SELECT FROM pg_trigger t
        WHERE t.tgrelid = p.oid AND t.tgname = name || w.suffix AND t.tgfoid = routine AND t.tgtype = w.type
        AND concat_ws(' ', t.tgoldtable, t.tgnewtable) = w.transition_tables AND cardinality(t.tgattr::smallint[]) = 0
        AND t.tgenabled <> 'D' AND (t.tgenabled <> 'R' OR NOT w.is_bulk) AND dunlin.trigger_arguments(t.tgargs) = arguments
        AND CASE WHEN w.suffix = '' AND s.takes_statements
            THEN strpos(pg_get_triggerdef(t.oid), dunlin.statement_flag(arguments)) > 0 ELSE t.tgqual IS NULL END
    ))
    FROM unnest(dunlin.table_parts(relation)) p (oid), (
        SELECT arguments[2] = '' AND NOT (c.relkind = 'r' AND c.relhassubclass) FROM pg_class c WHERE c.oid = relation
    ) s (takes_statements), (VALUES
        ('', 29, '', false),
        ('_truncate', 32, '', false),
        ('_bulk', 30, '', true),
        ('_bulk_ins', 4, 'dunlin_new', true),
        ('_bulk_upd', 16, 'dunlin_old dunlin_new', true),
        ('_bulk_del', 8, 'dunlin_old', true)
    ) w (suffix, type, transition_tables, is_bulk)
    WHERE s.takes_statements OR NOT w.is_bulk
$$;

-- The function of the join with this name. A partition's inherited trigger isn't the partition's own.
CREATE FUNCTION dunlin.join_function(relation regclass, name text) RETURNS regprocedure LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT t.tgfoid FROM pg_trigger t
    WHERE t.tgrelid = relation AND t.tgname = name AND t.tgparentid = 0 AND dunlin.is_join_function(t.tgfoid)
$$;

-- The arguments of `create_triggers` for the steps of a join that need them. Without a function, all do.
CREATE FUNCTION dunlin.outdated_steps(tables regclass[], name text, routine regprocedure, arguments text[])
RETURNS TABLE (relation regclass, trigger_name text, step_arguments text[]) LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT s.* FROM unnest(tables) WITH ORDINALITY t (relation, step) LEFT JOIN pg_proc p ON p.oid = routine, LATERAL (
        SELECT t.relation, CASE t.step WHEN 1 THEN name ELSE p.proname || '_' || t.step END,
            arguments || ARRAY[t.step::text, p.proname::text]
    ) s (relation, trigger_name, step_arguments)
    WHERE NOT dunlin.has_triggers(s.relation, s.trigger_name, routine, s.step_arguments) ORDER BY t.step
$$;

-- The triggers of a join's function that don't belong to this path.
CREATE FUNCTION dunlin.leftover_triggers(routine regprocedure, tables regclass[])
RETURNS TABLE (relation regclass, trigger_name name) LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT t.tgrelid, t.tgname FROM pg_proc p JOIN pg_trigger t ON t.tgfoid = p.oid AND t.tgparentid = 0
    WHERE p.oid = routine AND CASE t.tgfoid WHEN routine THEN NOT EXISTS (
        SELECT FROM dunlin.trigger_arguments(t.tgargs) a (stored), unnest(tables) WITH ORDINALITY s (relation, step)
        WHERE a.stored[5] = s.step::text AND a.stored[6] = p.proname AND t.tgrelid = ANY (dunlin.table_parts(s.relation))
    ) END
$$;

-- Whether `create_join_function` would leave a function as it is.
CREATE FUNCTION dunlin.is_current_function(routine regprocedure, source text, owner oid, tables regclass[]) RETURNS boolean
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT EXISTS (
        SELECT FROM pg_proc p WHERE p.oid = routine AND p.prosrc = source AND p.proowner = owner AND p.prosecdef
        AND p.proconfig @> ARRAY['search_path=pg_catalog, pg_temp', 'row_security=off']
        AND NOT has_function_privilege('public', p.oid, 'EXECUTE')
        AND (SELECT bool_and(has_function_privilege(c.relowner, p.oid, 'EXECUTE')) FROM pg_class c WHERE c.oid = ANY (tables))
    )
$$;

DECLARE
    definition text := pg_get_functiondef('dunlin.create_join_function'::regproc);
    naming CONSTANT text := '-- The name is also the start';
BEGIN
    IF strpos(definition, naming) = 0 THEN
        RAISE 'cannot migrate dunlin.create_join_function, because its definition was edited';
    END IF;
    EXECUTE replace(definition, naming, $$IF dunlin.is_current_function(previous, source, owner, tables) THEN
        RETURN previous;
    END IF;

    -- Two calls can't replace one function at once.
    PERFORM pg_advisory_xact_lock(hashtext('dunlin.watch_table'), tables[1]::oid::integer);

    $$ || naming);
END;

-- Rejects a template with a path that a trigger could not publish.
CREATE FUNCTION dunlin.check_join(tables regclass[], arguments text[]) RETURNS void LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    template text := arguments[1];
    sample text := regexp_replace(template, '[{][^{}]+[}]', 'x', 'g');
BEGIN
    IF NOT dunlin.is_channel_name(sample) OR sample ~ '[{}]' OR strpos(template, '.}') > 0 THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: expected a name such as ''org:{issues.org_id}/issues''', template);
    ELSIF arguments[2] <> '' OR arguments[3] <> '' THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: a path works only without `columns` and `author`', template);
    ELSIF template LIKE '%[]}%[]}%' OR EXISTS (
        SELECT FROM dunlin.template_parts(tables[1], template) p
        WHERE dunlin.array_placeholder(tables[p.step], '{' || p.column_name || '}') IS NOT NULL
    ) THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: only one placeholder can be an array, and it needs []', template);
    END IF;

    -- A prefix must contain the namespace.
    IF EXISTS (
        SELECT FROM dunlin.template_parts(tables[1], template) p
        HAVING min(p.step) < cardinality(tables) AND min(p.number) FILTER (WHERE p.step < cardinality(tables))
            <= min(p.number) FILTER (WHERE strpos(p.literal, ':') > 0)
    ) THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: only the most distant table can name the namespace', template);
    END IF;
END $$;

-- The part of `watch_table` for a template with a path. See migration 11. `previous` is the function before any wait.
CREATE OR REPLACE FUNCTION dunlin.watch_join(relation regclass, arguments text[], name text, previous regprocedure)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    tables regclass[] := dunlin.path_tables(relation, dunlin.template_path(relation, arguments[1]));
    routine regprocedure;
    leftover record;
BEGIN
    PERFORM dunlin.check_join(tables, arguments);
    PERFORM dunlin.take_locks(
        ARRAY(SELECT s.relation::oid FROM dunlin.outdated_steps(tables, name, previous, arguments) s),
        ARRAY(SELECT l.relation::oid FROM dunlin.leftover_triggers(previous, tables) l));

    -- This also erases the rows that the previous trigger published, whose channels may differ.
    PERFORM dunlin.reload_table(relation);
    routine := dunlin.create_join_function(tables, arguments[1], name, dunlin.join_function(relation, name));

    -- The function can be one that a dropped table has left behind.
    PERFORM dunlin.take_locks('{}', ARRAY(SELECT l.relation::oid FROM dunlin.leftover_triggers(routine, tables) l));
    FOR leftover IN SELECT * FROM dunlin.leftover_triggers(routine, tables) LOOP
        EXECUTE format('DROP TRIGGER %I ON %s', leftover.trigger_name, leftover.relation);
    END LOOP;

    PERFORM dunlin.create_triggers(s.relation, s.trigger_name, routine, s.step_arguments)
    FROM dunlin.outdated_steps(tables, name, routine, arguments) s;
END $$;

-- The part of `watch_table` for a table that has its channel's columns.
CREATE FUNCTION dunlin.watch_columns(relation regclass, arguments text[], name text) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    previous regprocedure := dunlin.join_function(relation, name);
BEGIN
    PERFORM dunlin.check_watch(relation, arguments[1], arguments[2], arguments[3]);
    IF dunlin.has_triggers(relation, name, 'dunlin.publish_row()', arguments) THEN
        RETURN;
    END IF;
    PERFORM dunlin.take_locks(ARRAY[relation], ARRAY(SELECT l.relation::oid FROM dunlin.leftover_triggers(previous, '{}') l));

    -- This also erases the rows that the previous trigger published, whose channels may differ.
    PERFORM dunlin.reload_table(relation);

    -- Another call may have dropped it during the wait.
    previous := dunlin.join_function(relation, name);
    IF previous IS NOT NULL THEN
        EXECUTE format('DROP FUNCTION %s CASCADE', previous);
    END IF;
    PERFORM dunlin.create_triggers(relation, name, 'dunlin.publish_row()', arguments);
END $$;

-- Checks the names, creates a table's missing or outdated triggers with the caller's rights, and reloads its pages.
CREATE OR REPLACE FUNCTION dunlin.watch_table(
    relation regclass, channel text, columns text DEFAULT '', author text DEFAULT '', name text DEFAULT 'live'
) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    arguments text[] := ARRAY[channel, btrim(columns), author, dunlin.source_name(relation)];
    replaced text;
BEGIN
    IF num_nulls(relation, channel, columns, author, name) > 0 OR octet_length(name) NOT BETWEEN 1 AND 54 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'dunlin.watch_table accepts no NULL, and needs a name of 1 to 54 bytes';
    END IF;

    SELECT (dunlin.trigger_arguments(t.tgargs))[1] INTO replaced
    FROM pg_trigger t WHERE t.tgrelid = relation AND t.tgname = name AND t.tgparentid = 0;

    IF dunlin.template_path(relation, channel) IS NULL THEN
        PERFORM dunlin.watch_columns(relation, arguments, name);
    ELSE
        PERFORM dunlin.watch_join(relation, arguments, name, dunlin.join_function(relation, name));
    END IF;
    PERFORM dunlin.reload_table(relation);

    IF replaced <> channel THEN
        RAISE WARNING '% now publishes to % instead of %', relation, channel, replaced
            USING HINT = 'To publish to both, pass another `name` to dunlin.watch_table.';
    END IF;
END $$;

-- The functions of a table's joins that have lost their first step, as when the table was dropped.
CREATE FUNCTION dunlin.orphaned_functions(source text) RETURNS SETOF oid LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT t.tgfoid FROM pg_trigger t
    WHERE t.tgtype = 29 AND CASE t.tgnargs WHEN 6 THEN dunlin.is_join_function(t.tgfoid) END GROUP BY t.tgfoid
    HAVING bool_and((dunlin.trigger_arguments(t.tgargs))[4] = source AND (dunlin.trigger_arguments(t.tgargs))[5] <> '1')
$$;

-- The body of `unwatch_table`. `relation` is NULL if no table has the name `written`.
CREATE FUNCTION dunlin.remove_watch(relation regclass, written text, name text) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    source text := coalesce(dunlin.source_name(relation),
        regexp_replace(array_to_string(parse_ident(written), '.'), '^public[.]', ''));
    routines oid[] := ARRAY(
        SELECT dunlin.orphaned_functions(source) UNION SELECT f FROM dunlin.join_function(relation, name) f WHERE f IS NOT NULL
    );
    triggers pg_trigger[] := ARRAY(
        SELECT t FROM pg_trigger t WHERE t.tgrelid = ANY (dunlin.table_parts(relation)) AND t.tgparentid = 0
        AND t.tgfoid = 'dunlin.publish_row'::regproc AND (t.tgname = name OR (t.tgtype & 1 = 0 AND t.tgname IN (
            name || '_truncate', name || '_bulk', name || '_bulk_ins', name || '_bulk_upd', name || '_bulk_del'
        )))
    );
    statement text;
BEGIN
    IF num_nulls(written, name) > 0 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'dunlin.unwatch_table accepts no NULL';
    ELSIF EXISTS (SELECT FROM pg_trigger t WHERE t.tgrelid = relation AND t.tgname = name AND t.tgparentid <> 0) THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('cannot unwatch the partition %s, because its whole table is watched', relation);
    ELSIF routines = '{}' AND cardinality(triggers) = 0 THEN
        RAISE NOTICE '% has no triggers of dunlin.watch_table with the name %', written, name;
    END IF;

    PERFORM dunlin.take_locks('{}', ARRAY(
        SELECT t.tgrelid FROM unnest(triggers) t
        UNION SELECT l.relation FROM unnest(routines) r, dunlin.leftover_triggers(r, '{}') l
    ));

    -- The first call erases the published rows, and the second one forgets the triggers.
    PERFORM dunlin.reload_table(relation);
    FOR statement IN
        SELECT format('DROP TRIGGER IF EXISTS %I ON %s', t.tgname, t.tgrelid::regclass) FROM unnest(triggers) t
        UNION ALL SELECT format('DROP FUNCTION %s CASCADE', p.oid::regprocedure) FROM pg_proc p WHERE p.oid = ANY (routines)
    LOOP
        EXECUTE statement;
    END LOOP;
    PERFORM dunlin.reload_table(relation);
END $$;

-- Removes what `watch_table` has created. It takes text, so that it can name a dropped table, which it looks up in the
-- caller's search path.
CREATE FUNCTION dunlin.unwatch_table(relation text, name text DEFAULT 'live') RETURNS void LANGUAGE sql
AS 'SELECT dunlin.remove_watch(pg_catalog.to_regclass(relation), relation, name)';

-- Part 6: orders for servers that share the database without being one cluster, as in an overlapping deployment.

-- Ends an order, and queues a copy for each other server that is running. `server` is the caller's ID in `holders`, and the
-- kind of a copy ends with its addressee's. That one may have just stopped, so `added` keeps the copy from looking overdue.
CREATE PROCEDURE dunlin.relay_order(ended bigint, server bigint) LANGUAGE plpgsql AS $$
DECLARE
    locked tid;
BEGIN
    CALL dunlin.use_read_committed();
    CALL dunlin.use_index_order();
    SELECT o.ctid INTO locked FROM dunlin.orders o WHERE o.number BETWEEN ended AND ended ORDER BY o.number FOR UPDATE;

    WITH done AS (DELETE FROM dunlin.orders WHERE ctid = locked RETURNING kind, channel, target)
    INSERT INTO dunlin.orders (kind, channel, target, due, added)
    SELECT d.kind || ' ' || h.id, d.channel, d.target, now(), now() + interval '1 minute' FROM done d, dunlin.holders h
    WHERE strpos(d.kind, ' ') = 0 AND h.id < 0 AND h.id <> server AND h.until > now() - interval '15 seconds';
    COMMIT;
END $$;

-- Deletes the copies that no server has taken.
CREATE FUNCTION dunlin.forget_relays(count_max bigint) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET enable_incremental_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
BEGIN
    DELETE FROM dunlin.orders d WHERE d.ctid = ANY (ARRAY(
        SELECT o.ctid FROM dunlin.orders o
        WHERE o.due > '-infinity' AND o.due < now() - interval '30 seconds' AND strpos(o.kind, ' ') > 0
        ORDER BY o.due LIMIT count_max FOR UPDATE SKIP LOCKED
    ));
END $$;

DECLARE
    owner regrole := (SELECT proowner FROM pg_proc WHERE oid = 'dunlin.publish_row'::regproc);
    routine text;
    node regrole;
BEGIN
    -- These run with the caller's rights, so they give nobody a new one.
    FOREACH routine IN ARRAY '{table_parts, lock_holders, harmless_wait, lock_part, blocks_any, take_locks, lock_tables,
        swap_formats, template_parts, template_path, step_columns, step_lookup, step_filter, expand_prefixes,
        remember_watches, displaced_watches, is_settled, write_count, follow_watches, has_triggers, join_function,
        outdated_steps, leftover_triggers, is_current_function, check_join, watch_columns, orphaned_functions, remove_watch,
        unwatch_table, relay_order, forget_relays}'::text[]
    LOOP
        EXECUTE format('ALTER ROUTINE dunlin.%I OWNER TO %s', routine, owner);
        EXECUTE format('GRANT EXECUTE ON ROUTINE dunlin.%I TO PUBLIC', routine);
    END LOOP;

    EXECUTE format('ALTER TABLE dunlin.watches OWNER TO %s', owner);
    -- Roles that could drain the queue can follow watches.
    FOR node IN
        SELECT a.grantee FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = 'dunlin.queue'::regclass AND a.privilege_type = 'DELETE' AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON dunlin.watches TO %s', node);
    END LOOP;
END;
