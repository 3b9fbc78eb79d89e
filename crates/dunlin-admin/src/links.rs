//! Metrics for inter-node links, in the Prometheus text format. Pure.
//!
//! The global recorder keeps every series until the process exits, but a link's series must disappear with
//! the link. A restarted node has a new ID and the same name. Series are keyed by name, so the links to both
//! records are summed while both exist.

use std::collections::BTreeMap;

use dunlin::NodeId;
use dunlin::internal::LinkState;

use crate::families::Kind::{self, Counter, Gauge};
use crate::families::write_family;

/// The links of this process's nodes, keyed by the names of both ends.
#[derive(Debug, Default)]
pub(crate) struct Links(BTreeMap<(String, String), Link>);

/// Combined metrics for the links to all records that share a name.
#[derive(Debug, Default, Clone, PartialEq)]
struct Link {
    is_up: bool,
    in_flight: usize,
    round_trip_secs: Option<f64>,
    /// Total links established, including those to the node's previous processes.
    total: u64,
    /// That count per record ID, as of the last measurement.
    counted: BTreeMap<NodeId, u64>,
}

/// A snapshot of a link's state.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct LinkSample {
    pub(crate) node: NodeId,
    pub(crate) to: String,
    pub(crate) is_up: bool,
    pub(crate) links: u64,
    pub(crate) in_flight: usize,
    pub(crate) round_trip_secs: Option<f64>,
}

impl From<LinkState> for LinkSample {
    fn from(link: LinkState) -> Self {
        let LinkState { node, name, is_up, links, in_flight, round_trip, .. } = link;
        let round_trip_secs = round_trip.map(|time| time.as_secs_f64());
        Self { node: NodeId(node), to: name, is_up, links, in_flight, round_trip_secs }
    }
}

impl Links {
    /// Replaces the links of a node with its current ones.
    pub(crate) fn measure(&mut self, from: &str, seen: impl IntoIterator<Item = LinkSample>) {
        let mut now: BTreeMap<(String, String), Link> = BTreeMap::new();
        for LinkSample { node, to, is_up, links, in_flight, round_trip_secs } in seen {
            let key = (from.to_owned(), to);
            let before = self.0.get(&key);
            let link = now
                .entry(key)
                .or_insert_with(|| Link { total: before.map_or(0, |link| link.total), ..Link::default() });
            link.is_up |= is_up;
            link.in_flight += in_flight;
            link.round_trip_secs = link.round_trip_secs.or(round_trip_secs);
            let counted = before.and_then(|link| link.counted.get(&node)).copied().unwrap_or_default();
            link.total += links.saturating_sub(counted);
            link.counted.insert(node, links);
        }
        self.0.retain(|(node, _), _| node != from);
        self.0.append(&mut now);
    }

    /// Removes the links of nodes that are no longer in this process.
    pub(crate) fn retain(&mut self, is_here: impl Fn(&str) -> bool) {
        self.0.retain(|(from, _), _| is_here(from));
    }

    /// Writes all metrics.
    pub(crate) fn write(&self, text: &mut String) {
        let yes = |is_so: bool| if is_so { 1.0 } else { 0.0 };
        self.write_metric(text, "dunlin_link_up", Gauge, |link| Some(yes(link.is_up)));
        self.write_metric(text, "dunlin_link_calls_in_flight", Gauge, |link| Some(link.in_flight as f64));
        self.write_metric(text, "dunlin_links_total", Counter, |link| Some(link.total as f64));
        self.write_metric(text, "dunlin_link_round_trip_seconds", Gauge, |link| link.round_trip_secs);
    }

    fn write_metric(&self, text: &mut String, name: &str, kind: Kind, value: impl Fn(&Link) -> Option<f64>) {
        let series = self.0.iter().filter_map(|((from, to), link)| {
            Some(([("node", from.as_str()), ("to", to.as_str())], value(link)?))
        });
        write_family(text, name, kind, series);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::samples;

    fn seen(node: u64, is_up: bool, links: u64) -> LinkSample {
        LinkSample {
            node: NodeId(node),
            to: "back".to_owned(),
            is_up,
            links,
            in_flight: 1,
            round_trip_secs: None,
        }
    }

    fn values(links: &Links, name: &str) -> Vec<f64> {
        let mut text = String::new();
        links.write(&mut text);
        samples(&text).into_iter().filter(|sample| sample.name == name).map(|sample| sample.value).collect()
    }

    #[test]
    fn a_restarted_node_is_up_while_its_old_record_exists() {
        let mut links = Links::default();
        for looks in [[seen(1, false, 3), seen(2, true, 1)], [seen(2, true, 1), seen(1, false, 3)]] {
            links.measure("gate", looks);
            assert_eq!(values(&links, "dunlin_link_up"), [1.0]);
            assert_eq!(values(&links, "dunlin_links_total"), [4.0]);
        }
        links.measure("gate", [seen(2, true, 2)]);
        assert_eq!(values(&links, "dunlin_links_total"), [5.0], "a counter does not fall");
    }

    #[test]
    fn a_link_that_no_longer_exists_has_no_series() {
        let mut links = Links::default();
        links.measure("gate", [seen(1, true, 1)]);
        links.measure("other", [seen(1, true, 1)]);
        links.measure("gate", []);
        assert_eq!(values(&links, "dunlin_link_up"), [1.0]);
        links.retain(|name| name == "gate");
        assert_eq!(values(&links, "dunlin_link_up"), [0.0; 0]);
    }
}
