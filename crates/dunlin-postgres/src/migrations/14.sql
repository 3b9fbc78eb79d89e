-- An ID that a different item already has fails `publish`, and makes the queue log a warning.

CREATE OR REPLACE FUNCTION dunlin.publish(channel text, event text, body text, id text DEFAULT NULL) RETURNS text
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
#variable_conflict use_variable
DECLARE
    bytes bytea := convert_to(btrim(coalesce(body, 'null')::json::text, E' \t\r\n'), 'UTF8');
    added record;
    original record;
    is_same boolean;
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

    IF added.previous_us IS NULL THEN
        SELECT i.event, i.body, i.is_json, i.uid INTO original FROM dunlin.items i
        WHERE i.channel = channel COLLATE "C" AND i.number = added.number;
        is_same := original.is_json AND original.event = event COLLATE "C";
        IF is_same AND original.body <> bytes THEN
            -- A retry may serialize the same value in another way. Some valid JSON has no `jsonb` form.
            BEGIN
                is_same := convert_from(original.body, 'UTF8')::jsonb = convert_from(bytes, 'UTF8')::jsonb;
            EXCEPTION WHEN data_exception THEN
                is_same := false;
            END;
        END IF;
        -- An erased item matches any retry, because nothing is left to compare.
        IF NOT is_same AND (original.event <> '$erased' OR original.uid IS NOT NULL) THEN
            RAISE unique_violation USING MESSAGE = 'the channel already has a different item with this ID';
        END IF;
    END IF;
    RETURN added.number || '-' || added.time_us;
END $$;

-- The transaction that queued the item has committed, so only the log can report it.
EXECUTE replace(pg_get_functiondef('dunlin.drain_share'::regproc), 'is_new_item := NOT FOUND;', $new$is_new_item := NOT FOUND;
            IF NOT is_new_item AND (
                SELECT i.event <> '$erased' AND (i.event <> entry.event OR i.body <> entry.body) FROM dunlin.items i
                WHERE i.channel = channel AND i.id BETWEEN entry.id AND entry.id ORDER BY i.id
            ) THEN
                RAISE WARNING 'dropped a queued item for %, which has a different item with the ID %', channel, entry.id;
            END IF;$new$);
