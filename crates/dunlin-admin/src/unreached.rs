//! Finds nodes that others cannot reach, from the links in their reports. Pure.

use std::collections::BTreeMap;

use dunlin::NodeId;
use serde::Serialize;
use serde_json::Value;

use crate::limits::OUTAGE_SECS_MIN;

/// A node that cannot reach another one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct NotReachedBy {
    name: String,
    /// Duration of the outage.
    seconds: u64,
    /// The error from its last attempt.
    cause: Option<String>,
}

/// The nodes that others cannot reach, by ID, from the reports of all nodes.
pub(crate) fn unreached<'a>(
    statuses: impl IntoIterator<Item = &'a Value>,
) -> BTreeMap<NodeId, Vec<NotReachedBy>> {
    let mut unreached: BTreeMap<NodeId, Vec<NotReachedBy>> = BTreeMap::new();
    for status in statuses {
        for link in status["links"].as_array().into_iter().flatten() {
            // The field is absent while the link is up.
            let Some(seconds) = link["down_for"]["secs"].as_u64() else { continue };

            if let Some(node) = link["node"].as_u64()
                && seconds >= OUTAGE_SECS_MIN
            {
                unreached.entry(NodeId(node)).or_default().push(NotReachedBy {
                    name: status["name"].as_str().unwrap_or_default().to_owned(),
                    seconds,
                    cause: link["cause"].as_str().map(str::to_owned),
                });
            }
        }
    }
    unreached
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_node_is_listed_with_those_that_cannot_reach_it_for_some_time() {
        let id = u64::MAX - 1;
        let down =
            |secs: u64| json!({ "node": id, "down_for": { "secs": secs, "nanos": 0 }, "cause": "refused" });
        let statuses = [
            json!({ "name": "gate-1", "links": [down(60), { "node": 2, "down_for": null }] }),
            json!({ "name": "gate-2", "links": [down(0)] }),
        ];
        let by = NotReachedBy { name: "gate-1".into(), seconds: 60, cause: Some("refused".into()) };
        assert_eq!(unreached(&statuses), BTreeMap::from([(NodeId(id), vec![by])]));
    }
}
