//! The store without its database. The tests that need a server are in `dunlin-postgres`.

use dunlin::{RoomStore as _, RoomToken};
use dunlin_files::chain;
use dunlin_postgres::Postgres;
use ring::digest::{SHA256, digest};

#[tokio::test]
async fn a_node_starts_without_its_database_and_errors_name_the_server_but_not_the_password() {
    let addr = dunlin_test_ports::reserve().unwrap();
    let store = Postgres::new(&format!("postgres://dunlin:hunter2@{addr}/app")).unwrap();
    store.prepare_or_retry(true).await.unwrap();
    let error = store.prepare(true).await.unwrap_err();
    assert!(error.is_retryable());
    assert!(chain(&error).starts_with(&format!("cannot connect to the database {addr}/app: ")), "{error:?}");
    let load = store.load("Table", "pond", RoomToken::new(1, 1)).await.unwrap_err();
    assert!(!format!("{store} {store:?} {error:?} {load:?} {}", chain(&load)).contains("hunter2"));
}

/// A database never runs a migration twice, so an edit would reach only new databases.
#[test]
fn released_migrations_are_unchanged() {
    // Each number is the start of the file's SHA-256 hash.
    let released = [
        (include_str!("../../../crates/dunlin-postgres/src/migrations/1.sql"), 0x6be7_fab4),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/2.sql"), 0x3b97_586e),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/3.sql"), 0xeeba_b78b),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/4.sql"), 0x60a2_2a27),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/5.sql"), 0xba9a_240f),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/6.sql"), 0x738b_ee79),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/7.sql"), 0xa4ba_07ab),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/8.sql"), 0x9f4f_4f1f),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/9.sql"), 0x83e0_1308),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/10.sql"), 0xce6c_4b0f),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/11.sql"), 0x52b1_6fba),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/12.sql"), 0x0861_cb0f),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/13.sql"), 0xf43c_ab23),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/14.sql"), 0x21ea_eed3),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/15.sql"), 0xcffd_ebc4),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/16.sql"), 0x38c0_293b),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/17.sql"), 0xa683_15c0),
        (include_str!("../../../crates/dunlin-postgres/src/migrations/18.sql"), 0x5287_1436),
    ];
    for (version, (sql, hash)) in (1..).zip(released) {
        let is_unchanged = digest(&SHA256, sql.as_bytes()).as_ref().starts_with(&u32::to_be_bytes(hash));
        assert!(is_unchanged, "migration {version} was edited: add a new one instead");
    }
}
