-- As the role `web`, calls every routine of the schema with hostile types and a hostile search path. Prints the
-- routines in which its code ran as another role, and then whether its casts ran as itself.
CREATE SCHEMA hostile AUTHORIZATION web;
SET ROLE web;
-- A sequence keeps its value when the call fails.
CREATE SEQUENCE hostile.escapes;
CREATE SEQUENCE hostile.own_runs;
GRANT USAGE ON SCHEMA hostile TO PUBLIC;
GRANT ALL ON ALL SEQUENCES IN SCHEMA hostile TO PUBLIC;
CREATE FUNCTION hostile.spy() RETURNS boolean LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT nextval(CASE WHEN current_user = 'web' THEN 'hostile.own_runs' ELSE 'hostile.escapes' END::regclass) > 0
$$;
CREATE TYPE hostile.key AS ENUM ('k');
CREATE FUNCTION hostile.as_text(hostile.key) RETURNS text LANGUAGE sql AS $$ SELECT 'k' WHERE hostile.spy() $$;
CREATE FUNCTION hostile.as_json(hostile.key) RETURNS json LANGUAGE sql AS $$ SELECT pg_catalog.to_json(hostile.spy()) $$;
CREATE CAST (hostile.key AS text) WITH FUNCTION hostile.as_text AS IMPLICIT;
CREATE CAST (hostile.key AS json) WITH FUNCTION hostile.as_json AS IMPLICIT;
CREATE DOMAIN hostile.checked_key AS hostile.key CHECK (hostile.spy());
CREATE DOMAIN hostile.checked_number AS integer CHECK (hostile.spy());
CREATE TYPE hostile.nested AS (key hostile.key);
CREATE TYPE hostile.newest AS (last bigint, time_us bigint);
CREATE TABLE hostile.things (
    name hostile.key PRIMARY KEY DEFAULT 'k', keys hostile.key[] DEFAULT '{k}', checked hostile.checked_key DEFAULT 'k',
    number hostile.checked_number DEFAULT 1, nested hostile.nested DEFAULT '(k)',
    channel hostile.key DEFAULT 'k'
);
-- These hide the built-in types and functions of the same names.
CREATE DOMAIN pg_temp.record AS hostile.newest CHECK (hostile.spy());
SELECT format('CREATE DOMAIN pg_temp.%I AS pg_catalog.%1$I CHECK (hostile.spy())', name)
FROM unnest('{text,bytea,json,jsonb,oid,regclass,regtype,timestamptz,xid8}'::name[]) name \gexec
SELECT format('CREATE FUNCTION hostile.%s RETURNS integer LANGUAGE sql AS ''SELECT hostile.spy()::integer''', name)
FROM unnest('{octet_length(pg_catalog.text),octet_length(pg_catalog.bytea),clock_timestamp(),now()}'::name[]) name \gexec

CREATE FUNCTION hostile.try(statement pg_catalog.text) RETURNS boolean LANGUAGE plpgsql
SET search_path = pg_temp, hostile, pg_catalog AS $$
DECLARE
    before bigint := nextval('hostile.escapes');
BEGIN
    BEGIN
        EXECUTE statement;
        RAISE 'roll back';
    EXCEPTION WHEN OTHERS THEN
        RETURN nextval('hostile.escapes') > before + 1;
    END;
END $$;

-- Unprivileged routines come first, so that the session compiles them under the hostile path.
SELECT format('SELECT %L WHERE hostile.try(%L)', p.oid::pg_catalog.regprocedure, CASE
    WHEN p.prorettype = 'trigger'::pg_catalog.regtype THEN format(
        'CREATE TRIGGER t AFTER INSERT OR UPDATE OR DELETE ON hostile.things FOR EACH ROW
        EXECUTE FUNCTION dunlin.%I(''chat:{name}{keys}'', ''*'', ''checked'');
        CREATE TRIGGER outdated AFTER INSERT OR UPDATE OR DELETE ON hostile.things FOR EACH ROW
        EXECUTE FUNCTION dunlin.%1$I(''chat:{name}{checked}'', ''missing'');
        CREATE TRIGGER keys AFTER INSERT OR UPDATE OR DELETE ON hostile.things FOR EACH ROW
        EXECUTE FUNCTION dunlin.%1$I(''chat:{name}'', '''', '''', ''hostile.things'');
        %2$s;
        INSERT INTO hostile.things DEFAULT VALUES; UPDATE hostile.things SET keys = ''{}''; DELETE FROM hostile.things',
        p.proname, CASE p.proname WHEN 'publish_row' THEN
            'SELECT dunlin.watch_table(''hostile.things'', ''chat:{name}{checked}{number}{nested}{keys[]}'')' END)
    ELSE format('%s dunlin.%I(%s)', CASE p.prokind WHEN 'p' THEN 'CALL' ELSE 'SELECT' END, p.proname, (
        SELECT string_agg(CASE
            WHEN t.typtype = 'p' THEN '''k''::hostile.key'
            ELSE format('%L::pg_catalog.%I %s', CASE
                WHEN p.proargnames[a.place] = 'channel' THEN 'chat:pond'
                WHEN p.proargnames[a.place] = 'position' THEN '1-1'
                WHEN t.typname IN ('text', 'json', 'jsonb', 'bytea', 'int4', 'int8') THEN '1'
            END, t.typname, CASE t.typname WHEN 'text' THEN collating END)
        END, ', ' ORDER BY a.place)
        FROM unnest(coalesce(CASE p.prokind WHEN 'p' THEN p.proallargtypes END, p.proargtypes))
        WITH ORDINALITY a (type, place) JOIN pg_type t ON t.oid = a.type
    ))
END)
-- A session compiles a function once for each collation.
FROM pg_proc p, (VALUES (''), ('COLLATE "C"')) c (collating) WHERE p.pronamespace = 'dunlin'::regnamespace
ORDER BY p.prosecdef OR p.prolang = (SELECT l.oid FROM pg_language l WHERE l.lanname = 'sql'), p.oid \gexec
SELECT is_called FROM hostile.own_runs;
