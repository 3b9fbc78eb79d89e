//! Voter startup: from an existing directory, as an initial member of a new group, or by joining a running
//! group.
//!
//! [`dunlin_rafthost::guard`] decides all of that. This module connects it to the node's configuration and
//! port.
//!
//! - `voter/settings.rs`: the voter as configured. `voter/peers.rs`: reaches the other voters.
//! - `voter/rejection.rs`: why a voter must not start, in terms of the node's settings and commands.
//!
//! Invariant: a voter responds to other voters while it waits for them.

mod peers;
mod rejection;
mod settings;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use dunlin_rafthost::guard::{Decision, Joined, Patience, Plan, PlanError, Settings, ask_until_decided};
use dunlin_rafthttp::{GroupId, MemberId};
use dunlin_registry::grpc::messages::StatusResponse;
use dunlin_registry::grpc::waiting_service;
use dunlin_registry::store::{Member, Store};
use dunlin_registry::{Node as Voter, NodeConfig, Registry, RegistryError};
use futures_util::future::BoxFuture;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

use self::peers::Voters;
pub use self::rejection::VoterRejection;
use self::rejection::cures;
pub use self::settings::{check_configuration, settings_of};
use crate::bridge::LocalNode;
use crate::cluster::remote;
use crate::config::VoterConfig;
use crate::error::StartError;
use crate::link::KnownGroup;
use crate::net::Listening;
use crate::plain_text::PeerFilter;
use crate::port::Port;

/// A voter that is about to start.
pub(crate) struct Starting<'a> {
    pub(crate) node: &'a LocalNode,
    pub(crate) voter: &'a VoterConfig,
    /// Receives the identity of the voter's group.
    pub(crate) group: &'a KnownGroup,
}

/// Records the voter's identities in its group. It runs for the voter's lifetime.
pub(crate) type Recording = BoxFuture<'static, ()>;

fn failed(error: PlanError) -> StartError {
    match error {
        PlanError::Rejected(rejection) => VoterRejection::from(rejection).into(),
        PlanError::Identity(error) => StartError::Identity(Arc::new(error)),
        PlanError::Start(error) => StartError::Voter(Arc::new(error)),
    }
}

impl Starting<'_> {
    /// Starts the voter. While waiting for other voters, it serves their requests on its port.
    pub(crate) async fn start(self, listening: &mut dyn Listening) -> Result<(Voter, Recording), StartError> {
        check_configuration(&self.node.config, self.voter)?;
        let settings = settings_of(&self.node.config, self.voter, &self.node.record);
        let plan = match settings.plan_restart(&self.voter.dir).await.map_err(failed)? {
            Some(plan) => plan,
            None => self.begin(&settings, listening).await?,
        };
        self.run(&settings, plan)
    }

    fn run(&self, settings: &Settings, plan: Plan) -> Result<(Voter, Recording), StartError> {
        let mut node = NodeConfig::new(MemberId(settings.id), settings.cluster, &self.voter.dir);
        node.urls.clone_from(&self.node.record.urls);
        node.tick = self.voter.tick;
        node.snapshot_entries = self.voter.snapshot_entries;
        node.snapshot_log_len_min = self.voter.snapshot_log_len_min;
        let set_up = |builder: dunlin_rafthttp::Builder| match &self.node.connector.tls {
            Some(tls) => builder.tls(tls.raft()),
            None => builder.plain_text(),
        };
        let group = plan.identity().group;
        let (voter, recording) = plan.start::<Store>(node, None, set_up, cures()).map_err(failed)?;

        let number = self.group.number.clone();
        number.store(group.map_or(0, GroupId::get), Ordering::Relaxed);
        let recording = recording.run(
            Voters(self.node.connector.clone()),
            move |group| number.store(group.get(), Ordering::Relaxed),
            |rejection| VoterRejection::from(rejection).to_string(),
        );
        Ok((voter.into(), Box::pin(recording)))
    }

    /// Starts with an empty directory.
    async fn begin(&self, settings: &Settings, listening: &mut dyn Listening) -> Result<Plan, StartError> {
        let id = self.voter.id;
        let peers = Voters(self.node.connector.clone());
        let patience = Patience { limit: Some(self.node.config.timing.join_timeout), ..Patience::default() };
        let asking = ask_until_decided(settings, &peers, patience, |_| ());
        let decision = self.while_serving(settings.waiting_report().into(), listening, asking).await;
        let joined = match decision.map_err(|silent| StartError::VotersSilent { id, silent })? {
            Decision::Reject(rejection) => return Err(VoterRejection::from(rejection).into()),
            Decision::Wait => return Err(StartError::VotersSilent { id, silent: Vec::new() }),
            Decision::Bootstrap => None,
            Decision::Join(joined) => Some(joined),
            Decision::AskToJoin => Some(self.ask_to_join().await?),
        };
        settings.plan_first_start(&self.voter.dir, joined).map_err(failed)
    }

    /// Serves requests from other starting voters on this node's port until `work` completes.
    async fn while_serving<T>(
        &self,
        status: StatusResponse,
        listening: &mut dyn Listening,
        work: impl Future<Output = T>,
    ) -> T {
        let mut routes = Routes::builder();
        routes.add_service(waiting_service(status));

        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let tls = self.node.connector.tls.clone();
        let routes = routes.routes();
        let peers = Arc::new(PeerFilter::new(&self.node.config));
        let port =
            Port { links: None, routes, raft: None, tls, peers, bridge: None, stop: stop.clone(), tasks };

        // Its connections close when this function returns, and the other voters reconnect.
        let _stop = stop.drop_guard();
        tokio::select! {
            done = work => done,
            () = port.serve(listening, &*self.node.host) => std::future::pending().await,
        }
    }

    async fn ask_to_join(&self) -> Result<Joined, StartError> {
        let me = Member {
            id: self.voter.id,
            name: self.node.record.name.clone(),
            urls: self.node.record.urls.clone(),
            ..Member::default()
        };
        let registry = remote(self.node, self.group)?;
        let waited = self.node.config.timing.join_timeout;
        let joined = timeout(waited, registry.join(&me)).await.unwrap_or(Err(RegistryError::TimedOut));
        let (group, members) = joined.map_err(|error| match (&error, registry.last_failure()) {
            (RegistryError::TimedOut, Some(reason)) => StartError::NoVoter { waited, reason },
            _ => StartError::Join(error),
        })?;
        Ok(Joined { id: me.id, cluster: group.0, group: None, members })
    }
}
