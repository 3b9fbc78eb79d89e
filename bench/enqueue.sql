-- The cost of many items for one channel in one transaction, by both functions. Run it with `psql -Atq -f` in an empty
-- database, after the output of `dunlin store sql`, while no node runs. It prints the medians of five runs.

CREATE TEMPORARY TABLE runs (work text, count integer, seconds double precision);

DO $$
DECLARE
    count integer;
    channel text;
    began timestamptz;
BEGIN
    FOR run IN 1..5 LOOP
        FOREACH count IN ARRAY ARRAY[2000, 20000] LOOP
            channel := format('bench:%s-%s', run, count);
            began := clock_timestamp();
            PERFORM dunlin.enqueue(channel, 'onLine', jsonb_build_object('text', repeat('x', 90)), n) FROM generate_series(1, count) n;
            COMMIT;
            INSERT INTO runs VALUES ('enqueue', count, extract(epoch FROM clock_timestamp() - began));

            -- As the polls of a node do it.
            began := clock_timestamp();
            WHILE (SELECT min(number) FROM dunlin.queue) IS NOT NULL LOOP
                PERFORM dunlin.drain(1000, 200);
                COMMIT;
            END LOOP;
            INSERT INTO runs VALUES ('numbering', count, extract(epoch FROM clock_timestamp() - began));

            began := clock_timestamp();
            PERFORM dunlin.publish(channel || '-now', 'onLine', jsonb_build_object('text', repeat('x', 90)), n) FROM generate_series(1, count) n;
            COMMIT;
            INSERT INTO runs VALUES ('publish', count, extract(epoch FROM clock_timestamp() - began));
        END LOOP;
    END LOOP;
END $$;

SELECT work, count, round((percentile_cont(0.5) WITHIN GROUP (ORDER BY seconds))::numeric, 2) FROM runs GROUP BY 1, 2 ORDER BY 1, 2;
