-- `recheck` makes a user's clients prove their login again. Older nodes leave its orders to newer ones.

CREATE FUNCTION dunlin.recheck_as_text(uid text) RETURNS void LANGUAGE sql
SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.check_user(uid);
    INSERT INTO dunlin.orders (kind, target) VALUES ('recheck', uid);
$$;

-- The cast can be the caller's own code, so it must run with the caller's privileges.
CREATE FUNCTION dunlin.recheck(uid anycompatible) RETURNS void LANGUAGE sql
AS 'SELECT dunlin.recheck_as_text(uid::pg_catalog.text)';

DECLARE
    model record;
    routine text;
    entry record;
BEGIN
    -- The roles that may remove a user from channels may also recheck that user.
    SELECT p.proowner::regrole AS owner, coalesce(p.proacl, acldefault('f', p.proowner)) AS acl INTO model
    FROM pg_proc p WHERE p.oid = 'dunlin.remove(text, anycompatible)'::regprocedure;

    FOREACH routine IN ARRAY ARRAY['dunlin.recheck', 'dunlin.recheck_as_text'] LOOP
        EXECUTE format('ALTER FUNCTION %s OWNER TO %s', routine, model.owner);
        EXECUTE format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', routine);
        FOR entry IN SELECT * FROM aclexplode(model.acl) LOOP
            EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s %s', routine,
                CASE entry.grantee WHEN 0 THEN 'PUBLIC' ELSE entry.grantee::regrole::text END,
                CASE WHEN entry.is_grantable THEN 'WITH GRANT OPTION' END);
        END LOOP;
    END LOOP;
END;
