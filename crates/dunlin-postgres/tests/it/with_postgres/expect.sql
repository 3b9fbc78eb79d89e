-- What the scripts about live tables share. The role `web` has the manual's grants.
CREATE ROLE writer;
GRANT ALL ON SCHEMA public TO web, writer;

-- Runs statements as `web`, and compares the new items with lines of "channel body".
CREATE PROCEDURE expect(statements text, VARIADIC expected text[] DEFAULT '{}') LANGUAGE plpgsql AS $$
DECLARE
    since bigint := dunlin.microseconds(clock_timestamp());
    items text[];
BEGIN
    SET LOCAL ROLE web;
    EXECUTE statements;
    COMMIT;
    WHILE EXISTS (SELECT FROM dunlin.queue) LOOP
        PERFORM dunlin.drain(1000, 600000);
    END LOOP;
    items := ARRAY(SELECT channel || ' ' || replace(convert_from(body, 'UTF8'), ' ', '') FROM dunlin.items
        WHERE time_us > since AND event <> '$erased' ORDER BY channel, body);
    ASSERT items = expected, format('%s published %s', statements, items);
END $$;

CREATE PROCEDURE expect_error(statements text, message text) LANGUAGE plpgsql AS $$
BEGIN
    SET LOCAL ROLE web;
    EXECUTE statements;
    ASSERT false, statements || ' succeeded';
EXCEPTION WHEN OTHERS THEN
    ASSERT strpos(SQLERRM, message) > 0, SQLERRM;
END $$;

CREATE FUNCTION reload(channel text, source text DEFAULT 'issues', keys text DEFAULT 'null') RETURNS text
RETURN format('%s {"table":"%s","keys":%s}', channel, source, keys);

CREATE FUNCTION assert_queued(expected bigint) RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    queued bigint := (SELECT count(*) FROM dunlin.queue);
BEGIN
    ASSERT queued = expected, format('%s rows are queued', queued);
END $$;
