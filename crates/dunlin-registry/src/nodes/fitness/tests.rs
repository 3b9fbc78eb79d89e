//! Tests the fitness rule on small tables.

use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::nodes::{NodeReport, key_of};
use crate::store::KeyValue;

/// Identical nodes with IDs starting at 1.
struct Cluster(Vec<(NodeRecord, NodeReport)>);

impl Cluster {
    fn of(count: u64) -> Self {
        let record = |id| NodeRecord {
            id,
            state: NodeState::Up.into(),
            roles: vec![NodeRole::Gate.into()],
            services: vec!["Stored".into(), "Plain".into()],
            ..NodeRecord::default()
        };
        Self((1..=count).map(|id| (record(id), NodeReport::default())).collect())
    }

    fn node(&mut self, id: u64) -> &mut (NodeRecord, NodeReport) {
        &mut self.0[id as usize - 1]
    }

    fn joining(mut self, id: u64) -> Self {
        self.node(id).0.set_state(NodeState::Joining);
        self
    }

    /// Both ends report each link.
    fn without_links(mut self, links: &[(u64, u64)]) -> Self {
        for &(from, to) in links {
            self.node(from).1.unreached.push(to);
            self.node(to).1.not_reached_by.push(from);
            for id in [from, to] {
                self.node(id).1.faults = vec![NodeFault::new(FaultKind::Links, "no link", Vec::new())];
            }
        }
        self
    }

    fn without_store(mut self, ids: &[u64]) -> Self {
        for id in ids {
            let fault = NodeFault::new(FaultKind::RoomStore, "no store", vec!["Stored".into()]);
            self.node(*id).1.faults.push(fault);
        }
        self
    }

    fn blocked(mut self, ids: &[u64]) -> Self {
        ids.iter().for_each(|id| self.node(*id).1.is_blocked = true);
        self
    }

    fn marked(mut self, ids: &[u64]) -> Self {
        for id in ids {
            self.node(*id).1.faults.iter_mut().for_each(|fault| fault.is_own = true);
        }
        self
    }

    fn table(&self) -> NodeTable {
        let entry = |(record, report): &(NodeRecord, NodeReport)| KeyValue {
            key: key_of(record.id).into(),
            value: report.after(record).into(),
            ..KeyValue::default()
        };
        NodeTable::of(&self.0.iter().map(entry).collect::<Vec<_>>())
    }

    fn select(&self, is_meant: impl Fn(&NodeTable, NodeId) -> bool) -> Vec<u64> {
        let table = self.table();
        table.iter().map(|node| node.id).filter(|id| is_meant(&table, NodeId(*id))).collect()
    }

    fn at_fault(&self) -> Vec<u64> {
        self.select(|table, id| FaultKind::ALL.iter().any(|kind| table.is_at_fault(id, *kind)))
    }
}

#[test]
fn the_node_with_the_most_missing_links_is_at_fault_in_either_direction() {
    assert_eq!(Cluster::of(3).without_links(&[(2, 1), (3, 1)]).at_fault(), [1]);
    assert_eq!(Cluster::of(3).without_links(&[(1, 2), (1, 3)]).at_fault(), [1]);
}

#[test]
fn of_two_nodes_without_a_link_the_unfit_the_new_or_the_unreached_one_is_at_fault() {
    let pair = || Cluster::of(3).without_links(&[(2, 1)]);
    assert_eq!(pair().at_fault(), [1]);
    assert_eq!(pair().joining(2).at_fault(), [2]);
    assert_eq!(pair().marked(&[2]).at_fault(), [2]);
}

#[test]
fn missing_links_between_all_nodes_are_the_fault_of_new_nodes_only() {
    let all = || Cluster::of(3).without_links(&[(1, 2), (2, 3), (3, 1)]);
    assert_eq!(all().at_fault(), [0; 0]);
    assert_eq!(all().joining(1).joining(2).at_fault(), [1, 2]);
}

#[test]
fn a_store_that_fails_for_most_nodes_is_the_fault_of_none() {
    assert_eq!(Cluster::of(3).without_store(&[2]).at_fault(), [2]);
    assert_eq!(Cluster::of(2).without_store(&[2]).at_fault(), [2]);
    assert_eq!(Cluster::of(1).without_store(&[1]).at_fault(), [0; 0]);
    assert_eq!(Cluster::of(3).without_store(&[1, 2]).at_fault(), [0; 0]);
    assert_eq!(Cluster::of(3).without_store(&[1, 2]).marked(&[1]).at_fault(), [1]);
}

#[test]
fn a_new_node_is_at_fault_while_the_store_works_for_any_running_one() {
    assert_eq!(Cluster::of(4).joining(4).without_store(&[2, 3, 4]).at_fault(), [4]);
    assert_eq!(Cluster::of(3).joining(3).without_store(&[1, 2, 3]).at_fault(), [0; 0]);
    assert_eq!(Cluster::of(1).joining(1).without_store(&[1]).at_fault(), [0; 0]);
}

#[test]
fn a_node_without_its_store_is_unfit_for_clients_and_stored_rooms_only() {
    let cluster = Cluster::of(3).without_store(&[2]).marked(&[2]);
    assert_eq!(cluster.select(NodeTable::is_fit_for_clients), [1, 3]);
    assert_eq!(cluster.select(|table, id| table.is_fit_for(id, "Stored")), [1, 3]);
    assert_eq!(cluster.select(|table, id| table.must_hand_over(id, "Stored")), [2]);
    assert_eq!(cluster.select(|table, id| table.is_fit_for(id, "Plain")), [1, 2, 3]);
    assert_eq!(cluster.table().fit_owners(|_| true), [1, 2, 3]);
    assert_eq!(cluster.table().unfit_reason(NodeId(2)).as_deref(), Some("no store"));
}

#[test]
fn marks_of_all_nodes_have_no_effect() {
    let cluster = Cluster::of(2).without_links(&[(1, 2)]).without_store(&[1, 2]).marked(&[1, 2]);
    assert_eq!(cluster.select(NodeTable::is_fit_for_clients), [1, 2]);
    assert_eq!(cluster.select(|table, id| table.must_hand_over(id, "Stored")), [0; 0]);
    assert_eq!(cluster.table().fit_owners(|_| true), [1, 2]);
}

#[test]
fn a_node_that_is_cut_off_owns_nothing() {
    let cluster = Cluster::of(3).without_links(&[(1, 3), (2, 3)]).marked(&[3]);
    assert_eq!(cluster.table().fit_owners(|_| true), [1, 2]);
}

#[test]
fn a_report_does_not_change_the_record_that_it_is_stored_with() {
    let (record, report) = Cluster::of(2).without_links(&[(1, 2)]).0.remove(0);
    assert_eq!(NodeRecord::decode(&*report.after(&record)).unwrap(), record);
}

proptest! {
    #[test]
    fn at_most_half_are_at_fault_and_their_marks_do_not_change_that(
        links in proptest::collection::vec((1_u64..=6, 1_u64..=6), 0..12),
    ) {
        let cluster = Cluster::of(6).without_links(&links);
        let at_fault = cluster.at_fault();
        prop_assert!(at_fault.len() <= 3);
        let is_covered = |(from, to): &(u64, u64)| from == to || at_fault.contains(from) || at_fault.contains(to);
        prop_assert!(at_fault.is_empty() || links.iter().all(is_covered));
        prop_assert_eq!(cluster.marked(&at_fault).at_fault(), at_fault);
    }
}

#[test]
fn a_blocked_gate_leaves_the_balancer_only_while_a_fit_gate_is_free() {
    let staying = |cluster: Cluster| [1, 2, 3].map(|id| cluster.table().stays_ready_if_blocked(NodeId(id)));
    assert_eq!(staying(Cluster::of(3).blocked(&[1])), [false, true, true]);
    assert_eq!(staying(Cluster::of(3).blocked(&[1, 2])), [false, false, true]);
    assert_eq!(staying(Cluster::of(3).blocked(&[1, 2, 3])), [true; 3]);
    assert_eq!(staying(Cluster::of(3).blocked(&[1, 2]).joining(3)), [true; 3]);
    assert_eq!(staying(Cluster::of(3).blocked(&[1, 2]).without_store(&[3]).marked(&[3])), [true; 3]);
}

#[test]
fn a_node_that_has_not_reported_its_missing_link_is_no_witness() {
    let mut cluster = Cluster::of(2).without_links(&[(1, 2), (2, 1)]);
    assert!(cluster.table().has_link_witness(NodeId(2)));

    cluster.node(1).1 = NodeReport::default();
    assert!(!cluster.table().has_link_witness(NodeId(2)));
}
