//! The store without its database. The tests that need a server are in `dunlin-postgres`.

use dunlin::{RoomStore as _, RoomToken};
use dunlin_files::chain;
use dunlin_postgres::Postgres;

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
