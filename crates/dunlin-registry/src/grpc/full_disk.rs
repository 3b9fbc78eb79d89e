//! Ends the requests of a member whose disk is full, and names that cause.
//!
//! Such a member can't store the group's newer entries, so it can't apply them. A command or a linearizable
//! read would wait for that until its timeout. `UNAVAILABLE` makes the client try the next member instead.

use dunlin_rafthost::node::{Health, State};
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::Status;

use crate::limits::FULL_DISK_PATIENCE;

pub(super) const fn is_disk_full(state: &State) -> bool {
    matches!(state.health, Health::DiskFull(_))
}

/// Waits for a request, which can still succeed on a full disk if it needs no new entry.
pub(super) async fn unless_disk_is_full<T>(
    member: u64,
    state: watch::Receiver<State>,
    request: impl Future<Output = T>,
) -> Result<T, Status> {
    tokio::select! {
        biased;
        output = request => Ok(output),
        () = await_full_disk(state) => Err(Status::unavailable(format!("the disk of voter {member} is full"))),
    }
}

/// Polls the state, because it changes with each applied entry, which would wake all pending requests.
async fn await_full_disk(state: watch::Receiver<State>) {
    loop {
        sleep(FULL_DISK_PATIENCE).await;
        if is_disk_full(&state.borrow()) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_request_that_a_full_disk_delays_fails_and_it_names_the_disk() {
        let (sender, state) = watch::channel(State::default());
        let slow = || sleep(10 * FULL_DISK_PATIENCE);
        unless_disk_is_full(2, state.clone(), slow()).await.unwrap();

        sender.send_modify(|state| state.health = Health::DiskFull("no space".to_owned()));
        unless_disk_is_full(2, state.clone(), sleep(FULL_DISK_PATIENCE / 2)).await.unwrap();
        let status = unless_disk_is_full(2, state, slow()).await.unwrap_err();
        assert_eq!(status.message(), "the disk of voter 2 is full");
        assert!(crate::grpc::remote::is_transient(status.code()));
    }
}
