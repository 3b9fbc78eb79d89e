-- The app's tables. server.js runs this file at every startup, so each statement must be idempotent.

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
CREATE INDEX IF NOT EXISTS issues_by_org ON issues (org_id);

CREATE TABLE IF NOT EXISTS comments (
    id integer GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    issue_id integer NOT NULL REFERENCES issues ON DELETE CASCADE,
    body text NOT NULL CHECK (length(body) BETWEEN 1 AND 200),
    author_id text NOT NULL
);
CREATE INDEX IF NOT EXISTS comments_by_issue ON comments (issue_id);

SELECT dunlin.watch_table('issues', 'org:{org_id}/issues');
SELECT dunlin.watch_table('memberships', 'user:{user_id}');

-- The list of issues includes their comments. Those have no org_id, so the channel follows their foreign key.
SELECT dunlin.watch_table('comments', 'org:{issues.org_id}/issues');
