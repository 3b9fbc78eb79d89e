-- The queue compares the items of a used ID by value, as `publish` does. The transaction that queued a different one
-- has committed, so the command `conflict` has a node report it. The item isn't kept, because no erasure would find it.

DECLARE
    definition text := pg_get_functiondef('dunlin.drain_share'::regproc);
    check_start integer := strpos(definition, 'IF NOT is_new_item AND (');
    old_check text := split_part(substr(definition, check_start), 'END IF;', 1);
BEGIN
    EXECUTE replace(definition, old_check, $new$IF NOT is_new_item THEN
                DECLARE
                    original record;
                    is_same boolean;
                BEGIN
                    SELECT i.event, i.body, i.is_json, i.uid INTO original FROM dunlin.items i
                    WHERE i.channel = channel AND i.id BETWEEN entry.id AND entry.id ORDER BY i.id;
                    is_same := original.is_json AND original.event = entry.event;
                    IF is_same AND original.body <> entry.body THEN
                        -- Some valid JSON has no `jsonb` form, and an error would stall the queue.
                        BEGIN
                            is_same := convert_from(original.body, 'UTF8')::jsonb = convert_from(entry.body, 'UTF8')::jsonb;
                        EXCEPTION WHEN data_exception OR program_limit_exceeded THEN
                            is_same := false;
                        END;
                    END IF;

                    -- An erased item matches any retry, because nothing is left to compare.
                    IF NOT is_same AND (original.event <> '$erased' OR original.uid IS NOT NULL) THEN
                        INSERT INTO dunlin.orders (kind, channel, target) VALUES ('conflict', channel, entry.id);
                    END IF;
                END;
            $new$);
END;
