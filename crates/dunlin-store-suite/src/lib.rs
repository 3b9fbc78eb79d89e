//! Conformance tests for implementations of [`RoomStore`](dunlin::RoomStore) and
//! [`HistoryStore`](dunlin_channels::HistoryStore). Add this crate as a dev-dependency, and call its
//! functions from your own tests. On failure, they panic with the requirement that was violated.
//!
//! ```no_run
//! # async fn test(store: impl dunlin::RoomStore) {
//! dunlin_store_suite::check_rooms(&store).await;
//! dunlin_store_suite::check_late_saves(&store).await;
//! dunlin_store_suite::check_expiry(&store).await;
//! dunlin_store_suite::check_holds(&store).await;
//! dunlin_store_suite::check_key_pages(&store).await;
//! dunlin_store_suite::check_wake_times(&store).await;
//! # }
//! ```
//!
//! They use only services and namespaces with random names that begin with `suite-`, and leave their rooms
//! and items in the store.

mod histories;
mod holds;
mod rooms;

pub use self::histories::{check_erasure, check_histories};
pub use self::holds::check_holds;
pub use self::rooms::{check_expiry, check_key_pages, check_late_saves, check_rooms, check_wake_times};

/// Returns a service or namespace name that no previous run has used.
fn new_name() -> String {
    format!("suite-{:016x}", fastrand::u64(..))
}
