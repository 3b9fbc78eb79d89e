-- Wake times of rooms, and saves that share a transaction. This neither reads nor locks `rooms`.
-- Procedures keep their plans, even those made for an empty table, so they turn sequential scans off.

-- When a stored room must be opened for a deadline, in Unix milliseconds by the nodes' clocks. As an indexed column of
-- `rooms` it would prevent HOT updates there. Older nodes close rooms without deleting their rows here.
CREATE TABLE dunlin.wake_times (
    service text COLLATE "C",
    key bytea,
    due_ms bigint NOT NULL,
    PRIMARY KEY (service, key)
);
CREATE INDEX wake_times_due ON dunlin.wake_times (service, due_ms);

-- Each result is true if the room was saved, false if the save is superseded, and NULL if the room is locked and the
-- caller does not wait. New rows cannot be skipped, so callers sort by service and key to rule out deadlocks.
CREATE PROCEDURE dunlin.save_rooms(
    services text[], keys bytea[], tokens bytea[], numbers bigint[], states bytea[], wake_times_ms bigint[],
    waits boolean, OUT results boolean[]
) LANGUAGE plpgsql AS $$
BEGIN
    CALL dunlin.use_read_committed();
    SET LOCAL enable_seqscan = off;
    results := array_fill(NULL::boolean, ARRAY[cardinality(keys)]);
    FOR n IN 1..cardinality(keys) LOOP
        IF NOT waits THEN
            PERFORM FROM dunlin.rooms WHERE service = services[n] AND key = keys[n] FOR NO KEY UPDATE SKIP LOCKED;
            IF NOT FOUND THEN
                CONTINUE WHEN EXISTS (SELECT FROM dunlin.rooms WHERE service = services[n] AND key = keys[n]);
            END IF;
        END IF;
        INSERT INTO dunlin.rooms AS r (service, key, token, number, value)
        VALUES (services[n], keys[n], tokens[n], numbers[n], states[n]) ON CONFLICT (service, key) DO UPDATE
        SET token = excluded.token, number = excluded.number, value = excluded.value, changed = now()
        WHERE (r.token, r.number) <= (excluded.token, excluded.number);
        results[n] := FOUND;
        CONTINUE WHEN NOT FOUND;
        IF wake_times_ms[n] IS NULL THEN
            DELETE FROM dunlin.wake_times WHERE service = services[n] AND key = keys[n];
        ELSE
            INSERT INTO dunlin.wake_times AS w (service, key, due_ms) VALUES (services[n], keys[n], wake_times_ms[n])
            ON CONFLICT (service, key) DO UPDATE SET due_ms = excluded.due_ms WHERE w.due_ms <> excluded.due_ms;
        END IF;
    END LOOP;
    COMMIT;
END $$;

-- Returns the rooms that are due, earliest first, and postpones them. It waits for no row.
CREATE PROCEDURE dunlin.claim_due_rooms(
    known text[], until_ms bigint, retry_ms bigint, count_max bigint, OUT services text[], OUT keys bytea[]
) LANGUAGE plpgsql AS $$
DECLARE
    room record;
BEGIN
    CALL dunlin.use_read_committed();
    SET LOCAL enable_seqscan = off;
    -- Otherwise each poll is planned again.
    SET LOCAL plan_cache_mode = force_generic_plan;
    services := '{}';
    keys := '{}';
    FOR room IN
        SELECT d.service, d.key FROM unnest(known) s (name), LATERAL (
            SELECT w.service, w.key, w.due_ms FROM dunlin.wake_times w WHERE w.service = s.name AND w.due_ms <= until_ms
            ORDER BY w.due_ms LIMIT count_max FOR UPDATE SKIP LOCKED
        ) d ORDER BY d.due_ms LIMIT count_max
    LOOP
        -- A separate statement, so that it sees the save that wrote the locked row.
        IF EXISTS (SELECT FROM dunlin.rooms WHERE service = room.service AND key = room.key AND value IS NOT NULL) THEN
            UPDATE dunlin.wake_times SET due_ms = retry_ms WHERE service = room.service AND key = room.key;
            services := services || room.service;
            keys := keys || room.key;
        ELSE
            DELETE FROM dunlin.wake_times WHERE service = room.service AND key = room.key;
        END IF;
    END LOOP;
    COMMIT;
END $$;

DECLARE
    owner regrole := (SELECT relowner FROM pg_class WHERE oid = 'dunlin.rooms'::regclass);
    saver regrole;
BEGIN
    EXECUTE format('ALTER TABLE dunlin.wake_times OWNER TO %s', owner);
    EXECUTE format('ALTER PROCEDURE dunlin.save_rooms OWNER TO %s', owner);
    EXECUTE format('ALTER PROCEDURE dunlin.claim_due_rooms OWNER TO %s', owner);
    -- `GRANT … ON ALL FUNCTIONS` skips procedures. They are useless without rights on the tables.
    GRANT EXECUTE ON PROCEDURE dunlin.save_rooms, dunlin.claim_due_rooms TO PUBLIC;
    -- Roles that could save rooms still can.
    FOR saver IN
        SELECT a.grantee FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = 'dunlin.rooms'::regclass AND a.privilege_type = 'UPDATE' AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON dunlin.wake_times TO %s', saver);
    END LOOP;
END;
