//! Decides from the reports of an ID's runner and backup whether a command may run. Pure.

use serde::{Deserialize, Serialize};

use super::records::{Outcome, Record};
use crate::server::run::CommandResponse;

/// What a node knew of an ID when another one claimed it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    /// Whether the node itself is claiming or running a command with this ID.
    pub(super) is_running: bool,
    pub(super) record: Option<Record>,
}

#[derive(Debug)]
pub(super) enum Verdict {
    Run,
    Done {
        digest: Box<[u8]>,
        response: CommandResponse,
    },
    /// Another node is running the command, or has claimed it and hasn't reported since.
    Running,
    /// The node that claimed the command has left the cluster without sending a response.
    Unknown,
}

/// `nodes` lists the IDs of the cluster's nodes, each with its report if it was asked and has responded.
pub(super) fn decide(nodes: &[(u64, Option<Report>)]) -> Verdict {
    let reports = || nodes.iter().filter_map(|(_, report)| report.as_ref());

    let mut is_running = reports().any(|report| report.is_running);
    let mut is_unknown = false;
    for record in reports().filter_map(|report| report.record.as_ref()) {
        match &record.outcome {
            Outcome::Done { digest, response } => {
                return Verdict::Done { digest: digest.clone(), response: response.clone() };
            }
            Outcome::Claimed { node: claimant } => match nodes.iter().find(|(node, _)| node == claimant) {
                // The claimant's own report is more recent than this claim, whose release may have been lost.
                Some((_, Some(_))) => {}
                Some((_, None)) => is_running = true,
                None => is_unknown = true,
            },
        }
    }

    if is_running {
        Verdict::Running
    } else if is_unknown {
        Verdict::Unknown
    } else {
        Verdict::Run
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn idle() -> Report {
        Report { is_running: false, record: None }
    }

    #[test]
    fn a_claim_prevents_a_run_unless_its_node_reports_that_it_is_idle() {
        let claimed = || {
            let record = Record::new(Default::default(), Outcome::Claimed { node: 2 });
            (1, Some(Report { record: Some(record), ..idle() }))
        };
        let running = Report { is_running: true, ..idle() };

        assert!(matches!(decide(&[claimed(), (2, Some(idle()))]), Verdict::Run));
        assert!(matches!(decide(&[claimed(), (2, Some(running))]), Verdict::Running));
        assert!(matches!(decide(&[claimed(), (2, None)]), Verdict::Running));
        assert!(matches!(decide(&[claimed()]), Verdict::Unknown));
        assert!(matches!(decide(&[(1, Some(idle())), (2, None)]), Verdict::Run));
    }
}
