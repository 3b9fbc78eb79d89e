//! Reports for a view that this owner does not have yet.

use dunlin_ids::{NodeId, SessionId};

use crate::logins::limits::EARLY_SESSIONS_MAX;
use crate::logins::message::Report;

/// Reports waiting for their view, in arrival order.
///
/// The buffer is bounded. Past the limit, reports are first stripped of their sessions and eventually
/// dropped. The periodic table comparison then restores the missing sessions.
#[derive(Debug)]
pub(super) struct EarlyReports {
    reports: Vec<(NodeId, Report)>,
    /// Number of reports plus the number of sessions in them.
    len: usize,
    len_max: usize,
}

impl Default for EarlyReports {
    fn default() -> Self {
        Self { reports: Vec::new(), len: 0, len_max: EARLY_SESSIONS_MAX }
    }
}

fn len_of(report: &Report) -> usize {
    1 + report.entries.len()
}

impl EarlyReports {
    pub(super) fn push(&mut self, gate: NodeId, mut report: Report) {
        let room = self.len_max.saturating_sub(self.len);
        if len_of(&report) > room {
            report.entries = Vec::new();
        }
        if room > 0 {
            self.len += len_of(&report);
            self.reports.push((gate, report));
        }
    }

    /// Removes and returns all reports.
    pub(super) fn take(&mut self) -> Vec<(NodeId, Report)> {
        self.len = 0;
        std::mem::take(&mut self.reports)
    }

    /// Removes the reports from a gate whose link went down.
    pub(super) fn remove_gate(&mut self, gate: NodeId) {
        self.reports.retain(|(other, _)| *other != gate);
        self.count();
    }

    /// Removes a session that has ended.
    pub(super) fn remove_session(&mut self, session: SessionId) {
        for (_, report) in &mut self.reports {
            report.entries.retain(|entry| entry.login.session != session);
        }
        self.count();
    }

    fn count(&mut self) {
        self.len = self.reports.iter().map(|(_, report)| len_of(report)).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Time;
    use crate::logins::login::{Login, LoginKey};
    use crate::logins::message::ReportEntry;

    fn report(sessions: std::ops::Range<u64>) -> Report {
        let entry = |session| {
            let session = SessionId::of(session);
            let login = Login { key: LoginKey::new("ann", ""), session, client: 0, connection: 0 };
            ReportEntry { login, age: Time::ZERO, token: None }
        };
        Report { view: 2, entries: sessions.map(entry).collect(), ..Report::default() }
    }

    fn sizes(early: &EarlyReports) -> Vec<usize> {
        early.reports.iter().map(|(_, report)| report.entries.len()).collect()
    }

    #[test]
    fn over_the_limit_reports_lose_their_sessions_and_then_are_dropped() {
        let mut early = EarlyReports { len_max: 8, ..EarlyReports::default() };
        early.push(NodeId(1), report(0..5));
        early.push(NodeId(2), report(5..9));
        early.push(NodeId(3), report(9..9));
        early.push(NodeId(4), report(9..9));
        assert_eq!((sizes(&early), early.len), (vec![5, 0, 0], 8));
        early.remove_session(SessionId::of(3));
        early.remove_gate(NodeId(2));
        assert_eq!((sizes(&early), early.len), (vec![4, 0], 6));
        assert_eq!((early.take().len(), early.len), (2, 0));
    }
}
