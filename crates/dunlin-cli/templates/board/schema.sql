-- The app's tables. server.js runs this file as one transaction at every startup, while other instances are writing.
-- So each statement must be idempotent, and must lock no table if it has nothing to do.

-- Instances that start together take turns.
SELECT pg_advisory_xact_lock(hashtext('schema.sql'));

CREATE TABLE IF NOT EXISTS orgs (
    -- IDs appear in channel names, so they must not contain the separator `/`.
    id text PRIMARY KEY CHECK (id ~ '^[a-z0-9-]{1,30}$')
);

CREATE TABLE IF NOT EXISTS memberships (
    user_id text CHECK (user_id ~ '^[a-z0-9-]{1,30}$'),
    org_id text REFERENCES orgs ON DELETE CASCADE,
    PRIMARY KEY (user_id, org_id)
);

CREATE TABLE IF NOT EXISTS issues (
    id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    org_id text NOT NULL REFERENCES orgs ON DELETE CASCADE,
    title text NOT NULL CHECK (length(title) BETWEEN 1 AND 200),
    status text NOT NULL DEFAULT 'todo' CHECK (status IN ('todo', 'doing', 'done')),
    author_id text NOT NULL
);

CREATE TABLE IF NOT EXISTS comments (
    id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    issue_id integer NOT NULL REFERENCES issues ON DELETE CASCADE,
    body text NOT NULL CHECK (length(body) BETWEEN 1 AND 200),
    author_id text NOT NULL
);

-- With IF NOT EXISTS, CREATE INDEX and ALTER TABLE would still block writes, and could deadlock with them.
DO $$ BEGIN
    IF to_regclass('issues_by_org') IS NULL THEN
        CREATE INDEX issues_by_org ON issues (org_id);
    END IF;
    IF to_regclass('comments_by_issue') IS NULL THEN
        CREATE INDEX comments_by_issue ON comments (issue_id);
    END IF;
END $$;

SELECT dunlin.watch_table('issues', 'org:{org_id}/issues');
SELECT dunlin.watch_table('memberships', 'user:{user_id}');

-- The list of issues includes their comments. Those have no org_id, so the channel follows their foreign key.
SELECT dunlin.watch_table('comments', 'org:{issues.org_id}/issues');
