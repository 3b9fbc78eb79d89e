-- Live tables, a fair queue, cheap idle polls, and procedures that commit before they respond.
-- Two rules keep a caller's code from running with the owner's rights. A privileged function never casts a value
-- of a caller's type. And each function that it calls pins its search path or qualifies its variables' types: a
-- session resolves those once, so a caller could plant a domain with a check by calling that function first.

-- The first lock blocks no application, and outlasts the second after which autovacuum yields. The second one
-- gives up before PostgreSQL would resolve a deadlock at an application's expense. Nodes then retry.
PERFORM set_config('lock_timeout', '2s', true);
LOCK TABLE dunlin.queue, dunlin.orders, dunlin.items IN SHARE UPDATE EXCLUSIVE MODE;
PERFORM set_config('lock_timeout', '300ms', true);
LOCK TABLE dunlin.queue, dunlin.orders, dunlin.items;

-- For a live table, `source` is its name, and `row_key` a hash of the row's key. `old_tid` and `new_tid` identify
-- the row's versions before and after the change, if it has that key and channel. A `reload` has only `source`.
ALTER TABLE dunlin.queue
    ADD xid xid8 NOT NULL DEFAULT pg_current_xact_id(), ADD added timestamptz NOT NULL DEFAULT statement_timestamp(),
    ADD source text COLLATE "C", ADD row_key bytea, ADD old_tid tid, ADD new_tid tid;
ALTER TABLE dunlin.orders
    ADD xid xid8 NOT NULL DEFAULT pg_current_xact_id(), ADD added timestamptz NOT NULL DEFAULT statement_timestamp();
ALTER TABLE dunlin.items ADD source text COLLATE "C", ADD row_key bytea;
CREATE INDEX queue_by_xid ON dunlin.queue (xid);
CREATE INDEX queue_by_channel ON dunlin.queue (channel, number);
CREATE INDEX queue_by_source ON dunlin.queue (source, channel, number) WHERE source IS NOT NULL;
CREATE INDEX orders_by_xid ON dunlin.orders (xid);
CREATE INDEX items_by_row ON dunlin.items (channel, source, row_key) WHERE source IS NOT NULL;

-- Functions that accept any type cast it with the caller's rights, and pass text to a privileged function.
CREATE FUNCTION dunlin.enqueue_as_text(channel text, event text, body text, id text, author text) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    bytes bytea := convert_to(btrim(coalesce(body, 'null')::json::text, E' \t\r\n'), 'UTF8');
BEGIN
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

CREATE FUNCTION dunlin.erase_as_text(channel text, id text) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.check_label('ID of an item', id);
    SELECT dunlin.add_erasure(channel, 'id', id);
$$;

CREATE FUNCTION dunlin.erase_user_as_text(uid text) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.check_user(uid);
    INSERT INTO dunlin.orders (kind, target) VALUES ('erase_user', uid);
$$;

CREATE FUNCTION dunlin.remove_as_text(channel text, uid text) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.check_name(channel), dunlin.check_user(uid);
    INSERT INTO dunlin.orders (kind, channel, target) VALUES ('remove', channel, uid);
$$;

CREATE OR REPLACE FUNCTION dunlin.enqueue(
    channel text, event text, body text, id anycompatible DEFAULT NULL::text, author text DEFAULT NULL
) RETURNS void LANGUAGE sql AS 'SELECT dunlin.enqueue_as_text(channel, event, body, id::pg_catalog.text, author)';
CREATE OR REPLACE FUNCTION dunlin.erase(channel text, id anycompatible) RETURNS void LANGUAGE sql
AS 'SELECT dunlin.erase_as_text(channel, id::pg_catalog.text)';
CREATE OR REPLACE FUNCTION dunlin.erase_user(uid anycompatible) RETURNS void LANGUAGE sql
AS 'SELECT dunlin.erase_user_as_text(uid::pg_catalog.text)';
CREATE OR REPLACE FUNCTION dunlin.remove(channel text, uid anycompatible) RETURNS void LANGUAGE sql
AS 'SELECT dunlin.remove_as_text(channel, uid::pg_catalog.text)';

-- The usual types of user IDs as `author`. A polymorphic one would make calls that rely on an implicit cast
-- ambiguous, and so would defaults.
DECLARE
    body text;
    author text;
BEGIN
    FOREACH body IN ARRAY ARRAY['text', 'json', 'jsonb'] LOOP
        FOREACH author IN ARRAY ARRAY['smallint', 'integer', 'bigint', 'uuid'] LOOP
            EXECUTE format('CREATE FUNCTION dunlin.enqueue(channel text, event text, body %s, id anycompatible, author %s)
                RETURNS void LANGUAGE sql AS ''SELECT dunlin.enqueue_as_text(
                    channel, event, body::pg_catalog.text, id::pg_catalog.text, author::pg_catalog.text
                )''', body, author);
        END LOOP;
    END LOOP;
END;

-- As before, but a role that may execute it cannot attach it to a table of its own.
CREATE OR REPLACE FUNCTION dunlin.follow_edit() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_RELID NOT IN ('dunlin.channels'::regclass, 'dunlin.items'::regclass) THEN
        RAISE insufficient_privilege USING MESSAGE = 'dunlin.follow_edit is only for the tables of dunlin';
    ELSIF TG_TABLE_NAME = 'channels' AND TG_OP = 'DELETE' THEN
        DELETE FROM dunlin.items WHERE channel = OLD.name;
    ELSIF TG_TABLE_NAME = 'channels' THEN
        DELETE FROM dunlin.items;
    ELSIF TG_OP = 'UPDATE' THEN
        INSERT INTO dunlin.orders (kind, channel) VALUES ('reload', OLD.channel);
    ELSIF TG_OP = 'DELETE' THEN
        INSERT INTO dunlin.orders (kind, channel) SELECT DISTINCT 'reload', d.channel FROM deleted d;
    ELSE
        INSERT INTO dunlin.orders (kind, channel) SELECT DISTINCT 'reload', i.channel FROM dunlin.items i;
    END IF;
    RETURN NULL;
END $$;

-- It only reads. A channel that does not exist gets number 0 with a whole minute, which nodes accept for item 0.
CREATE OR REPLACE FUNCTION dunlin.position(channel text) RETURNS text LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    wanted text COLLATE "C" := channel;
BEGIN
    PERFORM dunlin.check_name(wanted);
    RETURN coalesce((SELECT c.last || '-' || c.time_us FROM dunlin.channels c WHERE c.name = wanted),
        '0-' || dunlin.microseconds(now()) / 60000000 * 60000000);
END $$;

-- It replaces `position` in `add_item` and `lock_channel`. A pinned search path would slow every append, so
-- `add_item` qualifies its variable's type instead.
CREATE FUNCTION dunlin.create_channel(channel text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM dunlin.check_name(channel);
    INSERT INTO dunlin.channels (name, last, time_us) SELECT channel, 0, dunlin.microseconds(clock_timestamp())
    WHERE NOT EXISTS (SELECT FROM dunlin.channels c WHERE c.name = channel COLLATE "C") ON CONFLICT DO NOTHING;
END $$;

EXECUTE replace(replace(pg_get_functiondef('dunlin.add_item'::regproc), 'dunlin.position(', 'dunlin.create_channel('),
    'newest record', 'newest pg_catalog.record');
EXECUTE replace(pg_get_functiondef('dunlin.lock_channel'::regproc), 'dunlin.position(', 'dunlin.create_channel(');

-- The same result as before with fewer statements for each item, which pays for the new index.
CREATE OR REPLACE FUNCTION dunlin.append(
    channels text[], events text[], bodies bytea[], are_json boolean[], uids bytea[], ids text[], wait_ms integer,
    authors bytea[]
) RETURNS TABLE (number bigint, time_us bigint, previous_us bigint) LANGUAGE plpgsql SET enable_seqscan = off AS $$
#variable_conflict use_variable
DECLARE
    item record;
    newest record;
    -- The last channel that another transaction had locked. Its further items are skipped too, to keep their order.
    locked text;
BEGIN
    FOR item IN SELECT * FROM unnest(channels, events, bodies, are_json, uids, ids, authors)
        i (name, event, body, is_json, uid, id, author)
    LOOP
        number := NULL; time_us := NULL; previous_us := NULL;
        IF locked IS DISTINCT FROM item.name THEN
            LOOP
                SELECT c.last, c.time_us INTO newest FROM dunlin.channels c WHERE c.name = item.name
                FOR NO KEY UPDATE SKIP LOCKED;
                EXIT WHEN FOUND;
                locked := CASE WHEN NOT dunlin.lock_channel(item.name, wait_ms) THEN item.name END;
                EXIT WHEN locked IS NOT NULL;
            END LOOP;
        END IF;
        IF locked IS DISTINCT FROM item.name THEN
            IF item.id IS NOT NULL THEN
                SELECT i.number, i.time_us INTO number, time_us FROM dunlin.items i
                WHERE i.channel = item.name AND i.id = item.id;
            END IF;
            IF number IS NULL THEN
                number := newest.last + 1;
                previous_us := newest.time_us;
                time_us := greatest(dunlin.microseconds(clock_timestamp()), previous_us + 1);
                UPDATE dunlin.channels c SET last = number, time_us = time_us WHERE c.name = item.name;
                INSERT INTO dunlin.items (channel, number, time_us, previous_us, is_json, event, body, uid, id, author)
                VALUES (item.name, number, time_us, previous_us, item.is_json, item.event, item.body, item.uid, item.id,
                    item.author);
            END IF;
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;

-- A value as JSON text. `to_json` would run the cast of a user-defined type, so those go through their output
-- function, which only a superuser can define. Built-in types have OIDs below 16384.
CREATE FUNCTION dunlin.json_of(value anyelement) RETURNS text LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    IF pg_typeof(value)::oid < 16384 AND pg_typeof(value) NOT IN ('record'::regtype, 'record[]'::regtype) THEN
        RETURN to_json(value);
    ELSIF pg_typeof(value)::text LIKE '%[]' THEN
        RETURN to_json(format('%s', value)::text[]);
    END IF;
    RETURN to_json(format('%s', value));
END $$;

-- The SQL expressions with which `publish_row` reads a row. They name columns without a qualifier, because
-- `row.name` can also call a function. `coalesce(…, NULL)` turns a domain into its base type.
CREATE FUNCTION dunlin.row_expressions(
    relation oid, template text, listed text, author_column text,
    OUT channel text, OUT key text, OUT body text, OUT author text, OUT is_deferrable boolean
) LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    as_text CONSTANT text := '(dunlin.json_of(coalesce(%I, NULL))::json #>> ''{}'')';
    joined CONSTANT text := 'array_to_string(ARRAY[%s], '''', ''null'')';
    names text[] := regexp_split_to_array(btrim(coalesce(listed, '*')), '\s*,\s*');
    key_numbers smallint[];
    part text[];
    missing text;
BEGIN
    SELECT c.conkey, c.condeferrable INTO key_numbers, is_deferrable
    FROM pg_constraint c WHERE c.conrelid = relation AND c.contype = 'p';
    IF NOT FOUND THEN
        RAISE invalid_table_definition USING MESSAGE = format('the live table %s needs a primary key', relation::regclass);
    END IF;
    SELECT string_agg(f.field, ', '','', ' ORDER BY a.attname) FILTER (WHERE a.attnum = ANY (key_numbers)),
        string_agg(f.field, ', '','', ' ORDER BY a.attnum),
        (SELECT min(n) FROM unnest(names) n WHERE n <> ALL (array_agg(a.attname::text) || '{*,""}'::text[]))
    INTO key, body, missing
    FROM pg_attribute a, LATERAL (
        SELECT format('%L, dunlin.json_of(coalesce(%I, NULL))', to_json(a.attname)::text || ':', a.attname)
    ) f (field)
    WHERE a.attrelid = relation AND a.attnum > 0 AND NOT a.attisdropped
    AND (names = '{*}' OR a.attname::text = ANY (names) OR a.attnum = ANY (key_numbers));
    IF missing IS NOT NULL THEN
        RAISE undefined_column USING MESSAGE = format('the live table %s has no column %I', relation::regclass, missing);
    END IF;
    key := format(joined, key);
    body := format(joined, body);
    FOR part IN SELECT regexp_matches(template, '\{([^{}]+)\}|([^{]+|\{)', 'g') LOOP
        channel := concat_ws(' || ', channel, coalesce(quote_literal(part[2]) || '::text', format(as_text, part[1])));
    END LOOP;
    author := CASE WHEN author_column <> '' THEN format(as_text, author_column) ELSE 'NULL' END;
END $$;

-- The trigger that makes a table live. Like `enqueue`, it only inserts into the queue. PostgreSQL checks the
-- right to execute it at CREATE TRIGGER, so the table's writers need none. The settings give a key the same
-- text in every session.
CREATE FUNCTION dunlin.publish_row() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET timezone = 'UTC' SET datestyle = 'ISO' SET intervalstyle = 'postgres'
SET bytea_output = 'hex' SET extra_float_digits = 1 AS $$
DECLARE
    source text := (SELECT concat_ws('.', nullif(n.nspname, 'public'), c.relname) FROM pg_class c
        JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = coalesce(pg_partition_root(TG_RELID), TG_RELID));
    reload bytea := convert_to(format('{"table":%s}', to_json(source)), 'UTF8');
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
    IF TG_NARGS NOT BETWEEN 1 AND 3 OR TG_ARGV[0] !~ '^[^:]+:.' OR TG_WHEN <> 'AFTER'
    OR (TG_LEVEL = 'ROW') = (TG_OP = 'TRUNCATE') THEN
        RAISE invalid_parameter_value USING MESSAGE = 'dunlin.publish_row needs a channel such as `board:{board_id}`, '
            'and runs AFTER INSERT OR UPDATE OR DELETE for each row, or AFTER TRUNCATE';
    ELSIF TG_OP = 'TRUNCATE' THEN
        INSERT INTO dunlin.queue (channel, source, body, event, id) VALUES ('', source, reload,
            regexp_replace(regexp_replace(TG_ARGV[0], '[\\%_]', '\\\&', 'g'), '\{[^{}]+\}', '%', 'g'), '');
        RETURN NULL;
    END IF;
    reading := dunlin.row_expressions(TG_RELID, TG_ARGV[0], TG_ARGV[1], TG_ARGV[2]);
    IF TG_OP <> 'INSERT' THEN
        EXECUTE format('SELECT %s, %s FROM (SELECT ($1).*) r', reading.channel, reading.key) INTO channel, key USING OLD;
        channels[1] := channel; keys[1] := key;
    END IF;
    IF TG_OP <> 'DELETE' THEN
        EXECUTE format('SELECT %s, %s, %s, %s FROM (SELECT ($1).*) r', reading.channel, reading.key, reading.body,
            reading.author) INTO channel, key, fields, author USING NEW;
        channels[2] := channel; keys[2] := key;
    END IF;
    stays := channels[1] = channels[2] AND keys[1] = keys[2];
    -- Side 1 is where the row was, and side 2 where it is.
    FOR side IN 1..2 LOOP
        CONTINUE WHEN channels[side] IS NULL OR (side = 1 AND stays);
        IF channels[side] COLLATE "C" !~ '^[A-Za-z0-9_-]{1,32}:[^\x01-\x1f\x7f]+$'
        OR octet_length(channels[side]) - strpos(channels[side], ':') > 128 THEN
            RAISE WARNING 'a row of % is not published, because the name of its channel is invalid', source;
            CONTINUE;
        END IF;
        body := convert_to(format('{"table":%s,"key":{%s},"row":%s}', to_json(source), keys[side],
            CASE side WHEN 1 THEN 'null' ELSE '{' || fields || '}' END), 'UTF8');
        -- With a deferrable key, another row may already have the key that this one gives up.
        IF octet_length(body) > 65536 OR (side = 1 AND reading.is_deferrable) THEN
            INSERT INTO dunlin.queue (channel, source, event, body) VALUES (channels[side], source, 'reload', reload);
        ELSE
            INSERT INTO dunlin.queue (channel, source, event, body, row_key, old_tid, new_tid, author)
            VALUES (channels[side], source, 'row', body, sha256(convert_to(keys[side], 'UTF8')),
                CASE WHEN side = 1 OR stays THEN OLD.ctid END, CASE WHEN side = 2 THEN NEW.ctid END,
                CASE WHEN side = 2 AND octet_length(author) BETWEEN 1 AND 256 THEN convert_to(author, 'UTF8') END);
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

-- Erases up to 1,000 outdated row items of a locked channel, with one notice.
CREATE FUNCTION dunlin.erase_rows(channel text, numbers bigint[]) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off AS $$
#variable_conflict use_variable
DECLARE
    positions text[];
BEGIN
    WITH changed AS (
        UPDATE dunlin.items i SET event = '$erased', body = 'null', author = NULL, source = NULL, row_key = NULL
        WHERE i.channel = channel AND i.number = ANY (numbers) RETURNING i.number, i.time_us
    )
    SELECT array_agg(c.number || '-' || c.time_us ORDER BY c.number) INTO positions FROM changed c;
    IF positions IS NOT NULL THEN
        PERFORM dunlin.add_item(channel, '$erased', convert_to(format('{"positions":%s}', to_json(positions)), 'UTF8'),
            true, NULL, NULL);
    END IF;
END $$;

-- Replaces a table's queued changes in a locked channel by one `reload`, if there are more than 100, one needs a
-- reload, or their order is in doubt: a change by a trigger or a function is queued before that of the statement
-- which called it. In the right order, each change continues from the version that the one before has left.
-- Returns null if they stay, false if it has done only a part, and true after the reload.
CREATE FUNCTION dunlin.collapse_rows(channel text, source text) RETURNS boolean LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
#variable_conflict use_variable
DECLARE
    queued bigint[];
    needs_reload boolean;
    outdated bigint[];
    added bigint;
BEGIN
    SELECT array_agg(w.number ORDER BY w.number), count(*) > 100 OR bool_or(w.event = 'reload' OR w.is_late)
    INTO queued, needs_reload FROM (
        SELECT n.number, n.event, n.new_tid = first_value(n.old_tid) OVER same_row OR (
            row_number() OVER same_row > 1 AND n.old_tid IS DISTINCT FROM lag(n.new_tid) OVER same_row
            -- Two triggers may queue the same change.
            AND (n.old_tid, n.new_tid) IS DISTINCT FROM (lag(n.old_tid) OVER same_row, lag(n.new_tid) OVER same_row)
        ) AS is_late
        FROM (
            SELECT q.number, q.event, q.old_tid, q.new_tid, q.xid, q.row_key FROM dunlin.queue q
            WHERE q.source = source AND q.channel BETWEEN channel AND channel ORDER BY q.channel, q.number LIMIT 5101
        ) n WINDOW same_row AS (PARTITION BY n.xid, n.row_key ORDER BY n.number)
    ) w;
    IF needs_reload IS NOT TRUE THEN
        RETURN NULL;
    END IF;
    outdated := ARRAY(SELECT i.number FROM dunlin.items i
        WHERE i.channel = channel AND i.source = source AND i.row_key IS NOT NULL LIMIT 1000);
    PERFORM dunlin.erase_rows(channel, outdated);
    IF cardinality(outdated) = 1000 THEN
        RETURN false;
    ELSIF cardinality(queued) = 5101 THEN
        -- More than 100 remain, so the next call continues.
        DELETE FROM dunlin.queue q WHERE q.number = ANY (queued[:5000]);
        RETURN false;
    END IF;
    DELETE FROM dunlin.queue q WHERE q.number = ANY (queued);
    SELECT a.number INTO added
    FROM dunlin.add_item(channel, 'reload', convert_to(format('{"table":%s}', to_json(source)), 'UTF8'), true, NULL, NULL) a;
    UPDATE dunlin.items i SET source = source WHERE i.channel = channel AND i.number = added;
    RETURN true;
END $$;

-- A page may not have received a live table's item before it is erased, so each erasure of one queues a reload.
CREATE FUNCTION dunlin.queue_reloads(channel text, sources text[]) RETURNS void LANGUAGE sql AS $$
    INSERT INTO dunlin.queue (channel, source, event, body)
    SELECT DISTINCT channel, s, 'reload', convert_to(format('{"table":%s}', to_json(s)), 'UTF8')
    FROM unnest(sources) s WHERE s IS NOT NULL
$$;

EXECUTE replace(replace(pg_get_functiondef('dunlin.erase_items'::regproc), 'WITH changed AS (',
    'PERFORM dunlin.queue_reloads(channel, ARRAY(
        SELECT i.source FROM dunlin.items i WHERE i.channel = channel AND i.number = ANY (numbers)
    ));
    WITH changed AS ('), 'author = NULL', 'author = NULL, source = NULL, row_key = NULL');

CREATE OR REPLACE FUNCTION dunlin.erase_now(
    channel text, kind text, target bytea, wait_ms integer,
    OUT erased bigint, OUT has_more boolean, OUT last bigint, OUT time_us bigint
) LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    queued bigint;
    sources text[];
BEGIN
    IF NOT dunlin.lock_channel(channel, wait_ms) THEN
        RAISE lock_not_available;
    END IF;
    WITH dropped AS (
        DELETE FROM dunlin.queue q WHERE q.channel = channel AND q.erases IS NULL
        AND (kind = 'all' OR (kind = 'user' AND q.author = target) OR (kind = 'id' AND convert_to(q.id, 'UTF8') = target))
        RETURNING q.source
    )
    SELECT count(*), array_agg(DISTINCT d.source) INTO queued, sources FROM dropped d;
    PERFORM dunlin.queue_reloads(channel, sources);
    SELECT e.erased + queued, e.has_more INTO erased, has_more FROM dunlin.erase_items(channel, kind, target) e;
    SELECT c.last, c.time_us INTO last, time_us FROM dunlin.channels c WHERE c.name = channel;
END $$;

-- As before, and a row item erases the previous one with its key.
CREATE OR REPLACE FUNCTION dunlin.drain_channel(channel text, numbers bigint[], until timestamptz) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
#variable_conflict use_variable
DECLARE
    entry record;
    last bigint;
    time_us bigint;
    previous_us bigint;
    has_more boolean;
    is_collapsed boolean;
    kept text[] := '{}';
    collapsed text[] := '{}';
    outdated bigint[] := '{}';
BEGIN
    SELECT c.last, c.time_us INTO last, time_us FROM dunlin.channels c WHERE c.name = channel;
    FOR entry IN SELECT q.* FROM dunlin.queue q WHERE q.number = ANY (numbers) ORDER BY q.number LOOP
        IF entry.erases IS NOT NULL OR (entry.source IS NOT NULL AND entry.source <> ALL (kept || collapsed)) THEN
            UPDATE dunlin.channels c SET last = last, time_us = time_us WHERE c.name = channel AND c.last <> last;
            IF entry.erases IS NOT NULL THEN
                has_more := (dunlin.erase_items(channel, entry.erases, convert_to(entry.id, 'UTF8'))).has_more;
            ELSE
                is_collapsed := dunlin.collapse_rows(channel, entry.source);
                has_more := NOT is_collapsed;
                kept := kept || CASE WHEN is_collapsed IS NULL THEN ARRAY[entry.source] END;
                collapsed := collapsed || CASE WHEN is_collapsed THEN ARRAY[entry.source] END;
            END IF;
            SELECT c.last, c.time_us INTO last, time_us FROM dunlin.channels c WHERE c.name = channel;
            EXIT WHEN has_more;
        END IF;
        CONTINUE WHEN entry.source = ANY (collapsed);
        IF entry.source IS NOT NULL THEN
            outdated := outdated || ARRAY(SELECT i.number FROM dunlin.items i
                WHERE i.channel = channel AND i.source = entry.source AND i.row_key = entry.row_key);
        END IF;
        IF entry.erases IS NULL
        AND (entry.id IS NULL OR NOT EXISTS (SELECT FROM dunlin.items i WHERE i.channel = channel AND i.id = entry.id)) THEN
            last := last + 1;
            previous_us := time_us;
            time_us := greatest(dunlin.microseconds(clock_timestamp()), previous_us + 1);
            INSERT INTO dunlin.items (channel, number, time_us, previous_us, is_json, event, body, id, author, source, row_key)
            VALUES (channel, last, time_us, previous_us, true, entry.event, entry.body, entry.id, entry.author,
                entry.source, entry.row_key);
        END IF;
        DELETE FROM dunlin.queue q WHERE q.number = entry.number;
        EXIT WHEN clock_timestamp() > until;
    END LOOP;
    UPDATE dunlin.channels c SET last = last, time_us = time_us WHERE c.name = channel AND c.last <> last;
    IF outdated <> '{}' THEN
        PERFORM dunlin.erase_rows(channel, outdated);
    END IF;
END $$;

-- A TRUNCATE is queued without a channel: `event` is a LIKE pattern, and `id` the last channel that was compared
-- with it. Once the table's older changes have created their channels, each call queues reloads for 1,000 more.
CREATE FUNCTION dunlin.expand_truncate() RETURNS void LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    entry record;
    names text[] COLLATE "C";
BEGIN
    FOR entry IN SELECT q.* FROM dunlin.queue q WHERE q.channel = '' LOOP
        CONTINUE WHEN EXISTS (
            SELECT FROM dunlin.queue q WHERE q.source = entry.source AND q.channel > '' AND q.number < entry.number
        );
        names := ARRAY(SELECT c.name FROM dunlin.channels c WHERE c.name > entry.id ORDER BY c.name LIMIT 1000);
        INSERT INTO dunlin.queue (channel, source, event, body)
        SELECT n, entry.source, 'reload', entry.body FROM unnest(names) n WHERE n LIKE entry.event;
        IF cardinality(names) = 1000 THEN
            UPDATE dunlin.queue q SET id = names[1000] WHERE q.number = entry.number;
        ELSE
            DELETE FROM dunlin.queue q WHERE q.number = entry.number;
        END IF;
        RETURN;
    END LOOP;
END $$;

-- Shares `count_max` rows and about `time_ms` among the waiting channels, unless another node is draining. It
-- alternates between two lists, which skip through indexes: one channel of each old transaction, so that a bulk
-- over many channels hides no other, and distinct channels, so that a bulk of many transactions hides none.
-- In both, the channel with the oldest last item goes first. It waits for no lock.
CREATE OR REPLACE FUNCTION dunlin.drain(count_max bigint, time_ms integer) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    budget interval := time_ms * interval '1 millisecond';
    until timestamptz;
    turn record;
BEGIN
    -- Older nodes send COMMIT separately, and may freeze before it.
    PERFORM set_config('idle_in_transaction_session_timeout', '2s', true);
    IF NOT pg_try_advisory_xact_lock(hashtext('dunlin.drain'), 0) THEN
        RETURN;
    END IF;
    PERFORM dunlin.expand_truncate();
    FOR turn IN
        WITH RECURSIVE by_transaction AS (
            (SELECT q.xid, q.channel FROM dunlin.queue q ORDER BY q.xid LIMIT 1)
            UNION ALL
            SELECT n.* FROM by_transaction t,
            LATERAL (SELECT q.xid, q.channel FROM dunlin.queue q WHERE q.xid > t.xid ORDER BY q.xid LIMIT 1) n
        ), by_name AS (
            SELECT min(q.channel) AS channel FROM dunlin.queue q
            UNION ALL
            SELECT (SELECT min(q.channel) FROM dunlin.queue q WHERE q.channel > b.channel)
            FROM by_name b WHERE b.channel IS NOT NULL
        ), ranked AS (
            SELECT w.channel, row_number() OVER (PARTITION BY w.list
                ORDER BY (SELECT c.time_us FROM dunlin.channels c WHERE c.name = w.channel) NULLS FIRST) AS place
            FROM (
                (SELECT 1 AS list, channel FROM by_transaction LIMIT 100)
                UNION (SELECT 2, channel FROM by_name LIMIT count_max)
            ) w WHERE w.channel <> ''
        )
        SELECT r.channel, count(*) OVER () AS sharers FROM ranked r GROUP BY r.channel ORDER BY min(r.place)
    LOOP
        until := coalesce(until, clock_timestamp() + budget);
        CONTINUE WHEN NOT dunlin.lock_channel(turn.channel, 0);
        -- With `=`, the planner could filter the primary key's index instead, and read the whole backlog.
        PERFORM dunlin.drain_channel(turn.channel, ARRAY(
            SELECT q.number FROM dunlin.queue q WHERE q.channel BETWEEN turn.channel AND turn.channel
            ORDER BY q.channel, q.number LIMIT greatest(count_max / turn.sharers, least(count_max, 20))
        ), clock_timestamp() + budget / least(turn.sharers, 20));
        EXIT WHEN clock_timestamp() > until;
    END LOOP;
END $$;

-- Whether there are queued rows, and whether there is any work: those, orders or new items. `mark` is the last
-- snapshot in which the queue and the orders were empty, as in `changes`. Only later transactions are looked up,
-- so the deleted rows that an old snapshot keeps cost nothing.
CREATE FUNCTION dunlin.pending(INOUT mark text, OUT has_queue boolean, OUT is_busy boolean) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    origin text := concat_ws('/', dunlin.microseconds(pg_postmaster_start_time()),
        (SELECT d.oid FROM pg_database d WHERE d.datname = current_database()), pg_relation_filenode('dunlin.queue'));
    latest pg_snapshot := pg_current_snapshot();
    earlier pg_snapshot := CASE WHEN split_part(mark, ' ', 1) = origin THEN split_part(mark, ' ', 2) END;
    ended xid8[] := ARRAY(SELECT x FROM pg_snapshot_xip(earlier) x WHERE pg_visible_in_snapshot(x, latest));
    low xid8 := CASE WHEN pg_snapshot_xmax(earlier) <= pg_snapshot_xmax(latest) THEN pg_snapshot_xmax(earlier) ELSE '0' END;
BEGIN
    has_queue := EXISTS (SELECT FROM dunlin.queue q WHERE q.xid >= low)
        OR EXISTS (SELECT FROM dunlin.queue q WHERE q.xid = ANY (ended));
    is_busy := has_queue OR EXISTS (SELECT FROM dunlin.orders o WHERE o.xid >= low)
        OR EXISTS (SELECT FROM dunlin.orders o WHERE o.xid = ANY (ended));
    IF NOT is_busy THEN
        mark := origin || ' ' || latest::text;
        is_busy := low = '0' OR EXISTS (SELECT FROM dunlin.items i WHERE i.xid = ANY (ended))
            OR EXISTS (SELECT FROM dunlin.items i WHERE i.xid >= low AND i.xid < pg_snapshot_xmax(latest));
    END IF;
END $$;

-- Nodes call the procedures below. Each is a single request, and commits before it sends its result, so the
-- database never holds a lock while it waits for a node. They run with the caller's rights.

-- Under SERIALIZABLE, reading a table into which applications insert could fail their transactions.
CREATE PROCEDURE dunlin.use_read_committed() LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    END IF;
END $$;

CREATE PROCEDURE dunlin.poll(
    changes_max bigint, count_max bigint, time_ms integer, INOUT mark text, INOUT empty_mark text,
    OUT is_busy boolean, OUT names text[], OUT numbers bigint[], OUT times bigint[]
) LANGUAGE plpgsql AS $$
DECLARE
    has_queue boolean;
BEGIN
    CALL dunlin.use_read_committed();
    SELECT p.* INTO empty_mark, has_queue, is_busy FROM dunlin.pending(empty_mark) p;
    IF has_queue THEN
        PERFORM dunlin.drain(count_max, time_ms);
        COMMIT AND CHAIN;
    END IF;
    SELECT c.* INTO mark, names, numbers, times FROM dunlin.changes(mark, changes_max) c;
    COMMIT;
END $$;

-- `registry_exchange` and `pending` in one request. Locked or missing channel tables must not delay a renewal.
CREATE PROCEDURE dunlin.registry_poll(
    cluster text, number bigint, tag bigint, tags bigint[], commands bytea[],
    OUT last bigint, OUT page_tags bigint[], OUT page_commands bytea[], INOUT empty_mark text, OUT is_busy boolean
) LANGUAGE plpgsql AS $$
BEGIN
    CALL dunlin.use_read_committed();
    SELECT e.* INTO last, page_tags, page_commands FROM dunlin.registry_exchange(cluster, number, tag, tags, commands) e;
    COMMIT AND CHAIN;
    BEGIN
        PERFORM set_config('lock_timeout', '1ms', true);
        SELECT p.mark, p.is_busy INTO empty_mark, is_busy FROM dunlin.pending(empty_mark) p;
    EXCEPTION WHEN OTHERS THEN
        is_busy := true;
    END;
    COMMIT;
END $$;

CREATE PROCEDURE dunlin.run_erasure(
    channel text, kind text, target bytea, wait_ms integer,
    OUT erased bigint, OUT has_more boolean, OUT last bigint, OUT time_us bigint
) LANGUAGE plpgsql AS $$
BEGIN
    CALL dunlin.use_read_committed();
    SELECT e.* INTO erased, has_more, last, time_us FROM dunlin.erase_now(channel, kind, target, wait_ms) e;
    COMMIT;
END $$;

CREATE PROCEDURE dunlin.channels_of(wanted bytea, count_max bigint, OUT names text[]) LANGUAGE plpgsql AS $$
BEGIN
    CALL dunlin.use_read_committed();
    names := ARRAY(
        (SELECT DISTINCT i.channel FROM dunlin.items i WHERE coalesce(i.uid, i.author) = wanted LIMIT count_max)
        UNION SELECT q.channel FROM dunlin.queue q WHERE q.author = wanted LIMIT count_max
    );
    COMMIT;
END $$;

-- Takes due orders of the kinds that the node knows, and postpones them: a removal takes up to 6 s.
CREATE PROCEDURE dunlin.take_orders(
    known text[], count_max bigint, OUT numbers bigint[], OUT kinds text[], OUT channels text[], OUT targets text[]
) LANGUAGE plpgsql AS $$
BEGIN
    CALL dunlin.use_read_committed();
    WITH taken AS (
        UPDATE dunlin.orders SET due = now() + interval '10 seconds' WHERE number = ANY (ARRAY(
            SELECT o.number FROM dunlin.orders o WHERE o.due <= now() AND o.kind = ANY (known)
            ORDER BY o.due, o.number LIMIT count_max FOR UPDATE SKIP LOCKED
        )) RETURNING number, kind, channel, target
    )
    SELECT array_agg(number), array_agg(kind), array_agg(coalesce(channel, '')), array_agg(coalesce(target, ''))
    INTO numbers, kinds, channels, targets FROM taken;
    COMMIT;
END $$;

CREATE PROCEDURE dunlin.end_order(ended bigint) LANGUAGE plpgsql AS $$
BEGIN
    CALL dunlin.use_read_committed();
    DELETE FROM dunlin.orders WHERE number = ended;
    COMMIT;
END $$;

CREATE PROCEDURE dunlin.backlog(count_max bigint, OUT length bigint, OUT oldest_seconds float8) LANGUAGE plpgsql AS $$
BEGIN
    CALL dunlin.use_read_committed();
    SELECT least(count(*), count_max), greatest(extract(epoch FROM clock_timestamp() - min(w.added)), 0)
    INTO length, oldest_seconds FROM (
        (SELECT q.added FROM dunlin.queue q ORDER BY q.number LIMIT count_max)
        UNION ALL (SELECT o.added FROM dunlin.orders o ORDER BY o.number LIMIT count_max)
    ) w;
    COMMIT;
END $$;

-- Fences off older tokens, and returns the value, which may be too long for a socket's buffers.
CREATE PROCEDURE dunlin.load_room(of_service text, of_key bytea, by_token bytea, OUT saved bytea, OUT is_ours boolean)
LANGUAGE plpgsql AS $$
BEGIN
    UPDATE dunlin.rooms SET token = greatest(token, by_token), number = CASE WHEN token < by_token THEN 0 ELSE number END
    WHERE service = of_service AND key = of_key RETURNING value, token = by_token INTO saved, is_ours;
    COMMIT;
END $$;

DECLARE
    routine record;
    entry record;
BEGIN
    -- Each new routine gets the owner and the grants of an existing function with the same power.
    FOR routine IN
        SELECT p.oid::regprocedure AS name, p.prokind, model.proowner::regrole AS owner,
            coalesce(model.proacl, acldefault('f', model.proowner)) AS acl
        FROM pg_proc p JOIN pg_proc model ON model.oid = (CASE
            WHEN p.proname IN ('enqueue_as_text', 'publish_row') OR (p.proname = 'enqueue' AND p.pronargdefaults = 0)
                THEN 'dunlin.enqueue(text, text, text, anycompatible, text)'
            WHEN p.proname = 'erase_as_text' THEN 'dunlin.erase(text, anycompatible)'
            WHEN p.proname = 'erase_user_as_text' THEN 'dunlin.erase_user(anycompatible)'
            WHEN p.proname = 'remove_as_text' THEN 'dunlin.remove(text, anycompatible)'
            WHEN p.prokind = 'p' OR p.proname IN ('create_channel', 'json_of', 'row_expressions', 'erase_rows',
                'collapse_rows', 'queue_reloads', 'expand_truncate', 'pending') THEN 'dunlin.drain(bigint, integer)'
        END)::regprocedure WHERE p.pronamespace = 'dunlin'::regnamespace
    LOOP
        EXECUTE format('ALTER ROUTINE %s OWNER TO %s', routine.name, routine.owner);
        -- `GRANT … ON ALL FUNCTIONS` skips procedures. They are useless without rights on the tables.
        EXECUTE format(CASE routine.prokind WHEN 'p' THEN 'GRANT EXECUTE ON ROUTINE %s TO PUBLIC'
            ELSE 'REVOKE EXECUTE ON ROUTINE %s FROM PUBLIC' END, routine.name);
        FOR entry IN SELECT * FROM aclexplode(routine.acl) LOOP
            EXECUTE format('GRANT EXECUTE ON ROUTINE %s TO %s %s', routine.name,
                CASE entry.grantee WHEN 0 THEN 'PUBLIC' ELSE entry.grantee::regrole::text END,
                CASE WHEN entry.is_grantable THEN 'WITH GRANT OPTION' END);
        END LOOP;
    END LOOP;
END;
