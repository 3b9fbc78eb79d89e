//! Connects the handover of sessions to the links.

use std::sync::Arc;

use dunlin_cluster::Peer;
use dunlin_cluster::frame::Said;
use dunlin_ids::NodeId;

use super::groups;
use crate::cluster::ClusterHost;
use crate::cluster::subsystem::{Sender, Subsystem};
use crate::service::{RouteEntry, Router};
use crate::session::SessionId;

pub(in crate::cluster) struct HandoverSubsystem;

impl Subsystem for HandoverSubsystem {
    fn handle_link(&self, host: &ClusterHost, peer: &Peer, is_up: bool) {
        if is_up {
            host.handle_linked(peer);
        }
    }

    fn handle_gate_link(&self, host: &ClusterHost, gate: NodeId, is_up: bool) {
        if !is_up {
            host.handovers.sessions().values_mut().for_each(|entry| entry.residence.handle_link_lost(gate));
        }
    }

    fn handle_frame(&self, host: &ClusterHost, sender: Sender<'_>, said: Said) -> Option<Said> {
        match (sender, said) {
            (Sender::Gate(gate), Said::Claim(claim)) => host.handle_claim(gate, &claim),
            (Sender::Gate(gate), Said::Installed(installed)) => {
                host.handle_installed(gate, SessionId::of(installed.session), installed.epoch);
            }
            (Sender::Gate(gate), Said::Rehome(rehome)) => host.handle_rehome(gate, &rehome),
            (Sender::Gate(_), Said::Gap(gap)) => host.handle_unreached(&gap),
            (Sender::Peer(peer), Said::Claimed(claimed)) => host.handle_claimed(peer, claimed),
            (Sender::Peer(peer), Said::Late(late)) => host.handle_late(peer, late),
            (Sender::Peer(peer), Said::Revoke(revoke)) => host.handle_revoke(peer, &revoke),
            (_, said) => return Some(said),
        }
        None
    }

    fn built_in_route(&self, router: &Router, route: &str) -> Option<Arc<RouteEntry>> {
        groups::built_in_route(router, route)
    }
}
