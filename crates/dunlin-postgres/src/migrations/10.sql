-- Live tables: keys are published once per statement, an array can feed several channels, and pages follow partitions.
-- This locks no table and changes no trigger. The two rules at the top of migration 5 apply.
--
-- Statement triggers miss logical replication, and writes through a parent or partition that lacks them. So the row
-- trigger stays, and `watch_table` adds four statement triggers with the same arguments. The one before a statement
-- sets a flag, which the row trigger's WHEN clause reads. Those after it clear the flag and publish all of its rows.
-- If nested statements clear the flag early, some keys are queued twice, which is harmless.

-- The catalog ends each argument with a zero byte.
CREATE FUNCTION dunlin.trigger_arguments(stored bytea) RETURNS text[] LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT ARRAY(
        SELECT convert_from(decode(m[1], 'hex'), 'UTF8')
        FROM regexp_matches(encode(stored, 'hex'), '((?:[^0].|0[^0])*)00', 'g') m
    )
$$;

-- Knex replaced the question mark in the previous definition, which then found no arguments. So `watch_table` neither
-- reloaded pages nor erased their rows.
DECLARE
    is_corrupted boolean := strpos(pg_get_functiondef('dunlin.live_triggers'::regproc), '(?:') = 0;
BEGIN
    CREATE OR REPLACE FUNCTION dunlin.live_triggers() RETURNS TABLE (relation oid, arguments text[]) LANGUAGE sql STABLE
    SET search_path = pg_catalog, pg_temp AS $$
        SELECT t.tgrelid, dunlin.trigger_arguments(t.tgargs) FROM pg_trigger t
        WHERE t.tgfoid = 'dunlin.publish_row'::regproc AND t.tgenabled <> 'D'
        AND t.tgtype & 67 = 1 AND t.tgnargs BETWEEN 1 AND 4 AND t.tgparentid = 0
    $$;
    IF is_corrupted THEN
        PERFORM dunlin.reload_matching(dunlin.source_name(t.relation), t.arguments, true) FROM dunlin.live_triggers() t;
        PERFORM dunlin.queue_reloads(i.channel, array_agg(DISTINCT i.source)) FROM dunlin.items i
        WHERE i.source IS NOT NULL AND i.row_key IS NOT NULL GROUP BY i.channel;
    END IF;
END;

-- The name of the flag's setting. Its value is the statement's trigger depth, so it hides no write by another trigger.
CREATE FUNCTION dunlin.statement_flag(arguments text[]) RETURNS text LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN 'dunlin.in_' || left(encode(sha256(convert_to(arguments::text, 'UTF8')), 'hex'), 16);
END $$;

-- A table and its partitions at all levels. Unlike `pg_partition_tree`, this waits for no locks.
CREATE FUNCTION dunlin.partition_tree(root oid) RETURNS oid[] LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    members oid[] := '{}';
    level oid[] := ARRAY[root];
BEGIN
    WHILE level <> '{}' LOOP
        members := members || level;
        level := ARRAY(SELECT i.inhrelid FROM pg_inherits i WHERE i.inhparent = ANY (level) AND NOT i.inhdetachpending);
    END LOOP;
    RETURN members;
END $$;

-- Whether a partition is newer than a statement trigger, and so has only the row trigger.
CREATE FUNCTION dunlin.has_newer_partition(root oid, trigger_name name) RETURNS boolean LANGUAGE plpgsql STABLE STRICT
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    members oid[] := dunlin.partition_tree(root);
BEGIN
    RETURN cardinality(members) > (
        SELECT count(*) FROM pg_trigger t WHERE t.tgrelid = ANY (members) AND t.tgname = trigger_name
    );
END $$;

-- Whether a statement trigger takes over from its row trigger. All five must be enabled, so dropping or disabling the
-- row trigger still stops publishing. Bit 32 of the type is TRUNCATE.
CREATE FUNCTION dunlin.can_publish_statement(relation oid, trigger_name name) RETURNS boolean LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    firing "char" := CASE current_setting('session_replication_role') WHEN 'replica' THEN 'R' ELSE 'O' END;
BEGIN
    RETURN EXISTS (SELECT FROM pg_constraint c WHERE c.conrelid = relation AND c.contype = 'p') AND (
        SELECT count(DISTINCT t.tgtype) >= 5 FROM pg_trigger own JOIN pg_trigger t USING (tgrelid, tgfoid, tgargs)
        WHERE own.tgrelid = relation AND own.tgname = trigger_name AND t.tgenabled IN ('A', firing) AND t.tgtype & 32 = 0
    );
END $$;

-- The SQL expression for a column's text, or for that of each element if `wanted` ends with `[]`.
CREATE FUNCTION dunlin.text_expression(relation oid, wanted text) RETURNS text LANGUAGE plpgsql STABLE STRICT
SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    takes_elements boolean := right(wanted, 2) = '[]';
    column_name name := CASE WHEN takes_elements THEN left(wanted, -2) ELSE wanted END;
    as_json text := dunlin.column_expression(relation, column_name);
    kind record;
BEGIN
    SELECT t.typcategory, t.typoutput INTO kind FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
    WHERE a.attrelid = relation AND a.attname = column_name;

    IF takes_elements AND kind.typcategory <> 'A' THEN
        RAISE datatype_mismatch USING
            MESSAGE = format('the column %I of the live table %s is not an array', column_name, relation::regclass);
    ELSIF takes_elements THEN
        RETURN format('json_array_elements_text(%s::json)', as_json);
    ELSIF kind.typcategory IN ('N', 'S', 'E') OR kind.typoutput = 'uuid_out'::regproc THEN
        -- Numbers, strings and enums have the same text in JSON, and this is much faster. `concat` runs no cast.
        RETURN format('CASE WHEN %1$I IS NOT NULL THEN concat(%1$I) END', column_name);
    END IF;
    RETURN format('(%s::json #>> ''{}'')', as_json);
END $$;

-- The query for two arrays: the channels and keys of the rows in `inputs`, which are FROM items. Unless `lists_keys`,
-- each channel appears once, with a null key. Values are text, because browsers round large numbers.
CREATE FUNCTION dunlin.keys_query(relation oid, template text, inputs text[], lists_keys boolean) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    part text[];
    channel text;
    fields text;
    outputs text;
BEGIN
    SELECT string_agg(format('%L, %s', a.attname, dunlin.text_expression(relation, a.attname)), ', ') INTO fields
    FROM pg_constraint c JOIN pg_attribute a ON a.attrelid = c.conrelid AND a.attnum = ANY (c.conkey)
    WHERE c.conrelid = relation AND c.contype = 'p';
    IF fields IS NULL THEN
        RAISE invalid_table_definition USING MESSAGE = format('the live table %s needs a primary key', relation::regclass);
    END IF;

    FOR part IN SELECT regexp_matches(template, '[{]([^{}]+)[}]|([^{]+|[{])', 'g') LOOP
        channel := concat_ws(' || ', channel,
            coalesce(quote_literal(part[2]) || '::text', dunlin.text_expression(relation, part[1])));
    END LOOP;

    -- A column's own collation could treat two channels as equal.
    outputs := format('SELECT (%s) COLLATE "C", %s::text COLLATE "C" FROM ', channel,
        CASE WHEN lists_keys THEN format('jsonb_build_object(%s)', fields) ELSE 'NULL' END);
    RETURN format('SELECT array_agg(channel), array_agg(key) FROM (SELECT DISTINCT * FROM (%s) r (channel, key)) d',
        outputs || array_to_string(inputs, ' UNION ALL ' || outputs));
END $$;

-- Queues the result of `keys_query`. The limit lets 100 keys fit into an item.
CREATE FUNCTION dunlin.queue_keys(source text, channels text[], keys text[]) RETURNS void LANGUAGE plpgsql STRICT
SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    queued bigint;
BEGIN
    INSERT INTO dunlin.queue (channel, source, event, body)
    SELECT c.channel, source, 'reload', convert_to(format('{"table":%s,"keys":%s}', to_json(source),
        CASE WHEN octet_length(c.key) <= 598 THEN '[' || c.key || ']' ELSE 'null' END), 'UTF8')
    FROM unnest(channels, keys) c (channel, key) WHERE dunlin.is_channel_name(c.channel);

    GET DIAGNOSTICS queued = ROW_COUNT;
    IF queued < cardinality(array_remove(channels, NULL)) THEN
        RAISE WARNING 'a row of % is not published, because the name of its channel is invalid', source;
    END IF;
END $$;

-- Only a trigger's own function can read transition tables, and a second one would be a new name for the right to
-- publish. So this one handles statements, keys and whole rows. Its blocks with an EXCEPTION clause must not write, or
-- each call would use up a subtransaction ID.
CREATE OR REPLACE FUNCTION dunlin.publish_row() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres'
SET bytea_output = 'hex' SET extra_float_digits = 1
SET jit = off SET enable_seqscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    -- A statement with more rows lists no keys.
    listed_max CONSTANT integer := 1000;
    source text := dunlin.source_name(TG_RELID);
    sends_keys boolean := TG_NARGS = 4 AND TG_ARGV[1] = '';
    depth text := (pg_trigger_depth() - 1)::text;
    flag text;
    takes_over boolean;
    inputs text[];
    changed bigint;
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
    IF sends_keys AND TG_LEVEL = 'STATEMENT' AND TG_OP <> 'TRUNCATE' THEN
        flag := dunlin.statement_flag(TG_ARGV[:]);
        -- If the flag is still set after the statement, it saves a second look at the catalog.
        takes_over := (TG_WHEN = 'AFTER' AND current_setting(flag, true) IS NOT DISTINCT FROM depth)
            OR (TG_ARGV[3] = source AND dunlin.can_publish_statement(TG_RELID, TG_NAME));
        -- The flag would hide a direct write to such a partition from within this statement. The triggers after the
        -- statement don't ask, because a partition may have been attached while the flag was set.
        IF TG_WHEN = 'BEFORE' AND dunlin.has_newer_partition(pg_partition_root(TG_RELID), TG_NAME) THEN
            takes_over := false;
        END IF;
        PERFORM set_config(flag, CASE WHEN takes_over AND TG_WHEN = 'BEFORE' THEN depth ELSE '' END, true);
        IF TG_WHEN = 'BEFORE' OR NOT takes_over THEN
            RETURN NULL;
        END IF;

        inputs := CASE TG_OP WHEN 'INSERT' THEN '{dunlin_new}' WHEN 'DELETE' THEN '{dunlin_old}'
            ELSE '{dunlin_old,dunlin_new}'::text[] END;
        BEGIN
            -- A trigger without transition tables would read a caller's view with our rights.
            IF coalesce(to_regclass('dunlin_old'), to_regclass('dunlin_new')) IS NOT NULL THEN
                RAISE 'a temporary relation is named dunlin_old or dunlin_new';
            ELSIF TG_OP = 'DELETE' THEN
                SELECT count(*) INTO changed FROM dunlin_old;
            ELSE
                SELECT count(*) INTO changed FROM dunlin_new;
            END IF;
            IF changed = 0 THEN
                RETURN NULL;
            END IF;
            EXECUTE dunlin.keys_query(TG_RELID, TG_ARGV[0], inputs, changed <= listed_max) INTO channels, keys;
        EXCEPTION WHEN OTHERS THEN
            -- Given a value that is no row, this reloads all channels.
            PERFORM dunlin.reload_instead(TG_RELID, TG_ARGV[:], SQLERRM, false);
            RETURN NULL;
        END;
        PERFORM dunlin.queue_keys(source, channels, keys);
        RETURN NULL;
    END IF;

    IF TG_NARGS NOT BETWEEN 1 AND 4 OR TG_ARGV[0] !~ '^[^:]+:.' OR TG_WHEN <> 'AFTER'
    OR (TG_LEVEL = 'ROW') = (TG_OP = 'TRUNCATE') THEN
        RAISE WARNING 'the trigger % on % publishes nothing; replace it by calling dunlin.watch_table', TG_NAME, source;
        -- In a BEFORE trigger, NULL would skip the write.
        RETURN CASE TG_OP WHEN 'DELETE' THEN OLD ELSE NEW END;
    ELSIF TG_OP = 'TRUNCATE' THEN
        PERFORM dunlin.reload_matching(source, TG_ARGV[:], TG_NARGS = 4);
        RETURN NULL;
    END IF;

    BEGIN
        IF TG_ARGV[3] <> source THEN
            RAISE 'the table was renamed from %', TG_ARGV[3];
        ELSIF sends_keys THEN
            -- The query skips a null input.
            inputs := ARRAY[CASE WHEN TG_OP <> 'INSERT' THEN '(SELECT ($1).*) r' END,
                CASE WHEN TG_OP <> 'DELETE' THEN '(SELECT ($2).*) r' END];
            EXECUTE dunlin.keys_query(TG_RELID, TG_ARGV[0], inputs, true) INTO channels, keys USING OLD, NEW;
        ELSE
            reading := dunlin.row_expressions(TG_RELID, TG_ARGV[0], TG_ARGV[1], TG_ARGV[2]);
            IF TG_OP <> 'INSERT' THEN
                EXECUTE format('SELECT %s, %s FROM (SELECT ($1).*) r', reading.channel, reading.key)
                INTO channel, key USING OLD;
                channels[1] := channel;
                keys[1] := key;
            END IF;
            IF TG_OP <> 'DELETE' THEN
                EXECUTE format('SELECT %s, %s, %s, %s FROM (SELECT ($1).*) r',
                    reading.channel, reading.key, reading.body, reading.author)
                INTO channel, key, fields, author USING NEW;
                channels[2] := channel;
                keys[2] := key;
            END IF;
        END IF;
    EXCEPTION WHEN OTHERS THEN
        PERFORM dunlin.reload_instead(TG_RELID, TG_ARGV[:], SQLERRM, OLD),
            dunlin.reload_instead(TG_RELID, TG_ARGV[:], SQLERRM, NEW);
        RETURN NULL;
    END;
    IF sends_keys THEN
        PERFORM dunlin.queue_keys(source, channels, keys);
        RETURN NULL;
    END IF;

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
                CASE WHEN side = 1 OR stays THEN OLD.ctid END, CASE WHEN side = 2 THEN NEW.ctid END,
                CASE WHEN side = 2 AND octet_length(author) BETWEEN 1 AND 256 THEN convert_to(author, 'UTF8') END);
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

-- An array column that a template names without `[]`, so that its whole JSON becomes part of the channel's name.
CREATE FUNCTION dunlin.array_placeholder(relation oid, template text) RETURNS name LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT a.attname FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
    WHERE a.attrelid = relation AND t.typcategory = 'A' AND strpos(template, '{' || a.attname || '}') > 0
$$;

-- Whether the source of an application's function seems to send `reload` to a channel. It must name the namespace,
-- and the literal parts of the call's first argument must match. Only literals with a separator count, because others
-- may be names of JSON fields.
CREATE FUNCTION dunlin.sends_reload(code text, channel text) RETURNS boolean LANGUAGE sql IMMUTABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT strpos(code, '''' || split_part(channel, ':', 1) || ':') > 0 AND EXISTS (
        SELECT FROM regexp_matches(code, 'dunlin"?[.]"?(?:enqueue|publish)([^;]*)''reload''', 'gi') c (arguments)
        WHERE channel LIKE ALL (
            SELECT '%' || dunlin.channel_pattern(regexp_replace(l.literal[1], '%([0-9]+[$])?[sI]', '{x}', 'g')) || '%'
            FROM regexp_matches(split_part(c.arguments[1], '''reload''', 1), '''([^'']*)''', 'g') l (literal)
            WHERE l.literal[1] ~ '[:/]'
        )
    )
$$;

-- The names under which triggers can publish to a channel, including the application's own triggers.
CREATE OR REPLACE FUNCTION dunlin.live_tables(channel text) RETURNS text[] LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
    SELECT ARRAY(
        SELECT s FROM dunlin.live_triggers() t, unnest(ARRAY[dunlin.source_name(t.relation), t.arguments[4]]) s
        WHERE s IS NOT NULL AND channel LIKE dunlin.channel_pattern(t.arguments[1])
        AND (strpos(channel, '[') > 0 OR dunlin.array_placeholder(t.relation, t.arguments[1]) IS NULL)
        UNION
        SELECT dunlin.source_name(t.tgrelid) FROM pg_trigger t WHERE NOT t.tgisinternal AND t.tgenabled <> 'D' AND (
            SELECT dunlin.sends_reload(p.prosrc, channel) FROM pg_proc p
            WHERE p.oid = t.tgfoid AND p.pronamespace <> 'dunlin'::regnamespace
        )
        ORDER BY 1 LIMIT 1000
    )
$$;

-- Rejects a channel or columns that a trigger could not publish.
CREATE FUNCTION dunlin.check_watch(relation regclass, channel text, columns text, author text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    sample text := regexp_replace(channel, '[{][^{}]+[}]', 'x', 'g');
    array_count integer := cardinality(string_to_array(channel, '[]}')) - 1;
    body text;
    culprit text;
BEGIN
    IF NOT dunlin.is_channel_name(sample) OR sample ~ '[{}]' THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: expected a name such as ''org:{org_id}/issues''', channel);
    ELSIF array_count > 1 OR (array_count = 1 AND columns <> '') THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: only one placeholder can have [], and only without `columns`', channel);
    END IF;

    body := (dunlin.row_expressions(relation, replace(channel, '[]}', '}'), columns, author)).body;
    PERFORM dunlin.keys_query(relation, channel, '{}', true);
    SELECT a.attname INTO culprit FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
    WHERE columns <> '' AND a.attrelid = relation AND 'timestamp'::regtype IN (t.oid, t.typelem, t.typbasetype)
    AND strpos(body, format('coalesce(%I, NULL)', a.attname)) > 0;
    IF FOUND THEN
        RAISE datatype_mismatch USING HINT = 'Use timestamptz, or omit `columns` so that rows come from your route.',
            MESSAGE = format('cannot publish the column %I: browsers read a timestamp without a zone as local time', culprit);
    END IF;

    culprit := dunlin.array_placeholder(relation, channel);
    IF culprit IS NOT NULL THEN
        RAISE WARNING 'the channel % contains the whole array %', channel, culprit
            USING HINT = format('Write {%s[]} to publish to one channel for each element.', culprit);
    END IF;
END $$;

-- Checks the names, creates or replaces a table's triggers with the caller's rights, and reloads its pages.
CREATE OR REPLACE FUNCTION dunlin.watch_table(
    relation regclass, channel text, columns text DEFAULT '', author text DEFAULT '', name text DEFAULT 'live'
) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    arguments text[] := ARRAY[channel, btrim(columns), author, dunlin.source_name(relation)];
    action text := format('EXECUTE FUNCTION dunlin.publish_row(%L, %L, %L, %L)', VARIADIC arguments);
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
    replaced text;
BEGIN
    IF num_nulls(relation, channel, columns, author, name) > 0 OR octet_length(name) NOT BETWEEN 1 AND 54 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'dunlin.watch_table accepts no NULL, and needs a name of 1 to 54 bytes';
    END IF;
    PERFORM dunlin.check_watch(relation, channel, btrim(columns), author);

    SELECT t.tgname INTO culprit FROM pg_trigger t
    WHERE t.tgrelid = ANY (parts) AND t.tgname IN (name, name || '_truncate') AND t.tgfoid <> 'dunlin.publish_row'::regproc;
    IF FOUND THEN
        RAISE duplicate_object USING HINT = 'Pass another `name` to dunlin.watch_table.',
            MESSAGE = format('%s already has an unrelated trigger named %I', relation, culprit);
    END IF;
    SELECT (dunlin.trigger_arguments(t.tgargs))[1] INTO replaced FROM pg_trigger t
    WHERE t.tgrelid = relation AND t.tgname = name;
    IF replaced <> channel THEN
        RAISE WARNING '% now publishes to % instead of %', relation, channel, replaced
            USING HINT = 'To publish to both, pass another `name` to dunlin.watch_table.';
    END IF;

    -- Whole rows need their `ctid`, which transition tables lack. With inheritance, those would include the rows of
    -- other tables. And the names may belong to other triggers.
    takes_statements := btrim(columns) = ''
        AND NOT (SELECT c.relkind = 'r' AND c.relhassubclass FROM pg_class c WHERE c.oid = relation)
        AND NOT EXISTS (SELECT FROM pg_trigger t WHERE t.tgrelid = ANY (parts) AND t.tgname = ANY (bulk_names)
            AND (t.tgfoid <> 'dunlin.publish_row'::regproc OR t.tgtype & 1 = 1));

    -- This also erases the rows that the previous trigger published, whose channels may differ.
    PERFORM dunlin.reload_table(relation);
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
    PERFORM dunlin.reload_table(relation);
END $$;

-- The partitions that each live table had when a node last looked. A missing row only causes a reload.
CREATE TABLE dunlin.partitions (relation oid PRIMARY KEY, members oid[] NOT NULL);

-- Attaching, detaching or dropping a partition fires no trigger, and event triggers need a superuser. So nodes call this
-- to reload the tables whose partitions have changed.
CREATE FUNCTION dunlin.follow_partitions() RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    watched oid[] := ARRAY(SELECT p.partrelid FROM pg_partitioned_table p WHERE EXISTS (
        SELECT FROM pg_trigger t WHERE t.tgrelid = p.partrelid AND t.tgfoid = 'dunlin.publish_row'::regproc
    ));
    parent oid;
    present oid[];
BEGIN
    IF watched = '{}' OR NOT pg_try_advisory_xact_lock(hashtext('dunlin.partitions'), 0) THEN
        RETURN;
    END IF;

    DELETE FROM dunlin.partitions p WHERE p.relation <> ALL (watched);
    FOREACH parent IN ARRAY watched LOOP
        present := ARRAY(SELECT unnest(dunlin.partition_tree(parent)) ORDER BY 1);
        CONTINUE WHEN present = (SELECT p.members FROM dunlin.partitions p WHERE p.relation = parent);

        INSERT INTO dunlin.partitions VALUES (parent, present) ON CONFLICT (relation) DO UPDATE SET members = present;
        PERFORM dunlin.reload_matching(dunlin.source_name(parent), t.arguments, cardinality(t.arguments) = 4)
        FROM dunlin.live_triggers() t WHERE t.relation = parent;
    END LOOP;
END $$;

DECLARE
    owner regrole := (SELECT proowner FROM pg_proc WHERE oid = 'dunlin.publish_row'::regproc);
    routine text;
    node regrole;
BEGIN
    -- These run with the caller's rights, so they give nobody a new one.
    FOREACH routine IN ARRAY '{trigger_arguments, statement_flag, can_publish_statement, text_expression, keys_query,
        queue_keys, array_placeholder, sends_reload, check_watch, partition_tree, has_newer_partition,
        follow_partitions}'::text[]
    LOOP
        EXECUTE format('ALTER FUNCTION dunlin.%I OWNER TO %s', routine, owner);
        EXECUTE format('GRANT EXECUTE ON FUNCTION dunlin.%I TO PUBLIC', routine);
    END LOOP;

    EXECUTE format('ALTER TABLE dunlin.partitions OWNER TO %s', owner);
    -- Roles that could drain the queue can follow partitions.
    FOR node IN
        SELECT a.grantee FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = 'dunlin.queue'::regclass AND a.privilege_type = 'DELETE' AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON dunlin.partitions TO %s', node);
    END LOOP;
END;
