-- The registry of a cluster, as a log of commands that each node applies. All functions run with the rights of
-- their caller, so a role that may only execute functions can neither read nor write it.

-- The lock of a cluster's row orders its entries.
CREATE TABLE dunlin.registry_head (
    cluster text COLLATE "C" PRIMARY KEY,
    last bigint NOT NULL
);

-- A number comes again after a restore, but not with the same tag.
CREATE TABLE dunlin.registry_log (
    cluster text COLLATE "C",
    number bigint,
    tag bigint NOT NULL,
    command bytea NOT NULL,
    PRIMARY KEY (cluster, number)
);

-- The state after an entry. It counts only while the log has that entry.
CREATE TABLE dunlin.registry_image (
    cluster text COLLATE "C" PRIMARY KEY,
    number bigint NOT NULL,
    tag bigint NOT NULL,
    image bytea NOT NULL
);

-- The number of the last entry, and the entries after the given one that end within `len_max` bytes, or with
-- `takes_next` begin there. All is null if the log does not have the given entry. Number 0 is the beginning.
CREATE FUNCTION dunlin.registry_page(
    cluster text, number bigint, tag bigint, len_max bigint, takes_next boolean,
    OUT last bigint, OUT page_tags bigint[], OUT page_commands bytea[]
) LANGUAGE plpgsql STABLE SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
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

-- Appends commands if the log has the caller's last entry, and returns the page after that entry.
CREATE FUNCTION dunlin.registry_exchange(
    cluster text, number bigint, tag bigint, tags bigint[], commands bytea[],
    OUT last bigint, OUT page_tags bigint[], OUT page_commands bytea[]
) LANGUAGE plpgsql SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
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

-- Replaces the image by that of a later entry, and deletes the entries before the replaced one.
CREATE FUNCTION dunlin.registry_save_image(cluster text, number bigint, tag bigint, image bytea) RETURNS void
LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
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

REVOKE EXECUTE ON FUNCTION dunlin.registry_page, dunlin.registry_exchange, dunlin.registry_save_image FROM PUBLIC;
