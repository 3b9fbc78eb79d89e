//! The task that appends a node's commands to the shared log and applies the entries from all nodes.
//!
//! Invariants: only one exchange is in flight at a time; a command completes when its entry is applied, and a
//! read completes when an exchange started after it reaches the end of the log; a lease only expires if this
//! node has followed the log without errors for the whole TTL; nothing is applied past an entry that this
//! version can't fully decode.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use dunlin_files::chain;
use dunlin_net::LogLimit;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::replica::Replica;
use super::{Entry, Position, SharedLog, SharedLogError};
use crate::error::RegistryError;
use crate::lease_clock::LeaseClock;
use crate::limits::{
    LOG_BATCH_MAX, LOG_BUSY_TIME, LOG_IDLE_POLL, LOG_IMAGE_ENTRIES, LOG_IMAGE_LEN, LOG_LEASE_CHECK,
    LOG_PAGE_LEN_MAX, LOG_POLL, LOG_RETRY_PAUSE,
};
use crate::numbers::begins_client;
use crate::store::{Answered, Command, LeaseRevoke, LeaseStatus, Operation, Outcome, Store, StoreError};

type Responder = oneshot::Sender<Result<Answered, RegistryError>>;

/// A command, or a read if there is no proposal.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) proposal: Option<Proposal>,
    pub(super) responder: Responder,
}

/// A local command that hasn't been applied yet.
#[derive(Debug)]
pub(super) struct Proposal {
    /// See [`Command::request`].
    request: u64,
    command: Bytes,
    is_repeatable: bool,
    /// Whether it is known to be in a later page of the log.
    is_appended: bool,
    /// Whether it may be part of an image that was loaded after it was sent.
    may_be_in_image: bool,
}

impl Proposal {
    pub(super) fn new(command: &Command) -> Self {
        let is_first = |operation: &Operation| begins_client(command.sequence, operation);
        Self {
            request: command.request,
            command: command.encode_to_vec().into(),
            is_repeatable: !command.operation.as_ref().is_some_and(is_first),
            is_appended: false,
            may_be_in_image: false,
        }
    }
}

/// State shared between the task and the handles.
#[derive(Debug, Default)]
pub(super) struct Status {
    /// `None` until a loaded store has reached the end of the log.
    replica: watch::Sender<Option<Arc<Replica>>>,
    /// Why the last exchange failed.
    pub(super) failure: watch::Sender<Option<String>>,
    /// Canceled when that failure is fatal.
    pub(super) halted: CancellationToken,
    pub(super) is_observer: AtomicBool,
}

impl Status {
    pub(super) fn replica(&self) -> Option<Arc<Replica>> {
        self.replica.borrow().clone()
    }
}

/// Why an exchange failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Log(#[from] SharedLogError),
    #[error(
        "entry {0} of the registry log is corrupt, or was written by a newer version of dunlin; upgrade \
         this node, or restart all nodes with another cluster name"
    )]
    Unreadable(u64),
}

pub(super) struct Follower {
    log: Arc<dyn SharedLog>,
    status: Arc<Status>,
    replica: Arc<Replica>,
    /// The last applied entry; `None` while the image has to be loaded.
    position: Option<Position>,
    /// Bytes of commands since an image was last due. It is the same on all nodes.
    len_since_image: usize,
    /// The tags of this node's entries, starting at a random value. The node that wrote an entry saves its
    /// image.
    tags: Range<u64>,
    has_reached_log: bool,
    /// Whether the next exchange appends nothing, so that it gets a whole page.
    is_poll_due: bool,
    /// Keyed by [`Command::request`].
    proposals: BTreeMap<u64, (Proposal, Responder)>,
    reads: Vec<Responder>,
    clock: LeaseClock,
    /// Leases that the next exchange revokes.
    expired: Vec<LeaseStatus>,
    warnings: LogLimit,
    /// Whether a failure has been logged but its recovery hasn't.
    has_warned: bool,
}

impl Follower {
    pub(super) fn new(log: Arc<dyn SharedLog>, status: Arc<Status>) -> Self {
        let first_tag = fastrand::u64(1..u64::MAX - (1 << 48));
        Self {
            log,
            status,
            replica: Replica::new(Store::new()),
            position: None,
            len_since_image: 0,
            tags: first_tag..first_tag,
            has_reached_log: false,
            is_poll_due: false,
            proposals: BTreeMap::new(),
            reads: Vec::new(),
            clock: LeaseClock::with_interval(LOG_LEASE_CHECK),
            expired: Vec::new(),
            warnings: LogLimit::default(),
            has_warned: false,
        }
    }

    /// Runs until all handles are dropped.
    pub(super) async fn run(mut self, mut inbox: mpsc::Receiver<Request>) {
        let mut first = inbox.recv().await;
        let mut revision = 0;
        let mut changed_at = Instant::now();

        while !inbox.is_closed() {
            self.take(first.take(), &mut inbox);
            match self.exchange().await {
                Ok(true) if self.expired.is_empty() => {
                    let latest = self.replica.store.lock().revision();
                    if latest != revision {
                        revision = latest;
                        changed_at = Instant::now();
                    }
                    let pause = if changed_at.elapsed() < LOG_BUSY_TIME { LOG_POLL } else { LOG_IDLE_POLL };
                    first = timeout(pause, inbox.recv()).await.ok().flatten();
                }
                Ok(_) => {}
                Err(Failure::Log(error)) => {
                    self.handle_failure(&error);
                    sleep(LOG_RETRY_PAUSE).await;
                }
                Err(unreadable) => return self.halt(unreadable.to_string(), inbox).await,
            }
        }
    }

    /// Rejects all requests from now on. Skipping an entry would let this store diverge from the others.
    async fn halt(mut self, reason: String, mut inbox: mpsc::Receiver<Request>) {
        tracing::error!(error = reason, "cannot follow the registry log");
        self.status.failure.send_replace(Some(reason.clone()));
        self.status.replica.send_replace(None);
        self.status.halted.cancel();
        self.replica.outdated.cancel();
        self.reject_waiting(&reason);
        while let Some(Request { responder, .. }) = inbox.recv().await {
            responder.send(Err(RegistryError::Refused { reason: reason.clone() })).ok();
        }
    }

    fn reject_waiting(&mut self, reason: &str) {
        let commands = std::mem::take(&mut self.proposals).into_values().map(|(_, responder)| responder);
        for responder in commands.chain(self.reads.drain(..)) {
            responder.send(Err(RegistryError::Refused { reason: reason.to_owned() })).ok();
        }
    }

    /// Drops abandoned requests and takes new ones, up to the limits of an exchange.
    fn take(&mut self, mut first: Option<Request>, inbox: &mut mpsc::Receiver<Request>) {
        self.proposals.retain(|_, (_, responder)| !responder.is_closed());
        self.reads.retain(|responder| !responder.is_closed());
        let mut len: usize = self.proposals.values().map(|(proposal, _)| proposal.command.len()).sum();
        while let Some(Request { proposal, responder }) = first.take().or_else(|| {
            let has_room = self.proposals.len() + self.reads.len() < LOG_BATCH_MAX && len < LOG_PAGE_LEN_MAX;
            if has_room { inbox.try_recv().ok() } else { None }
        }) {
            match proposal {
                _ if responder.is_closed() => {}
                Some(proposal) => {
                    len += proposal.command.len();
                    self.proposals.insert(proposal.request, (proposal, responder));
                }
                None => self.reads.push(responder),
            }
        }
    }

    /// Sends the waiting commands and applies the next page. Returns whether that was the end of the log.
    async fn exchange(&mut self) -> Result<bool, Failure> {
        let (mut position, is_just_loaded) = match self.position {
            Some(position) => (position, false),
            None => (self.load().await?, true),
        };

        let entries = if std::mem::take(&mut self.is_poll_due) { Vec::new() } else { self.next_entries() };
        let is_poll = entries.is_empty();
        let Some(page) = self.log.exchange(position, entries).await? else {
            self.discard_replica();
            // Reloading it immediately would probably give the same result.
            return if is_just_loaded {
                Err(SharedLogError::Unavailable("the log is missing the entries after its snapshot".into())
                    .into())
            } else {
                Ok(false)
            };
        };

        if !is_poll {
            self.proposals.values_mut().for_each(|(proposal, _)| proposal.is_appended = true);
        } else if page.entries.is_empty() && position.number < page.last {
            let gap = format!("the log is missing entry {}", position.number + 1);
            return Err(SharedLogError::Unavailable(gap.into()).into());
        }

        for Entry { tag, command } in page.entries {
            position = Position::new(position.number + 1, tag);
            self.apply(position, command)?;
        }
        self.position = Some(position);

        let is_at_end = position.number >= page.last;
        self.is_poll_due = !is_poll && !is_at_end;
        if is_at_end {
            self.handle_end();
        }
        Ok(is_at_end)
    }

    async fn load(&mut self) -> Result<Position, SharedLogError> {
        let (position, store) = match self.log.load_image().await? {
            Some((position, image)) => {
                let store = Store::from_image(&mut &*image);
                (position, store.map_err(|error| SharedLogError::Rejected(error.into()))?)
            }
            None => Default::default(),
        };
        self.replica = Replica::new(store);
        self.position = Some(position);
        self.len_since_image = 0;
        Ok(position)
    }

    /// A retried command gets a new tag, since it may follow different entries than the first attempt did.
    fn next_entries(&mut self) -> Vec<Entry> {
        let revoke = |LeaseStatus { lease, renewed_at, .. }| {
            let operation = Operation::LeaseRevoke(LeaseRevoke { lease, if_renewed_at: Some(renewed_at) });
            let command = Command { operation: Some(operation), ..Command::default() };
            Bytes::from(command.encode_to_vec())
        };
        let unsent = self.proposals.values().filter(|(proposal, _)| !proposal.is_appended);
        let commands = unsent.map(|(proposal, _)| proposal.command.clone());
        let commands = commands.chain(self.expired.drain(..).map(revoke));
        let entries: Vec<_> =
            commands.zip(self.tags.end..).map(|(command, tag)| Entry::new(tag, command)).collect();
        self.tags.end += entries.len() as u64;
        entries
    }

    fn apply(&mut self, position: Position, encoded: Bytes) -> Result<(), Failure> {
        let len = encoded.len();
        // The decoder skips unknown operations and fields, which makes the re-encoded command shorter.
        let command = match Command::decode(encoded) {
            Ok(command) if command.encoded_len() == len => command,
            _ => return Err(Failure::Unreadable(position.number)),
        };
        self.len_since_image += len;
        let outcome = self.replica.apply(position.number, &command);
        self.respond(command.request, outcome);
        if position.number.is_multiple_of(LOG_IMAGE_ENTRIES) || self.len_since_image >= LOG_IMAGE_LEN {
            self.len_since_image = 0;
            if self.tags.contains(&position.tag) {
                self.save_image(position);
            }
        }
        Ok(())
    }

    fn respond(&mut self, request: u64, outcome: Outcome) {
        let Some((proposal, responder)) = self.proposals.remove(&request) else { return };
        let outcome = match outcome {
            // The client may have been evicted after a previous attempt was applied.
            Err(StoreError::ClientForgotten { .. }) if proposal.may_be_in_image => {
                Err(RegistryError::TimedOut)
            }
            outcome => outcome.map_err(RegistryError::from),
        };
        responder.send(outcome).ok();
    }

    /// Runs in a separate task so that it doesn't block renewals.
    fn save_image(&self, position: Position) {
        let log = self.log.clone();
        let image = self.replica.store.lock().image();
        tokio::spawn(async move {
            let image = image.chunks().collect::<Vec<_>>().concat().into();
            if let Err(error) = log.save_image(position, image).await {
                let error = chain(&error);
                let hint = "act only if this recurs, because `dunlin.registry_log` then grows";
                tracing::warn!(error, hint, "cannot save a registry snapshot; log compaction is postponed");
            }
        });
    }

    /// Called once the store has every entry that was in the log when the exchange began.
    fn handle_end(&mut self) {
        self.has_reached_log = true;
        self.status.replica.send_replace(Some(self.replica.clone()));
        self.status.failure.send_replace(None);
        if std::mem::take(&mut self.has_warned) {
            tracing::info!("the registry log is available again");
        }
        self.reads.drain(..).for_each(|read| drop(read.send(Ok(Answered::default()))));
        if !self.status.is_observer.load(Ordering::Relaxed) {
            self.expired = self.clock.expired(Instant::now().into_std(), self.replica.store.lock().leases());
        }
    }

    fn handle_failure(&mut self, error: &SharedLogError) {
        let reason = chain(error);
        self.status.failure.send_replace(Some(reason.clone()));
        // Lease holders may be affected by the same failure.
        self.clock.forget();
        if matches!(error, SharedLogError::Rejected(_)) && !self.has_reached_log {
            self.reject_waiting(&reason);
        } else if self.warnings.admit().is_some() {
            self.has_warned = true;
            tracing::warn!(error = reason, "the registry log is unavailable; retrying");
        }
        self.fail_unrepeatable();
    }

    /// Prepares to load the image, because this node is too far behind or the log was rolled back.
    fn discard_replica(&mut self) {
        if self.status.replica.send_replace(None).is_some() {
            tracing::warn!(
                entry = self.position.map(|position| position.number),
                "the registry log was restored, or this node fell behind; reloading the registry"
            );
        }
        self.replica.outdated.cancel();
        self.position = None;
        self.clock.forget();
        for (proposal, _) in self.proposals.values_mut() {
            proposal.is_appended = false;
            proposal.may_be_in_image = true;
        }
        self.fail_unrepeatable();
    }

    fn fail_unrepeatable(&mut self) {
        for (request, (proposal, responder)) in std::mem::take(&mut self.proposals) {
            if proposal.is_repeatable {
                self.proposals.insert(request, (proposal, responder));
            } else {
                responder.send(Err(RegistryError::TimedOut)).ok();
            }
        }
    }
}
