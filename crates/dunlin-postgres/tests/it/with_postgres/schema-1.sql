-- A database with version 1 of the schema, by pg_dump without its comments. Never change this file.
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
        DELETE FROM dunlin.items WHERE ctid = ANY (ARRAY(
            SELECT i.ctid FROM dunlin.items i
            WHERE split_part(i.channel, ':', 1) = namespace AND i.time_us < dunlin.microseconds(now()) - age_us
            ORDER BY i.time_us LIMIT count_max
        ));
        GET DIAGNOSTICS deleted = ROW_COUNT;
    END IF;
    RETURN deleted;
END $$;
CREATE FUNCTION dunlin.forget(count_max bigint) RETURNS bigint
    LANGUAGE sql
    AS $$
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
CREATE FUNCTION dunlin.publish(channel text, event text, body json, id text DEFAULT NULL::text) RETURNS text
    LANGUAGE sql
    AS $$
    SELECT dunlin.publish(channel, event, body::text, id)
$$;
CREATE FUNCTION dunlin.publish(channel text, event text, body jsonb, id text DEFAULT NULL::text) RETURNS text
    LANGUAGE sql
    AS $$
    SELECT dunlin.publish(channel, event, body::text, id)
$$;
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
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE dunlin.channels (
    name text NOT NULL COLLATE pg_catalog."C",
    last bigint NOT NULL,
    time_us bigint NOT NULL
)
WITH (fillfactor='80');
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
    id text COLLATE pg_catalog."C"
);
CREATE TABLE dunlin.migrations (
    number integer NOT NULL,
    applied timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE dunlin.rooms (
    service text NOT NULL COLLATE pg_catalog."C",
    key bytea NOT NULL,
    token bytea NOT NULL,
    number bigint NOT NULL,
    value bytea,
    changed timestamp with time zone DEFAULT now() NOT NULL
);
COPY dunlin.channels (name, last, time_us) FROM stdin;
chat:pond	2	1798281284836945
\.
COPY dunlin.items (channel, number, time_us, previous_us, xid, is_json, event, body, uid, id) FROM stdin;
chat:pond	1	1798281284830355	1798281284829250	743	t	onLine	\\x7b2274657874223a226869227d	\N	first
chat:pond	2	1798281284836945	1798281284830355	744	f	onBytes	\\x00ff	\\x616e6e	\N
\.
COPY dunlin.migrations (number, applied) FROM stdin;
1	2026-12-26 10:34:44.635602+00
\.
COPY dunlin.rooms (service, key, token, number, value, changed) FROM stdin;
Table	\\x706f6e64	\\x00000000000000010000000000000001	3	\\x7b22636f696e73223a377d	2026-12-26 10:34:44.837969+00
Table	\\x636c6f736564	\\x00000000000000010000000000000002	4	\N	2026-12-26 10:34:44.837969+00
\.
ALTER TABLE ONLY dunlin.channels
    ADD CONSTRAINT channels_pkey PRIMARY KEY (name);
ALTER TABLE ONLY dunlin.items
    ADD CONSTRAINT items_pkey PRIMARY KEY (channel, number);
ALTER TABLE ONLY dunlin.migrations
    ADD CONSTRAINT migrations_pkey PRIMARY KEY (number);
ALTER TABLE ONLY dunlin.rooms
    ADD CONSTRAINT rooms_pkey PRIMARY KEY (service, key);
CREATE INDEX items_by_age ON dunlin.items USING btree (split_part(channel, ':'::text, 1), time_us);
CREATE UNIQUE INDEX items_by_id ON dunlin.items USING btree (channel, id) WHERE (id IS NOT NULL);
CREATE INDEX items_by_xid ON dunlin.items USING btree (xid);
REVOKE ALL ON FUNCTION dunlin.add_item(channel text, event text, body bytea, is_json boolean, uid bytea, id text, OUT number bigint, OUT time_us bigint, OUT previous_us bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.append(channels text[], events text[], bodies bytea[], are_json boolean[], uids bytea[], ids text[], wait_ms integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.changes(previous text, count_max bigint, OUT mark text, OUT names text[], OUT numbers bigint[], OUT times bigint[]) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.check_label(what text, label text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.expire(namespace text, age_us bigint, count_max bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.forget(count_max bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.lock_channel(channel text, wait_ms integer) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.microseconds(moment timestamp with time zone) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin."position"(channel text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body json, id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body jsonb, id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.publish(channel text, event text, body text, id text) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.read_after(wanted text, above bigint, count_max bigint, len_max bigint) FROM PUBLIC;
REVOKE ALL ON FUNCTION dunlin.read_before(wanted text, below bigint, count_max bigint, len_max bigint) FROM PUBLIC;
