//! Makes commands with an ID idempotent: a retry receives the first response.
//!
//! Invariants: at most one command per ID runs at a time, and it runs to completion even if its caller gives
//! up.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use dunlin::Error;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

use crate::server::run::CommandResponse;

/// How long a response is cached.
const KEPT_FOR: Duration = Duration::from_secs(5 * 60);
/// Maximum number of cached responses. The oldest are evicted first.
const RESPONSES_MAX: usize = 100_000;
/// Maximum total size of the cached responses.
const BYTES_MAX: usize = 64 << 20;

/// A key name and a command ID.
pub(crate) type Id = (String, String);

/// This node's response cache.
#[derive(Debug, Default)]
pub(crate) struct ResponseCache(Mutex<Kept>);

/// Responses by ID, in the order their commands started.
#[derive(Debug, Default)]
struct Kept {
    by_id: HashMap<Id, Entry>,
    order: VecDeque<(Instant, Id)>,
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    began: Instant,
    /// Digest of the command.
    digest: Box<[u8]>,
    response: Arc<OnceCell<CommandResponse>>,
    /// Length of the response, once it is available.
    len: usize,
}

impl ResponseCache {
    /// Runs a command, unless one with this ID is running or has already run.
    pub(crate) async fn once(
        self: &Arc<Self>,
        id: Id,
        digest: &[u8],
        running: impl Future<Output = CommandResponse> + Send + 'static,
    ) -> CommandResponse {
        let Some(response) = self.0.lock().begin(Instant::now(), &id, digest) else {
            return CommandResponse::failed(&Error::conflict(
                "this id was already used for a different command",
            ));
        };

        let kept = self.clone();
        let task = tokio::spawn(async move {
            let run = async {
                let response = running.await;
                kept.0.lock().finish(&id, &response);
                response
            };
            response.get_or_init(|| run).await.clone()
        });
        task.await.unwrap_or_else(|_| CommandResponse::failed(&Error::internal("internal error")))
    }
}

impl Kept {
    /// Returns the response slot for an ID, or `None` if a different command uses that ID.
    fn begin(&mut self, now: Instant, id: &Id, digest: &[u8]) -> Option<Arc<OnceCell<CommandResponse>>> {
        self.forget(now);
        if let Some(entry) = self.by_id.get(id) {
            return if *entry.digest == *digest { Some(entry.response.clone()) } else { None };
        }

        let response = Arc::default();
        let entry = Entry { began: now, digest: digest.into(), response: Arc::clone(&response), len: 0 };
        self.by_id.insert(id.clone(), entry);
        self.order.push_back((now, id.clone()));
        Some(response)
    }

    /// Records a response's length. Responses that ask the caller to retry later are not cached.
    fn finish(&mut self, id: &Id, response: &CommandResponse) {
        if matches!(u32::from(response.status), Error::UNAVAILABLE | Error::OVERLOADED) {
            self.by_id.remove(id);
        } else if let Some(entry) = self.by_id.get_mut(id) {
            entry.len = response.body.get().len();
            self.bytes += entry.len;
        }
    }

    /// Evicts expired and excess responses.
    fn forget(&mut self, now: Instant) {
        while let Some((began, _)) = self.order.front() {
            let is_old = now.saturating_duration_since(*began) >= KEPT_FOR;
            if !is_old && self.order.len() < RESPONSES_MAX && self.bytes <= BYTES_MAX {
                return;
            }
            let Some((began, id)) = self.order.pop_front() else { return };
            // The ID may have been reused after an uncached response.
            if self.by_id.get(&id).is_some_and(|entry| entry.began == began)
                && let Some(entry) = self.by_id.remove(&id)
            {
                self.bytes -= entry.len;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use super::*;

    fn id(id: &str) -> Id {
        ("shop".to_owned(), id.to_owned())
    }

    fn respond(status: u16) -> CommandResponse {
        CommandResponse { status, body: RawValue::from_string("\"hello\"".to_owned()).unwrap() }
    }

    #[test]
    fn response_is_kept_for_five_minutes_and_only_for_the_same_command() {
        let (mut kept, begin) = (Kept::default(), Instant::now());
        let first = kept.begin(begin, &id("1"), b"push").unwrap();
        kept.finish(&id("1"), &respond(200));
        assert!(Arc::ptr_eq(&first, &kept.begin(begin + KEPT_FOR / 2, &id("1"), b"push").unwrap()));
        assert!(kept.begin(begin, &id("1"), b"kick").is_none());
        let later = kept.begin(begin + KEPT_FOR, &id("1"), b"kick").unwrap();
        assert!(!Arc::ptr_eq(&first, &later));
        assert_eq!((kept.bytes, kept.by_id.len(), kept.order.len()), (0, 1, 1));
    }

    #[test]
    fn response_that_asks_to_try_again_is_not_kept_and_its_id_lives_as_long_as_any() {
        let (mut kept, begin) = (Kept::default(), Instant::now());
        let first = kept.begin(begin, &id("1"), b"push").unwrap();
        kept.finish(&id("1"), &respond(503));
        let again = begin + KEPT_FOR / 2;
        let second = kept.begin(again, &id("1"), b"push").unwrap();
        assert!(!Arc::ptr_eq(&first, &second));
        assert!(Arc::ptr_eq(&second, &kept.begin(begin + KEPT_FOR, &id("1"), b"push").unwrap()));
    }

    #[test]
    fn oldest_responses_go_first_when_there_are_too_many() {
        let (mut kept, now) = (Kept::default(), Instant::now());
        for number in 0..=RESPONSES_MAX {
            kept.begin(now, &id(&number.to_string()), b"push").unwrap();
        }
        assert_eq!(kept.by_id.len(), RESPONSES_MAX);
        assert!(!kept.by_id.contains_key(&id("0")) && kept.by_id.contains_key(&id("1")));
    }
}
