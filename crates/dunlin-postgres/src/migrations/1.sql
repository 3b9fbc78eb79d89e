-- Rooms, channels and their items. Applications call `publish` and `position`; the other functions are for nodes.
-- Functions keep their plans, also those made for an empty table, so they turn sequential scans off.

IF current_setting('server_encoding') <> 'UTF8' THEN
    RAISE 'dunlin needs a database with the encoding UTF8, and this one has %', current_setting('server_encoding');
END IF;

-- A key can contain NUL, which `text` cannot. A closed room has no value, and keeps the ID of its last save.
CREATE TABLE dunlin.rooms (
    service text COLLATE "C",
    key bytea,
    token bytea NOT NULL,
    number bigint NOT NULL,
    value bytea,
    changed timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (service, key)
);

-- The newest position of each channel. The lock of its row orders the commits of the channel.
CREATE TABLE dunlin.channels (
    name text COLLATE "C" PRIMARY KEY,
    last bigint NOT NULL,
    time_us bigint NOT NULL
) WITH (fillfactor = 80);

-- With `previous_us`, the time of the item before, the position before the oldest item is known after that one has expired.
CREATE TABLE dunlin.items (
    channel text COLLATE "C",
    number bigint,
    time_us bigint NOT NULL,
    previous_us bigint NOT NULL,
    xid xid8 NOT NULL DEFAULT pg_current_xact_id(),
    is_json boolean NOT NULL,
    event text NOT NULL,
    body bytea NOT NULL,
    uid bytea,
    id text COLLATE "C",
    PRIMARY KEY (channel, number)
);
CREATE INDEX items_by_xid ON dunlin.items (xid);
CREATE INDEX items_by_age ON dunlin.items (split_part(channel, ':', 1), time_us);
CREATE UNIQUE INDEX items_by_id ON dunlin.items (channel, id) WHERE id IS NOT NULL;

CREATE FUNCTION dunlin.microseconds(moment timestamptz) RETURNS bigint LANGUAGE sql STABLE AS $$
    SELECT (extract(epoch FROM moment) * 1000000)::bigint
$$;

CREATE FUNCTION dunlin.check_label(what text, label text) RETURNS void LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF coalesce(octet_length(label), 0) NOT BETWEEN 1 AND 128 OR label COLLATE "C" ~ E'[\\x01-\\x1f\\x7f]' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('the %s has 1 to 128 bytes, and no control characters', what);
    END IF;
END $$;

-- The newest position of a channel, which is created if needed.
CREATE FUNCTION dunlin.position(channel text) RETURNS text LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    wanted text COLLATE "C" := channel;
    newest text;
BEGIN
    LOOP
        SELECT c.last || '-' || c.time_us INTO newest FROM dunlin.channels c WHERE c.name = wanted;
        IF FOUND THEN
            RETURN newest;
        END IF;
        IF wanted IS NULL OR wanted !~ '^[A-Za-z0-9_-]{1,32}:' THEN
            RAISE invalid_parameter_value USING
                MESSAGE = 'the name of a channel is a namespace, a colon and a key, such as `chat:pond`',
                HINT = 'A namespace has 1 to 32 ASCII letters, digits, `_` and `-`.';
        END IF;
        PERFORM dunlin.check_label('key of a channel', substr(wanted, strpos(wanted, ':') + 1));
        INSERT INTO dunlin.channels (name, last, time_us) VALUES (wanted, 0, dunlin.microseconds(clock_timestamp()))
        ON CONFLICT DO NOTHING;
    END LOOP;
END $$;

-- Adds an item. If the channel has one with its ID, returns the position of that one, and no `previous_us`.
CREATE FUNCTION dunlin.add_item(
    channel text, event text, body bytea, is_json boolean, uid bytea, id text,
    OUT number bigint, OUT time_us bigint, OUT previous_us bigint
) LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    newest record;
BEGIN
    LOOP
        SELECT c.last, c.time_us INTO newest FROM dunlin.channels c WHERE c.name = channel FOR NO KEY UPDATE;
        EXIT WHEN FOUND;
        PERFORM dunlin.position(channel);
    END LOOP;
    IF id IS NOT NULL THEN
        SELECT i.number, i.time_us INTO number, time_us FROM dunlin.items i WHERE i.channel = channel AND i.id = id;
        IF FOUND THEN
            RETURN;
        END IF;
    END IF;
    number := newest.last + 1;
    previous_us := newest.time_us;
    time_us := greatest(dunlin.microseconds(clock_timestamp()), previous_us + 1);
    UPDATE dunlin.channels c SET last = number, time_us = time_us WHERE c.name = channel;
    INSERT INTO dunlin.items (channel, number, time_us, previous_us, is_json, event, body, uid, id)
    VALUES (channel, number, time_us, previous_us, is_json, event, body, uid, id);
END $$;

-- Publishes an item with the commit of the transaction, and returns its position.
CREATE FUNCTION dunlin.publish(channel text, event text, body text, id text DEFAULT NULL) RETURNS text LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
    bytes bytea := convert_to(btrim(coalesce(body, 'null')::json::text, E' \t\r\n'), 'UTF8');
    added record;
BEGIN
    PERFORM dunlin.check_label('event of an item', event);
    IF id IS NOT NULL THEN
        PERFORM dunlin.check_label('ID of an item', id);
    END IF;
    IF octet_length(bytes) > 65536 THEN
        RAISE program_limit_exceeded USING
            MESSAGE = format('the body of the item has %s bytes, and may have 65536', octet_length(bytes));
    END IF;
    added := dunlin.add_item(channel COLLATE "C", event, bytes, true, NULL, id);
    RETURN added.number || '-' || added.time_us;
END $$;

CREATE FUNCTION dunlin.publish(channel text, event text, body json, id text DEFAULT NULL) RETURNS text LANGUAGE sql AS $$
    SELECT dunlin.publish(channel, event, body::text, id)
$$;

CREATE FUNCTION dunlin.publish(channel text, event text, body jsonb, id text DEFAULT NULL) RETURNS text LANGUAGE sql AS $$
    SELECT dunlin.publish(channel, event, body::text, id)
$$;

-- Locks a channel, which is created if needed. Returns false if another transaction holds it for more than `wait_ms`.
CREATE FUNCTION dunlin.lock_channel(channel text, wait_ms integer) RETURNS boolean LANGUAGE plpgsql
SET lock_timeout = 0 SET enable_seqscan = off AS $$
BEGIN
    PERFORM FROM dunlin.channels c WHERE c.name = channel FOR NO KEY UPDATE SKIP LOCKED;
    IF FOUND THEN
        RETURN true;
    ELSIF wait_ms = 0 AND EXISTS (SELECT FROM dunlin.channels c WHERE c.name = channel) THEN
        RETURN false;
    END IF;
    BEGIN
        -- An insert cannot skip a row that an open transaction has inserted.
        PERFORM set_config('lock_timeout', greatest(wait_ms, 1)::text, true);
        PERFORM dunlin.position(channel);
        PERFORM FROM dunlin.channels c WHERE c.name = channel FOR NO KEY UPDATE;
        RETURN FOUND;
    EXCEPTION WHEN lock_not_available THEN
        RETURN false;
    END;
END $$;

-- Adds items that are sorted by channel. Returns a row for each, of nulls if its channel is locked.
CREATE FUNCTION dunlin.append(
    channels text[], events text[], bodies bytea[], are_json boolean[], uids bytea[], ids text[], wait_ms integer
) RETURNS TABLE (number bigint, time_us bigint, previous_us bigint) LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE
    item record;
    added record;
    channel text;
    is_ours boolean;
BEGIN
    FOR item IN SELECT * FROM unnest(channels, events, bodies, are_json, uids, ids) i (name, event, body, is_json, uid, id) LOOP
        IF item.name IS DISTINCT FROM channel THEN
            channel := item.name;
            is_ours := dunlin.lock_channel(channel, wait_ms);
            number := NULL; time_us := NULL; previous_us := NULL;
        END IF;
        IF is_ours THEN
            added := dunlin.add_item(channel, item.event, item.body, item.is_json, item.uid, item.id);
            number := added.number; time_us := added.time_us; previous_us := added.previous_us;
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;

-- A page has items, and then a row without an event for a later item, which may be yet to come. So its first row always
-- has the position before the page. A channel that does not exist has no rows.
CREATE TYPE dunlin.page AS (
    number bigint, time_us bigint, previous_us bigint, is_json boolean, event text, body bytea, uid bytea, id text
);

CREATE FUNCTION dunlin.read_before(wanted text, below bigint, count_max bigint, len_max bigint) RETURNS SETOF dunlin.page
LANGUAGE plpgsql STABLE SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT p.number, p.time_us, p.previous_us, p.is_json, p.event, p.body, p.uid, p.id FROM (
        SELECT i.*, sum(octet_length(i.body)) OVER (ORDER BY i.number DESC ROWS UNBOUNDED PRECEDING) AS len
        FROM dunlin.items i WHERE i.channel = wanted AND i.number < below ORDER BY i.number DESC LIMIT count_max
    ) p WHERE p.len <= len_max ORDER BY p.number;
    RETURN QUERY SELECT coalesce(later.number, c.last + 1), 0::bigint, coalesce(later.previous_us, c.time_us),
        false, NULL::text, NULL::bytea, NULL::bytea, NULL::text
    FROM dunlin.channels c LEFT JOIN (
        SELECT i.number, i.previous_us FROM dunlin.items i WHERE i.channel = wanted AND i.number >= below ORDER BY i.number LIMIT 1
    ) later ON true WHERE c.name = wanted;
END $$;

CREATE FUNCTION dunlin.read_after(wanted text, above bigint, count_max bigint, len_max bigint) RETURNS SETOF dunlin.page
LANGUAGE plpgsql STABLE SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT p.number, p.time_us, p.previous_us, p.is_json, p.event, p.body, p.uid, p.id FROM (
        SELECT i.*, sum(octet_length(i.body)) OVER (ORDER BY i.number ROWS UNBOUNDED PRECEDING) AS len
        FROM dunlin.items i WHERE i.channel = wanted AND i.number > above ORDER BY i.number LIMIT count_max
    ) p WHERE p.len <= len_max ORDER BY p.number;
    RETURN QUERY SELECT c.last + 1, 0::bigint, c.time_us, false, NULL::text, NULL::bytea, NULL::bytea, NULL::text
    FROM dunlin.channels c WHERE c.name = wanted;
END $$;

-- The channels with items of transactions that have committed since the call that returned `previous` as its `mark`.
-- `names` is null if they are not known. Snapshots can be compared only within one run of a server, and restored items
-- have the IDs of other transactions; so a mark also names the start of the server, the database and the table's file.
CREATE FUNCTION dunlin.changes(
    previous text, count_max bigint, OUT mark text, OUT names text[], OUT numbers bigint[], OUT times bigint[]
) LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off AS $$
DECLARE
    origin text := concat_ws('/', dunlin.microseconds(pg_postmaster_start_time()),
        (SELECT d.oid FROM pg_database d WHERE d.datname = current_database()), pg_relation_filenode('dunlin.items'));
    latest pg_snapshot := pg_current_snapshot();
    earlier pg_snapshot := CASE WHEN split_part(previous, ' ', 1) = origin THEN split_part(previous, ' ', 2) END;
    ended xid8[] := ARRAY(SELECT x FROM pg_snapshot_xip(earlier) x WHERE pg_visible_in_snapshot(x, latest));
BEGIN
    mark := origin || ' ' || latest::text;
    IF earlier IS NULL OR pg_snapshot_xmax(earlier) > pg_snapshot_xmax(latest) THEN
        RETURN;
    END IF;
    WITH fresh AS MATERIALIZED (
        SELECT i.channel FROM dunlin.items i WHERE i.xid = ANY (ended)
        UNION ALL
        SELECT i.channel FROM dunlin.items i WHERE i.xid >= pg_snapshot_xmax(earlier) AND i.xid < pg_snapshot_xmax(latest)
    )
    SELECT coalesce(array_agg(c.name), '{}'), array_agg(c.last), array_agg(c.time_us) INTO names, numbers, times
    FROM dunlin.channels c WHERE c.name = ANY (ARRAY(SELECT DISTINCT f.channel FROM fresh f LIMIT count_max + 1));
    IF cardinality(names) > count_max THEN
        names := NULL; numbers := NULL; times := NULL;
    END IF;
END $$;

-- Deletes the oldest expired items of a namespace, so the others have no hole. Returns their number, or 0 while another
-- node does this.
CREATE FUNCTION dunlin.expire(namespace text, age_us bigint, count_max bigint) RETURNS bigint LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    deleted bigint := 0;
BEGIN
    IF pg_try_advisory_xact_lock(hashtext('dunlin.expire'), hashtext(namespace)) THEN
        DELETE FROM dunlin.items WHERE ctid = ANY (ARRAY(
            SELECT i.ctid FROM dunlin.items i
            WHERE split_part(i.channel, ':', 1) = namespace AND i.time_us < dunlin.microseconds(now()) - age_us
            ORDER BY i.time_us LIMIT count_max
        ));
        GET DIAGNOSTICS deleted = ROW_COUNT;
    END IF;
    RETURN deleted;
END $$;

-- Deletes channels without items 30 days after their last one, and closed rooms when no late save can be left. Returns
-- their number.
CREATE FUNCTION dunlin.forget(count_max bigint) RETURNS bigint LANGUAGE sql AS $$
    WITH channels AS (
        DELETE FROM dunlin.channels WHERE name IN (
            SELECT c.name FROM dunlin.channels c WHERE c.time_us < dunlin.microseconds(now() - interval '30 days')
            AND NOT EXISTS (SELECT FROM dunlin.items i WHERE i.channel = c.name) LIMIT count_max FOR UPDATE SKIP LOCKED
        ) RETURNING 1
    ), rooms AS (
        DELETE FROM dunlin.rooms WHERE (service, key) IN (
            SELECT r.service, r.key FROM dunlin.rooms r WHERE r.value IS NULL AND r.changed < now() - interval '7 days'
            LIMIT count_max FOR UPDATE SKIP LOCKED
        ) RETURNING 1
    )
    SELECT (SELECT count(*) FROM channels) + (SELECT count(*) FROM rooms)
$$;

-- Roles that may read all data can use every schema, and must not be able to publish.
REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA dunlin FROM PUBLIC;
