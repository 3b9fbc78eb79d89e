//! The suite on a directory. The tests of `dunlin-postgres` run it on PostgreSQL.

use dunlin::FileStore;
use dunlin_store_suite::{check_expiry, check_key_pages, check_late_saves, check_rooms, check_wake_times};

#[tokio::test]
async fn a_directory_passes_the_suite() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStore::open(dir.path()).unwrap();
    check_rooms(&store).await;
    check_expiry(&store).await;
    check_key_pages(&store).await;
    check_wake_times(&store).await;
}

/// A directory needs no numbers, because its calls keep their order.
#[tokio::test]
#[should_panic(expected = "a smaller number is rejected")]
async fn the_suite_finds_a_store_that_accepts_late_saves() {
    let dir = tempfile::tempdir().unwrap();
    check_late_saves(&FileStore::open(dir.path()).unwrap()).await;
}
