//! The numbered migrations, and how they are applied.
//!
//! A migration is a sequence of PL/pgSQL statements in `migrations/NUMBER.sql`. It only adds, so nodes of the
//! previous version keep running, and it never changes once it is released. The crate's `schema.sql` shows the
//! result of all migrations, with each function's current definition.
//!
//! A dump may have lost its comments or gained CRLF line ends. So a migration that edits a function must search
//! for code within one line.
//!
//! Test databases are often copies without rows, so a migration must not insert any that nodes depend on. The
//! version is therefore the body of `dunlin.schema_version()`.
//!
//! **A migration must not add an executable name for an existing right.** Operators grant all functions and
//! then revoke some by name, so a new `SECURITY DEFINER` function would silently restore what they revoked.
//! Replace the existing function instead. Migration 5 broke this rule, which is why nodes check the grants.

use std::sync::Arc;

use tokio_postgres::error::SqlState;

use crate::error::Failure;
use crate::escape::escaped_block;
use crate::limits::{CALL_TIME, CONNECT_TIME, SCAN_TIME};
use crate::pool::Pool;

const MIGRATIONS: [(i32, &str); 18] = [
    (1, include_str!("migrations/1.sql")),
    (2, include_str!("migrations/2.sql")),
    (3, include_str!("migrations/3.sql")),
    (4, include_str!("migrations/4.sql")),
    (5, include_str!("migrations/5.sql")),
    (6, include_str!("migrations/6.sql")),
    (7, include_str!("migrations/7.sql")),
    (8, include_str!("migrations/8.sql")),
    (9, include_str!("migrations/9.sql")),
    (10, include_str!("migrations/10.sql")),
    (11, include_str!("migrations/11.sql")),
    (12, include_str!("migrations/12.sql")),
    (13, include_str!("migrations/13.sql")),
    (14, include_str!("migrations/14.sql")),
    (15, include_str!("migrations/15.sql")),
    (16, include_str!("migrations/16.sql")),
    (17, include_str!("migrations/17.sql")),
    (18, include_str!("migrations/18.sql")),
];

/// Migration 13 searches a function for a comment, which a dump without comments has lost. This puts it back.
const BEFORE_13: &str = "DECLARE
    definition text := pg_get_functiondef('dunlin.create_join_function'::regproc);
    naming CONSTANT text := '-- The name is also the start';
    statement CONSTANT text := 'WHILE octet_length(stem)';
BEGIN
    IF strpos(definition, naming) = 0 THEN
        EXECUTE replace(definition, statement, naming || chr(10) || statement);
    END IF;
END;
";

/// Reads the version from the catalog, which needs neither rows nor grants. Each schema before 7 is
/// recognized by a table or index that it added.
const CATALOG_VERSION: &str = "SELECT coalesce(max(substring(p.prosrc FROM '[0-9]+')::integer), max(added.version), 0)
    FROM (VALUES (1, 'rooms'), (2, 'registry_log'), (3, 'holds'), (4, 'queue'), (5, 'queue_by_xid'), (6, 'wake_times'))
        added (version, name)
    JOIN pg_class c ON c.relname = added.name JOIN pg_namespace n ON n.oid = c.relnamespace AND n.nspname = 'dunlin'
    LEFT JOIN pg_proc p ON p.pronamespace = n.oid AND p.proname = 'schema_version'";

/// Lists the privileged functions that `PUBLIC` can execute, which is PostgreSQL's default.
const PUBLIC_FUNCTIONS: &str = "SELECT count(*) > 0 FROM pg_proc
WHERE pronamespace = 'dunlin'::regnamespace AND prosecdef AND has_function_privilege('public', oid, 'EXECUTE')";

/// Describes the oldest transactions with locks in the schema. It omits their statements, which contain data.
const LOCK_HOLDERS: &str = "SELECT string_agg(holder, '; ') FROM (
    SELECT format('process %s of role %s on %s', a.pid, a.usename, string_agg(DISTINCT c.relname::text, ', '))
    FROM pg_locks l JOIN pg_class c ON c.oid = l.relation JOIN pg_stat_activity a ON a.pid = l.pid
    WHERE l.granted AND a.datname = current_database() AND c.relnamespace = to_regnamespace('dunlin') AND c.relkind = 'r'
    GROUP BY a.pid, a.usename, a.xact_start ORDER BY a.xact_start NULLS FIRST LIMIT 5
) h (holder)";

/// Finds grants on migration 5's functions whose grantee is denied the older function with the same power.
/// It lists grantees instead of their members, because only a `REVOKE` from the grantee has an effect.
const LEFTOVER_GRANTS: &str = "SELECT DISTINCT
    CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END,
    f.added
FROM (VALUES
    ('dunlin.enqueue_as_text', 'dunlin.enqueue(text, text, text, anycompatible, text)'),
    ('dunlin.publish_row', 'dunlin.enqueue(text, text, text, anycompatible, text)'),
    ('dunlin.erase_as_text', 'dunlin.erase(text, anycompatible)'),
    ('dunlin.erase_user_as_text', 'dunlin.erase_user(anycompatible)'),
    ('dunlin.recheck_as_text', 'dunlin.recheck(anycompatible)'),
    ('dunlin.remove_as_text', 'dunlin.remove(text, anycompatible)')
) f (added, older) JOIN pg_proc p ON p.oid = to_regproc(f.added),
    aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) a
WHERE NOT has_function_privilege(
    CASE a.grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(a.grantee) END,
    to_regprocedure(f.older), 'EXECUTE'
) ORDER BY 1, 2";

/// Returns a single, idempotent SQL statement that applies any missing migrations. It contains nothing that
/// a migration tool would take for a parameter.
#[must_use]
pub fn migrations_sql() -> String {
    let migrations = MIGRATIONS.map(|(number, statements)| {
        let preparation = if number == 13 { BEFORE_13 } else { "" };
        let block = escaped_block(&[preparation, statements].concat());
        format!(
            "\nIF NOT EXISTS (SELECT FROM dunlin.migrations WHERE number = {number}) AND NOT is_replica\n\
             OR is_replica AND installed_version < {number} THEN\n{block}\n\
             INSERT INTO dunlin.migrations (number) SELECT {number} WHERE NOT is_replica;\nEND IF;\n"
        )
    });
    let [.., (needed, _)] = MIGRATIONS;
    let migrations = migrations.concat();
    format!(
        "-- The schema of dunlin. This is one statement, which applies the migrations that the database lacks.
-- Names in angle brackets stand for characters that migration tools would interpret.
DO $dunlin$ DECLARE
    callers_lock_timeout text := current_setting('lock_timeout');
    installed_version integer;
    is_replica boolean;
BEGIN

PERFORM pg_advisory_xact_lock(hashtext('dunlin.migrations'), 0);
installed_version := ({CATALOG_VERSION});
IF installed_version >= {needed} THEN
    RETURN;
END IF;
-- IF NOT EXISTS would fail for a role that owns the schema, but can't create one.
IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'dunlin') THEN
    CREATE SCHEMA dunlin;
END IF;
CREATE TABLE IF NOT EXISTS dunlin.migrations (number integer PRIMARY KEY, applied timestamptz NOT NULL DEFAULT now());
-- A logical replica may receive these rows, but never their migrations. A row of its own would stop the subscription.
is_replica := EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = to_regclass('dunlin.migrations'));
INSERT INTO dunlin.migrations (number) SELECT generate_series(1, installed_version) WHERE NOT is_replica
ON CONFLICT DO NOTHING;
{migrations}
CREATE OR REPLACE FUNCTION dunlin.schema_version() RETURNS integer LANGUAGE sql AS 'SELECT {needed}';
-- An application's own migrations may follow in this transaction.
PERFORM set_config('lock_timeout', callers_lock_timeout, true);
END $dunlin$;
"
    )
}

pub(crate) async fn prepare(pool: &Arc<Pool>, migrate: bool) -> Result<(), Failure> {
    ensure_version(pool, migrate).await?;
    check_grants(pool).await
}

/// Fails if a role can call a function that wasn't meant for it.
async fn check_grants(pool: &Pool) -> Result<(), Failure> {
    let is_public: bool = pool.query_one(CALL_TIME, PUBLIC_FUNCTIONS, &[]).await?.try_get(0)?;
    if is_public {
        return Err(Failure::Grants {
            cause: "any database role that can use the schema can call dunlin's functions, as after a restore \
                    without privileges, so grant them to your own roles",
            statements: "REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA dunlin FROM PUBLIC;".to_owned(),
        });
    }

    let mut statements = Vec::new();
    for row in pool.query(CALL_TIME, LEFTOVER_GRANTS, &[]).await? {
        let role: &str = row.try_get(0)?;
        let function: &str = row.try_get(1)?;
        statements.push(format!("REVOKE EXECUTE ON FUNCTION {function} FROM {role};"));
    }
    if statements.is_empty() {
        return Ok(());
    }
    let cause = "a database role can bypass a denied function";
    Err(Failure::Grants { cause, statements: statements.join(" ") })
}

async fn ensure_version(pool: &Arc<Pool>, migrate: bool) -> Result<(), Failure> {
    let [.., (needed, _)] = MIGRATIONS;
    let found = version(pool).await?;
    if found >= needed {
        return Ok(());
    }
    if !migrate {
        return Err(Failure::Schema { found, needed });
    }
    // Migration 2 adds the registry.
    #[cfg(feature = "registry")]
    if found >= 2 {
        let checked = crate::registry::check_protocols(pool).await;
        checked.map_err(|failure| Failure::Migration(Box::new(failure)))?;
    }

    match pool.query(SCAN_TIME, &migrations_sql(), &[]).await {
        Ok(_) => {
            tracing::info!(database = &*pool.server(), version = needed, "the database schema is up to date");
        }
        // Under stricter isolation levels, the statement can't see what another node applied while it waited.
        Err(_) if version(pool).await.is_ok_and(|found| found >= needed) => {}
        Err(failure) => return Err(Failure::Migration(Box::new(with_lock_holders(pool, failure).await))),
    }
    Ok(())
}

/// Adds the blocking transactions to a lock timeout, if they can be found.
async fn with_lock_holders(pool: &Pool, failure: Failure) -> Failure {
    if failure.code() == Some(&SqlState::LOCK_NOT_AVAILABLE)
        && let Ok(row) = pool.query_one(CALL_TIME, LOCK_HOLDERS, &[]).await
        && let Ok(holders) = row.try_get::<_, String>(0)
    {
        return Failure::Blocked { holders, source: Box::new(failure) };
    }
    failure
}

async fn version(pool: &Pool) -> Result<i32, Failure> {
    // Reading the table also rejects a role without grants at startup.
    let statement = format!("SELECT greatest(max(number), ({CATALOG_VERSION})) FROM dunlin.migrations");
    match pool.query_one(CONNECT_TIME, &statement, &[]).await {
        Err(failure) if failure.code() == Some(&SqlState::UNDEFINED_TABLE) => Ok(0),
        row => Ok(row?.try_get(0)?),
    }
}
