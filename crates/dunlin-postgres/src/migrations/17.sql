-- Whole rows use the cached plan of their trigger. Row-level security hides a table's keys, and a value that contains
-- its placeholder's separator names no channel. Publishing and reading plan less. This locks no table and changes no
-- trigger. The two rules at the top of migration 5 apply, and docs/design/018-live-tables.md explains the design.
--
-- `row_expressions` and the first `queue_row` remain for the calls that run during this migration.

-- Part 1: separators.

-- The character that a placeholder's values must not contain: the first one of the literal that follows it, unless that is
-- a letter or a digit. A UUID, a number or a time has a fixed form, so it can't imitate another name.
CREATE FUNCTION dunlin.separator(relation oid, placeholder text, following text) RETURNS text
LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    separator text := substring(following FROM '^[^A-Za-z0-9]');
    takes_elements boolean := right(placeholder, 2) = '[]';
    column_name name := CASE WHEN takes_elements THEN left(placeholder, -2) ELSE placeholder END;
    kind record;
BEGIN
    IF separator IS NULL THEN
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
    RETURN separator;
END $$;

-- Same as `text_expression`, but a control character takes the separator's place, which makes the name invalid.
CREATE FUNCTION dunlin.placeholder_expression(relation oid, placeholder text, following text) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    expression text := dunlin.text_expression(relation, placeholder);
    separator text := dunlin.separator(relation, placeholder, following);
BEGIN
    IF separator IS NULL THEN
        RETURN expression;
    END IF;
    RETURN format('replace((%s) COLLATE "C", %L, chr(2))', expression, separator);
END $$;

CREATE OR REPLACE FUNCTION dunlin.channel_expression(relation oid, template text, OUT channel text)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    literals text[] := regexp_split_to_array(template, '[{][^{}]+[}]');
    placeholders text[] := ARRAY(SELECT m[1] FROM regexp_matches(template, '[{]([^{}]+)[}]', 'g') m);
BEGIN
    channel := format('%L::text', literals[1]);
    FOR n IN 1..cardinality(placeholders) LOOP
        channel := format('%s || %s || %L::text',
            channel, dunlin.placeholder_expression(relation, placeholders[n], literals[n + 1]), literals[n + 1]);
    END LOOP;
END $$;

-- That expression can now have a row for each element of an array. An outdated trigger still reloads all channels then.
EXECUTE replace(pg_get_functiondef('dunlin.reload_instead'::regproc),
    'is_known boolean := true;', $new$is_known boolean := strpos(arguments[1], '[]}') = 0;$new$);

EXECUTE replace(pg_get_functiondef('dunlin.step_lookup'::regproc),
    'dunlin.text_expression(tables[n], p.column_name)',
    $new$dunlin.placeholder_expression(tables[n], p.column_name,
                (SELECT f.literal FROM dunlin.template_parts(tables[1], template) f WHERE f.number = p.number + 1))$new$);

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

-- Part 2: keys.

CREATE FUNCTION dunlin.hides_keys(relation oid) RETURNS boolean LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN EXISTS (SELECT FROM pg_class c WHERE c.oid IN (relation, pg_partition_root(relation)) AND c.relrowsecurity);
END $$;

CREATE OR REPLACE FUNCTION dunlin.keys_query(relation oid, template text, inputs text[], lists_keys boolean) RETURNS text
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    fields text;
    outputs text;
BEGIN
    SELECT string_agg(format('%L, %s', a.attname, dunlin.text_expression(relation, a.attname)), ', ') INTO fields
    FROM pg_constraint c JOIN pg_attribute a ON a.attrelid = c.conrelid AND a.attnum = ANY (c.conkey)
    WHERE c.conrelid = relation AND c.contype = 'p';
    IF fields IS NULL THEN
        RAISE invalid_table_definition USING MESSAGE = format('the live table %s needs a primary key', relation::regclass);
    END IF;

    -- A column's own collation could treat two channels as equal.
    outputs := format('SELECT (%s) COLLATE "C", %s::text COLLATE "C" FROM ', dunlin.channel_expression(relation, template),
        CASE WHEN lists_keys AND NOT dunlin.hides_keys(relation) THEN format('jsonb_build_object(%s)', fields) ELSE 'NULL' END);
    RETURN format('SELECT array_agg(channel), array_agg(key) FROM (SELECT DISTINCT * FROM (%s) r (channel, key)) d',
        outputs || array_to_string(inputs, ' UNION ALL ' || outputs));
END $$;

-- The lines are the channel, the body, the values as literals, the separators, and the values that must not contain one.
CREATE OR REPLACE FUNCTION dunlin.row_format(relation oid, template text, source text) RETURNS text LANGUAGE sql STABLE
SET search_path = pg_catalog, pg_temp AS $$
    WITH columns AS (
        SELECT a.attname::text AS name, a.attnum = ANY (c.conkey) AS is_key, row_number() OVER (ORDER BY a.attnum) AS place,
            t.typcategory IN ('N', 'S', 'E') OR t.typoutput = 'uuid_out'::regproc AS is_plain,
            a.attgenerated = 'v' AS is_virtual
        FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
        JOIN pg_constraint c ON c.conrelid = relation AND c.contype = 'p'
        WHERE a.attrelid = relation AND a.attnum > 0 AND NOT a.attisdropped
    ), parts AS (
        SELECT m.number, c.name, coalesce(replace(m.part[2], '%', '%%'), '%' || c.place || '$s') AS text,
            replace(dunlin.separator(relation, m.part[1], lead(m.part[2]) OVER (ORDER BY m.number)), '%', '%%') AS separator
        FROM regexp_matches(template, '[{]([^{}]+)[}]|([^{]+|[{])', 'g') WITH ORDINALITY m (part, number)
        LEFT JOIN columns c ON c.name = m.part[1]
    )
    SELECT concat_ws(E'\n',
        (SELECT string_agg(p.text, '' ORDER BY p.number) FROM parts p),
        format('{"table":%s,"keys":%s}', to_json(replace(source, '%', '%%')), CASE WHEN dunlin.hides_keys(relation) THEN 'null'
            ELSE format('[%s]', jsonb_object_agg(replace(c.name, '%', '%%'), '%' || c.place || '$s') FILTER (WHERE c.is_key)) END),
        string_agg('%' || c.place || '$L', ''),
        (SELECT concat(string_agg(p.separator, ''), E'\n', string_agg(p.text, '')) FROM parts p WHERE p.separator IS NOT NULL))
    FROM columns c WHERE c.is_key OR c.name IN (SELECT p.name FROM parts p)
    HAVING bool_and(c.is_plain AND c.place <= 32) AND strpos(template, E'\n') = 0
    AND NOT EXISTS (SELECT FROM parts p WHERE p.text IS NULL)
    -- `publish_row` can't read a virtual column, and such a name would collide with its aliases.
    AND NOT EXISTS (SELECT FROM columns o WHERE o.is_virtual OR (o.place > 32 AND o.name ~ '^c[0-9]+$'))
$$;

-- Part 3: whole rows.

-- A table's columns, and what a trigger with these arguments needs them for. `place` ignores dropped columns. A column
-- that is sent needn't be read by itself if `to_json` can encode the whole row without running a user's cast.
CREATE FUNCTION dunlin.row_columns(relation oid, arguments text[])
RETURNS TABLE (place bigint, name name, number smallint, type oid, is_key boolean, is_sent boolean, identifies boolean,
    is_read boolean)
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    listed name[] := regexp_split_to_array(btrim(coalesce(arguments[2], '*')), E'\\s*,\\s*');
    placeholders name[] := ARRAY(SELECT m[1] FROM regexp_matches(arguments[1], '[{]([^{}]+)[}]', 'g') m);
    key_numbers smallint[] := (SELECT c.conkey FROM pg_constraint c WHERE c.conrelid = relation AND c.contype = 'p');
    takes_row boolean := false;
BEGIN
    -- An old snapshot can lack a column.
    IF listed = '{*}' AND (current_setting('transaction_isolation') = 'read committed' OR NOT dunlin.may_be_altered(relation)) THEN
        takes_row := NOT EXISTS (SELECT FROM pg_attribute a WHERE a.attrelid = relation AND a.atttypid >= 16384);
    END IF;

    place := 0;
    FOR name, number, type IN
        SELECT a.attname, a.attnum, a.atttypid FROM pg_attribute a
        WHERE a.attrelid = relation AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum
    LOOP
        place := place + 1;
        is_key := number = ANY (key_numbers);
        is_sent := is_key OR listed = '{*}' OR name = ANY (listed);
        identifies := is_key OR name = ANY (placeholders);
        is_read := identifies OR (is_sent AND NOT takes_row) OR name IS NOT DISTINCT FROM arguments[3]::name;
        RETURN NEXT;
    END LOOP;
END $$;

-- How to publish a row. `query` returns an array with the new row's columns as JSON, and the old row's in its second half.
-- `identity`, `key` and `body` are formats for a half, and without `body`, the row is encoded as a whole. Each
-- placeholder has its column's place, its separator, and the literal that follows it.
CREATE FUNCTION dunlin.row_plan(relation oid, arguments text[]) RETURNS jsonb LANGUAGE plpgsql STABLE
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    source text := dunlin.source_name(relation);
    is_deferrable boolean := (SELECT c.condeferrable FROM pg_constraint c WHERE c.conrelid = relation AND c.contype = 'p');
    literals text[] := regexp_split_to_array(arguments[1], '[{][^{}]+[}]');
    wanted name[] := regexp_split_to_array(btrim(arguments[2]), E'\\s*,\\s*') || arguments[3];
    -- No setting of the session changes their JSON.
    plain_types CONSTANT regtype[] := '{bool,int2,int4,int8,float4,float8,numeric,text,varchar,bpchar,uuid,date,json,jsonb}';
    placeholders jsonb := '[]';
    names name[];
    name name;
    plan jsonb;
BEGIN
    IF arguments[4] <> source THEN
        RAISE 'the table was renamed from %', arguments[4];
    ELSIF is_deferrable IS NULL THEN
        RAISE invalid_table_definition USING MESSAGE = format('the live table %s needs a primary key', relation::regclass);
    END IF;

    SELECT array_agg(c.name ORDER BY c.place), jsonb_build_object(
        'identity', string_agg(c.specifier, ',') FILTER (WHERE c.identifies),
        'key', string_agg(c.field, ',' ORDER BY c.name) FILTER (WHERE c.is_key),
        'body', CASE WHEN bool_and(c.is_read OR NOT c.is_sent)
            THEN '{' || string_agg(c.field, ',' ORDER BY c.place) FILTER (WHERE c.is_sent) || '}' END,
        'query', format('SELECT (SELECT ARRAY[%s] FROM (SELECT ($2).*) r) || (SELECT ARRAY[%s] FROM (SELECT ($1).*) r)',
            string_agg(CASE WHEN c.is_read THEN c.expression ELSE 'NULL' END, ', ' ORDER BY c.place),
            string_agg(CASE WHEN c.identifies THEN c.expression ELSE 'NULL' END, ', ' ORDER BY c.place)),
        'needs_formats', bool_or(c.expression IS NOT NULL AND c.type <> ALL (plain_types))
    ) INTO names, plan FROM (
        SELECT r.*, '%' || r.place || '$s' AS specifier,
            replace(to_json(r.name)::text, '%', '%%') || ':%' || r.place || '$s' AS field,
            CASE WHEN r.is_sent OR r.is_read
                THEN format('coalesce(%s, ''null'')::json', dunlin.column_expression(relation, r.name)) END AS expression
        FROM dunlin.row_columns(relation, arguments) r OFFSET 0
    ) c;

    FOR name IN SELECT m[1] FROM regexp_matches(arguments[1], '[{]([^{}]+)[}]', 'g') m LOOP
        wanted := wanted || name;
        placeholders := placeholders || jsonb_build_object(
            'place', array_position(names, name),
            'separator', coalesce(dunlin.separator(relation, name, literals[jsonb_array_length(placeholders) + 2]), ''),
            'literal', literals[jsonb_array_length(placeholders) + 2]);
    END LOOP;

    FOREACH name IN ARRAY wanted LOOP
        IF name <> ALL (names || '{*,""}') THEN
            RAISE undefined_column USING MESSAGE = format('the live table %s has no column %I', relation::regclass, name);
        END IF;
    END LOOP;
    RETURN plan || jsonb_build_object('source', source, 'is_deferrable', is_deferrable, 'start', literals[1],
        'placeholders', placeholders, 'author', array_position(names, arguments[3]::name));
END $$;

CREATE OR REPLACE FUNCTION dunlin.check_watch(relation regclass, channel text, columns text, author text) RETURNS void
LANGUAGE plpgsql STABLE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    sample text := regexp_replace(channel, '[{][^{}]+[}]', 'x', 'g');
    array_count integer := cardinality(string_to_array(channel, '[]}')) - 1;
    arguments text[] := ARRAY[replace(channel, '[]}', '}'), columns, author];
    culprit text;
BEGIN
    IF NOT dunlin.is_channel_name(sample) OR sample ~ '[{}]' THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: expected a name such as ''org:{org_id}/issues''', channel);
    ELSIF array_count > 1 OR (array_count = 1 AND columns <> '') THEN
        RAISE invalid_parameter_value USING
            MESSAGE = format('invalid channel %L: only one placeholder can have [], and only without `columns`', channel);
    END IF;

    PERFORM dunlin.row_plan(relation, arguments);
    PERFORM dunlin.keys_query(relation, channel, '{}', true);
    SELECT c.name INTO culprit FROM dunlin.row_columns(relation, arguments) c JOIN pg_type t ON t.oid = c.type
    WHERE columns <> '' AND c.is_sent AND 'timestamp'::regtype IN (t.oid, t.typelem, t.typbasetype);
    IF FOUND THEN
        RAISE datatype_mismatch USING HINT = 'Use timestamptz, or omit `columns` so that rows come from your route.',
            MESSAGE = format('cannot publish the column %I: browsers read a timestamp without a zone as local time', culprit);
    END IF;

    culprit := dunlin.array_placeholder(relation, channel);
    IF culprit IS NOT NULL THEN
        RAISE WARNING 'the channel % contains the whole array %', channel, culprit
            USING HINT = format('Write {%s[]} to publish to one channel for each element.', culprit);
    END IF;
END $$;

-- Whether a trigger on `publish_row` with these arguments publishes whole rows.
CREATE FUNCTION dunlin.sends_rows(arguments text[]) RETURNS boolean LANGUAGE plpgsql IMMUTABLE
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN arguments[1] ~ '^[^:]+:.' AND (cardinality(arguments) < 4 OR (cardinality(arguments) = 4 AND arguments[2] <> ''));
END $$;

-- What a table's triggers read, in one character for each place: `N` for the new row's value, and `B` for both rows'.
-- After the last one come a space and a hash of the table's columns. The result is null if no `read_columns` fits the table.
--
-- It is volatile, because the snapshot of the write may predate a change of the table.
CREATE FUNCTION dunlin.column_readers(relation oid) RETURNS text LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    arguments text[];
    entry record;
    codes text[] := '{}';
    columns text;
BEGIN
    FOR arguments IN
        SELECT dunlin.trigger_arguments(t.tgargs) FROM pg_trigger t
        WHERE t.tgrelid = relation AND t.tgfoid = 'dunlin.publish_row'::regproc AND t.tgtype & 67 = 1
    LOOP
        CONTINUE WHEN dunlin.sends_rows(arguments) IS NOT TRUE;
        columns := relation;
        FOR entry IN SELECT * FROM dunlin.row_columns(relation, arguments) LOOP
            -- Such a name would collide with an alias, and a query can have 1,664 outputs.
            IF (entry.is_read AND entry.place > 128) OR (entry.place > 8 AND entry.name ~ '^[0-9]+$') OR entry.place > 1500 THEN
                RETURN NULL;
            END IF;

            codes[entry.place] := CASE WHEN entry.identifies THEN 'B'
                ELSE coalesce(codes[entry.place], CASE WHEN entry.is_read THEN 'N' END) END;
            columns := concat_ws(' ', columns, entry.number, entry.type);
        END LOOP;
    END LOOP;
    RETURN rtrim(array_to_string(codes, '', '-'), '-') || ' ' || hashtextextended(columns, 0);
END $$;

-- If planning is canceled, the session keeps the parsed query, and a later transaction could plan it for other columns.
CREATE FUNCTION dunlin.cached_readers(parsed_at timestamptz) RETURNS text LANGUAGE sql IMMUTABLE
SET search_path = pg_catalog, pg_temp AS $$
    SELECT dunlin.column_readers(split_part(current_setting('dunlin.trigger'), ' ', 1)::oid) WHERE parsed_at = now()
$$;

CREATE FUNCTION dunlin.has_built_in_type(value anyelement) RETURNS boolean LANGUAGE plpgsql IMMUTABLE
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    RETURN pg_typeof(value)::oid < 16384;
END $$;

-- `read_columns_8` and its wider siblings return the array of `row_plan` without planning a query, or null if the
-- session's plan is for other `readers`. The planner removes the branches that a table doesn't need, but each place still
-- takes some time. The zeros stand in for the columns that the table lacks.
--
-- A caller can have the query parsed before it alters its table, so only the parsed type may select `to_json`, which runs
-- casts. `CASE WHEN false` turns the column into a constant of that type, so the planner decides it.
DECLARE
    header CONSTANT text := 'CREATE FUNCTION dunlin.read_columns_%s(readers text, old_row anyelement, new_row anyelement,
        OUT fields json[]) LANGUAGE plpgsql STABLE AS %L';
    body CONSTANT text := $body$
BEGIN
    SELECT ARRAY[%s,%s
    ] INTO fields
    FROM dunlin.cached_readers('now') r (codes),
        (SELECT (new_row).*, %s) n (%s),
        (SELECT (old_row).*, %3$s) o (%4$s)
    WHERE r.codes = readers;
END $body$;
    reader CONSTANT text := E'\n        CASE WHEN %1$s IN (%2$s) THEN coalesce(CASE'
        ' WHEN dunlin.has_built_in_type(CASE WHEN false THEN %3$s END) THEN to_json(%3$s)'
        ' ELSE dunlin.json_of(coalesce(%3$s, NULL))::json END, ''null'') END';
    width integer;
BEGIN
    FOREACH width IN ARRAY '{8,24,64,128}'::integer[] LOOP
        EXECUTE format(header, width, (
            SELECT format(body,
                string_agg(format(reader, code, '''N'', ''B''', 'n.' || alias), ',' ORDER BY place),
                string_agg(format(reader, code, '''B''', 'o.' || alias), ',' ORDER BY place),
                string_agg('0', ', '), string_agg(alias, ', ' ORDER BY place))
            FROM generate_series(1, width) place, format('substr(r.codes, %s, 1)', place) code, quote_ident(place::text) alias
        ));
    END LOOP;
END;

-- `plan` is a cached `row_plan` with the table's `readers`, or null. `tids` has those of the old and the new row. Each
-- statement and each setting here costs a bulk write about one percent, so this pins no search path.
CREATE FUNCTION dunlin.queue_row(plan jsonb, relation oid, arguments text[], old_row anyelement, new_row anyelement, tids tid[])
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    readers pg_catalog.text := plan ->> 'readers';
    fields pg_catalog.json[];
    old_fields pg_catalog.json[];
    row_text pg_catalog.text;
    stays boolean;
    placeholder pg_catalog.jsonb;
    channel pg_catalog.text;
    key pg_catalog.text;
    body pg_catalog.bytea;
    author pg_catalog.bytea;
BEGIN
    BEGIN
        IF plan IS NULL THEN
            plan := dunlin.row_plan(relation, arguments);
        END IF;

        fields := CASE
            WHEN strpos(readers, ' ') <= 9 THEN dunlin.read_columns_8(readers, old_row, new_row)
            WHEN strpos(readers, ' ') <= 25 THEN dunlin.read_columns_24(readers, old_row, new_row)
            WHEN strpos(readers, ' ') <= 65 THEN dunlin.read_columns_64(readers, old_row, new_row)
            WHEN readers IS NOT NULL THEN dunlin.read_columns_128(readers, old_row, new_row)
        END;
        IF fields IS NULL THEN
            -- The table has changed, and PostgreSQL doesn't know that the expansion of `(new_row).*` depends on it.
            IF readers IS NOT NULL THEN
                DISCARD PLANS;
            END IF;
            EXECUTE plan ->> 'query' INTO fields USING old_row, new_row;
        END IF;
        row_text := coalesce(format(plan ->> 'body', VARIADIC fields), to_json(new_row)::text);
    EXCEPTION WHEN OTHERS THEN
        PERFORM dunlin.reload_instead(relation, arguments, SQLERRM, old_row),
            dunlin.reload_instead(relation, arguments, SQLERRM, new_row);
        RETURN;
    END;

    -- A key is never null, so a row that is inserted or deleted doesn't stay.
    old_fields := fields[cardinality(fields) / 2 + 1:];
    stays := format(plan ->> 'identity', VARIADIC old_fields) = format(plan ->> 'identity', VARIADIC fields);

    -- Side 1 is where the row was, and side 2 where it is.
    FOR side IN CASE WHEN stays OR tids[1] IS NULL THEN 2 ELSE 1 END..CASE WHEN tids[2] IS NULL THEN 1 ELSE 2 END LOOP
        channel := plan ->> 'start';
        FOR n IN 0..jsonb_array_length(plan -> 'placeholders') - 1 LOOP
            placeholder := plan -> 'placeholders' -> n;
            channel := channel || replace(
                (CASE side WHEN 1 THEN old_fields ELSE fields END)[(placeholder -> 'place')::integer] #>> '{}',
                placeholder ->> 'separator', chr(2)
            ) || (placeholder ->> 'literal');
        END LOOP;
        IF dunlin.is_channel_name(channel) IS NOT TRUE THEN
            IF channel IS NOT NULL THEN
                RAISE WARNING 'a row of % is not published, because the name of its channel is invalid', plan ->> 'source';
            END IF;
            CONTINUE;
        END IF;

        key := format(plan ->> 'key', VARIADIC CASE side WHEN 1 THEN old_fields ELSE fields END);
        body := convert_to(format('{"table":%s,"key":{%s},"row":%s}', plan -> 'source', key,
            CASE side WHEN 1 THEN 'null' ELSE row_text END), 'UTF8');
        -- With a deferrable key, another row may already have the key that this one gives up.
        IF octet_length(body) > 65536 OR (side = 1 AND (plan -> 'is_deferrable')::boolean) THEN
            PERFORM dunlin.queue_reloads(channel, ARRAY[plan ->> 'source']);
            CONTINUE;
        END IF;

        IF side = 2 AND plan ->> 'author' IS NOT NULL THEN
            author := convert_to(fields[(plan -> 'author')::integer] #>> '{}', 'UTF8');
            author := CASE WHEN octet_length(author) BETWEEN 1 AND 256 THEN author END;
        END IF;
        INSERT INTO dunlin.queue (channel, source, event, body, row_key, old_tid, new_tid, author)
        VALUES (channel, plan ->> 'source', 'row', body, sha256(convert_to(key, 'UTF8')),
            CASE WHEN side = 1 OR stays THEN tids[1] END, CASE WHEN side = 2 THEN tids[2] END, author);
    END LOOP;
END $$;

-- For a row whose JSON may depend on the session's settings.
CREATE FUNCTION dunlin.queue_formatted_row(plan jsonb, relation oid, arguments text[], old_row anyelement, new_row anyelement,
    tids tid[])
RETURNS void LANGUAGE plpgsql SET timezone = 'UTC' SET datestyle = ISO SET intervalstyle = postgres SET bytea_output = hex AS $$
DECLARE
    ignored pg_catalog.text;
BEGIN
    ignored := dunlin.queue_row(plan, relation, arguments, old_row, new_row, tids);
END $$;

DECLARE
    definition text := pg_get_functiondef('dunlin.cacheable_plan'::regproc);
BEGIN
    definition := replace(definition, ' AND t.tgnargs >= 4 AND', ' AND');
    definition := replace(definition, $old$IF NOT FOUND OR arguments[2] <> '' THEN$old$,
        $new$IF is_row AND NOT is_before AND dunlin.sends_rows(arguments) THEN
        IF current_setting('transaction_isolation') <> 'read committed' AND dunlin.may_be_altered(relation) THEN
            RETURN NULL;
        END IF;
        RETURN dunlin.row_plan(relation, arguments) || jsonb_build_object('readers', dunlin.column_readers(relation));
    ELSIF NOT FOUND OR cardinality(arguments) < 4 OR arguments[2] <> '' THEN$new$);
    EXECUTE definition;

    definition := pg_get_functiondef('dunlin.publish_row'::regproc);
    definition := replace(definition, 'ELSIF plain_flag IS NOT NULL THEN', $new$ELSIF plan ->> 'needs_formats' IS NOT NULL THEN
        tids := ARRAY[CASE WHEN TG_OP <> 'INSERT' THEN OLD.ctid END, CASE WHEN TG_OP <> 'DELETE' THEN NEW.ctid END];
        ignored := CASE WHEN (plan -> 'needs_formats')::boolean
            THEN dunlin.queue_formatted_row(plan, TG_RELID, TG_ARGV[:], OLD, NEW, tids)
            ELSE dunlin.queue_row(plan, TG_RELID, TG_ARGV[:], OLD, NEW, tids) END;
        RETURN NULL;
    ELSIF plain_flag IS NOT NULL THEN$new$);
    definition := replace(definition, 'PERFORM dunlin.queue_row(TG_RELID,', 'PERFORM dunlin.queue_formatted_row(NULL, TG_RELID,');
    definition := replace(definition, 'keys text[];', E'keys text[];\n    tids tid[];');
    definition := replace(definition, 'cardinality(lines) = 3', 'cardinality(lines) = 5');
    definition := replace(definition, 'AND dunlin.is_channel_name(lines[1]);', $new$AND dunlin.is_channel_name(lines[1])
                AND translate(lines[5], lines[4], '') = lines[5];$new$);
    EXECUTE definition;
END;

-- Part 4: channels.

-- Each update leaves a version of the channel's row, which a later lookup by name in the same transaction has to skip.
-- So `dunlin.newest_channel` remembers the row's address. A wrong one finds nothing, because the name is compared too.
CREATE OR REPLACE FUNCTION dunlin.add_item(channel text, event text, body bytea, is_json boolean, uid bytea, id text,
    OUT number bigint, OUT time_us bigint, OUT previous_us bigint)
LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET enable_incremental_sort = off
SET jit = off SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_variable
DECLARE
    remembered pg_catalog.text := current_setting('dunlin.newest_channel', true);
    address pg_catalog.tid;
    last bigint;
BEGIN
    IF substr(remembered, strpos(remembered, ' ') + 1) = channel THEN
        SELECT c.ctid, c.last, c.time_us INTO address, last, previous_us FROM dunlin.channels c
        WHERE c.ctid = split_part(remembered, ' ', 1)::tid AND (c.name = channel) IS TRUE FOR NO KEY UPDATE;
    END IF;
    WHILE address IS NULL LOOP
        SELECT c.ctid, c.last, c.time_us INTO address, last, previous_us FROM dunlin.channels c
        WHERE c.name = channel FOR NO KEY UPDATE;
        EXIT WHEN FOUND;
        PERFORM dunlin.create_channel(channel);
    END LOOP;

    IF id IS NOT NULL THEN
        SELECT i.number, i.time_us INTO number, time_us FROM dunlin.items i
        WHERE i.channel = channel AND i.id BETWEEN id AND id ORDER BY i.id;
        IF FOUND THEN
            previous_us := NULL;
            RETURN;
        END IF;
    END IF;

    number := last + 1;
    time_us := greatest(dunlin.microseconds(clock_timestamp()), previous_us + 1);
    UPDATE dunlin.channels c SET last = number, time_us = time_us WHERE c.ctid = address RETURNING c.ctid INTO STRICT address;
    remembered := set_config('dunlin.newest_channel', concat(address, ' ', channel), true);
    INSERT INTO dunlin.items (channel, number, time_us, previous_us, is_json, event, body, uid, id)
    VALUES (channel, number, time_us, previous_us, is_json, event, body, uid, id);
END $$;

-- Same as `append`, for items that each have their own channel. It needs two statements in all, not three per item.
CREATE FUNCTION dunlin.append_to_each(channels text[], events text[], bodies bytea[], are_json boolean[], uids bytea[], ids text[],
    wait_ms integer, authors bytea[])
RETURNS TABLE (number bigint, time_us bigint, previous_us bigint) LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off SET enable_mergejoin = off SET enable_sort = off
SET enable_incremental_sort = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
#variable_conflict use_column
DECLARE
    -- The address of each channel's row, or null if another transaction has locked it.
    addresses tid[];
    missing integer;
    now_us bigint;
BEGIN
    SELECT array_agg((SELECT c.ctid FROM dunlin.channels c WHERE c.name = n FOR NO KEY UPDATE SKIP LOCKED)) INTO addresses
    FROM unnest(channels) n;
    FOREACH missing IN ARRAY array_positions(addresses, NULL) LOOP
        IF dunlin.lock_channel(channels[missing], wait_ms) THEN
            addresses[missing] := (SELECT c.ctid FROM dunlin.channels c WHERE c.name = channels[missing]);
        END IF;
    END LOOP;

    now_us := dunlin.microseconds(clock_timestamp());
    RETURN QUERY WITH item AS MATERIALIZED (
        SELECT i.*, coalesce(o.number, c.last + 1) AS number, coalesce(o.time_us, c.time_us) AS time_us,
            CASE WHEN o.number IS NULL THEN c.previous_us END AS previous_us
        FROM unnest(addresses, channels, events, bodies, are_json, uids, ids, authors)
            WITH ORDINALITY i (address, channel, event, body, is_json, uid, id, author, place)
        LEFT JOIN LATERAL (
            SELECT h.last, greatest(now_us, h.time_us + 1) AS time_us, h.time_us AS previous_us
            FROM dunlin.channels h WHERE h.ctid = i.address OFFSET 0
        ) c ON true
        LEFT JOIN LATERAL (
            SELECT s.number, s.time_us FROM dunlin.items s
            WHERE i.address IS NOT NULL AND i.id IS NOT NULL AND s.channel = i.channel AND s.id BETWEEN i.id AND i.id
            ORDER BY s.id LIMIT 1
        ) o ON true
    ), advanced AS (
        UPDATE dunlin.channels c SET last = c.last + 1, time_us = greatest(now_us, c.time_us + 1)
        WHERE c.ctid = ANY (ARRAY(SELECT i.address FROM item i WHERE i.previous_us IS NOT NULL))
    ), added AS (
        INSERT INTO dunlin.items (channel, number, time_us, previous_us, is_json, event, body, uid, id, author)
        SELECT i.channel, i.number, i.time_us, i.previous_us, i.is_json, i.event, i.body, i.uid, i.id, i.author
        FROM item i WHERE i.previous_us IS NOT NULL
    )
    SELECT i.number, i.time_us, i.previous_us FROM item i ORDER BY i.place;
END $$;

EXECUTE replace(pg_get_functiondef('dunlin.append(text[], text[], bytea[], boolean[], bytea[], text[], integer, bytea[])'::regprocedure),
    'FOR item IN SELECT * FROM unnest(', $new$-- That function's statements take longer to start.
    IF cardinality(channels) >= 8 THEN
        IF (SELECT count(DISTINCT n COLLATE "C") FROM unnest(channels) n) = cardinality(channels) THEN
            RETURN QUERY SELECT * FROM dunlin.append_to_each(channels, events, bodies, are_json, uids, ids, wait_ms, authors);
            RETURN;
        END IF;
    END IF;

    FOR item IN SELECT * FROM unnest($new$);

-- A pass over a table's channels reads only the names that start like theirs.
DECLARE
    definition text := pg_get_functiondef('dunlin.expand_truncate'::regproc);
BEGIN
    definition := replace(definition, $old$waiting text[] := '{}';$old$, $new$waiting text[] := '{}';
    prefix text COLLATE "C";$new$);
    definition := replace(definition,
        'names := ARRAY(SELECT c.name FROM dunlin.channels c WHERE c.name > entry.id ORDER BY c.name LIMIT 1000);',
        $new$prefix := regexp_replace(substring(entry.event FROM E'^(?:[^%_\\\\]|\\\\.)*'), E'\\\\(.)', E'\\1', 'g');
        names := ARRAY(
            SELECT c.name FROM dunlin.channels c WHERE c.name > entry.id AND c.name >= prefix ORDER BY c.name LIMIT 1000
        );$new$);
    EXECUTE replace(definition, 'IF cardinality(names) = 1000 THEN', 'IF starts_with(names[1000], prefix) THEN');
END;

-- With a long history, PostgreSQL would plan each page again, because it doesn't know the limit in advance.
ALTER FUNCTION dunlin.read_before SET enable_sort = off SET enable_incremental_sort = off SET plan_cache_mode = force_generic_plan;
ALTER FUNCTION dunlin.read_after SET enable_sort = off SET enable_incremental_sort = off SET plan_cache_mode = force_generic_plan;

-- Each erasure calls this twice, usually without sources, and a SQL function would plan its statement every time.
CREATE OR REPLACE FUNCTION dunlin.queue_reloads(channel text, sources text[]) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
BEGIN
    IF array_remove(sources, NULL) <> '{}' THEN
        INSERT INTO dunlin.queue (channel, source, event, body)
        SELECT DISTINCT channel, s, 'reload', convert_to(format('{"table":%s}', to_json(s)), 'UTF8')
        FROM unnest(sources) s WHERE s IS NOT NULL;
    END IF;
END $$;
