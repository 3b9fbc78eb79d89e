-- A queue for transactions that must not wait, erasure, and orders for the nodes.
-- Applications call `enqueue`, `erase`, `erase_at`, `erase_history`, `erase_user` and `remove`. These only insert rows:
-- they take no lock that another transaction waits for, and read nothing. Nodes read the two tables only under
-- READ COMMITTED, so they cause no serialization failure either.

-- Publishers lock the tables in this order. Behind a long transaction the migration gives up, and is repeated.
-- The time is longer than the second after which an automatic vacuum yields.
PERFORM set_config('lock_timeout', '2s', true);
LOCK TABLE dunlin.channels, dunlin.items;

-- All items up to the number `cleared` are erased. `kept_us` is when a node has last reported the channel as open.
ALTER TABLE dunlin.channels ADD cleared bigint NOT NULL DEFAULT 0, ADD kept_us bigint NOT NULL DEFAULT 0;
ALTER TABLE dunlin.items ADD author bytea;
CREATE INDEX items_by_user ON dunlin.items (coalesce(uid, author), channel) WHERE coalesce(uid, author) IS NOT NULL;

-- A row is an item, or else `erases` is `all`, `id` or `at`, with the ID or the position in `id`.
CREATE TABLE dunlin.queue (
    number bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    channel text COLLATE "C" NOT NULL,
    erases text,
    event text,
    body bytea,
    id text COLLATE "C",
    author bytea
) WITH (autovacuum_vacuum_scale_factor = 0);

-- `kind` is `remove` or `erase_user` with the user as `target`, `reload`, or else `erases` of the queue with its `id`.
-- A node that takes an order postpones `due`.
CREATE TABLE dunlin.orders (
    number bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    kind text NOT NULL,
    channel text,
    target text,
    due timestamptz NOT NULL DEFAULT '-infinity'
) WITH (autovacuum_vacuum_scale_factor = 0);
CREATE INDEX orders_by_due ON dunlin.orders (due, number);

CREATE FUNCTION dunlin.check_name(channel text) RETURNS void LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF channel IS NULL OR channel COLLATE "C" !~ '^[A-Za-z0-9_-]{1,32}:' THEN
        RAISE invalid_parameter_value USING
            MESSAGE = 'the name of a channel is a namespace, a colon and a key, such as `chat:pond`',
            HINT = 'A namespace has 1 to 32 ASCII letters, digits, `_` and `-`.';
    END IF;
    PERFORM dunlin.check_label('key of a channel', substr(channel, strpos(channel COLLATE "C", ':') + 1));
END $$;

-- A transaction that cannot create the channel gets number 0 with a whole minute, which nodes accept for item 0.
CREATE OR REPLACE FUNCTION dunlin.position(channel text) RETURNS text LANGUAGE plpgsql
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
        PERFORM dunlin.check_name(wanted);
        IF current_setting('transaction_read_only')::boolean THEN
            RETURN '0-' || dunlin.microseconds(now()) / 60000000 * 60000000;
        END IF;
        INSERT INTO dunlin.channels (name, last, time_us) VALUES (wanted, 0, dunlin.microseconds(clock_timestamp()))
        ON CONFLICT DO NOTHING;
    END LOOP;
END $$;

-- Publishes an item after the commit. A body that is too large must not fail the statement that has caused it.
CREATE FUNCTION dunlin.enqueue(
    channel text, event text, body text, id anycompatible DEFAULT NULL::text, author text DEFAULT NULL
) RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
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
END $$;

-- The same for other types of the body, and `publish` for the usual types of keys.
DECLARE
    body text;
    id text;
BEGIN
    FOREACH body IN ARRAY ARRAY['json', 'jsonb'] LOOP
        EXECUTE format('CREATE FUNCTION dunlin.enqueue(
            channel text, event text, body %s, id anycompatible DEFAULT NULL::text, author text DEFAULT NULL
        ) RETURNS void LANGUAGE sql AS ''SELECT dunlin.enqueue(channel, event, body::text, id::text, author)''', body);
    END LOOP;
    FOREACH body IN ARRAY ARRAY['text', 'json', 'jsonb'] LOOP
        FOREACH id IN ARRAY ARRAY['bigint', 'uuid'] LOOP
            EXECUTE format('CREATE FUNCTION dunlin.publish(channel text, event text, body %s, id %s) RETURNS text
                LANGUAGE sql AS ''SELECT dunlin.publish(channel, event, body::text, id::text)''', body, id);
        END LOOP;
    END LOOP;
END;

-- The database does not know whether a channel is stored, so the nodes get an order too. It comes after removals.
CREATE FUNCTION dunlin.add_erasure(channel text, kind text, target text) RETURNS void LANGUAGE sql AS $$
    SELECT dunlin.check_name(channel);
    INSERT INTO dunlin.queue (channel, erases, id) VALUES (channel, kind, target);
    INSERT INTO dunlin.orders (kind, channel, target, due) VALUES (kind, channel, target, 'epoch');
$$;

CREATE FUNCTION dunlin.erase(channel text, id anycompatible) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.check_label('ID of an item', id::text);
    SELECT dunlin.add_erasure(channel, 'id', id::text);
$$;

CREATE FUNCTION dunlin.erase_at(channel text, "position" text) RETURNS void LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF $2 IS NULL OR $2 COLLATE "C" !~ '^[0-9]{1,18}-[0-9]{1,18}$' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a position is two numbers with a hyphen, such as "77-1798223400123456"';
    END IF;
    PERFORM dunlin.add_erasure(channel, 'at', $2);
END $$;

CREATE FUNCTION dunlin.erase_history(channel text) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.add_erasure(channel, 'all', NULL);
$$;

CREATE FUNCTION dunlin.check_user(uid text) RETURNS void LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF coalesce(uid, '') = '' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the ID of a user may not be null or empty';
    END IF;
END $$;

CREATE FUNCTION dunlin.erase_user(uid anycompatible) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.check_user(uid::text);
    INSERT INTO dunlin.orders (kind, target) VALUES ('erase_user', uid::text);
$$;

CREATE FUNCTION dunlin.remove(channel text, uid anycompatible) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.check_name(channel), dunlin.check_user(uid::text);
    INSERT INTO dunlin.orders (kind, channel, target) VALUES ('remove', channel, uid::text);
$$;

-- `append` with the authors of the items.
CREATE FUNCTION dunlin.append(
    channels text[], events text[], bodies bytea[], are_json boolean[], uids bytea[], ids text[], wait_ms integer, authors bytea[]
) RETURNS TABLE (number bigint, time_us bigint, previous_us bigint) LANGUAGE plpgsql SET enable_seqscan = off AS $$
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

-- Erases up to 1,000 items of a channel that the caller has locked, and adds the notice. `kind` is `all`, `at`, `id` or `user`.
CREATE FUNCTION dunlin.erase_items(channel text, kind text, target bytea, OUT erased bigint, OUT has_more boolean)
LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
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
END $$;

-- `erase_items` for a node. It also drops such items from the queue, and returns the newest position.
CREATE FUNCTION dunlin.erase_now(
    channel text, kind text, target bytea, wait_ms integer,
    OUT erased bigint, OUT has_more boolean, OUT last bigint, OUT time_us bigint
) LANGUAGE plpgsql AS $$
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

-- Takes these rows of the queue in their order, until a time. The caller has locked their channel. The row of the
-- channel changes once for all items between two erasures: each change makes the next ones in the transaction slower.
CREATE FUNCTION dunlin.drain_channel(channel text, numbers bigint[], until timestamptz) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET jit = off AS $$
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

-- Takes up to `count_max` of the oldest committed rows of the queue, for about `time_ms`, unless another node does so.
-- It waits for no lock. The rows of a locked channel stay, and the next pass looks behind them.
CREATE FUNCTION dunlin.drain(count_max bigint, time_ms integer) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET jit = off AS $$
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

-- Open channels must not keep what was deleted or changed by hand. The items of a deleted channel would block its numbers.
CREATE FUNCTION dunlin.follow_edit() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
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

CREATE TRIGGER follow_delete AFTER DELETE ON dunlin.channels FOR EACH ROW EXECUTE FUNCTION dunlin.follow_edit();
CREATE TRIGGER follow_truncate AFTER TRUNCATE ON dunlin.channels EXECUTE FUNCTION dunlin.follow_edit();
CREATE TRIGGER follow_update AFTER UPDATE OF event, body ON dunlin.items FOR EACH ROW
WHEN (NEW.event <> '$erased') EXECUTE FUNCTION dunlin.follow_edit();
CREATE TRIGGER follow_delete AFTER DELETE ON dunlin.items REFERENCING OLD TABLE AS deleted FOR EACH STATEMENT
WHEN (current_setting('dunlin.is_expiring', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION dunlin.follow_edit();
CREATE TRIGGER follow_truncate BEFORE TRUNCATE ON dunlin.items EXECUTE FUNCTION dunlin.follow_edit();

-- As before, but it is no edit by hand.
CREATE OR REPLACE FUNCTION dunlin.expire(namespace text, age_us bigint, count_max bigint) RETURNS bigint LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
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

-- As before, but it spares open channels.
CREATE OR REPLACE FUNCTION dunlin.forget(count_max bigint) RETURNS bigint LANGUAGE sql AS $$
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

-- Roles of nodes get all that is new. Roles that could publish can enqueue, but erase and remove only after a new grant.
DECLARE
    added regprocedure[] := ARRAY(
        SELECT p.oid FROM pg_proc p WHERE p.pronamespace = 'dunlin'::regnamespace
        AND (p.proname IN ('check_name', 'check_user', 'enqueue', 'erase', 'erase_at', 'erase_history', 'erase_user', 'remove',
            'add_erasure', 'erase_items', 'erase_now', 'drain_channel', 'drain', 'follow_edit')
        OR (p.proname = 'append' AND p.pronargs = 8) OR (p.proname = 'publish' AND p.pronargdefaults = 0))
    );
    for_publishers text := (SELECT string_agg(p.oid::regprocedure::text, ', ') FROM pg_proc p
        WHERE p.oid = ANY (added) AND p.proname IN ('enqueue', 'publish'));
    role regrole;
BEGIN
    EXECUTE format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', array_to_string(added, ', '));
    FOR role IN
        SELECT a.grantee FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = 'dunlin.items'::regclass AND a.privilege_type = 'INSERT' AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON dunlin.queue, dunlin.orders TO %s', role);
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', array_to_string(added, ', '), role);
    END LOOP;
    FOR role IN
        SELECT a.grantee FROM pg_proc p, aclexplode(p.proacl) a
        WHERE p.oid = 'dunlin.publish(text, text, text, text)'::regprocedure AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s', for_publishers, role);
    END LOOP;
END;
