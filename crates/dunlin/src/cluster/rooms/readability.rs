//! Checks that a joining node can read the cluster's rooms, so that a rollout halts at its first bad node.
//!
//! The node decodes samples from the running hosts and from the store. It sends those that fail back to the
//! hosts, and halts if a room's own host can read it ([`Sample::halts`]). So a node can always join a
//! cluster that runs only its release, and a rollback that would lose the newer release's rooms halts too. A
//! host's declarations count as a sample, because its rooms can start to use them after the check.
//!
//! Invariants: the check changes no room. Only a joining node runs it, so no room makes a running node unfit.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use dunlin_ids::NodeId;
use dunlin_links::Peer;
use dunlin_registry::nodes::{FaultKind, NodeFault, NodeState};
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{DistributedRooms, exchange};
use crate::cluster::mesh::Mesh;
use crate::error::{Error, Result};
use crate::room::{LocalService, Mismatch, Sample, Source, run_decoding, without_stalling};
use crate::service::{BoxFuture, Call, CallOrigin, Reply, is_application_name};

/// Route for a joining node's [`Request`]s.
pub(super) const SAMPLES: &str = "$room.samples";

#[derive(Serialize, Deserialize)]
struct Request {
    service: String,
    /// Without this, the response has [`Sample`]s of the open rooms. With it, each one's [`Mismatch`]es.
    samples: Option<Vec<Sample>>,
}

/// The result of a service's check. It stands until another host appears, so a halted rollout doesn't resume
/// just because a room has ended.
#[derive(Clone, Default)]
pub(super) struct Verdict {
    /// The hosts that took part to the end.
    hosts: BTreeSet<NodeId>,
    is_unreadable: bool,
}

/// The samples that this node can't read, and each one's mismatches.
type Failing = (Vec<Sample>, Vec<Vec<Mismatch>>);

/// A room that keeps this node from joining.
struct Halt {
    /// `None` for a host's declarations.
    key: Option<String>,
    error: String,
}

impl DistributedRooms {
    /// Returns the fault of a joining node that can't read the cluster's rooms.
    pub(in crate::cluster) async fn check_readability(self: Arc<Self>) -> Option<NodeFault> {
        if !self.mesh.app.upgrade()?.gate.checks_rooms {
            return None;
        }

        let mut unreadable = Vec::new();
        // One service at a time, so that the samples take little memory.
        for service in &self.mesh.record.rooms {
            let rooms = self.clone();
            let name = service.name.clone();
            // The framework keeps its own rooms compatible.
            if service.may_move
                && is_application_name(&name)
                && self.mesh.on_app_runtime(rooms.fails_to_read(name)).await?
            {
                unreadable.push(service.name.clone());
            }
        }
        if unreadable.is_empty() {
            return None;
        }

        // Health checks show the reason, so it must not quote a room.
        let reason = format!("it cannot read the cluster's {} rooms; see its log", unreadable.join(", "));
        Some(NodeFault::new(FaultKind::RoomVersion, &reason, unreadable))
    }

    async fn fails_to_read(self: Arc<Self>, name: String) -> bool {
        let Some(service) = self.mesh.router.parts().rooms.get(&name) else { return false };
        let before = self.verdicts.lock().get(&name).cloned().unwrap_or_default();
        let mut hosts = self.mesh.links.peers_with(&name).to_vec();
        hosts.retain(|host| host.is_up() && host.record().state() == NodeState::Up);
        if hosts.iter().all(|host| before.hosts.contains(&host.node_id())) {
            return before.is_unreadable;
        }

        let batches = self.collect_samples(&name, service.is_saved(), &mut hosts).await;
        // A new node must be able to replace hosts that hang.
        if hosts.is_empty() {
            return before.is_unreadable;
        }

        let len = batches.iter().map(|batch| Sample::total_len(batch)).sum();
        let failing = run_decoding(service, len, move |service| failing_samples(service, batches)).await;
        let Some(failing) = failing else { return before.is_unreadable };
        let halt = self.find_halt(&name, failing, &mut hosts).await;
        if let Some(Halt { key, error }) = halt.as_ref()
            && !before.is_unreadable
        {
            let hint = "deploy a release that can read them; `node.checks_rooms = false` joins anyway";
            tracing::error!(
                service = &*name,
                key = key.as_deref(),
                error,
                hint,
                "this release cannot read the cluster's rooms"
            );
        }

        let hosts = hosts.iter().map(|host| host.node_id()).collect();
        self.verdicts.lock().insert(name, Verdict { hosts, is_unreadable: halt.is_some() });
        halt.is_some()
    }

    /// Returns a batch of samples from each host that responds, and one from the store.
    async fn collect_samples(
        &self,
        name: &str,
        is_saved: bool,
        hosts: &mut Vec<Arc<Peer>>,
    ) -> Vec<Vec<Sample>> {
        let request = Request { service: name.to_owned(), samples: None };
        let mut batches: Vec<Vec<Sample>> = self.ask_hosts(hosts, &request).await;
        for (host, batch) in hosts.iter().zip(&mut batches) {
            for sample in batch {
                sample.source = Source::Host(host.node_id());
            }
        }

        let storage = self.mesh.router.parts().rooms.storage.as_ref();
        if let Some(storage) = storage
            && is_saved
            && !hosts.is_empty()
        {
            batches.push(storage.sample(name).await);
        }

        let rooms = batches.iter().flatten().filter(|sample| sample.declared.is_none()).count();
        if rooms > 0 {
            tracing::info!(
                service = name,
                rooms,
                "checking that this release can read the cluster's rooms before it joins"
            );
        }
        batches
    }

    /// Asks the hosts about the samples that this node can't read, and returns the first that halts it.
    async fn find_halt(
        &self,
        name: &str,
        (samples, mismatches): Failing,
        hosts: &mut Vec<Arc<Peer>>,
    ) -> Option<Halt> {
        if samples.is_empty() {
            return None;
        }
        let request = Request { service: name.to_owned(), samples: Some(samples) };
        let responses: Vec<Vec<Vec<Mismatch>>> = self.ask_hosts(hosts, &request).await;

        request.samples.iter().flatten().zip(mismatches).enumerate().find_map(|(index, (sample, own))| {
            let by_host = hosts.iter().zip(&responses);
            let by_host: Vec<_> =
                by_host.filter_map(|(host, found)| Some((host.node_id(), &**found.get(index)?))).collect();
            let halting = own.into_iter().find(|mismatch| sample.halts(mismatch, &by_host))?;
            let key = if sample.declared.is_none() { Some(sample.key.clone()) } else { None };
            Some(Halt { key, error: halting.error })
        })
    }

    /// Sends a request to all hosts, and removes those that don't respond.
    async fn ask_hosts<T: DeserializeOwned>(&self, hosts: &mut Vec<Arc<Peer>>, request: &Request) -> Vec<T> {
        let body = encode(request, request.samples.as_deref().map_or(0, Sample::total_len));
        let slowness = self.mesh.waits.slowness;
        let replies =
            join_all(hosts.iter().map(|host| exchange::ask(host, SAMPLES, body.clone(), slowness))).await;

        let mut responses = Vec::new();
        for (host, reply) in std::mem::take(hosts).into_iter().zip(replies) {
            if let Some(response) = reply.and_then(|reply| decode(&reply)) {
                responses.push(response);
                hosts.push(host);
            } else {
                let service = &*request.service;
                let record = host.record();
                tracing::warn!(
                    service,
                    node = &*record.name,
                    "cannot check a node's rooms: it did not respond"
                );
            }
        }
        responses
    }
}

/// Returns one batch of the samples that this node can't read, and each one's mismatches.
fn failing_samples(service: &dyn LocalService, batches: Vec<Vec<Sample>>) -> Failing {
    let mut failing = Vec::new();
    let mut mismatches = Vec::new();
    for sample in batches.into_iter().flatten() {
        let found = service.mismatches(&sample);
        if !found.is_empty() {
            failing.push(sample);
            mismatches.push(found);
            if Sample::is_full(&failing) {
                break;
            }
        }
    }
    (failing, mismatches)
}

/// Handles [`SAMPLES`] on a running host.
pub(super) async fn serve_samples(rooms: Weak<DistributedRooms>, call: Call) -> Result<Reply> {
    // Samples contain everything that rooms hide from clients.
    if call.origin() != CallOrigin::Server {
        return Err(Error::unknown_route());
    }

    let rooms = rooms.upgrade().ok_or_else(|| Error::unavailable("the node is stopping"))?;
    let mesh = rooms.mesh.clone();
    let start = move |request: Vec<u8>| -> BoxFuture<'static, Option<Bytes>> {
        Box::pin(async move { mesh.on_app_runtime(respond(mesh.clone(), request)).await? })
    };
    rooms.sample_requests.serve(call.body().clone(), rooms.mesh.waits.slowness, start).await
}

async fn respond(mesh: Arc<Mesh>, request: Vec<u8>) -> Option<Bytes> {
    let Request { service, samples } = decode(&request)?;
    drop(request);
    let rooms = &mesh.router.parts().rooms;
    let service = rooms.get(&service)?;

    let Some(samples) = samples else {
        let samples = service.sample().await;
        return Some(encode(&samples, Sample::total_len(&samples)));
    };

    let found = run_decoding(service, Sample::total_len(&samples), move |service| {
        samples.iter().map(|sample| service.confirm_mismatches(sample)).collect::<Vec<_>>()
    });
    let found = found.await?;

    // It logs a failure.
    rooms.share_strikes().await.ok();
    Some(encode(&found, 0))
}

/// Encodes a request or response whose samples have `samples_len` bytes.
fn encode(message: &impl Serialize, samples_len: usize) -> Bytes {
    let body = without_stalling(samples_len, || serde_json::to_vec(message));
    body.expect("its maps have only strings as keys").into()
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> Option<T> {
    without_stalling(body.len(), || serde_json::from_slice(body).ok())
}
