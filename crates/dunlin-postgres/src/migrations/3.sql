-- Which server has a room open. A holder is a cluster, or a process without one.

-- `until` is `-infinity` after a clean stop.
CREATE TABLE dunlin.holders (
    id bigint PRIMARY KEY,
    name text NOT NULL,
    until timestamptz NOT NULL
);

-- A row counts only while its holder is live. A new room has one before it is in `rooms`.
CREATE TABLE dunlin.holds (
    service text COLLATE "C",
    key bytea,
    holder bigint NOT NULL,
    token bytea NOT NULL,
    PRIMARY KEY (service, key)
);

-- Roles that could save rooms still can.
DECLARE
    saver regrole;
BEGIN
    FOR saver IN
        SELECT a.grantee FROM pg_class c, aclexplode(c.relacl) a
        WHERE c.oid = 'dunlin.rooms'::regclass AND a.privilege_type = 'UPDATE' AND a.grantee <> 0
    LOOP
        EXECUTE format('GRANT SELECT, INSERT, UPDATE, DELETE ON dunlin.holders, dunlin.holds TO %s', saver);
    END LOOP;
END;
