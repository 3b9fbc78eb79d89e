//! Proposes this member's notes: its build, its replies to probes, and its votes in checks.

use std::any::type_name;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use dunlin_rafthost::Handle;
use dunlin_rafthost::node::NodeError;
use rapidhash::v3::rapidhash_v3;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::audit::{Order, Vote};
use crate::backend::{Frozen, Replicable};
use crate::codec::Digest;
use crate::observer::Queues;
use crate::replicated::{Announcement, Check, Envelope, Note, Probe, Replicated, voters_of};
use crate::versions::Reply;

/// The pause between two announcements of a member.
const ANNOUNCEMENT_PAUSE: Duration = Duration::from_millis(200);

/// The most probes that share a reply.
const REPLY_COUNT_MAX: usize = 1_024;

/// The longest reason in a reply, in bytes. serde's messages can quote a whole value.
const REJECTION_LEN_MAX: usize = 1_024;

/// A test of a state's order reloads about this many bytes, but the state at least once.
const ORDER_TEST_LEN: u64 = 8 * 1024 * 1024;

/// The most reloads in that test. A map with two keys keeps its order in about half of them.
const ORDER_TEST_COUNT_MAX: u64 = 32;

/// Identifies the code that reads a state's commands. This blocks while it reads the executable.
pub(crate) fn build_of<S>() -> u64 {
    /// An executable that can't be read is unlike any other, which only costs probes.
    static EXECUTABLE: LazyLock<u64> =
        LazyLock::new(|| hash_executable().unwrap_or_else(|_| fastrand::u64(..)));
    *EXECUTABLE ^ rapidhash_v3(type_name::<S>().as_bytes())
}

fn hash_executable() -> io::Result<u64> {
    let mut file = BufReader::with_capacity(256 * 1024, File::open(std::env::current_exe()?)?);
    let mut hasher = crc32fast::Hasher::new();
    let mut len = 0;
    while let chunk @ [_, ..] = file.fill_buf()? {
        hasher.update(chunk);
        let chunk_len = chunk.len();
        len += chunk_len as u64;
        file.consume(chunk_len);
    }
    Ok((len << 32) | u64::from(hasher.finalize()))
}

/// Proposes a note, and waits until this member has applied it.
pub(crate) async fn propose<S: Replicable>(
    handle: &Handle<Replicated<S>>,
    note: Note,
) -> Result<(), NodeError> {
    let request = handle.next_request();
    let data = Envelope::of_note(note).seal((0, 0), request);
    handle.with_deadline(handle.propose(request, data, true)).await.map(drop)
}

/// Runs until the member has stopped, and no check has its state open anymore.
pub(crate) async fn run<S: Replicable>(handle: Handle<Replicated<S>>, build: u64) {
    let Queues { checks, probes } = handle.observer().take_queues();
    let responding = async {
        tokio::select! {
            () = handle.stopped() => {}
            () = announce(&handle, build) => {}
            () = reply(&handle, build, probes) => {}
        }
    };
    tokio::join!(responding, vote(&handle, build, checks));
}

/// Announces the build at the start, and again whenever this member needs another check.
async fn announce<S: Replicable>(handle: &Handle<Replicated<S>>, build: u64) {
    let note = Note::Announcement(Announcement { member: handle.id().0, build });
    let reader = handle.clone();
    let stored =
        spawn_blocking(move || reader.change_machine(|machine| machine.stored_index())).await.unwrap_or(0);

    loop {
        if propose(handle, note.clone()).await.is_ok() {
            // The store's commands were committed before this announcement.
            if stored >= handle.applied() {
                return handle.fail(format!(
                    "its store claims to have entry {stored}, which the group has never committed; the store was \
                     changed, or is another group's, so replace this member"
                ));
            }

            handle.observer().has_announced.store(true, Ordering::Relaxed);
            handle.observer().needs_check.notified().await;
        }
        sleep(ANNOUNCEMENT_PAUSE).await;
    }
}

async fn reply<S: Replicable>(handle: &Handle<Replicated<S>>, build: u64, mut probes: mpsc::Receiver<Probe>) {
    let mut batch = Vec::new();
    while probes.recv_many(&mut batch, REPLY_COUNT_MAX).await > 0 {
        let mut reply = Reply { build, ..Reply::default() };
        for probe in batch.drain(..).filter(|probe| probe.build != build) {
            match rejection_of::<S>(&probe) {
                None => reply.readable.push(probe.key),
                Some(reason) => drop(reply.refusals.insert(probe.key, reason)),
            }
        }
        if reply.readable.is_empty() && reply.refusals.is_empty() {
            continue;
        }

        // An announcement tells the others to ask again.
        if propose(handle, Note::Reply(reply)).await.is_err() {
            handle.observer().needs_check.notify_one();
        }
    }
}

fn rejection_of<S: Replicable>(probe: &Probe) -> Option<String> {
    let rejection = catch_unwind(AssertUnwindSafe(|| probe.rejection::<S::Command>()));
    let reason = rejection.unwrap_or_else(|_| Some("its serde code panics".to_owned()))?;
    Some(reason.chars().take(REJECTION_LEN_MAX).collect())
}

async fn vote<S: Replicable>(
    handle: &Handle<Replicated<S>>,
    build: u64,
    mut checks: mpsc::Receiver<Check<S>>,
) {
    let observer = handle.observer();
    loop {
        let check = tokio::select! {
            biased;
            () = handle.stopped() => return,
            Some(check) = checks.recv() => check,
        };

        let index = check.index;
        let tests_order = observer.audit.lock().doubts_order();
        let (digest, order) = match spawn_blocking(move || examine(check, tests_order)).await {
            Ok(Ok(examined)) => examined,
            Ok(Err(reason)) if handle.check_running().is_ok() => {
                tracing::error!(index, reason, "cannot compute the state's checksum");
                continue;
            }
            Ok(Err(_)) | Err(_) => return,
        };
        observer.set_state_len(digest.len());
        if let Some(order) = order {
            observer.audit.lock().handle_order(order);
        }

        let vote = Vote::new(index, handle.id().0, build, &digest);
        let finding = observer.audit.lock().handle_vote(vote, &voters_of(&handle.roster()));
        observer.report(finding);
        if propose(handle, Note::Vote(vote)).await.is_err() {
            observer.needs_check.notify_one();
        }
    }
}

/// Consumes the whole check, whose turn lasts as long as its state is frozen.
fn examine<S: Replicable>(check: Check<S>, tests_order: bool) -> Result<(Digest, Option<Order>), String> {
    let state = check.state.as_ref().map_err(String::clone)?;
    let digest = state.digest()?;
    let order = tests_order.then(|| test_order(state, &digest));

    drop(check);
    Ok((digest, order))
}

/// Finds out whether a state's lists keep their order when it is saved and loaded.
fn test_order(state: &impl Frozen, digest: &Digest) -> Order {
    let count = (ORDER_TEST_LEN / digest.len().max(1)).clamp(1, ORDER_TEST_COUNT_MAX);
    // A state that doesn't load is reported by its next snapshot.
    let mut reloads = (0..count).map_while(|_| state.reloaded_digest().ok());
    // Other content changes both checksums, and says nothing about the order.
    let is_reordered =
        |reloaded: Digest| reloaded.content() == digest.content() && reloaded.order() != digest.order();

    if reloads.any(is_reordered) { Order::Arbitrary } else { Order::Stable }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::backend::{Backend as _, InMemory};

    use crate::state_machine::{Entry, StateMachine};

    #[test]
    fn a_value_that_a_load_loses_does_not_make_the_order_of_lists_arbitrary() {
        #[derive(Clone, Default, Serialize, Deserialize)]
        struct Queue {
            jobs: Vec<u64>,
            #[serde(skip_deserializing)]
            count: u64,
        }

        impl StateMachine for Queue {
            type Command = ();
            type Output = ();

            fn apply(&mut self, (): (), _: Entry) {}
        }

        let state = InMemory::new(Queue { jobs: vec![1, 2], count: 2 }).freeze().unwrap().unwrap();
        assert_eq!(test_order(&state, &state.digest().unwrap()), Order::Stable);
    }
}
