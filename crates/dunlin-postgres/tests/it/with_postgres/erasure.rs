//! Items that are erased by a node or in SQL, and rows that are deleted manually.

use std::sync::Arc;

use dunlin::{ClientConfig, LocalClient, Node};
use dunlin_channels::{ChannelRules, Channels, Erase, HistoryStore as _, Position, WithChannels as _};
use dunlin_store_suite::check_erasure;
use serde_json::json;

use super::server::{Server, Way};
use super::support::{HOUR, await_rows, chat, eventually, line, publish, read_pages};

async fn connect(node: &Arc<Node>) -> LocalClient {
    node.connect_with(ClientConfig::default()).await.unwrap()
}

const BODIES: &str = "SELECT string_agg(convert_from(body, 'UTF8'), ' ' ORDER BY channel, number)
    FROM dunlin.items WHERE event <> '$erased' AND channel NOT LIKE 'suite%'";

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn neither_a_table_nor_an_open_channel_has_an_erased_item() {
    let server = Server::new(Way::Direct);
    check_erasure(&server.store().await).await;
    let app = chat(server.store().await).channels("news", ChannelRules::anyone().history(9, HOUR));
    let node = app.local().await.unwrap();
    let (channels, ann) = (node.extract::<Channels>().unwrap(), connect(&node).await);
    let mut at = Vec::new();
    for (number, author) in (1..).zip(["", "", "ann", "bob", "", ""]) {
        let item = line(number).id(number.to_string());
        at.push(
            channels
                .publish_item("chat:pond", if author.is_empty() { item } else { item.author(author) })
                .await
                .unwrap(),
        );
    }
    for (name, author) in [("chat:lake", "ann"), ("news:a", "ann"), ("news:a", "bob")] {
        channels.publish_item(name, line(9).author(author)).await.unwrap();
    }
    channels.publish_item("news:a", line(9).id("7")).await.unwrap();
    let shown = async || read_pages(&ann, None, 9).await.1;
    assert_eq!(shown().await, json!([1, 2, 3, 4, 5, 6]));
    assert_eq!(channels.erase("chat:pond", Erase::At(at[0])).await.unwrap(), 1);
    assert_eq!(channels.erase_user("ann").await.unwrap(), 3);
    assert_eq!((shown().await, server.sql(BODIES)), (json!([2, 4, 5, 6]), "2 4 5 6".into()));

    server.sql(&format!(
        "SELECT dunlin.erase('chat:pond', 2), dunlin.erase_at('chat:pond', '{}'), dunlin.erase_user('bob'),
            dunlin.erase('news:a', 7)",
        at[4]
    ));
    await_rows(
        &server,
        "SELECT (SELECT count(*) FROM dunlin.orders) + (SELECT count(*) FROM dunlin.queue)",
        "0",
    )
    .await;
    eventually(async || Some(shown().await).filter(|shown| *shown != json!([6])).map_or(Ok(()), Err)).await;
    assert!(server.sql(BODIES) == "6" && channels.history("news:a", None, 9).await.unwrap().items.is_empty());
    assert_eq!(channels.history("chat:pond", None, 1).await.unwrap().items[0].position, at[5]);

    server.sql(
        "SELECT dunlin.enqueue('chat:pond', 'onLine', n::text) FROM generate_series(1, 1500) n;
        SELECT dunlin.erase_history('chat:pond'), dunlin.enqueue('chat:pond', 'onLine', '7')",
    );
    await_rows(&server, BODIES, "7").await;
    // A client that doesn't read its pushes stops getting responses after this many.
    let recovered = async || read_pages(&connect(&node).await, Some(at[0]), 0).await;
    eventually(async || Some(recovered().await).filter(|(_, bodies)| bodies[6] != 7).map_or(Ok(()), Err))
        .await;
    let (is_reset, bodies) = recovered().await;
    assert_eq!(
        (is_reset, &bodies[5]),
        (false, &json!({"all": true})),
        "five notices of single items come first"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_removal_in_sql_ends_the_subscription() {
    let server = Server::new(Way::Pooled);
    let app =
        dunlin::App::for_tests().channels("chat", ChannelRules::anyone()).history_store(server.store().await);
    let log_in = async |session: dunlin::Session| -> dunlin::Result<()> { Ok(session.bind("7").await?) };
    let node = app.route("Desk.log_in", log_in).local().await.unwrap();
    let ann = connect(&node).await;
    ann.request::<serde_json::Value>("Desk.log_in", ()).await.unwrap();
    read_pages(&ann, None, 0).await;
    server.sql("SELECT dunlin.remove('caht:pond', 7), dunlin.remove('chat:pond', 7)");
    await_rows(&server, "SELECT count(*) FROM dunlin.orders", "0").await;
    assert_eq!(&*ann.next_push().await.unwrap().route, "$channel.removed");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_row_that_is_deleted_or_changed_by_hand_is_gone_and_stops_nothing() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    let node = chat(store.clone()).local().await.unwrap();
    let (ann, mut at) = (connect(&node).await, Vec::new());
    for number in 1..=8 {
        at.push(publish(&node, number).await.unwrap());
    }
    let edits = [
        ("DELETE FROM dunlin.items WHERE number IN (3, 4, 8)", json!([1, 2, 5, 6, 7])),
        ("UPDATE dunlin.items SET body = '0' WHERE number = 6", json!([1, 2, 5, 0, 7])),
        ("SELECT dunlin.publish('chat:pond', 'onLine', '9')", json!([1, 2, 5, 0, 7, 9])),
        ("DELETE FROM dunlin.channels; SELECT dunlin.publish('chat:pond', 'onLine', '1')", json!([1])),
        ("TRUNCATE dunlin.items", json!([])),
    ];
    for (index, (edit, expected)) in edits.into_iter().enumerate() {
        read_pages(&ann, None, 0).await;
        server.sql(edit);
        eventually(async || {
            Some(read_pages(&ann, None, 99).await.1).filter(|shown| *shown != expected).map_or(Ok(()), Err)
        })
        .await;
        if index == 2 {
            assert_eq!(read_pages(&ann, Some(at[1]), 0).await, (false, json!([5, 0, 7, 9])));
            // Every way of paging across the gaps yields the same positions.
            let all = store.read_before("chat:pond", u64::MAX, 99).await.unwrap();
            let all: Vec<Position> =
                [all.before].into_iter().chain(all.items.iter().map(|item| item.position)).collect();
            for (before, position) in all.iter().zip(&all[1..]) {
                let page = store.read_before("chat:pond", position.number + 1, 1).await.unwrap();
                let next = store.read_after("chat:pond", *before).await.unwrap().unwrap()[0].position;
                assert_eq!((page.before, page.items[0].position, next), (*before, *position, *position));
            }
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn erasing_a_user_finds_the_items_that_sql_published_with_their_author() {
    let server = Server::new(Way::Direct);
    let node = chat(server.store().await).local().await.unwrap();
    server.sql(
        "BEGIN;
        SELECT dunlin.publish('chat:pond', 'onLine', '1', NULL, 'ann');
        SELECT dunlin.publish('chat:pond', 'onLine', '2');
        SELECT dunlin.publish('chat:pond', 'onLine', '3'::json, 7, 'bob');
        SELECT dunlin.publish('chat:pond', 'onLine', to_jsonb(4), 'line-4', author => 'ann');
        COMMIT",
    );

    let channels: Channels = node.extract().unwrap();
    assert_eq!(channels.erase_user("ann").await.unwrap(), 2);
    assert_eq!(server.sql(BODIES), "2 3");
}
