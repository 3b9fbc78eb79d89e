-- A placeholder that no separator follows can't contain a slash, unless it is written as `{*name}`. `publish` accepts an
-- author. This locks no table and changes no trigger. The two rules at the top of migration 5 apply.

-- Part 1: separators.

-- The character that a placeholder's values must not contain: the first one of the literal that follows it. If there is
-- none, or it is a letter or a digit, that is a slash, which separates tenants in the patterns of a namespace. A UUID, a
-- number or a time has a fixed form, so it can't imitate another name.
CREATE OR REPLACE FUNCTION dunlin.separator(relation oid, placeholder text, following text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    takes_elements boolean := right(placeholder, 2) = '[]';
    column_name name := CASE WHEN takes_elements THEN left(placeholder, -2) ELSE placeholder END;
    kind record;
BEGIN
    IF placeholder IS NULL OR left(placeholder, 1) = '*' THEN
        RETURN NULL;
    END IF;

    SELECT t.typcategory, t.typoutput, t.typelem INTO kind FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
    WHERE a.attrelid = relation AND a.attname = column_name;
    IF takes_elements THEN
        SELECT t.typcategory, t.typoutput, t.typelem INTO kind FROM pg_type t WHERE t.oid = kind.typelem;
    END IF;
    IF kind.typcategory IN ('B', 'D', 'E', 'N', 'T') OR kind.typoutput = 'uuid_out'::regproc THEN
        RETURN NULL;
    END IF;
    RETURN coalesce(substring(following FROM '^[^A-Za-z0-9]'), '/');
END $$;

-- The star stays with the column's name until a function looks up that column.
DECLARE
    edit record;
BEGIN
    FOR edit IN SELECT * FROM (VALUES
        ('placeholder_expression', 'text_expression(relation, placeholder)',
            $new$text_expression(relation, ltrim(placeholder, '*'))$new$),
        ('array_placeholder', 'strpos(template,', $new$strpos(replace(template, '{*', '{'),$new$),
        ('row_format', 'c.name = m.part[1]', $new$c.name = ltrim(m.part[1], '*')$new$),
        ('row_columns', 'SELECT m[1] FROM', $new$SELECT ltrim(m[1], '*') FROM$new$),
        ('row_plan', 'wanted := wanted || name;', $new$wanted := wanted || ltrim(name, '*')::pg_catalog.name;$new$),
        ('row_plan', 'array_position(names, name)', $new$array_position(names, ltrim(name, '*')::pg_catalog.name)$new$),
        ('step_columns', 'regexp_replace(p.column_name,', $new$regexp_replace(ltrim(p.column_name, '*'),$new$)
    ) e (routine, old_code, new_code) LOOP
        EXECUTE replace(pg_get_functiondef(('dunlin.' || edit.routine)::regproc), edit.old_code, edit.new_code);
    END LOOP;
END;

-- A watch from an older schema may now skip rows, so the warning says how to publish them.
DECLARE
    definition text;
BEGIN
    FOR definition IN
        SELECT pg_get_functiondef(p.oid) FROM pg_proc p
        WHERE p.pronamespace = 'dunlin'::regnamespace AND p.proname IN ('queue_join', 'queue_keys', 'queue_row')
    LOOP
        EXECUTE replace(definition, $old$channel is invalid'$old$,
            $new$channel is invalid (its key must fit in 128 bytes, and a value with a slash or a separator needs {*column})'$new$);
    END LOOP;
END;

CREATE OR REPLACE FUNCTION dunlin.template_parts(relation oid, template text)
RETURNS TABLE (number bigint, literal text, path text[], column_name text, step integer) LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    WITH parts AS (
        SELECT m.number, m.part[3] AS literal, n.names[:cardinality(n.names) - 1] AS path,
            m.part[1] || n.names[cardinality(n.names)] AS name
        FROM regexp_matches(template, '[{]([*]{0,1})([^{}]+)[}]|([^{]+|[{])', 'g') WITH ORDINALITY m (part, number)
        LEFT JOIN pg_attribute a ON a.attrelid = relation AND m.part[2] IN (a.attname::text, a.attname || '[]'),
        -- The name of a column may contain a dot too.
        LATERAL (SELECT CASE WHEN a.attname IS NULL THEN string_to_array(m.part[2], '.') ELSE ARRAY[m.part[2]] END) n (names)
    )
    SELECT p.*, 1 + coalesce(min(cardinality(p.path)) OVER (ORDER BY p.number), max(cardinality(p.path)) OVER ())
    FROM parts p
$$;

-- This makes open sessions drop the plans that they have cached for their triggers.
EXECUTE pg_get_functiondef('dunlin.publish_row'::regproc);

-- Each join's function gets the current source, and keeps its owner and its grants.
DECLARE
    watch record;
    callers_path text := current_setting('search_path');
    tables regclass[];
    roots regclass[];
    source text;
BEGIN
    -- With this path, tables are written with their schema, as in the sources.
    PERFORM set_config('search_path', 'pg_catalog, pg_temp', true);
    FOR watch IN
        SELECT t.tgrelid::regclass AS relation, a.stored[1] AS template, p.oid::regprocedure AS routine, p.prosrc
        FROM pg_trigger t JOIN pg_proc p ON p.oid = t.tgfoid, dunlin.trigger_arguments(t.tgargs) a (stored)
        WHERE t.tgtype = 29 AND t.tgnargs = 6 AND t.tgparentid = 0 AND a.stored[5] = '1' AND dunlin.is_join_function(p.oid)
    LOOP
        BEGIN
            tables := dunlin.path_tables(watch.relation, dunlin.template_path(watch.relation, watch.template));
            roots := ARRAY(SELECT coalesce(pg_partition_root(t), t) FROM unnest(tables) t);
            source := dunlin.join_source(tables, watch.template);
            CONTINUE WHEN source = watch.prosrc;

            -- Another role's trigger must not choose what the function reads, or where it publishes.
            IF strpos(watch.prosrc, format('%L, %L', watch.template, dunlin.source_name(watch.relation))) = 0
            OR strpos(watch.prosrc, quote_literal(roots)) = 0 THEN
                RAISE 'a table on its path was renamed';
            END IF;

            EXECUTE format('CREATE OR REPLACE FUNCTION %s RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
                SET search_path = pg_catalog, pg_temp SET row_security = off SET jit = off SET extra_float_digits = 1 %s AS %L',
                watch.routine, CASE WHEN strpos(source, 'dunlin.json_of(') > 0 THEN
                    'SET timezone = ''UTC'' SET datestyle = ISO SET intervalstyle = postgres SET bytea_output = hex'
                END, source);
        EXCEPTION WHEN OTHERS THEN
            RAISE WARNING 'cannot update the join from % to %: %', watch.relation, watch.template, SQLERRM
                USING HINT = 'Repeat its call of dunlin.watch_table.';
        END;
    END LOOP;
    PERFORM set_config('search_path', callers_path, true);
END;

-- Part 2: authors.

-- A new privileged function would need new grants, so the overloads below pass the author in a setting. They run with
-- their caller's rights, and only a role that may publish gets anything from them.
DECLARE
    definition text := pg_get_functiondef('dunlin.add_item'::regproc);
BEGIN
    definition := replace(definition, 'uid, id);', $new$uid, id,
        convert_to(nullif(current_setting('dunlin.author', true), ''), 'UTF8'));$new$);
    EXECUTE replace(definition, 'uid, id)', 'uid, id, author)');
END;

CREATE FUNCTION dunlin.publish(channel text, event text, body text, id anycompatible, author text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    published pg_catalog.text;
BEGIN
    IF octet_length(author) NOT BETWEEN 1 AND 256 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the author of an item has 1 to 256 bytes';
    END IF;

    PERFORM set_config('dunlin.author', coalesce(author, ''), true);
    published := dunlin.publish(channel, event, body, id::pg_catalog.text);
    PERFORM set_config('dunlin.author', '', true);
    RETURN published;
END $$;

CREATE FUNCTION dunlin.publish(channel text, event text, body json, id anycompatible, author text) RETURNS text
LANGUAGE sql AS $$SELECT dunlin.publish(channel, event, body::pg_catalog.text, id, author)$$;

CREATE FUNCTION dunlin.publish(channel text, event text, body jsonb, id anycompatible, author text) RETURNS text
LANGUAGE sql AS $$SELECT dunlin.publish(channel, event, body::pg_catalog.text, id, author)$$;
