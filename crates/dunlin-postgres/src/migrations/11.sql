-- Live tables: channels that follow foreign keys, cheaper single-row writes, MERGE across partitions, and TRUNCATE of a
-- newer partition. This locks no table and changes no trigger. The two rules at the top of migration 5 apply, and
-- docs/design/018-live-tables.md explains the design.

-- Part 1: what a trigger needs from the catalog, and when it publishes.

-- A string for `format`, which turns a row's first 32 columns into three lines: its channel, the body of its item, and the
-- values that those contain, as SQL literals. It is NULL if they need another column, or one whose JSON has another text.
CREATE FUNCTION dunlin.row_format(relation oid, template text, source text) RETURNS text LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    WITH columns AS (
        SELECT a.attname::text AS name, a.attnum = ANY (c.conkey) AS is_key, row_number() OVER (ORDER BY a.attnum) AS place,
            t.typcategory IN ('N', 'S', 'E') OR t.typoutput = 'uuid_out'::regproc AS is_plain,
            a.attgenerated = 'v' AS is_virtual
        FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
        JOIN pg_constraint c ON c.conrelid = relation AND c.contype = 'p'
        WHERE a.attrelid = relation AND a.attnum > 0 AND NOT a.attisdropped
    ), parts AS (
        SELECT m.number, c.name, coalesce(replace(m.part[2], '%', '%%'), '%' || c.place || '$s') AS text
        FROM regexp_matches(template, '[{]([^{}]+)[}]|([^{]+|[{])', 'g') WITH ORDINALITY m (part, number)
        LEFT JOIN columns c ON c.name = m.part[1]
    )
    SELECT concat_ws(E'\n',
        (SELECT string_agg(p.text, '' ORDER BY p.number) FROM parts p),
        format('{"table":%s,"keys":[%s]}', to_json(replace(source, '%', '%%')),
            jsonb_object_agg(replace(c.name, '%', '%%'), '%' || c.place || '$s') FILTER (WHERE c.is_key)),
        string_agg('%' || c.place || '$L', ''))
    FROM columns c WHERE c.is_key OR c.name IN (SELECT p.name FROM parts p)
    HAVING bool_and(c.is_plain AND c.place <= 32) AND strpos(template, E'\n') = 0
    AND NOT EXISTS (SELECT FROM parts p WHERE p.text IS NULL)
    -- `publish_row` can't read a virtual column, and such a name would collide with its aliases.
    AND NOT EXISTS (SELECT FROM columns o WHERE o.is_virtual OR (o.place > 32 AND o.name ~ '^c[0-9]+$'))
$$;

-- The FROM items with a trigger's changed rows. A row trigger passes OLD and NEW as parameters.
CREATE FUNCTION dunlin.trigger_inputs(is_row boolean, operation text) RETURNS text[] LANGUAGE sql IMMUTABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT ARRAY(
        SELECT CASE WHEN is_row THEN '(SELECT ($1).*) r' ELSE 'dunlin_old' END WHERE operation <> 'INSERT'
        UNION ALL
        SELECT CASE WHEN is_row THEN '(SELECT ($2).*) r' ELSE 'dunlin_new' END WHERE operation <> 'DELETE'
    )
$$;

-- An object with the name of a trigger's `flag` (see migration 10), and whether it `takes_statements`. For that, all five
-- triggers must be enabled, so disabling the row trigger stops publishing. Bit 32 of the type is TRUNCATE.
CREATE FUNCTION dunlin.trigger_plan(relation oid, arguments text[]) RETURNS jsonb LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    firing "char" := CASE current_setting('session_replication_role') WHEN 'replica' THEN 'R' ELSE 'O' END;
    stored bytea := (SELECT string_agg(convert_to(a, 'UTF8') || decode('00', 'hex'), '') FROM unnest(arguments) a);
    takes_statements boolean;
BEGIN
    SELECT count(DISTINCT t.tgtype) >= 5 INTO takes_statements FROM pg_trigger t
    WHERE t.tgrelid = relation AND t.tgargs = stored AND t.tgenabled IN ('A', firing) AND t.tgtype & 32 = 0;

    -- A join has more arguments, and depends on neither the name nor the key.
    IF takes_statements AND cardinality(arguments) = 4 THEN
        takes_statements := arguments[4] = dunlin.source_name(relation)
            AND EXISTS (SELECT FROM pg_constraint c WHERE c.conrelid = relation AND c.contype = 'p');
    END IF;
    RETURN jsonb_build_object('flag', dunlin.statement_flag(arguments), 'takes_statements', takes_statements);
END $$;

-- Whether the snapshot may show an outdated definition of a table. `xmax` reveals the rows that have been replaced.
CREATE FUNCTION dunlin.may_be_altered(relation oid) RETURNS boolean LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT EXISTS (
        SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE c.oid IN (relation, pg_partition_root(relation)) AND (c.xmax <> 0 OR n.xmax <> 0)
        UNION ALL SELECT FROM pg_attribute a WHERE a.attrelid = relation AND a.xmax <> 0
        UNION ALL SELECT FROM pg_constraint c WHERE c.conrelid = relation AND c.xmax <> 0
        UNION ALL SELECT FROM pg_trigger t WHERE t.tgrelid = relation AND t.xmax <> 0
    )
$$;

-- A `trigger_plan` with the shortcuts that apply: a `plain_flag` that needs no further check, the `row_format`, and the
-- `keys_query` under each operation's name. It is NULL if it may be outdated already. This function is VOLATILE, so that it
-- takes a new snapshot where the isolation level allows that.
CREATE FUNCTION dunlin.cacheable_plan(relation oid, trigger_name name) RETURNS jsonb LANGUAGE plpgsql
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

-- These three are labeled IMMUTABLE on purpose, to use PostgreSQL's plan cache as ours. A trigger writes its table's OID
-- and its name to the setting `dunlin.trigger`, and then calls all three in one expression. The planner replaces the calls
-- with constants, and a session keeps that plan for each trigger until a table whose OID it contains is altered.
-- They must not call each other, because PostgreSQL 18 would keep the first result for all triggers.
CREATE FUNCTION dunlin.cached_table() RETURNS regclass LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT split_part(current_setting('dunlin.trigger'), ' ', 1)::oid::regclass
$$;

CREATE FUNCTION dunlin.cached_root() RETURNS regclass LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT pg_partition_root(split_part(current_setting('dunlin.trigger'), ' ', 1)::oid)
$$;

-- The plan is stored under the setting's value, so a trigger can't take another's for its own.
CREATE FUNCTION dunlin.cached_plan() RETURNS jsonb LANGUAGE sql IMMUTABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT jsonb_strip_nulls(jsonb_build_object(s, dunlin.cacheable_plan(split_part(s, ' ', 1)::oid, substring(s FROM ' (.*)'))))
    FROM current_setting('dunlin.trigger') s
$$;

-- Whether the statement that fired a trigger could be a MERGE. Only its text can tell, so the result is true if that is
-- hidden, as by a cursor. A false positive only costs time.
CREATE FUNCTION dunlin.may_be_merge() RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    pattern CONSTANT text := E'\\mmerge\\s*(into|--|/[*])';
    stack text;
    frames text[];
    routine name;
    statement text COLLATE "C";
BEGIN
    IF current_setting('server_version_num')::integer < 150000 THEN
        RETURN false;
    END IF;

    -- The first four lines are this function, the statement that calls it, `must_publish` and the trigger. So the second
    -- one shows how a statement's line begins in the server's language.
    GET DIAGNOSTICS stack = PG_CONTEXT;
    frames := string_to_array(stack, E'\n');
    IF cardinality(frames) = 4 THEN
        statement := current_query();
    ELSIF starts_with(frames[5], substring(frames[2] FROM '^(.*SQL.*)SELECT')) THEN
        statement := replace(array_to_string(frames[5:], E'\n'), ' at EXECUTE', '');
    ELSE
        -- The line has neither the schema nor the arguments, so all functions with that name count.
        routine := substring(frames[5] FROM '^SQL function "(.*)" statement [0-9]+$');
        -- One that was dropped after the snapshot has no definition, and could have had any.
        SELECT string_agg(coalesce(pg_get_functiondef(p.oid), 'MERGE INTO'), ' ') INTO statement
        FROM pg_proc p WHERE p.proname = routine AND p.prokind <> 'a';
    END IF;

    IF statement IS NULL OR statement ~* pattern THEN
        RETURN true;
    ELSIF statement ~* E'\\mexecute\\M' THEN
        RETURN EXISTS (SELECT FROM pg_prepared_statements p WHERE p.statement COLLATE "C" ~* pattern);
    END IF;
    RETURN false;
END $$;

-- Keeps the flag of migration 10, and returns whether this call of a statement trigger publishes.
--
-- After a MERGE that updates a partitioned table, the transition tables lack the rows that changed partitions, and can have
-- an inserted row in place of an updated one. So the flag then has another value, which lets the row trigger run.
CREATE FUNCTION dunlin.must_publish(plan jsonb, relation oid, trigger_name name, timing text, operation text)
RETURNS boolean LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    depth text := (pg_trigger_depth() - 1)::text;
    state text := current_setting(plan ->> 'flag', true);
BEGIN
    IF timing = 'AFTER' THEN
        PERFORM set_config(plan ->> 'flag', '', true);
        RETURN (plan -> 'takes_statements')::boolean OR state IS NOT DISTINCT FROM depth;
    END IF;

    IF NOT (plan -> 'takes_statements')::boolean THEN
        state := '';
    ELSIF pg_partition_root(relation) IS NULL THEN
        state := depth;
    ELSIF dunlin.has_newer_partition(pg_partition_root(relation), trigger_name) THEN
        -- The flag would hide a direct write to that partition from within this statement.
        state := '';
    ELSIF state IS DISTINCT FROM depth || ' merge' THEN
        -- That function expects a statement as its caller.
        PERFORM WHERE operation = 'UPDATE' AND dunlin.may_be_merge();
        state := CASE WHEN FOUND THEN depth || ' merge' ELSE depth END;
    END IF;

    PERFORM set_config(plan ->> 'flag', state, true);
    RETURN false;
END $$;

-- Part 2: the trigger of a table that has its channel's columns.

-- The part of `publish_row` for whole rows. A row is NULL on the side where it doesn't exist.
CREATE FUNCTION dunlin.queue_row(
    relation oid, arguments text[], old_row anyelement, new_row anyelement, tids tid[]
) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    source text := dunlin.source_name(relation);
    reading record;
    channels text[] := '{NULL,NULL}';
    keys text[] := '{NULL,NULL}';
    channel text;
    key text;
    fields text;
    author text;
    body bytea;
    stays boolean;
BEGIN
    BEGIN
        IF arguments[4] <> source THEN
            RAISE 'the table was renamed from %', arguments[4];
        END IF;
        reading := dunlin.row_expressions(relation, arguments[1], arguments[2], arguments[3]);
        IF num_nonnulls(old_row) = 1 THEN
            EXECUTE format('SELECT %s, %s FROM (SELECT ($1).*) r', reading.channel, reading.key)
            INTO channel, key USING old_row;
            channels[1] := channel;
            keys[1] := key;
        END IF;
        IF num_nonnulls(new_row) = 1 THEN
            EXECUTE format('SELECT %s, %s, %s, %s FROM (SELECT ($1).*) r',
                reading.channel, reading.key, reading.body, reading.author)
            INTO channel, key, fields, author USING new_row;
            channels[2] := channel;
            keys[2] := key;
        END IF;
    EXCEPTION WHEN OTHERS THEN
        PERFORM dunlin.reload_instead(relation, arguments, SQLERRM, old_row),
            dunlin.reload_instead(relation, arguments, SQLERRM, new_row);
        RETURN;
    END;

    stays := channels[1] = channels[2] AND keys[1] = keys[2];
    -- Side 1 is where the row was, and side 2 where it is.
    FOR side IN 1..2 LOOP
        CONTINUE WHEN channels[side] IS NULL OR (side = 1 AND stays);
        IF NOT dunlin.is_channel_name(channels[side]) THEN
            RAISE WARNING 'a row of % is not published, because the name of its channel is invalid', source;
            CONTINUE;
        END IF;

        body := convert_to(format('{"table":%s,"key":{%s},"row":%s}', to_json(source), keys[side],
            CASE side WHEN 1 THEN 'null' ELSE '{' || fields || '}' END), 'UTF8');
        -- With a deferrable key, another row may already have the key that this one gives up.
        IF octet_length(body) > 65536 OR (side = 1 AND reading.is_deferrable) THEN
            PERFORM dunlin.queue_reloads(channels[side], ARRAY[source]);
        ELSE
            INSERT INTO dunlin.queue (channel, source, event, body, row_key, old_tid, new_tid, author)
            VALUES (channels[side], source, 'row', body, sha256(convert_to(keys[side], 'UTF8')),
                CASE WHEN side = 1 OR stays THEN tids[1] END, CASE WHEN side = 2 THEN tids[2] END,
                CASE WHEN side = 2 AND octet_length(author) BETWEEN 1 AND 256 THEN convert_to(author, 'UTF8') END);
        END IF;
    END LOOP;
END $$;

-- See migration 10. Its block with an EXCEPTION clause must not write, or each call would use up a subtransaction ID.
-- PL/pgSQL prepares each expression again in every transaction, so the path of a single row has as few as possible.
CREATE OR REPLACE FUNCTION dunlin.publish_row() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres'
SET bytea_output = 'hex' SET extra_float_digits = 1
SET jit = off SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_variable
DECLARE
    cache_key text := set_config('dunlin.trigger', concat(TG_RELID, ' ', TG_NAME), true);
    plan jsonb := CASE WHEN TG_RELID = dunlin.cached_table() OR TG_RELID = dunlin.cached_root()
        THEN dunlin.cached_plan() -> cache_key END;
    -- An assignment is much cheaper than PERFORM.
    ignored text;
    plain_flag text := plan ->> 'plain_flag';
    changed bigint;
    row_format text;
    old_text text;
    new_text text;
    lines text[];
    is_formatted boolean;
    query text;
    channels text[];
    keys text[];
BEGIN
    IF plain_flag IS NOT NULL THEN
        IF TG_WHEN = 'BEFORE' THEN
            ignored := set_config(plain_flag, (pg_trigger_depth() - 1)::text, true);
            RETURN NULL;
        END IF;
        ignored := set_config(plain_flag, '', true);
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
            EXECUTE query INTO channels, keys USING OLD, NEW;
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

-- Part 3: joins. In `org:{issues.projects.org_id}`, the path is `issues.projects`. Step 1 is the watched table itself.

-- Splits a template into its path and the template for the path's last table. Without a join, the path is NULL.
CREATE FUNCTION dunlin.split_template(relation oid, template text, OUT path text, OUT last_template text)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    -- The name of a column may contain a dot too.
    paths text[] := ARRAY(
        SELECT DISTINCT CASE WHEN a.attname IS NULL THEN substring(m.part[1] FROM '^(.+)[.]') END
        FROM regexp_matches(template, '[{]([^{}]+)[}]', 'g') m (part)
        LEFT JOIN pg_attribute a ON a.attrelid = relation AND m.part[1] IN (a.attname::text, a.attname || '[]')
    );
BEGIN
    IF cardinality(paths) > 1 THEN
        RAISE invalid_parameter_value USING HINT = 'For example, write {projects.id} instead of {project_id}.',
            MESSAGE = format('invalid channel %L: all placeholders must have the same path', template);
    END IF;
    path := paths[1];
    last_template := replace(template, concat('{', path || '.'), '{');
END $$;

-- The foreign keys between a table and the one that `step` names, in both directions. A key within one table leads to the
-- parent row. `condition` compares the aliases `near` and `far` as the key itself does.
CREATE FUNCTION dunlin.step_keys(near oid, step text)
RETURNS TABLE (far regclass, condition text, near_columns name[], far_columns name[]) LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT t.oid,
        string_agg(format('%s.%I OPERATOR(%s.%s) %s.%I%s',
            CASE c.conrelid WHEN near THEN 'far' ELSE 'near' END, parent.attname, o.oprnamespace::regnamespace, o.oprname,
            CASE c.conrelid WHEN near THEN 'near' ELSE 'far' END, child.attname,
            ' COLLATE ' || nullif(nullif(parent.attcollation, child.attcollation), 0)::regcollation), ' AND '),
        array_agg(CASE c.conrelid WHEN near THEN child.attname ELSE parent.attname END),
        array_agg(CASE c.conrelid WHEN near THEN parent.attname ELSE child.attname END)
    FROM regexp_match(step, '^([^(]*)(?:[(](.+)[)])?$') s (part)
    JOIN pg_constraint c ON c.contype = 'f' AND c.conparentid = 0 AND near IN (c.conrelid, c.confrelid)
    JOIN pg_class t ON t.oid = CASE c.conrelid WHEN near THEN c.confrelid ELSE c.conrelid END AND t.relname = s.part[1]
    CROSS JOIN unnest(c.conkey, c.confkey, c.conpfeqop) k (child_number, parent_number, equality)
    JOIN pg_attribute child ON child.attrelid = c.conrelid AND child.attnum = k.child_number
    JOIN pg_attribute parent ON parent.attrelid = c.confrelid AND parent.attnum = k.parent_number
    JOIN pg_operator o ON o.oid = k.equality
    GROUP BY t.oid, c.oid HAVING bool_or(s.part[2] IS NULL OR child.attname = s.part[2]) ORDER BY 2
$$;

-- The table of each step.
CREATE FUNCTION dunlin.path_tables(relation regclass, path text) RETURNS regclass[] LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    tables regclass[] := ARRAY[relation];
    step text;
    matches regclass[];
BEGIN
    FOREACH step IN ARRAY string_to_array(path, '.') LOOP
        matches := ARRAY(SELECT DISTINCT k.far FROM dunlin.step_keys(relation, step) k);
        IF matches = '{}' THEN
            RAISE undefined_object USING MESSAGE = format('no foreign key connects %s and %s', relation, step),
                HINT = 'Name each table of the path without its schema or quotes, as in {issues.projects.org_id}.';
        ELSIF cardinality(matches) > 1 THEN
            RAISE ambiguous_alias USING MESSAGE = format('the step %s from %s could mean any of %s', step, relation, matches),
                HINT = 'Add the column of the foreign key, as in {issues(assignee_id).org_id}.';
        END IF;
        relation := matches[1];
        tables := tables || relation;
    END LOOP;
    RETURN tables;
END $$;

-- The query for an array of the channels that a step's changed rows lead to. For a later step than the first, it returns
-- no row after an update that leaves the path as it was.
CREATE FUNCTION dunlin.join_query(tables regclass[], template text, step integer, operation text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    split record := dunlin.split_template(tables[1], template);
    names text[] := ARRAY[NULL] || string_to_array(split.path, '.');
    last integer := cardinality(tables);
    outputs text;
    links text;
    lookup text;
    channel text;
BEGIN
    FOR n IN step..last LOOP
        -- The columns that lead to the next step, or to the channel.
        SELECT string_agg(DISTINCT 'far.' || quote_ident(c.name), ', ') INTO outputs FROM (
            SELECT unnest(k.near_columns)::text FROM dunlin.step_keys(tables[n], names[n + 1]) k
            UNION ALL SELECT regexp_replace(m.part[1], '[[]]$', '')
            FROM regexp_matches(split.last_template, '[{]([^{}]+)[}]', 'g') m (part) WHERE n = last
        ) c (name);

        IF n = step THEN
            SELECT string_agg(format('SELECT %s FROM %s far', outputs, i.name), ' UNION ALL ') INTO lookup
            FROM unnest(dunlin.trigger_inputs(false, operation)) i (name);
            SELECT outputs || string_agg(', far.' || quote_ident(c.name), '') INTO links
            FROM dunlin.step_keys(tables[n - 1], names[n]) k, unnest(k.far_columns) c (name);
        ELSE
            SELECT string_agg(format('SELECT %s FROM %s far WHERE EXISTS (SELECT FROM (%s) near WHERE %s)',
                outputs, tables[n], lookup, k.condition), ' UNION ALL ') INTO lookup
            FROM dunlin.step_keys(tables[n - 1], names[n]) k;
        END IF;
    END LOOP;

    SELECT string_agg(coalesce(quote_literal(m.part[2]) || '::text', dunlin.text_expression(tables[last], m.part[1])),
        ' || ' ORDER BY m.number) INTO channel
    FROM regexp_matches(split.last_template, '[{]([^{}]+)[}]|([^{]+|[{])', 'g') WITH ORDINALITY m (part, number);
    lookup := format('SELECT ARRAY(SELECT DISTINCT (%s) COLLATE "C" FROM (%s) r)', channel, lookup);

    IF step > 1 AND operation = 'UPDATE' THEN
        lookup := lookup || format(' WHERE ARRAY(SELECT concat(ROW(%1$s)) FROM dunlin_old far)'
            ' <> ARRAY(SELECT concat(ROW(%1$s)) FROM dunlin_new far)', links);
    END IF;
    RETURN lookup;
END $$;

-- Lets a `join_query` run in a row trigger.
CREATE FUNCTION dunlin.for_one_row(query text, operation text) RETURNS text LANGUAGE sql IMMUTABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT 'WITH ' || concat_ws(', ', CASE WHEN operation <> 'INSERT' THEN 'dunlin_old AS (SELECT ($1).*)' END,
        CASE WHEN operation <> 'DELETE' THEN 'dunlin_new AS (SELECT ($2).*)' END) || query
$$;

-- The source of a join's trigger function. Its arguments are those of `publish_row`, the step, and the function's name, which
-- gives it a flag of its own. Later schemas must keep all that it calls, because applications own these functions.
CREATE FUNCTION dunlin.join_source(tables regclass[], template text) RETURNS text LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT format($source$
-- Generated by dunlin.watch_table. To change it, repeat that call.
#variable_conflict use_column
DECLARE
    cache_key text := set_config('dunlin.trigger', concat(TG_RELID, ' ', TG_NAME), true);
    plan jsonb;
    changed bigint;
    query text;
    channels text[];
    mark text;
    ignored text;
BEGIN
    IF TG_OP <> 'TRUNCATE' THEN
        BEGIN
            plan := CASE WHEN TG_RELID = dunlin.cached_table() THEN dunlin.cached_plan() -> cache_key END;
            IF plan ->> 'plain_flag' IS NULL THEN
                IF TG_LEVEL = 'STATEMENT' AND NOT dunlin.must_publish(
                    coalesce(plan, dunlin.trigger_plan(TG_RELID, TG_ARGV[:])), TG_RELID, TG_NAME, TG_WHEN, TG_OP
                ) THEN
                    RETURN NULL;
                END IF;
            ELSIF TG_WHEN = 'BEFORE' THEN
                ignored := set_config(plan ->> 'plain_flag', (pg_trigger_depth() - 1)::text, true);
                RETURN NULL;
            ELSE
                ignored := set_config(plan ->> 'plain_flag', '', true);
            END IF;

            -- Reading another role's table or view could run its code with this function's rights.
            IF coalesce(pg_partition_root(TG_RELID), TG_RELID) IS DISTINCT FROM to_regclass((%3$L::text[])[TG_ARGV[4]::integer])
            OR coalesce(to_regclass('dunlin_old'), to_regclass('dunlin_new')) IS NOT NULL THEN
                RAISE '%% was renamed, or a temporary relation is named dunlin_old or dunlin_new', TG_TABLE_NAME;
            END IF;

            IF TG_LEVEL = 'STATEMENT' THEN
                IF TG_OP = 'DELETE' THEN
                    PERFORM FROM dunlin_old LIMIT 10;
                ELSE
                    PERFORM FROM dunlin_new LIMIT 10;
                END IF;
                GET DIAGNOSTICS changed = ROW_COUNT;
                IF changed = 0 THEN
                    RETURN NULL;
                END IF;
            END IF;

            -- Small writes share one plan, which could be very slow for a large one.
            CASE concat(TG_ARGV[4], ' ', TG_OP)%4$s
            END CASE;
            IF query IS NOT NULL THEN
                EXECUTE CASE TG_LEVEL WHEN 'ROW' THEN dunlin.for_one_row(query, TG_OP) ELSE query END
                INTO channels USING OLD, NEW;
            END IF;
            IF channels IS NULL THEN
                RETURN NULL;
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
        ignored := dunlin.enqueue_as_text(NULL, CASE TG_ARGV[4] WHEN '1' THEN '$joined' ELSE '$linked' END,
            channels::text, %2$L, %1$L);
    ELSE
        RAISE WARNING 'dunlin cannot publish a change of %%: the role %% cannot call dunlin.enqueue_as_text',
            %1$L, current_user;
    END IF;
    RETURN NULL;
END $source$, dunlin.source_name(tables[1]), template, ARRAY(SELECT coalesce(pg_partition_root(t), t) FROM unnest(tables) t),
    string_agg(format($branch$
            WHEN '%s %s' THEN
                IF changed < 10 THEN
                    %s
                    INTO channels;
                ELSE
                    query := %3$L;
                END IF;$branch$, step, operation, dunlin.join_query(tables, template, step, operation)), ''))
    FROM generate_series(1, cardinality(tables)) step, unnest('{UPDATE,INSERT,DELETE}'::text[]) operation
$$;

-- Queues a join's channels for `expand_joins`, under the channel `>`, or reloads all if they are NULL. `id` is the template,
-- and `added` precedes the snapshot of the lookup. A lookup that found no channel is recorded too.
CREATE FUNCTION dunlin.queue_join(event text, channels text[], template text, source text) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    channel text;
    began timestamptz := CASE current_setting('transaction_isolation')
        WHEN 'read committed' THEN greatest(now(), statement_timestamp()) ELSE now() END;
BEGIN
    IF channels IS NULL THEN
        PERFORM dunlin.reload_matching(source, ARRAY[template], true);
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

-- When a drain last saw that a path to a channel had changed. Rows are needed for an hour.
CREATE TABLE dunlin.links (
    channel text COLLATE "C", source text COLLATE "C", seen timestamptz NOT NULL, PRIMARY KEY (channel, source)
);
CREATE INDEX links_by_time ON dunlin.links (seen);

-- Turns the entries of `queue_join` into reloads. A lookup can't see a path that another transaction is creating, and if that
-- one commits first, its pages load too early. So each entry also reloads the channels that were linked since its lookup.
-- The lock of `drain` protects both tables, and the rules of migration 9 apply.
CREATE FUNCTION dunlin.expand_joins(count_max bigint) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET enable_incremental_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    forgotten timestamptz := clock_timestamp() - interval '1 hour';
    -- Their order doesn't matter, so it takes from both ends, and a bulk doesn't delay later writes.
    entries tid[] := ARRAY(
        (SELECT q.ctid FROM dunlin.queue q WHERE q.channel BETWEEN '>' AND '>'
            ORDER BY q.channel, q.number LIMIT (count_max + 1) / 2)
        UNION ALL (SELECT q.ctid FROM dunlin.queue q WHERE q.channel BETWEEN '>' AND '>'
            ORDER BY q.channel DESC, q.number DESC LIMIT count_max / 2)
    );
    watch record;
    recent bigint;
    missed text[];
BEGIN
    IF entries = '{}' THEN
        RETURN;
    END IF;

    FOR watch IN
        SELECT q.source, q.id AS template, dunlin.channel_pattern(q.id) AS pattern, min(q.added) AS began,
            array_agg(convert_from(q.body, 'UTF8')) AS channels
        FROM (SELECT * FROM dunlin.queue e WHERE e.ctid = ANY (entries) OFFSET 0) q GROUP BY q.source, q.id
    LOOP
        SELECT count(*), array_agg(r.channel) FILTER (WHERE r.source = watch.source AND r.channel LIKE watch.pattern)
        INTO recent, missed FROM (SELECT * FROM dunlin.links l WHERE l.seen >= watch.began ORDER BY l.seen LIMIT 1000) r;
        IF recent = 1000 OR watch.began < forgotten THEN
            PERFORM dunlin.reload_matching(watch.source, ARRAY[watch.template], true);
            missed := NULL;
        END IF;

        INSERT INTO dunlin.queue (channel, source, event, body)
        SELECT c.name, watch.source, 'reload', convert_to(format('{"table":%s,"keys":null}', to_json(watch.source)), 'UTF8')
        FROM unnest(watch.channels || missed) c (name) WHERE c.name IS NOT NULL GROUP BY c.name;
    END LOOP;

    WITH done AS (DELETE FROM dunlin.queue q WHERE q.ctid = ANY (entries) RETURNING q.event, q.body, q.source)
    INSERT INTO dunlin.links SELECT convert_from(d.body, 'UTF8'), d.source, clock_timestamp() FROM done d
    WHERE d.event = '$linked' AND d.body IS NOT NULL GROUP BY d.body, d.source
    ON CONFLICT (channel, source) DO UPDATE SET seen = excluded.seen;

    DELETE FROM dunlin.links d WHERE d.ctid = ANY (ARRAY(
        SELECT l.ctid FROM dunlin.links l WHERE l.seen < forgotten ORDER BY l.seen LIMIT count_max
    ));
END $$;

-- Joins publish through `enqueue_as_text`, because another privileged function would be a new name for that right. A null
-- channel was an error there.
CREATE OR REPLACE FUNCTION dunlin.enqueue_as_text(channel text, event text, body text, id text, author text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    bytes bytea;
    ignored text;
BEGIN
    IF channel IS NULL AND event IN ('$joined', '$linked') AND id IS NOT NULL AND octet_length(author) <= 256 THEN
        ignored := dunlin.queue_join(event, body::text[], template => id, source => author);
        RETURN;
    END IF;

    bytes := convert_to(btrim(coalesce(body, 'null')::json::text, E' \t\r\n'), 'UTF8');
    PERFORM dunlin.check_name(channel), dunlin.check_label('event of an item', event);
    IF event = '$erased' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the event `$erased` is reserved for the notices of erasures';
    END IF;
    IF id IS NOT NULL THEN
        PERFORM dunlin.check_label('ID of an item', id);
    END IF;
    IF octet_length(author) NOT BETWEEN 1 AND 256 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the author of an item has 1 to 256 bytes';
    END IF;
    IF octet_length(bytes) > 65536 THEN
        RAISE WARNING 'the body of an item for % has % bytes, and may have 65536; clients get the event $too_large',
            channel, octet_length(bytes);
        bytes := convert_to(format('{"event":%s,"length":%s}', to_json(event), octet_length(bytes)), 'UTF8');
        event := '$too_large';
    END IF;
    INSERT INTO dunlin.queue (channel, event, body, id, author)
    VALUES (channel, event, bytes, id, convert_to(author, 'UTF8'));
END $$;

DECLARE
    definition text := pg_get_functiondef('dunlin.drain'::regproc);
    expansion CONSTANT text := 'PERFORM dunlin.expand_truncate();';
    filter CONSTANT text := $$w.channel <> ''$$;
BEGIN
    IF strpos(definition, expansion) = 0 OR strpos(definition, filter) = 0 THEN
        RAISE 'cannot migrate dunlin.drain, because its definition was edited';
    END IF;
    definition := replace(definition, expansion, E'PERFORM dunlin.expand_joins(count_max);\n    ' || expansion);
    EXECUTE replace(definition, filter, $$w.channel NOT IN ('', '>')$$);
END;

-- Part 4: creating and finding triggers.

CREATE FUNCTION dunlin.is_join_function(routine oid) RETURNS boolean LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT EXISTS (SELECT FROM pg_proc p WHERE p.oid = routine AND strpos(p.prosrc, '-- Generated by dunlin.watch_table.') = 2)
$$;

-- The enabled row triggers of all live tables and all steps. A function whose owner can't publish doesn't count.
CREATE FUNCTION dunlin.row_triggers() RETURNS TABLE (relation oid, arguments text[]) LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT t.tgrelid, dunlin.trigger_arguments(t.tgargs) FROM pg_trigger t
    WHERE t.tgenabled <> 'D' AND t.tgtype & 67 = 1 AND t.tgparentid = 0 AND CASE t.tgnargs
        WHEN 6 THEN dunlin.is_join_function(t.tgfoid) AND has_function_privilege(
            (SELECT p.proowner FROM pg_proc p WHERE p.oid = t.tgfoid), 'dunlin.enqueue_as_text'::regproc, 'EXECUTE')
        ELSE t.tgfoid = 'dunlin.publish_row'::regproc AND t.tgnargs BETWEEN 1 AND 4
    END
$$;

CREATE OR REPLACE FUNCTION dunlin.live_triggers() RETURNS TABLE (relation oid, arguments text[]) LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT * FROM dunlin.row_triggers() t WHERE coalesce(t.arguments[5], '1') = '1'
$$;

-- Creates or replaces the six triggers of a table or a step. See migration 10.
CREATE FUNCTION dunlin.create_triggers(relation regclass, name text, routine regprocedure, arguments text[]) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    action text := format('EXECUTE FUNCTION %s(%s)', routine::regproc,
        (SELECT string_agg(quote_literal(a), ', ') FROM unnest(arguments) a));
    unless_flagged text := format('WHEN (current_setting(%L, true) IS DISTINCT FROM pg_trigger_depth()::text)',
        dunlin.statement_flag(arguments));
    bulk_names text[] := ARRAY[name || '_bulk', name || '_bulk_ins', name || '_bulk_upd', name || '_bulk_del'];
    bulk_events CONSTANT text[] := ARRAY[
        'BEFORE INSERT OR UPDATE OR DELETE ON %s',
        'AFTER INSERT ON %s REFERENCING NEW TABLE dunlin_new',
        'AFTER UPDATE ON %s REFERENCING OLD TABLE dunlin_old NEW TABLE dunlin_new',
        'AFTER DELETE ON %s REFERENCING OLD TABLE dunlin_old'
    ];
    -- Partitions inherit only row triggers.
    parts regclass[] := ARRAY(SELECT relation UNION SELECT p.relid FROM pg_partition_tree(relation) p);
    -- Replacing a trigger resets its mode, after which it would ignore the writes of logical replication.
    restore_modes text := (SELECT string_agg(format('ALTER TABLE %s ENABLE %s TRIGGER %I', t.tgrelid::regclass,
            CASE t.tgenabled WHEN 'A' THEN 'ALWAYS' ELSE 'REPLICA' END, t.tgname), ';') FROM pg_trigger t
        WHERE t.tgrelid = ANY (parts) AND t.tgname IN (name, name || '_truncate') AND t.tgenabled IN ('A', 'R'));
    takes_statements boolean;
    part regclass;
    culprit text;
BEGIN
    -- A join leaves its statement triggers on a detached partition, and on a table whose row trigger was dropped.
    SELECT t.tgname INTO culprit FROM pg_trigger t WHERE t.tgrelid = ANY (parts) AND t.tgname IN (name, name || '_truncate')
    AND t.tgfoid NOT IN ('dunlin.publish_row'::regproc, routine) AND (t.tgtype & 1 = 1 OR NOT dunlin.is_join_function(t.tgfoid));
    IF FOUND THEN
        RAISE duplicate_object USING HINT = 'Pass another `name` to dunlin.watch_table.',
            MESSAGE = format('%s already has an unrelated trigger named %I', relation, culprit);
    END IF;

    -- Whole rows need their `ctid`, which transition tables lack. With inheritance, those would include the rows of
    -- other tables. And the names may belong to other triggers.
    takes_statements := arguments[2] = ''
        AND NOT (SELECT c.relkind = 'r' AND c.relhassubclass FROM pg_class c WHERE c.oid = relation)
        AND NOT EXISTS (SELECT FROM pg_trigger t WHERE t.tgrelid = ANY (parts) AND t.tgname = ANY (bulk_names)
            AND (t.tgtype & 1 = 1 OR (t.tgfoid <> 'dunlin.publish_row'::regproc AND NOT dunlin.is_join_function(t.tgfoid))));

    EXECUTE format('CREATE OR REPLACE TRIGGER %I AFTER INSERT OR UPDATE OR DELETE ON %s FOR EACH ROW %s %s',
        name, relation, CASE WHEN takes_statements THEN unless_flagged END, action);
    FOREACH part IN ARRAY parts LOOP
        EXECUTE format('CREATE OR REPLACE TRIGGER %I AFTER TRUNCATE ON %s %s', name || '_truncate', part, action);
    END LOOP;
    IF takes_statements THEN
        BEGIN
            FOREACH part IN ARRAY parts LOOP
                FOR n IN 1..4 LOOP
                    EXECUTE format('CREATE OR REPLACE TRIGGER %I %s %s', bulk_names[n], format(bulk_events[n], part), action);
                END LOOP;
            END LOOP;
        EXCEPTION WHEN feature_not_supported THEN
            -- An extension may reject transition tables on the tables that it manages.
            RAISE NOTICE '% publishes each row separately: %', relation, SQLERRM;
        END;
    END IF;
    EXECUTE coalesce(restore_modes, '');
END $$;

-- Why a role can't own the function of a join, or NULL if it can.
CREATE FUNCTION dunlin.join_obstacle(role oid, tables regclass[]) RETURNS text LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT min(CASE
        WHEN NOT has_schema_privilege(role, 'dunlin', 'USAGE')
            OR NOT has_function_privilege(role, 'dunlin.enqueue_as_text'::regproc, 'EXECUTE')
            THEN 'cannot call dunlin.enqueue_as_text'
        WHEN t.step = 1 THEN CASE WHEN NOT has_schema_privilege(role, c.relnamespace, 'CREATE')
            THEN format('cannot create a function in the schema %s', c.relnamespace::regnamespace) END
        WHEN NOT has_schema_privilege(role, c.relnamespace, 'USAGE') OR NOT has_table_privilege(role, c.oid, 'SELECT')
            THEN format('cannot read %s', t.name)
        WHEN c.relrowsecurity AND NOT (r.rolsuper OR r.rolbypassrls)
            AND (c.relforcerowsecurity OR NOT pg_has_role(role, c.relowner, 'USAGE'))
            THEN format('cannot bypass the row-level security of %s', t.name)
    END)
    FROM unnest(tables) WITH ORDINALITY t (name, step) JOIN pg_class c ON c.oid = t.name JOIN pg_roles r ON r.oid = role
$$;

-- Creates the function of a join, or replaces the `previous` one.
CREATE FUNCTION dunlin.create_join_function(tables regclass[], template text, name text, previous regprocedure)
RETURNS regprocedure LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    watched pg_class := (SELECT c FROM pg_class c WHERE c.oid = tables[1]);
    owner regrole := watched.relowner;
    stem text := format('dunlin_%s_%s', watched.relname, name);
    signature text := previous;
    attempt integer := 1;
    source text := dunlin.join_source(tables, template);
    formats text;
BEGIN
    -- The table's owner comes first, so that a superuser's call lends it no rights.
    IF NOT pg_has_role(owner, 'USAGE') OR dunlin.join_obstacle(owner, tables) IS NOT NULL THEN
        owner := quote_ident(current_user);
    END IF;
    IF dunlin.join_obstacle(owner, tables) IS NOT NULL THEN
        RAISE insufficient_privilege USING
            MESSAGE = format('cannot watch %s: the role %s %s', tables[1], owner, dunlin.join_obstacle(owner, tables));
    END IF;

    -- The name is also the start of the triggers' names on later steps, so it must be short, and unique in all schemas.
    WHILE octet_length(stem) > 46 LOOP
        stem := left(stem, -1);
    END LOOP;
    WHILE signature IS NULL LOOP
        -- A function whose table was dropped is free.
        PERFORM FROM pg_proc p WHERE p.proname = concat(stem, nullif(attempt, 1)) AND (
            p.pronamespace <> watched.relnamespace OR p.proowner <> owner OR NOT dunlin.is_join_function(p.oid)
            OR EXISTS (SELECT FROM pg_trigger t WHERE t.tgfoid = p.oid AND t.tgtype & 1 = 1
                AND (dunlin.trigger_arguments(t.tgargs))[5] = '1'));
        IF NOT FOUND THEN
            signature := format('%s.%I()', watched.relnamespace::regnamespace, concat(stem, nullif(attempt, 1)));
        END IF;
        attempt := attempt + 1;
    END LOOP;

    -- Each setting slows every write, so only a channel that needs these gets them.
    IF strpos(source, 'dunlin.json_of(') > 0 THEN
        formats := 'SET timezone = ''UTC'' SET datestyle = ISO SET intervalstyle = postgres SET bytea_output = hex';
    END IF;

    -- With `row_security` off, a policy causes an error instead of hiding a channel.
    EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
        SET search_path = pg_catalog, pg_temp SET row_security = off SET jit = off SET extra_float_digits = 1 %s AS %L',
        signature, formats, source);
    EXECUTE format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', signature);
    EXECUTE format('ALTER FUNCTION %s OWNER TO %s', signature, owner);

    -- Adding a partition creates a trigger, which needs this right.
    EXECUTE (SELECT format('GRANT EXECUTE ON FUNCTION %s TO %s', signature, string_agg(c.relowner::regrole::text, ', '))
        FROM pg_class c WHERE c.oid = ANY (tables));
    RETURN signature;
END $$;

-- Creates the triggers of all steps. Waiting for one table while it blocks another would deadlock with a transaction that
-- writes both, so it soon releases its locks, and starts again with the busy table. The last attempt waits for each one.
CREATE FUNCTION dunlin.create_path_triggers(tables regclass[], name text, routine regprocedure, arguments text[], stem text)
RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    callers_timeout text := current_setting('lock_timeout');
    steps integer[] := ARRAY(SELECT generate_series(1, cardinality(tables)));
    step integer;
    can_retry boolean;
BEGIN
    FOR retries_left IN REVERSE 10..0 LOOP
        BEGIN
            FOREACH step IN ARRAY steps LOOP
                can_retry := step <> steps[1] AND retries_left > 0;
                PERFORM set_config('lock_timeout', CASE WHEN can_retry THEN '100ms' ELSE callers_timeout END, true);
                PERFORM dunlin.create_triggers(tables[step], CASE step WHEN 1 THEN name ELSE stem || '_' || step END, routine,
                    arguments || ARRAY[step::text, stem]);
            END LOOP;

            PERFORM set_config('lock_timeout', callers_timeout, true);
            RETURN;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF NOT can_retry THEN
                RAISE;
            END IF;
            steps := step || array_remove(steps, step);
        END;
    END LOOP;
END $$;

-- The part of `watch_table` for a template with a path. Later steps get triggers too, because a change there moves rows to
-- another channel, and a cascade deletes the path before the watched table's trigger can follow it.
CREATE FUNCTION dunlin.watch_join(relation regclass, arguments text[], name text, previous regprocedure) RETURNS void
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    template text := arguments[1];
    sample text := regexp_replace(template, '[{][^{}]+[}]', 'x', 'g');
    split record := dunlin.split_template(relation, template);
    tables regclass[] := dunlin.path_tables(relation, split.path);
    routine regprocedure;
    stem text;
    leftover record;
BEGIN
    IF NOT dunlin.is_channel_name(sample) OR sample ~ '[{}]' OR strpos(template, '.}') > 0 THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: expected a name such as ''org:{issues.org_id}/issues''', template);
    ELSIF arguments[2] <> '' OR arguments[3] <> '' THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: a path works only without `columns` and `author`', template);
    ELSIF template LIKE '%[]}%[]}%' OR dunlin.array_placeholder(tables[cardinality(tables)], split.last_template) IS NOT NULL
    THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: only one placeholder can be an array, and it needs []', template);
    END IF;

    routine := dunlin.create_join_function(tables, template, name, previous);
    stem := (SELECT p.proname FROM pg_proc p WHERE p.oid = routine);

    -- DROP TRIGGER blocks readers, so only the triggers of another path are dropped.
    FOR leftover IN
        SELECT t.tgname, t.tgrelid::regclass FROM pg_trigger t, dunlin.trigger_arguments(t.tgargs) a (stored)
        WHERE t.tgfoid = routine AND t.tgparentid = 0 AND CASE t.tgfoid WHEN routine THEN a.stored[6] <> stem
            OR (t.tgrelid = ANY (dunlin.partition_tree(tables[a.stored[5]::integer]))) IS NOT TRUE END
    LOOP
        EXECUTE format('DROP TRIGGER %I ON %s', leftover.tgname, leftover.tgrelid);
    END LOOP;

    PERFORM dunlin.create_path_triggers(tables, name, routine, arguments, stem);
END $$;

-- Checks the names, creates or replaces a table's triggers with the caller's rights, and reloads its pages.
CREATE OR REPLACE FUNCTION dunlin.watch_table(
    relation regclass, channel text, columns text DEFAULT '', author text DEFAULT '', name text DEFAULT 'live'
) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    arguments text[] := ARRAY[channel, btrim(columns), author, dunlin.source_name(relation)];
    replaced text;
    previous_join regprocedure;
BEGIN
    IF num_nulls(relation, channel, columns, author, name) > 0 OR octet_length(name) NOT BETWEEN 1 AND 54 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'dunlin.watch_table accepts no NULL, and needs a name of 1 to 54 bytes';
    END IF;

    -- CREATE TRIGGER would queue concurrent calls too, but only after both have tried to replace the same function.
    PERFORM pg_advisory_xact_lock(hashtext('dunlin.watch_table'), relation::oid::integer)
    WHERE (dunlin.split_template(relation, channel)).path IS NOT NULL;

    -- A partition's inherited trigger isn't this call's to replace, and its function serves the whole table.
    SELECT (dunlin.trigger_arguments(t.tgargs))[1], CASE WHEN dunlin.is_join_function(t.tgfoid) THEN t.tgfoid END
    INTO replaced, previous_join FROM pg_trigger t WHERE t.tgrelid = relation AND t.tgname = name AND t.tgparentid = 0;

    -- This also erases the rows that the previous trigger published, whose channels may differ.
    PERFORM dunlin.reload_table(relation);
    IF (dunlin.split_template(relation, channel)).path IS NOT NULL THEN
        PERFORM dunlin.watch_join(relation, arguments, name, previous_join);
    ELSE
        PERFORM dunlin.check_watch(relation, channel, btrim(columns), author);
        IF previous_join IS NOT NULL THEN
            EXECUTE format('DROP FUNCTION %s CASCADE', previous_join);
        END IF;
        PERFORM dunlin.create_triggers(relation, name, 'dunlin.publish_row()', arguments);
    END IF;
    PERFORM dunlin.reload_table(relation);

    IF replaced <> channel THEN
        RAISE WARNING '% now publishes to % instead of %', relation, channel, replaced
            USING HINT = 'To publish to both, pass another `name` to dunlin.watch_table.';
    END IF;
END $$;

-- See migration 10. A partition that is newer than `watch_table` has no TRUNCATE trigger, but TRUNCATE gives it a new file.
-- So `dunlin.partitions` also has a row for each such partition, whose one member is the number of its file.
CREATE OR REPLACE FUNCTION dunlin.follow_partitions() RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    watched oid[] := ARRAY(SELECT p.partrelid FROM pg_partitioned_table p WHERE EXISTS (
        SELECT FROM pg_trigger t WHERE t.tgrelid = p.partrelid
        AND (t.tgfoid = 'dunlin.publish_row'::regproc OR (t.tgnargs = 6 AND dunlin.is_join_function(t.tgfoid)))
    ));
    entry record;
    kept oid[] := '{}';
    changed oid[] := '{}';
BEGIN
    IF watched = '{}' OR NOT pg_try_advisory_xact_lock(hashtext('dunlin.partitions'), 0) THEN
        RETURN;
    END IF;

    -- The loop has one snapshot, so all ancestors of a partition see its change.
    FOR entry IN
        SELECT w.parent, e.relation, e.members, (SELECT p.members FROM dunlin.partitions p WHERE p.relation = e.relation) AS known
        FROM unnest(watched) w (parent), dunlin.partition_tree(w.parent) tree, LATERAL (
            SELECT w.parent, ARRAY(SELECT unnest(tree) ORDER BY 1)
            UNION ALL
            SELECT c.oid, ARRAY[c.relfilenode] FROM pg_class c WHERE c.oid = ANY (tree) AND c.relkind = 'r' AND EXISTS (
                SELECT t.tgname FROM pg_trigger t WHERE t.tgrelid = w.parent AND t.tgtype = 32 AND t.tgnargs >= 4
                EXCEPT SELECT t.tgname FROM pg_trigger t WHERE t.tgrelid = c.oid
            )
        ) e (relation, members)
    LOOP
        kept := kept || entry.relation;
        CONTINUE WHEN entry.members = entry.known;

        changed := changed || entry.parent;
        INSERT INTO dunlin.partitions VALUES (entry.relation, entry.members)
        ON CONFLICT (relation) DO UPDATE SET members = excluded.members;
    END LOOP;
    DELETE FROM dunlin.partitions p WHERE p.relation <> ALL (kept);

    -- A join's items name the watched table, whichever step has changed.
    IF changed <> '{}' THEN
        PERFORM dunlin.reload_matching(CASE WHEN cardinality(t.arguments) <= 4 THEN dunlin.source_name(t.relation) END,
            t.arguments, cardinality(t.arguments) >= 4)
        FROM dunlin.row_triggers() t WHERE t.relation = ANY (changed);
    END IF;
END $$;

DECLARE
    owner regrole := (SELECT proowner FROM pg_proc WHERE oid = 'dunlin.publish_row'::regproc);
    routine text;
    node regrole;
BEGIN
    -- These run with the caller's rights, so they give nobody a new one.
    FOREACH routine IN ARRAY '{row_format, trigger_inputs, trigger_plan, may_be_altered, cacheable_plan, cached_table,
        cached_root, cached_plan, may_be_merge, must_publish, queue_row, split_template, step_keys, path_tables, join_query,
        for_one_row, join_source, queue_join, expand_joins, is_join_function, row_triggers, create_triggers, join_obstacle,
        create_join_function, create_path_triggers, watch_join}'::text[]
    LOOP
        EXECUTE format('ALTER FUNCTION dunlin.%I OWNER TO %s', routine, owner);
        EXECUTE format('GRANT EXECUTE ON FUNCTION dunlin.%I TO PUBLIC', routine);
    END LOOP;

    EXECUTE format('ALTER TABLE dunlin.links OWNER TO %s', owner);
    -- Roles that could drain the queue still can.
    FOR node IN
        SELECT a.grantee FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = 'dunlin.queue'::regclass AND a.privilege_type = 'DELETE' AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON dunlin.links TO %s', node);
    END LOOP;
END;
