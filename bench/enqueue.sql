-- The cost of many items for one channel in one transaction, by both functions. Run it with `psql -Atq -f` in an empty
-- database, after the output of `dunlin store sql`, while no node runs. It needs Linux and a superuser, and prints
-- the session's CPU seconds, as medians of three runs.

CREATE TEMPORARY TABLE runs (work text, count integer, seconds double precision);

-- The kernel updates this time when the process sleeps.
CREATE FUNCTION pg_temp.cpu_seconds() RETURNS double precision LANGUAGE sql AS $$
    SELECT split_part(pg_read_file('/proc/self/schedstat', 0, 99), ' ', 1)::bigint / 1e9 FROM pg_sleep(0.001)
$$;

DO $$
DECLARE
    count integer;
    channel text;
    began double precision;
BEGIN
    FOR run IN 1..3 LOOP
        FOREACH count IN ARRAY ARRAY[2000, 20000] LOOP
            channel := format('bench:%s-%s', run, count);
            began := pg_temp.cpu_seconds();
            PERFORM dunlin.enqueue(channel, 'onLine', jsonb_build_object('text', repeat('x', 90)), n) FROM generate_series(1, count) n;
            COMMIT;
            INSERT INTO runs VALUES ('enqueue', count, pg_temp.cpu_seconds() - began);

            -- As the polls of a node do it.
            began := pg_temp.cpu_seconds();
            WHILE (SELECT min(number) FROM dunlin.queue) IS NOT NULL LOOP
                PERFORM dunlin.drain(1000, 200);
                COMMIT;
            END LOOP;
            INSERT INTO runs VALUES ('numbering', count, pg_temp.cpu_seconds() - began);

            began := pg_temp.cpu_seconds();
            PERFORM dunlin.publish(channel || '-now', 'onLine', jsonb_build_object('text', repeat('x', 90)), n) FROM generate_series(1, count) n;
            COMMIT;
            INSERT INTO runs VALUES ('publish', count, pg_temp.cpu_seconds() - began);
        END LOOP;
    END LOOP;
END $$;

SELECT work, count, round((percentile_cont(0.5) WITHIN GROUP (ORDER BY seconds))::numeric, 2) FROM runs GROUP BY 1, 2 ORDER BY 1, 2;
