//! Data that `2d1f146` stored in schemas 2 to 4.

use dunlin::{Hold, RoomHolder, RoomStore as _, RoomToken};
use dunlin_channels::{Erase, HistoryStore as _, Order};
use dunlin_postgres::Postgres;
use dunlin_registry::{Consistency, RegistryExt as _};

use super::functions::grants;
use super::server::{Server, Way};
use super::support::PATIENCE;

async fn restored() -> (Server, Postgres) {
    let server = Server::new(Way::Direct);
    server.sql(&format!("SET ROLE dunlin;\n{}{}", include_str!("schema-4.sql"), include_str!("holds-4.sql")));
    let store = server.store().await;
    (server, store)
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_database_of_schema_4_becomes_equal_to_a_new_one() {
    const OBJECTS: &str =
        "SELECT concat_ws(' ', table_name, column_name, data_type, is_nullable, column_default)
        FROM information_schema.columns WHERE table_schema = 'dunlin'
        UNION SELECT pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = 'dunlin'::regnamespace
        UNION SELECT indexdef FROM pg_indexes WHERE schemaname = 'dunlin' ORDER BY 1";
    let ((old, _store), new) = (restored().await, Server::new(Way::Direct));
    drop(new.store().await);
    let objects = new.sql(OBJECTS);
    assert!(objects.contains("dunlin.enqueue"), "{objects}");
    assert_eq!(old.sql(OBJECTS), objects, "a released migration was edited");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_stored_registry_has_the_keys_of_its_image_and_of_its_log() {
    let (_server, store) = restored().await;
    let registry = store.registry("dunlin").with_timeout(PATIENCE).without_expiry();
    for (key, value, revisions) in [
        ("kept/räume/水", "Grüße 👋", (5, 5)),
        ("kept/twice", "second", (6, 9)),
        ("kept/last", "after the image", (10, 10)),
    ] {
        let entry = registry.get(key, Consistency::Linearizable).await.unwrap().unwrap();
        assert_eq!(
            (&*entry.value, (entry.create_revision, entry.mod_revision)),
            (value.as_bytes(), revisions)
        );
    }
    assert_eq!(registry.get("kept/gone", Consistency::Linearizable).await, Ok(None));

    // The migration has waited for a killed node's record to expire, which took revision 11.
    assert_eq!(registry.get("nodes/e077b34d8f0c1046", Consistency::Linearizable).await, Ok(None));
    assert_eq!(registry.put("next", "", 0).await, Ok(12));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_stored_hold_keeps_its_room_while_its_holder_is_live() {
    let (server, store) = restored().await;
    let hold = async || {
        store.hold_room("Duel", "pond", RoomToken::new(1, 1), &RoomHolder::new(1, "other")).await.unwrap()
    };
    server.sql("UPDATE dunlin.holders SET until = now() + interval '1 hour'");
    let rejection = hold().await;
    assert!(
        matches!(&rejection, Hold::Refused { name, .. } if name.starts_with("process 15368")),
        "{rejection:?}"
    );
    server.sql("UPDATE dunlin.holders SET until = '-infinity'");
    assert_eq!(hold().await, Hold::Granted);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_stored_queue_is_published_after_the_stored_items_and_erasures() {
    let (_server, store) = restored().await;
    store.poll().await.unwrap();
    let items = store.read_before("log:pond", u64::MAX, 100).await.unwrap().items;
    let bodies: Vec<_> =
        items.iter().map(|item| std::str::from_utf8(item.item.body.as_bytes()).unwrap()).collect();
    let notice = |index: usize| format!(r#"{{"positions":["{}"]}}"#, items[index].position);
    let text = |text: &str| format!(r#"{{"text":"{text}"}}"#);
    let erased = || "null".to_owned();
    let expected =
        [text("one"), erased(), text("three"), text("four"), notice(1), text("five"), erased(), notice(6)];
    assert_eq!(bodies, expected);
    for author in ["ann", "zoe"] {
        assert_eq!(store.channels_of(author).await.unwrap(), ["log:pond"]);
    }
    let mut orders = store.take_orders().await.unwrap();
    orders.sort_by_key(|(number, _)| *number);
    let pond = || "log:pond".to_owned();
    let expected = [
        (1, Order::Erase(pond(), Erase::Id("6".into()))),
        (2, Order::EraseUser("eve".into())),
        (3, Order::Remove(pond(), "eve".into())),
    ];
    assert_eq!(orders, expected);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_grants_and_node_statements_of_schema_4_keep_working() {
    let server = Server::new(Way::Direct);
    server.sql(&format!("SET ROLE dunlin;\n{}", include_str!("schema-4.sql")));
    server.sql(&format!(
        "CREATE ROLE node; {} CREATE ROLE web LOGIN; GRANT USAGE ON SCHEMA dunlin TO web;
        GRANT EXECUTE ON FUNCTION dunlin.erase, dunlin.enqueue(text, text, text, anycompatible, text) TO web",
        grants("node")
    ));
    drop(server.store().await);
    let web = server.connect("web").await;
    let allowed = "SELECT dunlin.enqueue('chat:new', 'e', '1', 7), dunlin.erase('chat:new', 7)";
    web.batch_execute(allowed).await.unwrap();
    for denied in ["SELECT dunlin.erase_user('ann')", "SELECT dunlin.erase_user_as_text('ann')"] {
        assert_eq!(web.batch_execute(denied).await.unwrap_err().code().unwrap().code(), "42501");
    }
    let state = server.sql(
        "SET ROLE node; BEGIN; SELECT FROM dunlin.drain(1000, 600000); COMMIT;
        SELECT last, dunlin.lock_channel('chat:other', 0) FROM dunlin.channels WHERE name = 'chat:new'",
    );
    assert_eq!(state, "2|t");
}
