//! The shell around `core/contacts.rs` and `core/roster.rs`: feeds them connection and registry events, and
//! removes dead nodes.
//!
//! All other code reads the result: the table of nodes, this node's [`Lease`], and whether it is isolated.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use dunlin_files::chain;
use dunlin_ids::NodeId;
use dunlin_registry::nodes::{Announced, NodeRecord, NodeRole, NodeTable, Nodes, Question, features, key_of};
use dunlin_registry::relay::RelayedRegistry;
use dunlin_registry::store::KeyRange;
use dunlin_registry::{RegistryError, RegistryExt as _};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::core::{Contacts, DialFailure, Evidence, IsolationRule, Lease, Life, Listing, Roster, Sign};
use crate::protocol::CompatibleNodes;
use crate::retry::retry;
use crate::waits::Waits;

/// Why an isolated node is unfit.
pub(crate) const ISOLATED: &str = "it is isolated: it reaches neither the registry nor most other nodes";

/// Which nodes are alive, as this one sees it.
#[derive(Debug)]
pub(crate) struct Membership {
    me: NodeId,
    waits: Waits,
    isolation_rule: IsolationRule,
    /// Whether this node is draining. `contacts` would forget that while the node's record is missing.
    is_draining: AtomicBool,
    contacts: watch::Sender<Contacts>,
    /// The registry's records, corrected by what the links show.
    pub(crate) table: watch::Sender<Arc<NodeTable>>,
    pub(crate) lease: watch::Sender<Lease>,
    /// Whether this node lacks its lease, and more links than its rule allows.
    pub(crate) isolation: watch::Sender<bool>,
}

impl Membership {
    pub(crate) fn new(me: NodeId, waits: Waits, isolation_rule: IsolationRule) -> Arc<Self> {
        let now = Instant::now().into_std();
        let lease = Lease { since: None, until: now, awaited_until: now + waits.absence, late_at: None };
        let lease = watch::Sender::new(lease);
        let contacts = watch::Sender::new(Contacts::new(waits));
        let table = watch::Sender::default();
        Arc::new(Self {
            me,
            waits,
            isolation_rule,
            is_draining: AtomicBool::new(false),
            contacts,
            table,
            lease,
            isolation: watch::Sender::default(),
        })
    }

    /// See [`Cluster::split_time`](crate::Cluster::split_time).
    pub(crate) fn split_time(&self) -> Option<std::time::Duration> {
        let until = self.lease.borrow().until;
        let time = Instant::now().into_std().checked_duration_since(until)?;
        self.contacts.borrow().isolated_from(until, IsolationRule::LostHalf).map(|_| time)
    }

    pub(crate) fn begin_drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
        // Wakes the task that publishes the table.
        self.contacts.send_modify(|_| {});
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.load(Ordering::Relaxed)
    }

    pub(crate) fn handle_sign(&self, node: NodeId, sign: Sign) {
        self.contacts.send_modify(|contacts| contacts.handle_sign(Instant::now().into_std(), node, sign));
    }

    pub(crate) fn handle_dial_failure(&self, node: NodeId, failure: DialFailure) {
        self.contacts.send_if_modified(|contacts| contacts.handle_dial_failure(node, failure));
    }

    /// The disconnected nodes, if they are enough to isolate this one while it lacks the registry.
    pub(crate) fn isolating_nodes(&self) -> Vec<NodeId> {
        let contacts = self.contacts.borrow();
        let is_outnumbered = contacts.isolated_from(Instant::now().into_std(), self.isolation_rule).is_some();
        if is_outnumbered { contacts.disconnected().collect() } else { Vec::new() }
    }

    /// Whether the registry lists a node. The record of a new one may take a moment to arrive here.
    pub(crate) async fn lists(&self, node: NodeId) -> bool {
        let mut table = self.table.subscribe();
        timeout(self.waits.record, table.wait_for(|table| table.get(node).is_some())).await.is_ok()
    }

    /// Publishes the first table and lease, and returns the task that keeps them current. `removed` lists the
    /// nodes that were removed early just before this one started.
    pub(crate) fn follow(
        self: Arc<Self>,
        nodes: Nodes,
        removed: Vec<NodeRecord>,
        announced: &Announced,
        registry: RelayedRegistry,
    ) -> impl Future<Output = ()> + use<> {
        let mut renewals = announced.renewals();
        let mut absences = announced.absences();
        let mut records = nodes.subscribe();
        let mut contacts = self.contacts.subscribe();
        let reporter = announced.reporter();
        let can_be_removed = announced.record().can(features::RESPONDS);
        let mut compatible = CompatibleNodes::new(announced.record());

        let mut roster = Roster::new(Instant::now().into_std(), self.me, self.waits, removed);
        let table = compatible.among(nodes.table());
        self.publish_table(&mut roster, &table, *renewals.borrow(), None);
        self.publish_lease(&table, *renewals.borrow(), None, can_be_removed);

        async move {
            let mut removals = FuturesUnordered::new();
            let mut checks = pin!(self.check_own_record(&registry));
            let mut was_unlisted = false;
            // A renewal has the time at which it was sent. After an outage, that can be long ago, and the
            // node would be isolated again before the next one.
            let mut confirmed_at = Instant::now();

            loop {
                let isolation_due = self.publish_isolation(confirmed_at);
                let due = [contacts.borrow().next_timeout(), roster.next_timeout(), isolation_due];
                let due = due.into_iter().flatten().min();
                tokio::select! {
                    biased;
                    Ok(()) = records.changed() => {}
                    Ok(()) = renewals.changed() => confirmed_at = Instant::now(),
                    Ok(()) = absences.changed() => {}
                    Ok(()) = contacts.changed() => {}
                    Some(()) = removals.next() => {}
                    () = &mut checks, if can_be_removed => return,
                    () = sleep_until(due.map_or_else(Instant::now, Instant::from_std)), if due.is_some() => {}
                    else => return,
                }

                let table = compatible.among(nodes.table());
                let renewed_at = *renewals.borrow();
                let absent_at = *absences.borrow();

                let is_unlisted = table.get(self.me).is_none();
                if !std::mem::replace(&mut was_unlisted, is_unlisted) && is_unlisted {
                    reporter.renew();
                }

                let unlisted_at = if is_unlisted { Some(Instant::now()) } else { None };
                let troubled_at = unlisted_at.max(absent_at).max(registry.lost_at());
                self.publish_table(&mut roster, &table, renewed_at, troubled_at);
                self.publish_lease(&table, renewed_at, absent_at, can_be_removed);

                self.contacts.send_if_modified(|contacts| {
                    let broken = std::iter::from_fn(|| contacts.poll_break(Instant::now().into_std()));
                    removals.extend(broken.map(|node| self.handle_break(&registry, node)));
                    false
                });
            }
        }
    }

    fn publish_table(
        &self,
        roster: &mut Roster,
        records: &Arc<NodeTable>,
        renewed_at: Instant,
        troubled_at: Option<Instant>,
    ) {
        let mut update = None;
        self.contacts.send_if_modified(|contacts| {
            let mut draining: BTreeSet<NodeId> = contacts.draining().collect();
            if self.is_draining() {
                draining.insert(self.me);
            }
            let now = Instant::now().into_std();
            let renewed_at = renewed_at.into_std();
            let troubled_at = troubled_at.map(Instant::into_std);
            update = roster.handle(&Evidence { now, records, contacts, draining, renewed_at, troubled_at });

            // This forgets the nodes that have left, so it comes after the roster has looked at them.
            let listing = |node: &NodeRecord| Listing {
                responds: node.can(features::RESPONDS),
                serves: node.roles().any(|role| role != NodeRole::Voter),
            };
            contacts.handle_listed(records.iter().map(|node| (node.node_id(), listing(node))).collect());
            update.is_some()
        });

        let Some(update) = update else { return };
        for report in update.stopped.iter().filter_map(|node| records.stopped(*node)) {
            metrics::counter!("dunlin_room_losses_total", "source" => "stop").increment(report.lost_rooms);
            metrics::counter!("dunlin_sessions_not_moved_total").increment(report.lost_sessions);
        }
        for node in update.crashed {
            metrics::counter!("dunlin_node_crashes_total").increment(1);
            tracing::warn!(node, "a node left the cluster without a graceful shutdown");
        }
        self.table.send_replace(update.table);
    }

    fn publish_lease(
        &self,
        records: &NodeTable,
        renewed_at: Instant,
        absent_at: Option<Instant>,
        can_be_removed: bool,
    ) {
        let renewed_at = renewed_at.into_std();
        let exposed_from = if can_be_removed { self.contacts.borrow().exposed_from() } else { None };
        let unlisted_at = if records.get(self.me).is_none() { Some(renewed_at) } else { None };
        let until = exposed_from.into_iter().chain(unlisted_at).fold(renewed_at + self.waits.lease, Ord::min);

        let before = *self.lease.borrow();
        let absent_at = absent_at.map(Instant::into_std);
        let listed_at = absent_at.into_iter().fold(renewed_at, Ord::max);
        let lease = Lease {
            since: absent_at.map(|at| at + self.waits.doubt),
            until,
            awaited_until: listed_at + self.waits.absence,
            late_at: match absent_at {
                Some(at) if at >= before.awaited_until => Some(at),
                _ => before.late_at,
            },
        };
        self.lease.send_if_modified(|current| std::mem::replace(current, lease) != lease);
    }

    /// Returns when this node will become isolated if nothing changes.
    fn publish_isolation(&self, renewed_at: Instant) -> Option<std::time::Instant> {
        let from = self.contacts.borrow().isolated_from(renewed_at.into_std(), self.isolation_rule);
        let is_isolated = from.is_some_and(|from| from <= Instant::now().into_std());
        if self.isolation.send_if_modified(|current| std::mem::replace(current, is_isolated) != is_isolated) {
            if is_isolated {
                tracing::error!(
                    reason = ISOLATED,
                    "the node is unfit (unhealthy); leaving its work to other nodes"
                );
            } else {
                tracing::info!("the node is no longer isolated");
            }
        }
        if is_isolated { None } else { from }
    }

    /// Keeps checking that this node is not being removed, as long as it could be. Otherwise the death of one
    /// node would put all others in doubt.
    async fn check_own_record(&self, registry: &RelayedRegistry) {
        let mut contacts = self.contacts.subscribe();
        while contacts.wait_for(|contacts| contacts.exposed_from().is_some()).await.is_ok() {
            sleep(self.waits.question).await;
            let began = Instant::now().into_std();
            if Question::spares(registry, self.me).await == Ok(true) {
                self.contacts.send_modify(|contacts| contacts.handle_spared(began));
            }
        }
    }

    /// Removes a node without connections from the registry, if it has stopped or died.
    async fn handle_break(&self, registry: &RelayedRegistry, node: NodeId) {
        let Some(name) = self.table.borrow().get(node).map(|record| record.name.clone()) else { return };

        let life = self.contacts.borrow().life(node);
        let removed = match life {
            Life::Alive | Life::Gone => return,
            Life::Suspect(since) => self.ask(registry, node, since).await,
            Life::Stopped => {
                let removing = || registry.delete(KeyRange::key(key_of(node)));
                retry(removing, RegistryError::is_retryable).await.map(|_| false)
            }
        };

        match removed {
            Ok(false) => {}
            Ok(true) => {
                metrics::counter!("dunlin_nodes_removed_total").increment(1);
                tracing::warn!(node = name, "removed a node that has closed its links and does not respond");
            }
            // Fall back to its lease. After an outage, a retry could reach the registry before the node does.
            Err(error) => tracing::debug!(node = name, error = chain(&error), "cannot ask or remove a node"),
        }
    }

    async fn ask(
        &self,
        registry: &RelayedRegistry,
        node: NodeId,
        since: std::time::Instant,
    ) -> Result<bool, RegistryError> {
        let Waits { response, removal, outage, .. } = self.waits;
        let is_voter = |record: &NodeRecord| record.roles().any(|role| role == NodeRole::Voter);
        let is_voter = self.table.borrow().get(node).is_some_and(is_voter);
        let may_remove = |late_at: Option<Instant>| {
            let contacts = self.contacts.borrow();
            let lost_at = registry.lost_at().max(late_at);
            contacts.life(node) == Life::Suspect(since)
                && contacts.may_remove(since, lost_at.map(Instant::into_std), is_voter)
        };

        if !may_remove(None) {
            return Ok(false);
        }

        let began = Instant::now();
        let Some(question) = Question::ask(registry, node, outage).await? else { return Ok(false) };

        let late_at = if began.elapsed() > response { Some(Instant::now()) } else { None };
        // After an election, a voter may first have to find the new leader or a relay.
        let response = if late_at.is_some() { response + self.waits.registry } else { response };
        sleep_until((Instant::now() + response).max(Instant::from_std(since + removal))).await;

        if !may_remove(late_at) {
            return Ok(false);
        }
        question.remove_node(registry, self.me).await
    }
}
