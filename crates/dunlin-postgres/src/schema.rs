//! The numbered migrations, and how they are applied.
//!
//! A migration is a sequence of PL/pgSQL statements in `migrations/NUMBER.sql`. It only adds, so nodes of the previous version keep running, and it
//! never changes once it is released.
//!
//! **A migration must not add an executable name for an existing right.** Operators grant all functions and
//! then revoke some by name, so a new `SECURITY DEFINER` function would silently restore what they revoked.
//! Replace the existing function instead. Migration 5 broke this rule, which is why nodes check the grants.

use dunlin_files::chain;
use tokio_postgres::error::SqlState;

use crate::error::Failure;
use crate::limits::{CALL_TIME, CONNECT_TIME, SCAN_TIME};
use crate::pool::Pool;

const MIGRATIONS: [(i32, &str); 6] = [
    (1, include_str!("migrations/1.sql")),
    (2, include_str!("migrations/2.sql")),
    (3, include_str!("migrations/3.sql")),
    (4, include_str!("migrations/4.sql")),
    (5, include_str!("migrations/5.sql")),
    (6, include_str!("migrations/6.sql")),
];

/// An administrator may have created the schema for a role that cannot create one; `IF NOT EXISTS` would fail for that role.
const BEGINNING: &str = "-- The schema of dunlin. This is one statement, which applies the migrations that the database lacks.
DO $dunlin$ BEGIN

PERFORM pg_advisory_xact_lock(hashtext('dunlin.migrations'), 0);
IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'dunlin') THEN
    CREATE SCHEMA dunlin;
END IF;
CREATE TABLE IF NOT EXISTS dunlin.migrations (number integer PRIMARY KEY, applied timestamptz NOT NULL DEFAULT now());
";

/// Finds grants on migration 5's functions whose grantee is denied the older function with the same power.
/// It lists grantees instead of their members, because only a `REVOKE` from the grantee has an effect.
const LEFTOVER_GRANTS: &str = "SELECT DISTINCT
    CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END,
    f.added, split_part(f.older, '(', 1)
FROM (VALUES
    ('dunlin.enqueue_as_text', 'dunlin.enqueue(text, text, text, anycompatible, text)'),
    ('dunlin.publish_row', 'dunlin.enqueue(text, text, text, anycompatible, text)'),
    ('dunlin.erase_as_text', 'dunlin.erase(text, anycompatible)'),
    ('dunlin.erase_user_as_text', 'dunlin.erase_user(anycompatible)'),
    ('dunlin.remove_as_text', 'dunlin.remove(text, anycompatible)')
) f (added, older) JOIN pg_proc p ON p.oid = to_regproc(f.added),
    aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) a
WHERE NOT has_function_privilege(
    CASE a.grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(a.grantee) END,
    to_regprocedure(f.older), 'EXECUTE'
) ORDER BY 1, 2";

/// One SQL statement that applies the migrations which a database lacks. It can be run any number of times.
#[must_use]
pub fn migrations_sql() -> String {
    let migrations = MIGRATIONS.map(|(number, statements)| {
        format!(
            "\nIF NOT EXISTS (SELECT FROM dunlin.migrations WHERE number = {number}) THEN\n\n{statements}\n\
             INSERT INTO dunlin.migrations (number) VALUES ({number});\nEND IF;\n"
        )
    });
    format!("{BEGINNING}{}\nEND $dunlin$;\n", migrations.concat())
}

pub(crate) async fn prepare(pool: &Pool, migrate: bool) -> Result<(), Failure> {
    ensure_version(pool, migrate).await?;
    // The check is only advice, so its failure must not keep a node from starting.
    if let Err(failure) = warn_of_leftover_grants(pool).await {
        tracing::warn!(error = chain(&failure), "failed to check the grants on dunlin's SQL functions");
    }
    Ok(())
}

async fn warn_of_leftover_grants(pool: &Pool) -> Result<(), Failure> {
    for row in pool.query(CALL_TIME, LEFTOVER_GRANTS, &[]).await? {
        let (role, function, denied): (&str, &str, &str) =
            (row.try_get(0)?, row.try_get(1)?, row.try_get(2)?);
        tracing::warn!(
            role,
            function,
            denied,
            "a database role can bypass a denied function; to prevent that, run: \
             REVOKE EXECUTE ON FUNCTION {function} FROM {role};"
        );
    }
    Ok(())
}

async fn ensure_version(pool: &Pool, migrate: bool) -> Result<(), Failure> {
    let [.., (needed, _)] = MIGRATIONS;
    let found = version(pool).await?;
    if found >= needed {
        return Ok(());
    }
    if !migrate {
        return Err(Failure::Schema { found, needed });
    }
    match pool.query(SCAN_TIME, &migrations_sql(), &[]).await {
        Ok(_) => {
            tracing::info!(database = &*pool.server(), version = needed, "the database schema is up to date");
        }
        // With a stricter isolation level the statement does not see what another node has applied during its wait.
        Err(_) if version(pool).await.is_ok_and(|found| found >= needed) => {}
        Err(failure) => return Err(Failure::Migration(Box::new(failure))),
    }
    Ok(())
}

async fn version(pool: &Pool) -> Result<i32, Failure> {
    match pool.query_one(CONNECT_TIME, "SELECT coalesce(max(number), 0) FROM dunlin.migrations", &[]).await {
        Err(failure) if failure.code() == Some(&SqlState::UNDEFINED_TABLE) => Ok(0),
        row => Ok(row?.try_get(0)?),
    }
}
