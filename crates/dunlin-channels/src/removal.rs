//! Removes a user from a channel, or from all that match a wildcard, on all nodes.
//!
//! Calling the channel's registered host isn't enough. After a pause or a partition, two nodes can host the
//! channel, and any node may be checking a permission that was just revoked. So a removal succeeds only once
//! every node in the registry has applied it. A node outside the registry learns of it from the revocation
//! log (`lasting.rs`), or asks the application again (`channel/rechecks.rs`).
//!
//! The node that starts a removal decides its [`Scope`]. Other nodes follow that, whatever their own rules.
//! A wildcard's root channel gets a literal removal of its own.

use std::collections::BTreeMap;

use dunlin::internal::revocations::{Revocation, Revocations};
use dunlin::{CallOptions, Cluster, Raw, Result, State};
use futures_util::future::{join, join_all};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::channels::Removed;
use crate::limits::{CONFIRM_ATTEMPT_TIME, CONFIRM_PAUSE, CONFIRM_TIME, PUBLISHES_MAX, REMOVAL_TIME};
use crate::name::{SERVICE_PREFIX, split_name, strip_wildcard, wildcard_prefixes, wildcard_root};
use crate::payloads::Remove;
use crate::rejection;
use crate::shared::{Namespace, Namespaces, call_if_open};

/// The route of [`respond`], which every node with channels serves.
pub(crate) const ROUTE: &str = "$removals.apply";
/// The route of [`report_scope`], which the same nodes serve.
pub(crate) const SCOPE_ROUTE: &str = "$removals.scope";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Removal {
    pub(crate) channel: String,
    pub(crate) uid: String,
}

/// What the name in a removal means. A wider scope compares greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Scope {
    /// The one channel with this name.
    Literal,
    /// All channels that start with the text before the final `*`.
    Wildcard,
}

/// The payload of [`ROUTE`].
#[derive(Serialize, Deserialize)]
struct Request {
    #[serde(flatten)]
    removal: Removal,
    /// `None` if the sender lacks the namespace and no node reported the scope. The receiver then decides.
    scope: Option<Scope>,
}

/// The response of [`ROUTE`], or the sum of several.
#[derive(Default, Serialize, Deserialize)]
struct Applied {
    count: usize,
    /// What the log must keep. Each node dates a removal by what it knows of the token issuer's clock.
    records: Vec<Revocation>,
}

impl Applied {
    fn add(&mut self, other: Self) {
        self.count += other.count;
        for record in other.records {
            match self.records.iter_mut().find(|known| known.subject == record.subject) {
                Some(known) => known.span = known.span.merged(record.span),
                None => self.records.push(record),
            }
        }
    }

    /// Returns whether the records are durable.
    async fn write(&self, cluster: &Cluster) -> Result<bool> {
        let log = Revocations::of(cluster);
        let results = join_all(self.records.iter().map(|record| log.write(record))).await;
        results.into_iter().try_fold(true, |are_durable, result| Ok(result? && are_durable))
    }
}

impl Removed {
    const fn and(self, other: Self) -> Self {
        Self { count: self.count + other.count, is_durable: self.is_durable && other.is_durable }
    }
}

/// The removals that a running permission check may have missed, with their times.
#[derive(Default)]
pub(crate) struct RecentRemovals(Mutex<BTreeMap<(Removal, Scope), Instant>>);

impl RecentRemovals {
    pub(crate) fn add(&self, removal: Removal, scope: Scope) {
        let mut removals = self.0.lock();
        let now = Instant::now();
        if removals.len().is_power_of_two() {
            removals.retain(|_, at| now - *at < REMOVAL_TIME);
        }
        removals.insert((removal, scope), now);
    }

    /// Whether this removal, or a wildcard that covers it, was applied at or after `since`.
    pub(crate) fn has_since(&self, exact: &Removal, since: Instant) -> bool {
        let is_recent = |key: (Removal, Scope)| self.0.lock().get(&key).is_some_and(|at| *at >= since);
        is_recent((exact.clone(), Scope::Literal))
            || exact.covering().any(|wider| is_recent((wider, Scope::Wildcard)))
    }
}

impl Removal {
    pub(crate) fn new(channel: &str, uid: &str) -> Self {
        Self { channel: channel.to_owned(), uid: uid.to_owned() }
    }

    /// Lists the removals that cover this one if they are wildcards.
    pub(crate) fn covering(&self) -> impl Iterator<Item = Self> {
        wildcard_prefixes(&self.channel)
            .map(|prefix| Self { channel: [prefix, "*"].concat(), uid: self.uid.clone() })
    }

    /// Returns the scope by this node's rules, or `None` if that depends on a namespace that it lacks.
    fn local_scope(&self, own: Option<&Namespaces>) -> Option<Scope> {
        let is_literal =
            strip_wildcard(&self.channel).is_none() || self.namespace(own)?.rules.has_literal_removals;
        Some(if is_literal { Scope::Literal } else { Scope::Wildcard })
    }

    /// Returns the scope by this node's rules, or else by those of the nodes that have the namespace.
    async fn scope(&self, cluster: &Cluster, own: Option<&Namespaces>) -> Result<Option<Scope>> {
        match self.local_scope(own) {
            Some(scope) => Ok(Some(scope)),
            None => self.remote_scope(cluster).await,
        }
    }

    /// Whether the name would be a wildcard if a separator preceded its final `*`.
    async fn lacks_separator(&self, cluster: &Cluster, own: Option<&Namespaces>) -> Result<bool> {
        let Some(stem) = self.channel.strip_suffix('*') else { return Ok(false) };
        if strip_wildcard(&self.channel).is_some() {
            return Ok(false);
        }

        let separated = Self::new(&format!("{stem}/*"), &self.uid);
        Ok(separated.scope(cluster, own).await? == Some(Scope::Wildcard))
    }

    /// Returns the removal from the root channel, if this is a wildcard that has one.
    fn root(&self, scope: Scope) -> Option<Self> {
        if scope != Scope::Wildcard {
            return None;
        }
        Some(Self::new(wildcard_root(&self.channel)?, &self.uid))
    }

    fn namespace<'a>(&self, own: Option<&'a Namespaces>) -> Option<&'a Namespace> {
        let (name, _) = self.channel.split_once(':')?;
        own?.0.get(name).map(|namespace| &**namespace)
    }

    /// `own` contains this node's namespaces.
    pub(crate) async fn run(&self, cluster: &Cluster, own: Option<&Namespaces>) -> Result<Removed> {
        split_name(&self.channel)?;
        let scope = self.scope(cluster, own).await?;
        let lacks_separator = self.lacks_separator(cluster, own).await?;

        let named = self.run_in_scope(cluster, own, scope);
        if lacks_separator {
            // Remove first, or a user could evade removals by choosing such a name for a channel.
            named.await?;
            return Err(rejection::no_separator());
        }
        let Some(root) = scope.and_then(|scope| self.root(scope)) else { return named.await };

        // Even if one node is unreachable, the others must apply both removals at once.
        let root = Box::pin(root.run_in_scope(cluster, own, Some(Scope::Literal)));
        let (named, root) = join(named, root).await;
        Ok(named?.and(root?))
    }

    async fn run_in_scope(
        &self,
        cluster: &Cluster,
        own: Option<&Namespaces>,
        scope: Option<Scope>,
    ) -> Result<Removed> {
        let removed = self.apply_everywhere(cluster, own, scope).await?;
        if scope == Some(Scope::Literal) {
            return Ok(removed);
        }
        // A moving channel can leave one node before its scan, and reach the other one after it.
        Ok(removed.and(self.apply_everywhere(cluster, own, scope).await?))
    }

    /// Asks the nodes that have the namespace. If their rules differ, the wider scope wins.
    async fn remote_scope(&self, cluster: &Cluster) -> Result<Option<Scope>> {
        let body = serde_json::to_vec(self).map_err(rejection::internal)?;
        let options = CallOptions::default().timeout(CONFIRM_ATTEMPT_TIME);
        let nodes = cluster.call_others_raw(SCOPE_ROUTE, body, &options).await?;

        let mut widest = None::<Scope>;
        // Applying the removal reports the nodes that don't respond.
        for response in nodes.into_iter().filter_map(|node| node.answer.ok()) {
            let scope: Option<Scope> = serde_json::from_slice(&response).map_err(rejection::internal)?;
            widest = widest.max(scope);
        }
        Ok(widest)
    }

    async fn apply_everywhere(
        &self,
        cluster: &Cluster,
        own: Option<&Namespaces>,
        scope: Option<Scope>,
    ) -> Result<Removed> {
        let request = Request { removal: self.clone(), scope };
        let body = serde_json::to_vec(&request).map_err(rejection::internal)?;
        let options = CallOptions::default().timeout(CONFIRM_ATTEMPT_TIME);
        let deadline = Instant::now() + CONFIRM_TIME;

        let mut applied = Applied::default();
        loop {
            let began = Instant::now();
            let mut failure = None;

            // Ask all nodes on each attempt: new ones may have joined, and removing twice is harmless.
            let others = cluster.call_others_raw(ROUTE, body.clone(), &options);
            let (others, here) = join(others, self.apply(cluster, own, scope)).await;
            applied.add(here?);
            for node in others? {
                // Keep going after a failure. The other nodes' counts won't be reported again on a retry.
                match node.answer {
                    Ok(response) => {
                        applied.add(serde_json::from_slice(&response).map_err(rejection::internal)?);
                    }
                    Err(error) => {
                        failure = Some(
                            rejection::unconfirmed("removal", "a node is not responding").with_cause(error),
                        );
                    }
                }
            }

            // Write even after a failure, so that the node that has failed finds the removal when it returns.
            let written = applied.write(cluster).await;
            // The calls above miss a channel that was moving between nodes.
            applied.count += self.call_channel(cluster).await?;

            // Check this last, to cover the whole attempt. An absent node's list of peers may be stale.
            if cluster.may_have_been_absent(began) {
                failure =
                    Some(rejection::unconfirmed("removal", "this node has lost contact with the registry"));
            }
            match failure {
                None => return Ok(Removed { count: applied.count, is_durable: written? }),
                Some(error) if Instant::now() >= deadline => return Err(error),
                Some(_) => sleep(CONFIRM_PAUSE).await,
            }
        }
    }

    async fn apply(
        &self,
        cluster: &Cluster,
        own: Option<&Namespaces>,
        scope: Option<Scope>,
    ) -> Result<Applied> {
        split_name(&self.channel)?;
        let Some(namespace) = self.namespace(own) else { return Ok(Applied::default()) };
        if let Some(scope) = scope {
            return self.apply_in_scope(cluster, namespace, scope).await;
        }

        // The sender has no scope, so it sends no removal for the root either.
        let scope = self.local_scope(own).expect("this node has the namespace");
        let mut applied = self.apply_in_scope(cluster, namespace, scope).await?;
        if let Some(root) = self.root(scope) {
            applied.add(root.apply_in_scope(cluster, namespace, Scope::Literal).await?);
        }
        Ok(applied)
    }

    async fn apply_in_scope(
        &self,
        cluster: &Cluster,
        namespace: &Namespace,
        scope: Scope,
    ) -> Result<Applied> {
        let record = namespace.add_removal(cluster, self.clone(), scope)?;

        let count = if scope == Scope::Wildcard {
            let prefix = strip_wildcard(&self.channel).ok_or_else(rejection::bad_name)?;
            self.call_matching(cluster, namespace, prefix).await?
        } else if namespace.shared.open.room(&self.channel).is_some() {
            // A call prefers a local room to the one in the directory, so this reaches a stale host too.
            self.call_channel(cluster).await?
        } else {
            namespace.report_literal_star(&self.channel);
            0
        };
        Ok(Applied { count, records: record.into_iter().collect() })
    }

    /// Applies the removal to this node's channels that start with `prefix`, even if some of them fail.
    async fn call_matching(&self, cluster: &Cluster, namespace: &Namespace, prefix: &str) -> Result<usize> {
        // The table of open channels lacks one that has moved here until its task first runs.
        let service = [SERVICE_PREFIX, &namespace.name].concat();
        let keys = cluster.local_room_keys(&service, split_name(prefix)?.1)?;
        let mut counts = Vec::new();
        for keys in keys.chunks(PUBLISHES_MAX) {
            let mut calls = Vec::new();
            for key in keys {
                let remove = Remove { key: key.clone(), uid: self.uid.clone(), is_recorded: true };
                calls.push(async move {
                    call_if_open::<usize>(cluster, &namespace.name, "remove", &remove).await
                });
            }
            counts.extend(join_all(calls).await);
        }
        counts.into_iter().sum()
    }

    /// Applies the removal on the channel's host.
    async fn call_channel(&self, cluster: &Cluster) -> Result<usize> {
        let (namespace, key) = split_name(&self.channel)?;
        call_if_open(
            cluster,
            namespace,
            "remove",
            &Remove { key: key.to_owned(), uid: self.uid.clone(), is_recorded: false },
        )
        .await
    }
}

/// Handles another node's removal request. Payload and response are JSON, whatever the app's serializer.
pub(crate) async fn respond(cluster: Cluster, State(own): State<Namespaces>, Raw(body): Raw) -> Result<Raw> {
    let Request { removal, scope } = serde_json::from_slice(&body).map_err(rejection::internal)?;
    let applied = removal.apply(&cluster, Some(&own), scope).await?;
    Ok(Raw(serde_json::to_vec(&applied).map_err(rejection::internal)?.into()))
}

/// Tells a node that lacks a removal's namespace which scope this node would give it. Both are JSON.
pub(crate) async fn report_scope(State(own): State<Namespaces>, Raw(body): Raw) -> Result<Raw> {
    let removal: Removal = serde_json::from_slice(&body).map_err(rejection::internal)?;
    let json = serde_json::to_vec(&removal.local_scope(Some(&own))).map_err(rejection::internal)?;
    Ok(Raw(json.into()))
}
