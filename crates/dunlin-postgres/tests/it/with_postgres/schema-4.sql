-- The database of a cluster of 2d1f146 that was killed, by pg_dump without its comments. Never change this file.
SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA dunlin;
CREATE TYPE dunlin.page AS (
	number bigint,
	time_us bigint,
	previous_us bigint,
	is_json boolean,
	event text,
	body bytea,
	uid bytea,
	id text
);
CREATE FUNCTION dunlin.add_erasure(channel text, kind text, target text) RETURNS void
    LANGUAGE sql
    AS $$
    SELECT dunlin.check_name(channel);
    INSERT INTO dunlin.queue (channel, erases, id) VALUES (channel, kind, target);
    INSERT INTO dunlin.orders (kind, channel, target, due) VALUES (kind, channel, target, 'epoch');
$$;
CREATE FUNCTION dunlin.add_item(channel text, event text, body bytea, is_json boolean, uid bytea, id text, OUT number bigint, OUT time_us bigint, OUT previous_us bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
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
CREATE FUNCTION dunlin.append(channels text[], events text[], bodies bytea[], are_json boolean[], uids bytea[], ids text[], wait_ms integer) RETURNS TABLE(number bigint, time_us bigint, previous_us bigint)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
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
CREATE FUNCTION dunlin.append(channels text[], events text[], bodies bytea[], are_json boolean[], uids bytea[], ids text[], wait_ms integer, authors bytea[]) RETURNS TABLE(number bigint, time_us bigint, previous_us bigint)
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    AS $$
#variable_conflict use_variable
DECLARE
    place integer := 0;
BEGIN
    FOR number, time_us, previous_us IN SELECT * FROM dunlin.append(channels, events, bodies, are_json, uids, ids, wait_ms) LOOP
        place := place + 1;
        IF previous_us IS NOT NULL AND authors[place] IS NOT NULL THEN
            UPDATE dunlin.items i SET author = authors[place] WHERE i.channel = channels[place] AND i.number = number;
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;
CREATE FUNCTION dunlin.changes(previous text, count_max bigint, OUT mark text, OUT names text[], OUT numbers bigint[], OUT times bigint[]) RETURNS record
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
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
CREATE FUNCTION dunlin.check_label(what text, label text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
    IF coalesce(octet_length(label), 0) NOT BETWEEN 1 AND 128 OR label COLLATE "C" ~ E'[\\x01-\\x1f\\x7f]' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('the %s has 1 to 128 bytes, and no control characters', what);
    END IF;
END $$;
CREATE FUNCTION dunlin.check_name(channel text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
    IF channel IS NULL OR channel COLLATE "C" !~ '^[A-Za-z0-9_-]{1,32}:' THEN
        RAISE invalid_parameter_value USING
            MESSAGE = 'the name of a channel is a namespace, a colon and a key, such as `chat:pond`',
            HINT = 'A namespace has 1 to 32 ASCII letters, digits, `_` and `-`.';
    END IF;
    PERFORM dunlin.check_label('key of a channel', substr(channel, strpos(channel COLLATE "C", ':') + 1));
END $$;
CREATE FUNCTION dunlin.check_user(uid text) RETURNS void
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
    IF coalesce(uid, '') = '' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the ID of a user may not be null or empty';
    END IF;
END $$;
CREATE FUNCTION dunlin.drain(count_max bigint, time_ms integer) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    until timestamptz := clock_timestamp() + time_ms * interval '1 millisecond';
    locked text[] COLLATE "C" := '{}';
    is_done boolean := NOT pg_try_advisory_xact_lock(hashtext('dunlin.drain'), 0);
    run record;
BEGIN
    WHILE NOT is_done LOOP
        is_done := true;
        FOR run IN
            SELECT oldest.channel, array_agg(oldest.number) AS numbers FROM (
                SELECT q.number, q.channel FROM dunlin.queue q WHERE q.channel <> ALL (locked) ORDER BY q.number LIMIT count_max
            ) oldest GROUP BY oldest.channel ORDER BY min(oldest.number)
        LOOP
            IF dunlin.lock_channel(run.channel, 0) THEN
                PERFORM dunlin.drain_channel(run.channel, run.numbers, until);
                IF clock_timestamp() > until THEN
                    RETURN;
                END IF;
            ELSE
                locked := locked || run.channel;
                is_done := false;
            END IF;
        END LOOP;
    END LOOP;
END $$;
CREATE FUNCTION dunlin.drain_channel(channel text, numbers bigint[], until timestamp with time zone) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
#variable_conflict use_variable
DECLARE
    entry record;
    last bigint;
    time_us bigint;
    previous_us bigint;
    has_more boolean := false;
BEGIN
    SELECT c.last, c.time_us INTO last, time_us FROM dunlin.channels c WHERE c.name = channel;
    FOR entry IN SELECT q.* FROM dunlin.queue q WHERE q.number = ANY (numbers) ORDER BY q.number LOOP
        IF entry.erases IS NOT NULL THEN
            UPDATE dunlin.channels c SET last = last, time_us = time_us WHERE c.name = channel AND c.last <> last;
            SELECT e.has_more INTO has_more FROM dunlin.erase_items(channel, entry.erases, convert_to(entry.id, 'UTF8')) e;
            SELECT c.last, c.time_us INTO last, time_us FROM dunlin.channels c WHERE c.name = channel;
            EXIT WHEN has_more;
        ELSIF entry.id IS NULL OR NOT EXISTS (SELECT FROM dunlin.items i WHERE i.channel = channel AND i.id = entry.id) THEN
            last := last + 1;
            previous_us := time_us;
            time_us := greatest(dunlin.microseconds(clock_timestamp()), previous_us + 1);
            INSERT INTO dunlin.items (channel, number, time_us, previous_us, is_json, event, body, id, author)
            VALUES (channel, last, time_us, previous_us, true, entry.event, entry.body, entry.id, entry.author);
        END IF;
        DELETE FROM dunlin.queue q WHERE q.number = entry.number;
        EXIT WHEN clock_timestamp() > until;
    END LOOP;
    UPDATE dunlin.channels c SET last = last, time_us = time_us WHERE c.name = channel AND c.last <> last;
END $$;
CREATE FUNCTION dunlin.enqueue(channel text, event text, body json, id anycompatible DEFAULT NULL::text, author text DEFAULT NULL::text) RETURNS void
    LANGUAGE sql
    AS $$SELECT dunlin.enqueue(channel, event, body::text, id::text, author)$$;
CREATE FUNCTION dunlin.enqueue(channel text, event text, body jsonb, id anycompatible DEFAULT NULL::text, author text DEFAULT NULL::text) RETURNS void
    LANGUAGE sql
    AS $$SELECT dunlin.enqueue(channel, event, body::text, id::text, author)$$;
CREATE FUNCTION dunlin.enqueue(channel text, event text, body text, id anycompatible DEFAULT NULL::text, author text DEFAULT NULL::text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
DECLARE
    bytes bytea := convert_to(btrim(coalesce(body, 'null')::json::text, E' \t\r\n'), 'UTF8');
BEGIN
    PERFORM dunlin.check_name(channel), dunlin.check_label('event of an item', event);
    IF event = '$erased' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the event `$erased` is reserved for the notices of erasures';
    END IF;
    IF id IS NOT NULL THEN
        PERFORM dunlin.check_label('ID of an item', id::text);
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
    VALUES (channel, event, bytes, id::text, convert_to(author, 'UTF8'));
END $_$;
CREATE FUNCTION dunlin.erase(channel text, id anycompatible) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT dunlin.check_label('ID of an item', id::text);
    SELECT dunlin.add_erasure(channel, 'id', id::text);
$$;
CREATE FUNCTION dunlin.erase_at(channel text, "position" text) RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $_$
BEGIN
    IF $2 IS NULL OR $2 COLLATE "C" !~ '^[0-9]{1,18}-[0-9]{1,18}$' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a position is two numbers with a hyphen, such as "77-1798223400123456"';
    END IF;
    PERFORM dunlin.add_erasure(channel, 'at', $2);
END $_$;
CREATE FUNCTION dunlin.erase_history(channel text) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT dunlin.add_erasure(channel, 'all', NULL);
$$;
CREATE FUNCTION dunlin.erase_items(channel text, kind text, target bytea, OUT erased bigint, OUT has_more boolean) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $_$
#variable_conflict use_variable
DECLARE
    label text COLLATE "C" := CASE WHEN kind IN ('at', 'id') THEN convert_from(target, 'UTF8') END;
    newest record;
    numbers bigint[];
    positions text[];
    notice text;
BEGIN
    SELECT c.last, c.cleared INTO newest FROM dunlin.channels c WHERE c.name = channel;
    IF kind = 'all' THEN
        numbers := ARRAY(SELECT i.number FROM dunlin.items i
            WHERE i.channel = channel AND i.number > newest.cleared ORDER BY i.number LIMIT 1000);
    ELSIF kind = 'user' THEN
        numbers := ARRAY(SELECT i.number FROM dunlin.items i
            WHERE coalesce(i.uid, i.author) = target AND i.channel = channel LIMIT 1000);
    ELSIF kind = 'id' THEN
        numbers := ARRAY(SELECT i.number FROM dunlin.items i WHERE i.channel = channel AND i.id = label);
    ELSE
        numbers := ARRAY(SELECT i.number FROM dunlin.items i WHERE i.channel = channel
            AND i.number = split_part(label, '-', 1)::bigint AND i.time_us = split_part(label, '-', 2)::bigint);
    END IF;
    WITH changed AS (
        UPDATE dunlin.items i SET event = '$erased', body = 'null', is_json = true, uid = NULL, author = NULL
        WHERE i.channel = channel AND i.number = ANY (numbers) AND (i.event <> '$erased' OR coalesce(i.uid, i.author) IS NOT NULL)
        RETURNING i.number, i.time_us
    )
    SELECT count(*), array_agg(c.number || '-' || c.time_us ORDER BY c.number) INTO erased, positions FROM changed c;
    has_more := cardinality(numbers) = 1000;
    IF kind = 'all' THEN
        has_more := has_more AND numbers[1000] < newest.last;
        notice := CASE WHEN NOT has_more AND newest.last > newest.cleared THEN '{"all":true}' END;
        UPDATE dunlin.channels c SET cleared = CASE WHEN has_more THEN numbers[1000] ELSE c.last + (notice IS NOT NULL)::integer END
        WHERE c.name = channel;
    ELSIF erased > 0 THEN
        notice := format('{"positions":%s}', to_json(positions));
    ELSIF kind = 'at' AND cardinality(numbers) = 0 THEN
        -- Clients may still show an item that has expired.
        notice := CASE WHEN split_part(label, '-', 1)::bigint BETWEEN 1 AND newest.last THEN format('{"positions":["%s"]}', label) END;
    END IF;
    IF notice IS NOT NULL THEN
        PERFORM dunlin.add_item(channel, '$erased', convert_to(notice, 'UTF8'), true, NULL, NULL);
    END IF;
END $_$;
CREATE FUNCTION dunlin.erase_now(channel text, kind text, target bytea, wait_ms integer, OUT erased bigint, OUT has_more boolean, OUT last bigint, OUT time_us bigint) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
DECLARE
    queued bigint;
BEGIN
    IF NOT dunlin.lock_channel(channel, wait_ms) THEN
        RAISE lock_not_available;
    END IF;
    DELETE FROM dunlin.queue q WHERE q.channel = channel AND q.erases IS NULL
    AND (kind = 'all' OR (kind = 'user' AND q.author = target) OR (kind = 'id' AND convert_to(q.id, 'UTF8') = target));
    GET DIAGNOSTICS queued = ROW_COUNT;
    SELECT e.erased + queued, e.has_more INTO erased, has_more FROM dunlin.erase_items(channel, kind, target) e;
    SELECT c.last, c.time_us INTO last, time_us FROM dunlin.channels c WHERE c.name = channel;
END $$;
CREATE FUNCTION dunlin.erase_user(uid anycompatible) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT dunlin.check_user(uid::text);
    INSERT INTO dunlin.orders (kind, target) VALUES ('erase_user', uid::text);
$$;
CREATE FUNCTION dunlin.expire(namespace text, age_us bigint, count_max bigint) RETURNS bigint
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
DECLARE
    deleted bigint := 0;
BEGIN
    IF pg_try_advisory_xact_lock(hashtext('dunlin.expire'), hashtext(namespace)) THEN
        PERFORM set_config('dunlin.is_expiring', 'on', true);
        DELETE FROM dunlin.items WHERE ctid = ANY (ARRAY(
            SELECT i.ctid FROM dunlin.items i
            WHERE split_part(i.channel, ':', 1) = namespace AND i.time_us < dunlin.microseconds(now()) - age_us
            ORDER BY i.time_us LIMIT count_max
        ));
        GET DIAGNOSTICS deleted = ROW_COUNT;
        PERFORM set_config('dunlin.is_expiring', '', true);
    END IF;
    RETURN deleted;
END $$;
CREATE FUNCTION dunlin.follow_edit() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
BEGIN
    IF TG_TABLE_NAME = 'channels' AND TG_OP = 'DELETE' THEN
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
CREATE FUNCTION dunlin.forget(count_max bigint) RETURNS bigint
    LANGUAGE sql
    AS $$
    WITH channels AS (
        DELETE FROM dunlin.channels WHERE name IN (
            SELECT c.name FROM dunlin.channels c WHERE greatest(c.time_us, c.kept_us) < dunlin.microseconds(now() - interval '30 days')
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
CREATE FUNCTION dunlin.lock_channel(channel text, wait_ms integer) RETURNS boolean
    LANGUAGE plpgsql
    SET lock_timeout TO '0'
    SET enable_seqscan TO 'off'
    AS $$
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
CREATE FUNCTION dunlin.microseconds(moment timestamp with time zone) RETURNS bigint
    LANGUAGE sql STABLE
    AS $$
    SELECT (extract(epoch FROM moment) * 1000000)::bigint
$$;
CREATE FUNCTION dunlin."position"(channel text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
DECLARE
    wanted text COLLATE "C" := channel;
    newest text;
BEGIN
    LOOP
        SELECT c.last || '-' || c.time_us INTO newest FROM dunlin.channels c WHERE c.name = wanted;
        IF FOUND THEN
            RETURN newest;
        END IF;
        PERFORM dunlin.check_name(wanted);
        IF current_setting('transaction_read_only')::boolean THEN
            RETURN '0-' || dunlin.microseconds(now()) / 60000000 * 60000000;
        END IF;
        INSERT INTO dunlin.channels (name, last, time_us) VALUES (wanted, 0, dunlin.microseconds(clock_timestamp()))
        ON CONFLICT DO NOTHING;
    END LOOP;
END $$;
CREATE FUNCTION dunlin.publish(channel text, event text, body json, id bigint) RETURNS text
    LANGUAGE sql
    AS $$SELECT dunlin.publish(channel, event, body::text, id::text)$$;
CREATE FUNCTION dunlin.publish(channel text, event text, body json, id text DEFAULT NULL::text) RETURNS text
    LANGUAGE sql
    AS $$
    SELECT dunlin.publish(channel, event, body::text, id)
$$;
CREATE FUNCTION dunlin.publish(channel text, event text, body json, id uuid) RETURNS text
    LANGUAGE sql
    AS $$SELECT dunlin.publish(channel, event, body::text, id::text)$$;
CREATE FUNCTION dunlin.publish(channel text, event text, body jsonb, id bigint) RETURNS text
    LANGUAGE sql
    AS $$SELECT dunlin.publish(channel, event, body::text, id::text)$$;
CREATE FUNCTION dunlin.publish(channel text, event text, body jsonb, id text DEFAULT NULL::text) RETURNS text
    LANGUAGE sql
    AS $$
    SELECT dunlin.publish(channel, event, body::text, id)
$$;
CREATE FUNCTION dunlin.publish(channel text, event text, body jsonb, id uuid) RETURNS text
    LANGUAGE sql
    AS $$SELECT dunlin.publish(channel, event, body::text, id::text)$$;
CREATE FUNCTION dunlin.publish(channel text, event text, body text, id bigint) RETURNS text
    LANGUAGE sql
    AS $$SELECT dunlin.publish(channel, event, body::text, id::text)$$;
CREATE FUNCTION dunlin.publish(channel text, event text, body text, id text DEFAULT NULL::text) RETURNS text
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    AS $$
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
CREATE FUNCTION dunlin.publish(channel text, event text, body text, id uuid) RETURNS text
    LANGUAGE sql
    AS $$SELECT dunlin.publish(channel, event, body::text, id::text)$$;
CREATE FUNCTION dunlin.read_after(wanted text, above bigint, count_max bigint, len_max bigint) RETURNS SETOF dunlin.page
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
BEGIN
    RETURN QUERY SELECT p.number, p.time_us, p.previous_us, p.is_json, p.event, p.body, p.uid, p.id FROM (
        SELECT i.*, sum(octet_length(i.body)) OVER (ORDER BY i.number ROWS UNBOUNDED PRECEDING) AS len
        FROM dunlin.items i WHERE i.channel = wanted AND i.number > above ORDER BY i.number LIMIT count_max
    ) p WHERE p.len <= len_max ORDER BY p.number;
    RETURN QUERY SELECT c.last + 1, 0::bigint, c.time_us, false, NULL::text, NULL::bytea, NULL::bytea, NULL::text
    FROM dunlin.channels c WHERE c.name = wanted;
END $$;
CREATE FUNCTION dunlin.read_before(wanted text, below bigint, count_max bigint, len_max bigint) RETURNS SETOF dunlin.page
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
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
CREATE FUNCTION dunlin.registry_exchange(cluster text, number bigint, tag bigint, tags bigint[], commands bytea[], OUT last bigint, OUT page_tags bigint[], OUT page_commands bytea[]) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
#variable_conflict use_variable
DECLARE
    is_poll boolean := cardinality(tags) = 0;
    newest_tag bigint;
BEGIN
    -- A standby may be behind, and a node that can still read would see no renewals and expire all leases.
    IF current_setting('transaction_read_only')::boolean THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'the database is read-only, or a standby';
    END IF;
    IF is_poll THEN
        -- Most polls find nothing new.
        SELECT l.number, l.tag INTO last, newest_tag FROM dunlin.registry_log l WHERE l.cluster = cluster
        ORDER BY l.number DESC LIMIT 1;
        IF last = number AND newest_tag = tag THEN
            page_tags := '{}';
            page_commands := '{}';
            RETURN;
        END IF;
    ELSE
        -- A restore locks the log before the other tables, so another order could end it with a deadlock.
        LOCK dunlin.registry_log IN ACCESS SHARE MODE;
        LOOP
            PERFORM FROM dunlin.registry_head h WHERE h.cluster = cluster FOR NO KEY UPDATE;
            EXIT WHEN FOUND;
            INSERT INTO dunlin.registry_head VALUES (cluster, 0) ON CONFLICT DO NOTHING;
        END LOOP;
        last := (dunlin.registry_page(cluster, number, tag, 0, false)).last;
        IF last IS NULL THEN
            RETURN;
        END IF;
        UPDATE dunlin.registry_head h SET last = last + cardinality(tags) WHERE h.cluster = cluster;
        INSERT INTO dunlin.registry_log
        SELECT cluster, last + e.n, e.tag, e.command FROM unnest(tags, commands) WITH ORDINALITY e (tag, command, n);
    END IF;
    -- The server sends a result before it commits. With the lock, the result has to fit into the buffers of a
    -- socket, or a frozen caller would keep the lock.
    SELECT p.* INTO last, page_tags, page_commands
    FROM dunlin.registry_page(cluster, number, tag, CASE WHEN is_poll THEN 8388608 ELSE 16384 END, is_poll) p;
END $$;
CREATE FUNCTION dunlin.registry_page(cluster text, number bigint, tag bigint, len_max bigint, takes_next boolean, OUT last bigint, OUT page_tags bigint[], OUT page_commands bytea[]) RETURNS record
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    AS $$
#variable_conflict use_variable
DECLARE
    entry record;
    len bigint := 0;
BEGIN
    IF number = 0 THEN
        IF (SELECT min(l.number) FROM dunlin.registry_log l WHERE l.cluster = cluster) > 1 THEN
            RETURN;
        END IF;
    ELSIF NOT EXISTS (SELECT FROM dunlin.registry_log l WHERE l.cluster = cluster AND l.number = number AND l.tag = tag) THEN
        RETURN;
    END IF;
    last := (SELECT coalesce(max(l.number), 0) FROM dunlin.registry_log l WHERE l.cluster = cluster);
    page_tags := '{}';
    page_commands := '{}';
    IF last = number OR len_max = 0 THEN
        RETURN;
    END IF;
    FOR entry IN
        SELECT l.number, l.tag, l.command FROM dunlin.registry_log l WHERE l.cluster = cluster AND l.number > number ORDER BY l.number
    LOOP
        EXIT WHEN len >= len_max OR entry.number <> number + cardinality(page_tags) + 1;
        len := len + octet_length(entry.command) + 16;
        EXIT WHEN len > len_max AND NOT takes_next;
        page_tags := array_append(page_tags, entry.tag);
        page_commands := array_append(page_commands, entry.command);
    END LOOP;
END $$;
CREATE FUNCTION dunlin.registry_save_image(cluster text, number bigint, tag bigint, image bytea) RETURNS void
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET jit TO 'off'
    AS $$
#variable_conflict use_variable
DECLARE
    previous bigint;
BEGIN
    PERFORM pg_advisory_xact_lock(hashtext('dunlin.registry_image'), hashtext(cluster));
    previous := (
        SELECT i.number FROM dunlin.registry_log l JOIN dunlin.registry_image i USING (cluster, number, tag)
        WHERE i.cluster = cluster
    );
    IF previous >= number OR (dunlin.registry_page(cluster, number, tag, 0, false)).last IS NULL THEN
        RETURN;
    END IF;
    INSERT INTO dunlin.registry_image VALUES (cluster, number, tag, image) ON CONFLICT ON CONSTRAINT registry_image_pkey
    DO UPDATE SET number = excluded.number, tag = excluded.tag, image = excluded.image;
    DELETE FROM dunlin.registry_log l WHERE l.cluster = cluster AND l.number < previous;
END $$;
CREATE FUNCTION dunlin.remove(channel text, uid anycompatible) RETURNS void
    LANGUAGE sql SECURITY DEFINER
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
    SELECT dunlin.check_name(channel), dunlin.check_user(uid::text);
    INSERT INTO dunlin.orders (kind, channel, target) VALUES ('remove', channel, uid::text);
$$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE dunlin.channels (
    name text NOT NULL COLLATE pg_catalog."C",
    last bigint NOT NULL,
    time_us bigint NOT NULL,
    cleared bigint DEFAULT 0 NOT NULL,
    kept_us bigint DEFAULT 0 NOT NULL
)
WITH (fillfactor='80');
CREATE TABLE dunlin.holders (
    id bigint NOT NULL,
    name text NOT NULL,
    until timestamp with time zone NOT NULL
);
CREATE TABLE dunlin.holds (
    service text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    holder bigint NOT NULL,
    token bytea NOT NULL
);
CREATE TABLE dunlin.items (
    channel text NOT NULL COLLATE pg_catalog."C",
    number bigint NOT NULL,
    time_us bigint NOT NULL,
    previous_us bigint NOT NULL,
    xid xid8 DEFAULT pg_current_xact_id() NOT NULL,
    is_json boolean NOT NULL,
    event text NOT NULL,
    body bytea NOT NULL,
    uid bytea,
    id text COLLATE pg_catalog."C",
    author bytea
);
CREATE TABLE dunlin.migrations (
    number integer NOT NULL,
    applied timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE dunlin.orders (
    number bigint NOT NULL,
    kind text NOT NULL,
    channel text,
    target text,
    due timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0');
ALTER TABLE dunlin.orders ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME dunlin.orders_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE dunlin.queue (
    number bigint NOT NULL,
    channel text NOT NULL COLLATE pg_catalog."C",
    erases text,
    event text,
    body bytea,
    id text COLLATE pg_catalog."C",
    author bytea
)
WITH (autovacuum_vacuum_scale_factor='0');
ALTER TABLE dunlin.queue ALTER COLUMN number ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME dunlin.queue_number_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE dunlin.registry_head (
    cluster text NOT NULL COLLATE pg_catalog."C",
    last bigint NOT NULL
);
CREATE TABLE dunlin.registry_image (
    cluster text NOT NULL COLLATE pg_catalog."C",
    number bigint NOT NULL,
    tag bigint NOT NULL,
    image bytea NOT NULL
);
CREATE TABLE dunlin.registry_log (
    cluster text NOT NULL COLLATE pg_catalog."C",
    number bigint NOT NULL,
    tag bigint NOT NULL,
    command bytea NOT NULL
);
CREATE TABLE dunlin.rooms (
    service text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    token bytea NOT NULL,
    number bigint NOT NULL,
    value bytea,
    changed timestamp with time zone DEFAULT now() NOT NULL
);
COPY dunlin.channels (name, last, time_us, cleared, kept_us) FROM stdin;
log:pond	5	1798581817213353	0	0
log:lake	4	1798581817581826	2	0
\.
COPY dunlin.holders (id, name, until) FROM stdin;
\.
COPY dunlin.holds (service, key, holder, token) FROM stdin;
\.
COPY dunlin.items (channel, number, time_us, previous_us, xid, is_json, event, body, uid, id, author) FROM stdin;
log:pond	1	1798581816832738	1798581816805452	748	t	onLine	\\x7b2274657874223a226f6e65227d	\N	one	\\x616e6e
log:pond	3	1798581816978720	1798581816883764	751	t	onLine	\\x7b2274657874223a227468726565227d	\N	three	\\x626f62
log:pond	4	1798581817062818	1798581816978720	752	t	onLine	\\x7b2274657874223a22666f7572227d	\N	four	\\x657665
log:pond	2	1798581816883764	1798581816832738	750	t	$erased	\\x6e756c6c	\N	two	\N
log:pond	5	1798581817213353	1798581817062818	753	t	$erased	\\x7b22706f736974696f6e73223a5b22322d31373938353831383136383833373634225d7d	\N	\N	\N
log:lake	1	1798581817477176	1798581817392030	754	t	$erased	\\x6e756c6c	\N	\N	\N
log:lake	2	1798581817502326	1798581817477176	756	t	$erased	\\x7b22616c6c223a747275657d	\N	\N	\N
log:lake	3	1798581817524780	1798581817502326	757	t	onLine	\\x7b2274657874223a226b657074227d	\N	\N	\N
log:lake	4	1798581817581826	1798581817524780	758	t	onLine	\\x7b2274657874223a226d6973736564227d	\N	\N	\N
\.
COPY dunlin.migrations (number, applied) FROM stdin;
1	2026-12-29 22:03:31.961931+00
2	2026-12-29 22:03:31.961931+00
3	2026-12-29 22:03:31.961931+00
4	2026-12-29 22:03:31.961931+00
\.
COPY dunlin.orders (number, kind, channel, target, due) FROM stdin;
1	id	log:pond	6	1970-01-01 00:00:00+00
2	erase_user	\N	eve	-infinity
3	remove	log:pond	eve	-infinity
\.
COPY dunlin.queue (number, channel, erases, event, body, id, author) FROM stdin;
1	log:pond	\N	onLine	\\x7b2274657874223a2266697665227d	5	\\x7a6f65
2	log:pond	\N	onLine	\\x7b2274657874223a22736978227d	6	\N
3	log:pond	id	\N	\N	6	\N
\.
COPY dunlin.registry_head (cluster, last) FROM stdin;
dunlin	10007
\.
COPY dunlin.registry_image (cluster, number, tag, image) FROM stdin;
dunlin	10000	-1885933299808041733	\\x090000000a07080110904e1807120000001a10089ff8c09fe29485b70510882718904e16000000221408d2ddcbd6f1f0f6d52f1002180c2204080710001f000000221d08bfcecd83adbef3cf65100718904e220c0807289ff8c09fe29485b70517000000221508ae83bff0f08ee3aa9b011002180822040805100017000000221508cba3cfb6d4dbf68bf5011002180a2204080610002c000000122a0a0f6469726563746f72792f726f6f6d73121108dffcd19eac34120846100c8f4db377e01804200428011900000012170a096b6570742f676f6e651204736f6f6e1807200728012700000012250a0f6b6570742f72c3a4756d652fe6b0b4120c4772c3bcc39f6520f09f918b1805200528011b00000012190a0a6b6570742f7477696365120566697273741806200628016f03000012ec060a166e6f6465732f6530373762333464386630633130343612c10608c6a0b0f8d8e9ecbbe00112066b696c6c65641a16687474703a2f2f3132372e302e302e313a3435313235220424617069220c246368616e6e656c3a6c6f6722092465726173757265732205246874747022092472656d6f76616c732a1f0a0561646d696e1216687474703a2f2f3132372e302e302e313a35333738393202000138014a11246368616e6e656c3a6c6f672e2461636b52066d6f76652f3152066d6f76652f3252066b6579732f31520867726f7570732f3152076b69636b732f31520962616c616e63652f315207726f6f6d732f31520b666f6c6c6f776572732f3152096669746e6573732f3152086672616d65642f315ac7040a0c246368616e6e656c3a6c6f671213246368616e6e656c3a6c6f672e617070656e641215246368616e6e656c3a6c6f672e63617463685f75701212246368616e6e656c3a6c6f672e65726173651212246368616e6e656c3a6c6f672e657870656c1217246368616e6e656c3a6c6f672e6772616e745f696e666f1214246368616e6e656c3a6c6f672e6772616e7465641214246368616e6e656c3a6c6f672e686973746f72791214246368616e6e656c3a6c6f672e6c6f675f6f75741214246368616e6e656c3a6c6f672e6d656d626572731214246368616e6e656c3a6c6f672e6f7574646174651211246368616e6e656c3a6c6f672e7061726b1211246368616e6e656c3a6c6f672e706173731214246368616e6e656c3a6c6f672e706173735f6f6e1215246368616e6e656c3a6c6f672e706f736974696f6e1214246368616e6e656c3a6c6f672e7075626c697368121c246368616e6e656c3a6c6f672e7075626c6973685f69665f6f70656e1217246368616e6e656c3a6c6f672e726561645f61667465721219246368616e6e656c3a6c6f672e726561645f686973746f72791219246368616e6e656c3a6c6f672e726561645f6d656d626572731213246368616e6e656c3a6c6f672e72656c6f61641213246368616e6e656c3a6c6f672e72656d6f76651211246368616e6e656c3a6c6f672e73656e641215246368616e6e656c3a6c6f672e7365745f696e666f1216246368616e6e656c3a6c6f672e7375627363726962651218246368616e6e656c3a6c6f672e756e7375627363726962651801180220032802309ff8c09fe29485b70520000000121e0a0c6e756d626572732f30303030180120012801309ff8c09fe29485b705100000003a0e090c00000000000000153b5f8e87
\.
COPY dunlin.registry_log (cluster, number, tag, command) FROM stdin;
dunlin	10000	-1885933299808041733	\\x08bfcecd83adbef3cf651007409ff8c09fe29485b705494b5658970ff2a11e
dunlin	10001	-3975036785636244188	\\x08e5c798eabdf59694870110012a0049fc99bfbc49da9215
dunlin	10002	-3975036785636244187	\\x08e5c798eabdf5969487011002220b0a096b6570742f676f6e65493ba25affa0732c1a
dunlin	10003	-6732307420441980703	\\x08d4fba0c5c7a8eeb92910012a00496205f919d48c5e3b
dunlin	10004	-6732307420441980702	\\x08d4fba0c5c7a8eeb92910021a140a0a6b6570742f747769636512067365636f6e6449a4a50df561fcc9cc
dunlin	10005	-1885933299808041732	\\x08bfcecd83adbef3cf651008409ff8c09fe29485b70549679ba698f7fa9394
dunlin	10006	-6372559099916613181	\\x08c6ccf383c3bef6a3ff0110012a004961df0ae8e6efe1eb
dunlin	10007	-6372559099916613180	\\x08c6ccf383c3bef6a3ff0110021a1c0a096b6570742f6c617374120f61667465722074686520696d616765499eb6b7c13adb4df5
\.
COPY dunlin.rooms (service, key, token, number, value, changed) FROM stdin;
\.
SELECT pg_catalog.setval('dunlin.orders_number_seq', 3, true);
SELECT pg_catalog.setval('dunlin.queue_number_seq', 3, true);
ALTER TABLE ONLY dunlin.channels
    ADD CONSTRAINT channels_pkey PRIMARY KEY (name);
ALTER TABLE ONLY dunlin.holders
    ADD CONSTRAINT holders_pkey PRIMARY KEY (id);
ALTER TABLE ONLY dunlin.holds
    ADD CONSTRAINT holds_pkey PRIMARY KEY (service, key);
ALTER TABLE ONLY dunlin.items
    ADD CONSTRAINT items_pkey PRIMARY KEY (channel, number);
ALTER TABLE ONLY dunlin.migrations
    ADD CONSTRAINT migrations_pkey PRIMARY KEY (number);
ALTER TABLE ONLY dunlin.orders
    ADD CONSTRAINT orders_pkey PRIMARY KEY (number);
ALTER TABLE ONLY dunlin.queue
    ADD CONSTRAINT queue_pkey PRIMARY KEY (number);
ALTER TABLE ONLY dunlin.registry_head
    ADD CONSTRAINT registry_head_pkey PRIMARY KEY (cluster);
ALTER TABLE ONLY dunlin.registry_image
    ADD CONSTRAINT registry_image_pkey PRIMARY KEY (cluster);
ALTER TABLE ONLY dunlin.registry_log
    ADD CONSTRAINT registry_log_pkey PRIMARY KEY (cluster, number);
ALTER TABLE ONLY dunlin.rooms
    ADD CONSTRAINT rooms_pkey PRIMARY KEY (service, key);
CREATE INDEX items_by_age ON dunlin.items USING btree (split_part(channel, ':'::text, 1), time_us);
CREATE UNIQUE INDEX items_by_id ON dunlin.items USING btree (channel, id) WHERE (id IS NOT NULL);
CREATE INDEX items_by_user ON dunlin.items USING btree (COALESCE(uid, author), channel) WHERE (COALESCE(uid, author) IS NOT NULL);
CREATE INDEX items_by_xid ON dunlin.items USING btree (xid);
CREATE INDEX orders_by_due ON dunlin.orders USING btree (due, number);
CREATE TRIGGER follow_delete AFTER DELETE ON dunlin.channels FOR EACH ROW EXECUTE FUNCTION dunlin.follow_edit();
CREATE TRIGGER follow_delete AFTER DELETE ON dunlin.items REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT WHEN ((current_setting('dunlin.is_expiring'::text, true) IS DISTINCT FROM 'on'::text)) EXECUTE FUNCTION dunlin.follow_edit();
CREATE TRIGGER follow_truncate AFTER TRUNCATE ON dunlin.channels FOR EACH STATEMENT EXECUTE FUNCTION dunlin.follow_edit();
CREATE TRIGGER follow_truncate BEFORE TRUNCATE ON dunlin.items FOR EACH STATEMENT EXECUTE FUNCTION dunlin.follow_edit();
CREATE TRIGGER follow_update AFTER UPDATE OF event, body ON dunlin.items FOR EACH ROW WHEN ((new.event <> '$erased'::text)) EXECUTE FUNCTION dunlin.follow_edit();
REVOKE ALL ON FUNCTION dunlin.add_erasure(channel text, kind text, target text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.add_item(channel text, event text, body bytea, is_json boolean, uid bytea, id text, OUT number bigint, OUT time_us bigint, OUT previous_us bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.append(channels text[], events text[], bodies bytea[], are_json boolean[], uids bytea[], ids text[], wait_ms integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.append(channels text[], events text[], bodies bytea[], are_json boolean[], uids bytea[], ids text[], wait_ms integer, authors bytea[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.changes(previous text, count_max bigint, OUT mark text, OUT names text[], OUT numbers bigint[], OUT times bigint[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.check_label(what text, label text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.check_name(channel text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.check_user(uid text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.drain(count_max bigint, time_ms integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.drain_channel(channel text, numbers bigint[], until timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.enqueue(channel text, event text, body json, id anycompatible, author text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.enqueue(channel text, event text, body jsonb, id anycompatible, author text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.enqueue(channel text, event text, body text, id anycompatible, author text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.erase(channel text, id anycompatible) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.erase_at(channel text, "position" text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.erase_history(channel text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.erase_items(channel text, kind text, target bytea, OUT erased bigint, OUT has_more boolean) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.erase_now(channel text, kind text, target bytea, wait_ms integer, OUT erased bigint, OUT has_more boolean, OUT last bigint, OUT time_us bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.erase_user(uid anycompatible) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.expire(namespace text, age_us bigint, count_max bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.follow_edit() FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.forget(count_max bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.lock_channel(channel text, wait_ms integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.microseconds(moment timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin."position"(channel text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body json, id bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body json, id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body json, id uuid) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body jsonb, id bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body jsonb, id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body jsonb, id uuid) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body text, id bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body text, id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body text, id uuid) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.read_after(wanted text, above bigint, count_max bigint, len_max bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.read_before(wanted text, below bigint, count_max bigint, len_max bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.registry_exchange(cluster text, number bigint, tag bigint, tags bigint[], commands bytea[], OUT last bigint, OUT page_tags bigint[], OUT page_commands bytea[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.registry_page(cluster text, number bigint, tag bigint, len_max bigint, takes_next boolean, OUT last bigint, OUT page_tags bigint[], OUT page_commands bytea[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.registry_save_image(cluster text, number bigint, tag bigint, image bytea) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.remove(channel text, uid anycompatible) FROM PUBLIC;
