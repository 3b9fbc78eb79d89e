-- Plans that don't depend on statistics. This locks no table, and changes no result.
--
-- A queue's statistics are always wrong. If they say "no rows", all plans cost the same, and the planner may scan a
-- whole index for each row. So each statement here has only one possible plan:
--
-- * A read orders its rows as only the intended index does, and sorting is off. `=` would remove its column from that
--   order, so the last column of a condition uses `BETWEEN`, and a leading one `= ANY`.
-- * A write finds its rows by `ctid`, while it holds their lock or their channel's.
--
-- `drain_channel`, `collapse_rows` and `merged_body` remain for the polls that run during this migration.

-- A procedure that commits can't have SET clauses, so it calls this. Functions get the same settings below.
CREATE PROCEDURE dunlin.use_index_order() LANGUAGE plpgsql AS $$
BEGIN
    SET LOCAL enable_seqscan = off;
    SET LOCAL enable_bitmapscan = off;
    SET LOCAL enable_sort = off;
    SET LOCAL enable_incremental_sort = off;
    SET LOCAL jit = off;
    SET LOCAL plan_cache_mode = force_generic_plan;
END $$;

-- With `number = ANY`, the planner could filter all of the channel's items.
CREATE FUNCTION dunlin.item_tids(channel text, numbers bigint[]) RETURNS tid[] LANGUAGE plpgsql STABLE AS $$
#variable_conflict use_variable
BEGIN
    RETURN ARRAY(
        SELECT (SELECT i.ctid FROM dunlin.items i WHERE i.channel = channel AND i.number = n) FROM unnest(numbers) n
    );
END $$;

-- The body of the `reload` that replaces queued changes. It has the field `keys` if one of them does, and lists
-- the keys if they cover everything that a page misses.
CREATE FUNCTION dunlin.reload_body(source text, queued tid[], has_erased boolean) RETURNS bytea LANGUAGE plpgsql AS $$
#variable_conflict use_variable
BEGIN
    RETURN (SELECT convert_to(format('{"table":%s%s}', to_json(source), CASE
        WHEN count(c.keys) = 0 THEN ''
        WHEN has_erased OR count(*) > 100 OR count(c.keys ->> 0) < count(*) THEN ',"keys":null'
        ELSE ',"keys":' || jsonb_agg(DISTINCT c.keys -> 0)::text
    END), 'UTF8') FROM (
        SELECT CASE q.event WHEN 'reload' THEN convert_from(q.body, 'UTF8')::jsonb -> 'keys' END AS keys
        FROM dunlin.queue q WHERE q.ctid = ANY (queued[:101]) OFFSET 0
    ) c);
END $$;

-- Like `collapse_rows` in migration 5, but its steps shrink with `count_max`, the size of the round.
CREATE FUNCTION dunlin.collapse_changes(channel text, source text, count_max bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    erased_max integer := least(count_max, 1000);
    deleted_max integer := 5 * erased_max;
    queued tid[];
    needs_reload boolean;
    outdated bigint[];
    added bigint;
BEGIN
    SELECT array_agg(w.tid ORDER BY w.number), count(*) > 100 OR bool_or(w.event = 'reload' OR w.is_late)
    INTO queued, needs_reload FROM (
        SELECT n.tid, n.number, n.event, n.new_tid = first_value(n.old_tid) OVER same_row OR (
            row_number() OVER same_row > 1 AND n.old_tid IS DISTINCT FROM lag(n.new_tid) OVER same_row
            -- Two triggers may queue the same change.
            AND (n.old_tid, n.new_tid) IS DISTINCT FROM (lag(n.old_tid) OVER same_row, lag(n.new_tid) OVER same_row)
        ) AS is_late
        FROM (
            SELECT q.ctid AS tid, q.number, q.event, q.old_tid, q.new_tid, q.xid, q.row_key FROM dunlin.queue q
            WHERE q.source = ANY (ARRAY[source]) AND q.channel = channel
            ORDER BY q.source, q.number LIMIT deleted_max + 101
        ) n WINDOW same_row AS (PARTITION BY n.xid, n.row_key ORDER BY n.number)
    ) w;
    IF needs_reload IS NOT TRUE THEN
        RETURN NULL;
    END IF;

    outdated := ARRAY(SELECT i.number FROM dunlin.items i
        WHERE i.channel = channel AND i.source = source AND i.row_key IS NOT NULL ORDER BY i.row_key LIMIT erased_max);
    IF outdated <> '{}' THEN
        PERFORM dunlin.erase_rows(channel, outdated);
    END IF;
    IF cardinality(outdated) = erased_max THEN
        RETURN false;
    ELSIF cardinality(queued) = deleted_max + 101 THEN
        -- More than 100 remain, so the next call continues.
        DELETE FROM dunlin.queue q WHERE q.ctid = ANY (queued[:deleted_max]);
        RETURN false;
    END IF;

    SELECT a.number INTO added
    FROM dunlin.add_item(channel, 'reload', dunlin.reload_body(source, queued, outdated <> '{}'), true, NULL, NULL) a;
    UPDATE dunlin.items i SET source = source WHERE i.channel = channel AND i.number = added;
    DELETE FROM dunlin.queue q WHERE q.ctid = ANY (queued);
    RETURN true;
END $$;

-- Turns a locked channel's first `share` queued rows into items, like `drain_channel` in migration 5.
CREATE FUNCTION dunlin.drain_share(channel text, share bigint, count_max bigint, until timestamptz) RETURNS void
LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    entry record;
    last bigint;
    time_us bigint;
    previous_us bigint;
    has_more boolean;
    is_collapsed boolean;
    is_new_item boolean;
    kept text[] := '{}';
    collapsed text[] := '{}';
    outdated bigint[] := '{}';
BEGIN
    SELECT c.last, c.time_us INTO last, time_us FROM dunlin.channels c WHERE c.name = channel;
    FOR entry IN
        SELECT q.ctid AS tid, q.* FROM dunlin.queue q WHERE q.channel BETWEEN channel AND channel
        ORDER BY q.channel, q.number LIMIT share
    LOOP
        -- Erasing and collapsing add items themselves, so they need the channel's current position.
        IF entry.erases IS NOT NULL OR (entry.source IS NOT NULL AND entry.source <> ALL (kept || collapsed)) THEN
            UPDATE dunlin.channels c SET last = last, time_us = time_us WHERE c.name = channel AND c.last <> last;
            IF entry.erases IS NOT NULL THEN
                has_more := (dunlin.erase_items(channel, entry.erases, convert_to(entry.id, 'UTF8'))).has_more;
            ELSE
                is_collapsed := dunlin.collapse_changes(channel, entry.source, count_max);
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
                WHERE i.channel = channel AND i.source = entry.source
                AND i.row_key BETWEEN entry.row_key AND entry.row_key ORDER BY i.row_key);
        END IF;

        is_new_item := entry.erases IS NULL;
        IF is_new_item AND entry.id IS NOT NULL THEN
            PERFORM FROM dunlin.items i WHERE i.channel = channel AND i.id BETWEEN entry.id AND entry.id ORDER BY i.id;
            is_new_item := NOT FOUND;
        END IF;
        IF is_new_item THEN
            last := last + 1;
            previous_us := time_us;
            time_us := greatest(dunlin.microseconds(clock_timestamp()), previous_us + 1);
            INSERT INTO dunlin.items (channel, number, time_us, previous_us, is_json, event, body, id, author, source, row_key)
            VALUES (channel, last, time_us, previous_us, true, entry.event, entry.body, entry.id, entry.author,
                entry.source, entry.row_key);
        END IF;

        DELETE FROM dunlin.queue q WHERE q.ctid = entry.tid;
        EXIT WHEN clock_timestamp() > until;
    END LOOP;

    UPDATE dunlin.channels c SET last = last, time_us = time_us WHERE c.name = channel AND c.last <> last;
    IF outdated <> '{}' THEN
        PERFORM dunlin.erase_rows(channel, outdated);
    END IF;
END $$;

-- See migrations 5 and 8. The lock of `drain` protects the entries.
CREATE OR REPLACE FUNCTION dunlin.expand_truncate() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    entry record;
    names text[] COLLATE "C";
    waiting text[] := '{}';
BEGIN
    FOR entry IN
        SELECT q.ctid AS tid, q.* FROM dunlin.queue q WHERE q.channel BETWEEN '' AND '' ORDER BY q.channel, q.number
    LOOP
        CONTINUE WHEN entry.source = ANY (waiting);
        PERFORM FROM dunlin.queue q WHERE q.source = ANY (ARRAY[entry.source]) AND q.channel > ''
        AND q.number < entry.number ORDER BY q.source LIMIT 1;
        IF FOUND THEN
            waiting := waiting || entry.source;
            CONTINUE;
        END IF;

        -- A pass that has yet to begin also serves the equal entries before the table's next change.
        IF entry.id = '' THEN
            DELETE FROM dunlin.queue d WHERE d.ctid = ANY (ARRAY(
                SELECT q.ctid FROM dunlin.queue q
                WHERE q.source = ANY (ARRAY[entry.source]) AND (q.channel, q.event, q.body) = ('', entry.event, entry.body)
                AND q.number > entry.number AND (q.number > (SELECT min(c.number) FROM (
                    SELECT o.number FROM dunlin.queue o WHERE o.source = ANY (ARRAY[entry.source]) AND o.channel > ''
                    ORDER BY o.source
                ) c)) IS NOT TRUE ORDER BY q.source LIMIT 5000
            ));
        END IF;

        names := ARRAY(SELECT c.name FROM dunlin.channels c WHERE c.name > entry.id ORDER BY c.name LIMIT 1000);
        INSERT INTO dunlin.queue (channel, source, event, body)
        SELECT n, entry.source, 'reload', entry.body FROM unnest(names) n WHERE n LIKE entry.event;
        IF cardinality(names) = 1000 THEN
            UPDATE dunlin.queue q SET id = names[1000] WHERE q.ctid = entry.tid;
        ELSE
            DELETE FROM dunlin.queue q WHERE q.ctid = entry.tid;
        END IF;
        RETURN;
    END LOOP;
END $$;

-- See migration 5. It avoids `min`, which the planner may compute from all rows.
CREATE OR REPLACE FUNCTION dunlin.drain(count_max bigint, time_ms integer) RETURNS void LANGUAGE plpgsql AS $$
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
            (SELECT q.channel FROM dunlin.queue q ORDER BY q.channel LIMIT 1)
            UNION ALL
            SELECT n.* FROM by_name b,
            LATERAL (SELECT q.channel FROM dunlin.queue q WHERE q.channel > b.channel ORDER BY q.channel LIMIT 1) n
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
        PERFORM dunlin.drain_share(turn.channel, greatest(count_max / turn.sharers, least(count_max, 20)), count_max,
            clock_timestamp() + budget / least(turn.sharers, 20));
        EXIT WHEN clock_timestamp() > until;
    END LOOP;
END $$;

CREATE OR REPLACE PROCEDURE dunlin.end_order(ended bigint) LANGUAGE plpgsql AS $$
DECLARE
    locked tid;
BEGIN
    CALL dunlin.use_read_committed();
    CALL dunlin.use_index_order();
    SELECT o.ctid INTO locked FROM dunlin.orders o WHERE o.number BETWEEN ended AND ended ORDER BY o.number FOR UPDATE;
    DELETE FROM dunlin.orders WHERE ctid = locked;
    COMMIT;
END $$;

CREATE FUNCTION dunlin.read_removals(after_channel text, after_uid bytea, count_max bigint) RETURNS SETOF dunlin.removals
LANGUAGE sql STABLE AS $$
    SELECT * FROM dunlin.removals r WHERE (r.channel, r.uid_hash) > (after_channel, sha256(after_uid))
    ORDER BY r.channel, r.uid_hash LIMIT count_max
$$;

-- The same rules for routines that need only a small edit.
DECLARE
    append CONSTANT text := 'append(text[], text[], bytea[], boolean[], bytea[], text[], integer, bytea[])';
    edit record;
    routine text;
    definition text;
    owner regrole := (SELECT proowner FROM pg_proc WHERE oid = 'dunlin.drain'::regproc);
BEGIN
    FOR edit IN SELECT 'dunlin.' || e.name AS name, e.before, e.after FROM (VALUES
        (append, 'i.id = item.id', 'i.id BETWEEN item.id AND item.id ORDER BY i.id'),
        ('add_item', 'i.id = id', 'i.id BETWEEN id AND id ORDER BY i.id'),
        ('erase_rows', 'i.channel = channel AND i.number = ANY (numbers)', 'i.ctid = ANY (dunlin.item_tids(channel, numbers))'),
        ('erase_items', 'i.channel = channel AND i.number = ANY (numbers)', 'i.ctid = ANY (dunlin.item_tids(channel, numbers))'),
        ('erase_items', 'i.id = label', 'i.id BETWEEN label AND label ORDER BY i.id'),
        ('erase_items', '= target AND i.channel = channel',
            '= ANY (ARRAY[target]) AND i.channel = channel ORDER BY coalesce(i.uid, i.author)'),
        -- The sum rules out the index by age.
        ('erase_items', 'i.time_us = split_part', 'i.time_us + 0 = split_part'),
        ('registry_page', 'min(l.number) FROM dunlin.registry_log l WHERE l.cluster = cluster',
            'l.number FROM dunlin.registry_log l WHERE l.cluster = cluster ORDER BY l.number LIMIT 1'),
        ('registry_page', '(SELECT coalesce(max(l.number), 0) FROM dunlin.registry_log l WHERE l.cluster = cluster)',
            'coalesce((SELECT l.number FROM dunlin.registry_log l WHERE l.cluster = cluster ORDER BY l.number DESC LIMIT 1), 0)'),
        ('backlog', 'use_read_committed();', 'use_read_committed(); CALL dunlin.use_index_order();'),
        ('take_orders', 'use_read_committed();', 'use_read_committed(); CALL dunlin.use_index_order();'),
        ('take_orders', 'WHERE number = ANY', 'WHERE ctid = ANY'),
        ('take_orders', 'SELECT o.number', 'SELECT o.ctid'),
        -- A scan by `ctid` returns the rows in their physical order.
        ('take_orders', 'FROM taken', 'FROM (SELECT * FROM taken ORDER BY number) t'),
        ('claim_due_rooms', 'SET LOCAL enable_seqscan = off', 'CALL dunlin.use_index_order()'),
        ('claim_due_rooms', 'SELECT d.service', 'SELECT d.tid, d.service'),
        ('claim_due_rooms', 'SELECT w.service', 'SELECT w.ctid AS tid, w.service'),
        ('claim_due_rooms', 'WHERE service = room.service AND key = room.key;', 'WHERE ctid = room.tid;'),
        ('save_rooms', 'SET LOCAL enable_seqscan = off', 'CALL dunlin.use_index_order()'),
        ('save_rooms', 'DELETE FROM dunlin.wake_times WHERE service = services[n] AND key = keys[n];', 'DECLARE
                locked tid;
            BEGIN
                SELECT ctid INTO locked FROM dunlin.wake_times
                WHERE service = services[n] AND key BETWEEN keys[n] AND keys[n] ORDER BY key FOR UPDATE;
                IF FOUND THEN
                    DELETE FROM dunlin.wake_times WHERE ctid = locked;
                END IF;
            END;')
    ) e (name, before, after) LOOP
        definition := pg_get_functiondef(
            CASE WHEN strpos(edit.name, '(') > 0 THEN edit.name::regprocedure::oid ELSE edit.name::regproc::oid END
        );
        IF strpos(definition, edit.before) = 0 THEN
            RAISE 'cannot migrate %, because its definition was edited', edit.name;
        END IF;
        EXECUTE replace(definition, edit.before, edit.after);
    END LOOP;

    FOREACH routine IN ARRAY append || '{add_item, changes, collapse_changes, drain, drain_share, erase_items, erase_now,
        erase_rows, expand_truncate, expire, item_tids, read_removals, registry_exchange, registry_page, reload_body}'::text[]
    LOOP
        EXECUTE format('ALTER FUNCTION dunlin.%s SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
            SET enable_incremental_sort = off SET jit = off SET plan_cache_mode = force_generic_plan', routine);
    END LOOP;

    -- These run with the caller's rights, so they give nobody a new one.
    FOREACH routine IN ARRAY '{use_index_order, item_tids, reload_body, collapse_changes, drain_share, read_removals}'::text[]
    LOOP
        EXECUTE format('ALTER ROUTINE dunlin.%I OWNER TO %s', routine, owner);
        EXECUTE format('GRANT EXECUTE ON ROUTINE dunlin.%I TO PUBLIC', routine);
    END LOOP;
END;
