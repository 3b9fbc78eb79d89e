-- Claims that an operation doesn't read what it doesn't touch.
CREATE FUNCTION reads_of(statement text) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    query CONSTANT text := $query$SELECT sum(pg_stat_get_xact_blocks_fetched(oid) + pg_stat_get_xact_tuples_returned(oid))
        FROM pg_class WHERE relnamespace = 'dunlin'::regnamespace$query$;
    before bigint;
    after bigint;
BEGIN
    EXECUTE query INTO before;
    EXECUTE statement;
    EXECUTE query INTO after;
    RETURN after - before;
END $$;

-- A transaction's earlier items don't slow its next ones.
DO $$
DECLARE
    publish CONSTANT text := 'SELECT dunlin.publish(''c:a'', ''e'', ''1'') FROM generate_series(1, 1000)';
    first bigint := reads_of(publish);
    fourth bigint;
BEGIN
    PERFORM reads_of(publish), reads_of(publish);
    fourth := reads_of(publish);
    ASSERT fourth < 2 * first, format('%s reads, and then %s', first, fourth);
    ASSERT (SELECT count(*) FROM dunlin.items i JOIN dunlin.items p ON (p.number + 1, p.time_us) = (i.number, i.previous_us)) = 3999;
END $$;

-- The remembered address of another channel's row changes nothing.
SELECT dunlin.publish('c:b', 'e', '1');
SELECT set_config('dunlin.newest_channel', concat(ctid, ' c:b'), false) FROM dunlin.channels WHERE name = 'c:a';
DO $$ BEGIN ASSERT dunlin.publish('c:b', 'e', '1') LIKE '2-%'; END $$;

-- Reloading a table's channels takes as many rounds as it has pages of them.
INSERT INTO dunlin.channels (name, last, time_us)
SELECT prefix || n, 0, 0 FROM unnest('{a:,my_org:,myxorg:,z:}'::text[]) prefix, generate_series(1, 1500) n;
SELECT dunlin.reload_matching('issues', '{"my_org:{id}"}', true);
SELECT dunlin.expand_truncate();
DELETE FROM dunlin.queue WHERE channel > '';
SELECT dunlin.expand_truncate();
DO $$ BEGIN
    ASSERT (SELECT (count(*), count(*) FILTER (WHERE channel LIKE 'my\_org:%')) = (500, 500) FROM dunlin.queue);
END $$;
