//! Derives events from two observations of a cluster. Pure.

use std::collections::{BTreeMap, BTreeSet};

use dunlin::NodeId;

use crate::events::{Event, EventKind};

/// The state of the cluster as this process observes it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Observation {
    /// Name and state of each node, by ID.
    pub(crate) nodes: BTreeMap<NodeId, (String, &'static str)>,
    /// The reason each unfit node is unhealthy, by ID.
    pub(crate) unfit: BTreeMap<NodeId, String>,
    /// Name of the leader's node, if it is known, and the term.
    pub(crate) leader: Option<(Option<String>, u64)>,
    /// Outgoing links of this process's nodes, and whether they are up.
    pub(crate) links: BTreeMap<(String, String), bool>,
    /// Counter values of this process's nodes, keyed by node and counter name.
    pub(crate) counts: BTreeMap<(String, &'static str), u64>,
    /// The service and key of each parked room.
    pub(crate) parked: BTreeSet<(String, String)>,
    /// How often the rooms' Node process was replaced, by the `reason` of its metrics.
    pub(crate) restarts: BTreeMap<String, u64>,
}

/// The counters of the Node process's restarts.
pub(crate) const RESTARTS: [&str; 2] =
    ["dunlin_script_process_failures_total", "dunlin_script_process_replacements_total"];

/// Counters that emit an event when they increase, and the event's text.
pub(crate) const COUNTED: [(&str, EventKind, &str); 7] = [
    ("slow_clients", EventKind::Clients, "disconnected as too slow"),
    ("protocol_faults", EventKind::Clients, "closed for breaking the protocol"),
    ("handshakes_timed_out", EventKind::Clients, "closed by the handshake timeout"),
    ("origins_refused", EventKind::Clients, "rejected for their origin"),
    ("connections_shed", EventKind::Clients, "rejected by a limit"),
    ("panics", EventKind::Handlers, "handler panics"),
    ("timeouts", EventKind::Handlers, "handler timeouts"),
];

/// Returns the events between two observations.
pub(crate) fn changes(before: &Observation, after: &Observation) -> Vec<Event> {
    let mut events = Vec::new();
    nodes(before, after, &mut events);
    if after.leader != before.leader {
        events.extend(leader(after));
    }

    for ((from, to), is_up) in &after.links {
        let was_up = before.links.get(&(from.clone(), to.clone()));
        if was_up.is_none_or(|was_up| was_up != is_up) {
            let text = match is_up {
                true => format!("{from} is linked with {to}"),
                false if was_up.is_some() => format!("{from} lost its link to {to}"),
                false => continue,
            };
            events.push(Event::new(EventKind::Link, text));
        }
    }

    for (what, kind, words) in COUNTED {
        for ((node, _), count) in after.counts.iter().filter(|((_, counted), _)| *counted == what) {
            let counted_before = before.counts.get(&(node.clone(), what)).copied().unwrap_or_default();
            let more = count.saturating_sub(counted_before);
            if more > 0 {
                events.push(Event::new(kind, format!("{node}: {more} {words}")));
            }
        }
    }

    rooms(before, after, &mut events);
    events
}

fn rooms(before: &Observation, after: &Observation, events: &mut Vec<Event>) {
    let mut add = |text: String| events.push(Event::new(EventKind::Handlers, text));
    for (service, key) in after.parked.difference(&before.parked) {
        add(format!("the room `{key}` of {service} kept failing, and is parked"));
    }

    for (reason, count) in &after.restarts {
        if count > before.restarts.get(reason).unwrap_or(&0) {
            add(match &**reason {
                "exited" => "this node's Node process exited, which aborted its rooms".to_owned(),
                "frozen" => "this node's Node process froze, which aborted its rooms".to_owned(),
                _ => format!("this node's rooms moved to a fresh Node process ({reason})"),
            });
        }
    }
}

fn nodes(before: &Observation, after: &Observation, events: &mut Vec<Event>) {
    let mut add = |text: String| events.push(Event::new(EventKind::Node, text));
    for (id, (name, state)) in &after.nodes {
        match before.nodes.get(id) {
            None => add(format!("{name} joined, {state}")),
            Some((_, was)) if was != state => add(format!("{name} is {state}")),
            Some(_) => {}
        }
        match (before.unfit.get(id), after.unfit.get(id)) {
            (None, Some(reason)) => add(format!("{name} is unfit: {reason}")),
            (Some(_), None) => add(format!("{name} is healthy again")),
            _ => {}
        }
    }

    for (id, (name, _)) in &before.nodes {
        if !after.nodes.contains_key(id) {
            add(format!("{name} left"));
        }
    }
}

fn leader(after: &Observation) -> Option<Event> {
    let text = match after.leader.as_ref()? {
        (Some(name), term) => format!("{name} leads in term {term}"),
        (None, term) => format!("no leader in term {term}; traffic continues, changes wait"),
    };
    Some(Event::new(EventKind::Leader, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observation(leader: Option<&str>, term: u64) -> Observation {
        Observation { leader: Some((leader.map(str::to_owned), term)), ..Observation::default() }
    }

    fn texts(before: &Observation, after: &Observation) -> Vec<String> {
        changes(before, after).into_iter().map(|event| event.text).collect()
    }

    #[test]
    fn a_new_leader_causes_one_event() {
        assert_eq!(texts(&observation(Some("n1"), 1), &observation(None, 2)).len(), 1);
        assert_eq!(texts(&observation(None, 2), &observation(Some("n2"), 2)), ["n2 leads in term 2"]);
        assert!(texts(&observation(Some("n2"), 2), &observation(Some("n2"), 2)).is_empty());
    }

    #[test]
    fn nodes_that_join_change_and_leave_cause_events() {
        let of = |nodes: &[(u64, &str, &'static str)]| Observation {
            nodes: nodes
                .iter()
                .map(|(id, name, state)| (NodeId(*id), ((*name).to_owned(), *state)))
                .collect(),
            ..Observation::default()
        };
        let before = of(&[(1, "n1", "up"), (2, "n2", "up")]);
        let after = of(&[(2, "n2", "draining"), (3, "n1", "joining")]);
        assert_eq!(texts(&before, &after), ["n2 is draining", "n1 joined, joining", "n1 left"]);
    }

    #[test]
    fn a_link_causes_an_event_when_it_is_established_or_lost() {
        let of = |is_up| Observation {
            links: BTreeMap::from([(("n1".to_owned(), "n2".to_owned()), is_up)]),
            ..Observation::default()
        };
        assert!(texts(&Observation::default(), &of(false)).is_empty());
        assert_eq!(texts(&of(false), &of(true)), ["n1 is linked with n2"]);
        assert_eq!(texts(&of(true), &of(false)), ["n1 lost its link to n2"]);
    }

    #[test]
    fn a_parked_room_and_a_restart_of_node_cause_one_event_each() {
        let before = Observation { restarts: [("leak".to_owned(), 0)].into(), ..Observation::default() };
        let after = Observation {
            parked: [("Game".to_owned(), "pond".to_owned())].into(),
            restarts: [("leak".to_owned(), 1)].into(),
            ..Observation::default()
        };

        let wanted = [
            "the room `pond` of Game kept failing, and is parked",
            "this node's rooms moved to a fresh Node process (leak)",
        ];
        assert_eq!(texts(&before, &after), wanted);
        assert!(texts(&after, &after).is_empty());
    }

    #[test]
    fn an_event_has_the_increase_of_a_counter() {
        let of = |count| Observation {
            counts: BTreeMap::from([(("n1".to_owned(), "slow_clients"), count)]),
            ..Observation::default()
        };
        assert_eq!(texts(&of(2), &of(5)), ["n1: 3 disconnected as too slow"]);
        assert!(texts(&of(5), &of(5)).is_empty());
        assert!(texts(&of(5), &of(0)).is_empty(), "the counters of a restarted node begin with 0");
    }
}
