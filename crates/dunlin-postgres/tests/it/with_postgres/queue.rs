//! `dunlin.enqueue`, and what else an application's transaction may do without harm.

use dunlin::{ClientConfig, Node};
use dunlin_channels::{Channels, Position};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::functions::grants;
use super::server::{Server, Way};
use super::support::{Reader, await_rows, chat, line, publish, read_pages};

/// A trigger that an application has written itself, and ours.
const TRIGGERS: &str = "CREATE FUNCTION publish_issue() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        IF TG_OP = 'INSERT' THEN
            PERFORM dunlin.enqueue('chat:' || NEW.board, 'onIssue', to_jsonb(NEW), NEW.id, NEW.author_id::text);
        ELSE
            PERFORM dunlin.erase('chat:' || OLD.board, OLD.id);
        END IF;
        RETURN NULL;
    END $$;
    CREATE TRIGGER publish_issue AFTER INSERT OR DELETE ON issues FOR EACH ROW EXECUTE FUNCTION publish_issue();
    CREATE TRIGGER live AFTER INSERT OR DELETE ON issues
    FOR EACH ROW EXECUTE FUNCTION dunlin.publish_row('rows:{board}');";

async fn history(node: &Node, channel: &str) -> Vec<Value> {
    let page = node.extract::<Channels>().unwrap().history(channel, None, 1_000).await.unwrap();
    page.items.iter().map(|item| json!(item)).collect()
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn triggers_that_enqueue_harm_no_transaction_under_any_isolation_level() {
    let server = Server::new(Way::Pooled);
    server.sql("ALTER ROLE dunlin SET default_transaction_isolation = 'serializable'");
    let node = chat(server.store().await).local().await.unwrap();
    server.sql(&format!(
        "CREATE TABLE issues (id bigint PRIMARY KEY, board text, author_id bigint, title text); {TRIGGERS}
         CREATE ROLE web LOGIN; GRANT ALL ON issues TO web; {}",
        grants("web")
    ));
    let clients = join_all((0..4).map(|_| server.connect("web"))).await;
    let mut count = 0;
    for (round, level) in ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"].into_iter().enumerate() {
        // Each transaction is open while the others write to the same two channels, in both orders.
        for step in 0..20 {
            for (number, client) in clients.iter().enumerate() {
                let (id, board) = (round * 1_000 + number * 100 + step, ["a", "b"][(number + step) % 2]);
                let begin =
                    if step % 4 == 0 { format!("BEGIN ISOLATION LEVEL {level};") } else { String::new() };
                let end = ["", "", "", if step == 3 { "ROLLBACK" } else { "COMMIT" }][step % 4];
                client
                    .batch_execute(&format!(
                        "{begin} INSERT INTO issues VALUES ({id}, '{board}', 7, 'x'); {end}"
                    ))
                    .await
                    .unwrap();
            }
        }
        count += 4 * 16;
    }
    await_rows(&server, "SELECT count(*) FROM dunlin.items WHERE channel LIKE 'chat:%'", &count.to_string())
        .await;
    for board in ["a", "b"] {
        let mut ids: Vec<_> = history(&node, &format!("chat:{board}"))
            .await
            .iter()
            .map(|item| item["body"]["id"].as_u64().unwrap())
            .collect();
        // The sort is stable, so the items of each connection stay in the order in which they have arrived.
        ids.sort_by_key(|id| id / 100);
        let rows =
            server.sql(&format!("SELECT json_agg(id ORDER BY id) FROM issues WHERE board = '{board}'"));
        assert_eq!(json!(ids), serde_json::from_str::<Value>(&rows).unwrap());
    }

    let edits = "INSERT INTO issues VALUES (9001, 'c', 7, 'secret'), (9002, 'c', 8, repeat('x', 70000));
        DELETE FROM issues WHERE id = 9001; INSERT INTO issues VALUES (9003, 'c', 7, 'last')";
    clients[0].batch_execute(edits).await.unwrap();
    await_rows(&server, "SELECT last FROM dunlin.channels WHERE name = 'chat:c'", "4").await;
    let events: Vec<_> = history(&node, "chat:c")
        .await
        .iter()
        .map(|item| json!([item["event"], item["body"]["title"]]))
        .collect();
    assert_eq!(events, [json!(["$too_large", null]), json!(["onIssue", "last"])]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_bulk_arrives_once_in_order_and_waits_only_for_its_own_channel() {
    let server = Server::new(Way::Direct);
    let nodes = [
        chat(server.store().await).local().await.unwrap(),
        chat(server.store().await).local().await.unwrap(),
    ];
    let connect = async || nodes[0].connect_with(ClientConfig::default()).await.unwrap();
    let start: Position =
        server.sql("BEGIN READ ONLY; SELECT dunlin.position('chat:pond'); COMMIT").parse().unwrap();
    let locker = server.connect("dunlin").await;
    publish(&nodes[0], 0).await.unwrap();
    let mut reader = Reader::new(connect().await).await;
    let locks = "BEGIN; SELECT dunlin.publish(name, 'onLine', '1', 1) FROM unnest(ARRAY['chat:pond', 'chat:sea']) name";
    locker.batch_execute(locks).await.unwrap();
    // Each ID appears twice.
    server.sql("SELECT dunlin.enqueue('chat:pond', 'onLine', to_jsonb(n / 2), n / 2) FROM generate_series(2, 2501) n;
        SELECT dunlin.enqueue('chat:lake', 'onLine', '1', gen_random_uuid())");
    await_rows(&server, "SELECT count(*) FROM dunlin.items WHERE channel = 'chat:lake'", "1").await;
    let error = nodes[0].extract::<Channels>().unwrap().publish_item("chat:sea", line(2)).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (503, "the channel is locked by a database transaction"));
    locker.batch_execute("COMMIT").await.unwrap();
    reader.expect(1..=1_250).await;
    assert_eq!(read_pages(&connect().await, Some(start), 0).await, (false, json!(Vec::from_iter(0..=1_250))));
    assert_eq!(server.sql("SELECT count(*) FROM dunlin.queue"), "0");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_node_reports_a_queued_item_with_a_used_id_unless_it_is_a_retry() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    server.sql(
        r#"SELECT dunlin.enqueue('chat:' || key, 'e', '{"a":1,"b":2}', 7)
        FROM unnest(ARRAY['retry', 'erased', 'body', 'event', 'no-jsonb']) key;
        SELECT dunlin.enqueue('chat:retry', 'e', '{ "b": 2, "a": 1 }', 7);
        SELECT dunlin.erase('chat:erased', 7), dunlin.enqueue('chat:erased', 'e', '1', 7);
        SELECT dunlin.enqueue('chat:body', 'e', '{"a":1,"b":3}', 7);
        SELECT dunlin.enqueue('chat:event', 'other', '{"a":1,"b":2}', 7);
        SELECT dunlin.enqueue('chat:no-jsonb', 'e', '"\u0000"', 7)"#,
    );

    let node = chat(store).local().await.unwrap();
    await_rows(
        &server,
        "SELECT count(*) FROM (SELECT FROM dunlin.queue UNION ALL SELECT FROM dunlin.orders) w",
        "0",
    )
    .await;
    let failures = node.extract::<Channels>().unwrap().failures();
    let conflicts =
        failures.iter().filter(|failure| failure.cause.ends_with("a different item has its ID: 7"));
    let mut channels: Vec<_> = conflicts.map(|failure| &*failure.channel).collect();
    channels.sort_unstable();
    assert_eq!(channels, ["chat:body", "chat:event", "chat:no-jsonb"]);
    assert_eq!(server.sql("SELECT count(*) FROM dunlin.items WHERE id = '7'"), "5");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn an_open_channel_is_not_forgotten_however_quiet_it_is() {
    let server = Server::new(Way::Direct);
    let node = chat(server.store().await).local().await.unwrap();
    server.sql(
        "INSERT INTO dunlin.channels SELECT name, 5, dunlin.microseconds(now() - interval '31 days')
        FROM unnest(ARRAY['chat:pond', 'chat:lake']) name",
    );
    let mut reader = Reader::new(node.connect_with(ClientConfig::default()).await.unwrap()).await;
    assert_eq!(server.sql("SELECT dunlin.forget(9); SELECT name FROM dunlin.channels"), "1\nchat:pond");
    publish(&node, 6).await.unwrap();
    reader.expect([6]).await;
}
