//! The list of voters for the page, including those whose node is down. Pure.
//!
//! A dead voter's node has no record, so the list comes from the members that a running voter reports.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use crate::drain::VoterGroup;

/// A voter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct VoterLine {
    /// ID of the voter.
    id: u64,
    /// The name of the voter's node, if this process has ever seen it.
    name: Option<String>,
    url: String,
    is_learner: bool,
    /// `up`, `disk full`, `stopped`, `missing` (its node is down or cannot be reached), or `unknown`.
    state: &'static str,
    /// The error if the disk is full or the voter has stopped.
    cause: Option<String>,
}

/// A registered node that may host a voter.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Known<'a> {
    pub(crate) urls: &'a [String],
    pub(crate) name: &'a str,
    /// Whether it is probably dead.
    pub(crate) is_unreached: bool,
}

/// The voters according to the report with the highest term. `names` are the last known names of nodes by
/// URL.
pub(crate) fn voters<'a>(
    statuses: impl IntoIterator<Item = &'a Value>,
    nodes: &[Known<'_>],
    names: &BTreeMap<String, String>,
) -> Vec<VoterLine> {
    let statuses: Vec<&Value> =
        statuses.into_iter().map(|status| &status["voter"]).filter(|status| !status.is_null()).collect();
    let is_running = |status: &&&Value| state_of(status).0 != "stopped";
    let newest = statuses.iter().filter(is_running).max_by_key(|status| status["term"].as_u64());
    let Some(newest) = newest.or(statuses.first()) else { return Vec::new() };

    // Only the leader knows which voters are responding.
    let leader = statuses.iter().find(|status| status["is_leader"] == true && is_running(status));
    let is_active = |id: &Value| {
        let mut members = leader?["members"].as_array()?.iter();
        members.find(|member| member["id"] == *id)?["is_active"].as_bool()
    };

    let line = |member: &Value| {
        let url = member["url"].as_str().unwrap_or_default();
        let node = nodes.iter().find(|node| node.urls.iter().any(|known| known == url));
        let own = statuses.iter().find(|status| status["member"] == member["id"]);
        let (state, cause) = match (own, node) {
            (Some(status), _) => state_of(status),
            _ if is_active(&member["id"]) == Some(true) => ("up", None),
            (None, Some(node)) if !node.is_unreached => ("unknown", None),
            (None, _) => ("missing", None),
        };
        VoterLine {
            id: member["id"].as_u64().unwrap_or_default(),
            name: node.map(|node| node.name.to_owned()).or_else(|| names.get(url).cloned()),
            url: url.to_owned(),
            is_learner: member["is_learner"] == true,
            state,
            cause,
        }
    };
    newest["members"].as_array().into_iter().flatten().map(line).collect()
}

/// Returns how many more voters can fail without losing quorum, or `None` if any voter's state is unknown.
pub(crate) fn to_spare(voters: &[VoterLine]) -> Option<usize> {
    let voters: Vec<&VoterLine> = voters.iter().filter(|voter| !voter.is_learner).collect();
    let count = |state: &str| voters.iter().filter(|voter| voter.state == state).count();
    let quorum = voters.len() / 2 + 1;
    if !voters.is_empty() && count("unknown") == 0 { Some(count("up").saturating_sub(quorum)) } else { None }
}

/// Summarizes the voters for the cost of a drain.
pub(crate) fn group_of(voters: &[VoterLine]) -> VoterGroup {
    let is_idle = |voter: &&VoterLine| voter.is_learner || !matches!(voter.state, "up" | "unknown");
    VoterGroup {
        size: voters.iter().filter(|voter| !voter.is_learner).count(),
        idle_urls: voters.iter().filter(is_idle).map(|voter| voter.url.clone()).collect(),
    }
}

/// Extracts the state and its cause from a voter's report.
fn state_of(status: &Value) -> (&'static str, Option<String>) {
    let cause = || status["health"].as_str().map(str::to_owned);
    match status["condition"].as_str() {
        Some("disk full") => ("disk full", cause()),
        Some("stopped") => ("stopped", cause()),
        _ => ("up", None),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn status(member: u64, condition: &str, is_leader: bool) -> Value {
        let member_of =
            |id: u64| json!({ "id": id, "url": format!("http://{id}"), "is_active": is_leader && id != 3 });
        let members: Vec<Value> = (1..=3).map(member_of).collect();
        json!({ "voter": {
            "member": member, "term": 7, "is_leader": is_leader, "condition": condition, "health": condition, "members": members,
        } })
    }

    fn states(statuses: &[Value], nodes: &[Known<'_>]) -> Vec<&'static str> {
        voters(statuses, nodes, &BTreeMap::new()).iter().map(|voter| voter.state).collect()
    }

    #[test]
    fn a_voter_without_a_node_is_missing_and_keeps_its_name() {
        let names = BTreeMap::from([("http://3".to_owned(), "n3".to_owned())]);
        let lines = voters(&[status(1, "running", true), status(2, "running", false)], &[], &names);
        assert_eq!(lines.iter().map(|voter| voter.state).collect::<Vec<_>>(), ["up", "up", "missing"]);
        assert_eq!(lines[2].name.as_deref(), Some("n3"));
    }

    #[test]
    fn a_voter_that_responds_to_the_leader_is_up_without_an_admin_port() {
        assert_eq!(states(&[status(1, "running", true)], &[]), ["up", "up", "missing"]);
    }

    #[test]
    fn without_a_leader_an_old_record_does_not_mean_that_a_voter_is_up() {
        let urls = ["http://2".to_owned()];
        let of = |is_unreached| [Known { urls: &urls, name: "n2", is_unreached }];
        assert_eq!(states(&[status(1, "running", false)], &of(true)), ["up", "missing", "missing"]);
        assert_eq!(states(&[status(1, "running", false)], &of(false)), ["up", "unknown", "missing"]);
    }

    #[test]
    fn the_margin_of_the_quorum_does_not_count_learners() {
        let line = |state, is_learner| VoterLine {
            id: 1,
            name: None,
            url: String::new(),
            is_learner,
            state,
            cause: None,
        };
        let spare = |states: &[&'static str]| {
            let voters = states.iter().map(|state| line(*state, false));
            to_spare(&voters.chain([line("up", true)]).collect::<Vec<_>>())
        };
        assert_eq!(spare(&["up", "up", "up"]), Some(1));
        assert_eq!(spare(&["up", "up", "missing"]), Some(0));
        assert_eq!(spare(&["up", "stopped", "disk full"]), Some(0), "there is no quorum");
        assert_eq!(spare(&["up", "up", "up", "up", "missing"]), Some(1));
        assert_eq!(spare(&["up", "up", "unknown"]), None);
        assert_eq!(spare(&[]), None);
    }

    #[test]
    fn a_voter_that_has_failed_is_listed_with_the_cause() {
        let lines =
            voters(&[status(1, "stopped", false), status(2, "disk full", false)], &[], &BTreeMap::new());
        assert_eq!((lines[0].state, lines[0].cause.as_deref()), ("stopped", Some("stopped")));
        assert_eq!(lines[1].state, "disk full");
        assert!(voters(&[], &[], &BTreeMap::new()).is_empty());
    }
}
