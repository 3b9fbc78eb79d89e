//! Decides why a statement has stalled: a lock, an exhausted pool, a slow statement or a silent database.
//!
//! While statements stall, the pool *probes* the database with [`LOCK_WAITS`]. A timeout uses the last
//! probe's finding, so naming its cause delays no caller.

use std::sync::Arc;

use dunlin_net::LogLimit;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_postgres::Row;

use crate::limits::FINDING_AGE_MAX;

/// Lists the nodes' statements that have been waiting for a lock, each with a process that blocks it. It
/// prefers one that isn't blocked itself, and omits that process's statement, which contains data.
pub(crate) const LOCK_WAITS: &str = "SELECT DISTINCT ON (w.query) w.query, concat(
    'process ', blocker.pid, ' of role ' || b.usename, ' on ' || (
        SELECT format('%s.%I', c.relnamespace::regnamespace, c.relname)
        FROM pg_locks l JOIN pg_class c ON c.oid = l.relation
        WHERE l.pid = w.pid AND (NOT l.granted OR l.locktype = 'tuple') LIMIT 1
    )
)
FROM pg_stat_activity w
CROSS JOIN unnest(pg_blocking_pids(w.pid)) blocker (pid)
LEFT JOIN pg_stat_activity b ON b.pid = blocker.pid
WHERE w.wait_event_type = 'Lock' AND w.datname = current_database()
    AND w.application_name = current_setting('application_name')
    AND w.query_start < clock_timestamp() - interval '500 milliseconds'
ORDER BY w.query, cardinality(pg_blocking_pids(blocker.pid))";

/// Shared by a store's pools.
#[derive(Default)]
pub(crate) struct Stalls {
    demand: Notify,
    last: Mutex<Option<(Instant, Finding)>>,
    lines: LogLimit<10>,
}

/// The result of a probe.
pub(crate) enum Finding {
    /// The database has responded, with these waits.
    Waits(Vec<LockWait>),
    Silent,
    /// No connection was free, or the probe was rejected.
    Unknown,
}

pub(crate) struct LockWait {
    /// The server truncates long statements.
    statement: String,
    holder: Arc<str>,
}

/// How far a stalled statement has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// All the connections that it may use are busy.
    Queued,
    Connecting,
    Running,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// Describes the process that holds the lock.
    Locked(Arc<str>),
    Exhausted,
    Slow,
    Silent,
}

impl Stalls {
    pub(crate) fn request_probe(&self) {
        self.demand.notify_one();
    }

    pub(crate) async fn probe_requested(&self) {
        self.demand.notified().await;
    }

    /// Stores a finding, and logs a lock. Many callers give up before their statement times out, and would
    /// never learn of it.
    pub(crate) fn record(&self, database: &str, finding: Finding) {
        if let Finding::Waits(waits) = &finding
            && let Some(wait) = waits.first()
            && let Some(left_out) = self.lines.admit()
        {
            tracing::warn!(
                database,
                holder = &*wait.holder,
                left_out,
                "statements are waiting for a lock in the database; end the transaction that holds it"
            );
        }
        *self.last.lock() = Some((Instant::now(), finding));
    }

    /// Returns `None` if no probe has finished recently.
    pub(crate) fn cause(&self, statement: &str, stage: Stage) -> Option<Cause> {
        let last = self.last.lock();
        let (found_at, finding) = last.as_ref()?;
        if found_at.elapsed() > FINDING_AGE_MAX {
            return None;
        }
        Some(finding.cause(statement, stage))
    }

    /// The cause for a statement that has waited for its turn outside the pool, and so asked for no probe.
    /// Without a finding, the statements before it haven't stalled.
    pub(crate) fn cause_of_backlog(&self, statement: &str) -> Cause {
        self.cause(statement, Stage::Queued).unwrap_or(Cause::Exhausted)
    }
}

impl Finding {
    /// Reads the result of [`LOCK_WAITS`].
    pub(crate) fn of_rows(rows: &[Row]) -> Self {
        let wait_of = |row: &Row| {
            let statement: String = row.try_get(0).ok()?;
            let holder: &str = row.try_get(1).ok()?;
            Some(LockWait { statement, holder: holder.into() })
        };
        Self::Waits(rows.iter().filter_map(wait_of).collect())
    }

    fn cause(&self, statement: &str, stage: Stage) -> Cause {
        let waits = match self {
            Self::Waits(waits) => waits,
            Self::Unknown if stage == Stage::Queued => return Cause::Exhausted,
            Self::Unknown | Self::Silent => return Cause::Silent,
        };

        let own = waits.iter().find(|wait| statement.starts_with(&wait.statement));
        // A statement without a connection waits behind the others.
        let wait = if stage == Stage::Running { own } else { own.or(waits.first()) };
        match wait {
            Some(wait) => Cause::Locked(wait.holder.clone()),
            None if stage == Stage::Running => Cause::Slow,
            None => Cause::Exhausted,
        }
    }
}

impl Cause {
    /// The value of the label `cause`.
    pub(crate) const fn label(&self) -> &'static str {
        match self {
            Self::Locked(_) => "lock",
            Self::Exhausted => "pool",
            Self::Slow => "slow",
            Self::Silent => "no_response",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_blamed_only_for_the_statements_that_wait_for_it_or_behind_it() {
        let wait = LockWait { statement: "SELECT FROM ro".to_owned(), holder: "process 7".into() };
        let finding = Finding::Waits(vec![wait]);
        let locked = Cause::Locked("process 7".into());

        assert_eq!(finding.cause("SELECT FROM rooms", Stage::Running), locked);
        assert_eq!(finding.cause("SELECT FROM items", Stage::Queued), locked);
        assert_eq!(finding.cause("SELECT FROM items", Stage::Running), Cause::Slow);
    }

    #[test]
    fn a_backlog_is_blamed_on_the_database_only_if_a_probe_has_found_it_silent() {
        let stalls = Stalls::default();
        assert_eq!(stalls.cause_of_backlog("CALL"), Cause::Exhausted);

        stalls.record("database", Finding::Silent);
        assert_eq!(stalls.cause_of_backlog("CALL"), Cause::Silent);
    }

    #[test]
    fn a_full_pool_is_not_blamed_for_a_silent_database() {
        assert_eq!(Finding::Silent.cause("SELECT", Stage::Queued), Cause::Silent);
        assert_eq!(Finding::Unknown.cause("SELECT", Stage::Queued), Cause::Exhausted);
        assert_eq!(Finding::Waits(Vec::new()).cause("SELECT", Stage::Queued), Cause::Exhausted);
    }
}
