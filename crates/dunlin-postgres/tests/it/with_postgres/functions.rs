//! `dunlin.publish` and `dunlin.position` as applications call them.

use dunlin::{App, ClientConfig};
use dunlin_channels::{
    Body, ChannelRules, Channels, Erase, HistoryStore as _, ITEM_LEN_MAX, Item, WithChannels as _,
};
use dunlin_files::chain;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio_postgres::error::SqlState;

use super::server::{Server, Way};
use super::support::{chat, publish, recovery, subscribe};

/// The statements of the manual that name this role.
pub(crate) fn grants(role: &str) -> String {
    let manual = include_str!("../../../../../docs/operating/postgres.md");
    manual
        .lines()
        .filter(|line| line.starts_with("GRANT ") && line.ends_with(&format!(" TO {role};")))
        .collect()
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_role_with_the_documented_grants_publishes_text_json_and_jsonb_and_can_do_nothing_else() {
    let server = Server::new(Way::Direct);
    let node = chat(server.store().await).local().await.unwrap();
    server.sql(&format!(
        "CREATE ROLE web LOGIN; CREATE ROLE analyst LOGIN IN ROLE pg_read_all_data; {}",
        grants("web")
    ));
    let web = server.connect("web").await;
    let since: String = web.query_one("SELECT dunlin.position($1)", &[&"chat:pond"]).await.unwrap().get(0);
    web.query_one("SELECT dunlin.publish($1, $2, $3)", &[&"chat:pond", &"onLine", &" 1\n"]).await.unwrap();
    for (number, kind) in (2..).zip(["text", "varchar", "json", "jsonb"]) {
        let call = format!("EXECUTE by_{kind}('chat:pond', 'onLine', '{number}', '{kind}');");
        let prepare = format!(
            "PREPARE by_{kind} (varchar, varchar, {kind}, varchar) AS SELECT dunlin.publish($1, $2, $3, $4);"
        );
        web.batch_execute(&[&*prepare, &call, &call].concat()).await.unwrap();
    }
    let named = "SELECT dunlin.publish(channel => 'chat:pond' COLLATE \"POSIX\", event => 'onLine', body => to_jsonb(6))";
    let last: String = web.query_one(named, &[]).await.unwrap().get(0);
    let response = subscribe(
        &node.connect_with(ClientConfig::default()).await.unwrap(),
        "pond",
        Some(since.parse().unwrap()),
    )
    .await
    .unwrap();
    assert_eq!(
        (recovery(&response), response["position"].as_str()),
        ((true, (1..=6).collect()), Some(&*last))
    );

    let analyst = server.connect("analyst").await;
    for (client, statement) in [
        (&analyst, "SELECT dunlin.publish('chat:pond', 'onLine', '1')"),
        (&analyst, "SELECT dunlin.publish('chat:pond', 'onLine', '1', NULL, 'ann')"),
        (&analyst, "SELECT dunlin.enqueue('chat:pond', 'onLine', '1')"),
        (&analyst, "SELECT dunlin.erase_user('ann')"),
        (&web, "SELECT dunlin.drain(9, 9)"),
        (&web, "SELECT FROM dunlin.items"),
        (&web, "SELECT dunlin.read_before('chat:pond', 9, 9, 9)"),
        (&web, "SELECT dunlin.add_item('chat:pond', 'onLine', '1', true, 'ann', NULL)"),
        (&web, "SELECT dunlin.expire('chat', 0, 9)"),
    ] {
        let error = client.batch_execute(statement).await.unwrap_err();
        assert_eq!(error.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE), "{statement}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_used_id_accepts_only_the_same_item_from_a_node_and_from_sql() {
    let server = Server::new(Way::Direct);
    let node = chat(server.store().await).local().await.unwrap();
    let channels: Channels = node.extract().unwrap();
    let client = server.connect("dunlin").await;
    let check = async |event: &str, body: &str, is_accepted: bool| {
        let item = Item::new(event, Body::Json(RawValue::from_string(body.to_owned()).unwrap())).id("7");
        let by_node = channels.publish_item("chat:pond", item).await;
        let by_sql =
            client.query_one("SELECT dunlin.publish('chat:pond', $1, $2, '7')", &[&event, &body]).await;
        if is_accepted {
            let position = by_node.unwrap();
            assert_eq!((position.number, position.to_string()), (1, by_sql.unwrap().get::<_, String>(0)));
        } else {
            assert_eq!(by_node.unwrap_err().code(), 409, "{event} {body}");
            assert_eq!(by_sql.unwrap_err().code(), Some(&SqlState::UNIQUE_VIOLATION), "{event} {body}");
        }
    };

    check("onLine", r#"{"a":1,"b":2}"#, true).await;
    check("onLine", r#"{ "b": 2, "a": 1 }"#, true).await;
    check("onLine", r#"{"a":1,"b":3}"#, false).await;
    check("onLine", r#""\u0000""#, false).await;
    check("onOther", r#"{"a":1,"b":2}"#, false).await;

    channels.erase("chat:pond", Erase::Id("7".into())).await.unwrap();
    check("onLine", r#"{"a":1,"b":2}"#, true).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn the_function_rejects_the_same_names_and_sizes_as_a_node_with_the_same_words() {
    let server = Server::new(Way::Direct);
    let (store, client) = (server.store().await, server.connect("dunlin").await);
    let longest_namespace = "N_-9".repeat(8);
    let node = App::for_tests()
        .channels("chat", ChannelRules::anyone())
        .channels(&longest_namespace, ChannelRules::anyone())
        .local()
        .await
        .unwrap();
    let channels: Channels = node.extract().unwrap();
    let labels =
        ["", "a:b '\"\\", "a\nb", "\u{1f}", "\u{7f}", "\u{85}🐸", &"é".repeat(64), &("é".repeat(64) + "x")]
            .map(str::to_owned);
    let names = [
        "chat",
        ":pond",
        "ch at:pond",
        "chät:pond",
        "x\nchat:pond",
        &format!("{longest_namespace}:a"),
        &format!("{longest_namespace}x:a"),
    ];
    let body = |len: usize| format!("\"{}\"", "é".repeat(len / 2 - 1));
    let usual = || ["chat:pond", "onLine", "1", "id"].map(str::to_owned);
    let with = |index: usize, value: String| {
        let mut arguments = usual();
        arguments[index] = value;
        arguments
    };
    let mut cases: Vec<_> = names.iter().map(|name| with(0, (*name).to_owned())).collect();
    cases.extend(labels.iter().flat_map(|label| {
        [with(0, format!("chat:{label}")), with(1, label.clone()), with(3, label.clone())]
    }));
    cases.extend([with(2, body(ITEM_LEN_MAX) + " "), with(2, body(ITEM_LEN_MAX + 2))]);
    for [channel, event, body, id] in &cases {
        let item = Item::new(event, Body::Json(RawValue::from_string(body.clone()).unwrap())).id(id);
        let by_node =
            channels.publish_item(channel, item).await.err().map(|error| error.message().to_owned());
        let by_sql = client.query("SELECT dunlin.publish($1, $2, $3, $4)", &[channel, event, body, id]).await;
        let by_sql = by_sql.err().map(|error| error.as_db_error().unwrap().message().to_owned());
        assert_eq!(by_sql, by_node, "{channel:?} {event:?} {id:?} {}", body.len());
        // The cases share an ID, and the node keeps no history.
        client.batch_execute("UPDATE dunlin.items SET id = NULL").await.unwrap();
    }
    for (call, expected) in [
        ("publish('chat:a', 'e', 'hi')", "invalid input syntax for type json"),
        ("publish('chat:a', NULL, '1')", "the event of an item has"),
        ("publish(NULL, 'e', '1')", "the name of a channel is"),
        ("position('pond')", "the name of a channel is"),
    ] {
        let error = chain(&client.batch_execute(&format!("SELECT dunlin.{call}")).await.unwrap_err());
        assert!(error.contains(expected), "{call}: {error}");
    }
    server.sql(r#"SELECT dunlin.publish('chat:odd', 'e', b) FROM unnest(ARRAY[NULL, '"\u0000"', '1e999', repeat('[', 200) || repeat(']', 200)]) b"#);
    let odd = store.read_before("chat:odd", 9, 9).await.unwrap().items;
    assert!(
        odd.len() == 4 && odd.iter().all(|published| matches!(published.item.body, Body::Json(_))),
        "{odd:?}"
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn no_function_runs_a_hostile_callers_code_with_other_rights() {
    let run = |server: &Server| {
        server.sql(&format!("CREATE ROLE web; {}\n{}", grants("web"), include_str!("hostile.sql")))
    };
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    assert_eq!(run(&server), "t");

    // The script finds each kind of hole that schema 4 had.
    let old = Server::new(Way::Direct);
    old.sql(&format!("SET ROLE dunlin;\n{}", include_str!("schema-4.sql")));
    let holes = run(&old);
    for name in ["enqueue", "erase", "erase_user", "remove", "publish", "follow_edit"] {
        assert!(holes.contains(&format!("dunlin.{name}(")), "{name} is not in {holes}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_position_of_a_new_channel_writes_nothing_and_stays_valid_after_a_rollback() {
    let server = Server::new(Way::Direct);
    let node = chat(server.store().await).local().await.unwrap();
    let (reader, position) = (server.connect("dunlin").await, "SELECT dunlin.position('chat:pond')");
    reader.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await.unwrap();
    let since: String = reader.query_one(position, &[]).await.unwrap().get(0);
    publish(&node, 1).await.unwrap();
    assert_eq!(reader.query_one(position, &[]).await.unwrap().get::<_, String>(0), since);
    let wrote = reader.query_one("SELECT pg_current_xact_id_if_assigned() IS NOT NULL", &[]).await.unwrap();
    assert!(!wrote.get::<_, bool>(0));
    reader.batch_execute("ROLLBACK").await.unwrap();
    let client = node.connect_with(ClientConfig::default()).await.unwrap();
    let response = subscribe(&client, "pond", Some(since.parse().unwrap())).await.unwrap();
    assert_eq!(recovery(&response), (true, vec![1]));
    let page: Value =
        client.request("$channel:chat.history", json!({"key": "pond", "after": since})).await.unwrap();
    assert_eq!((&page["after"], &page["items"][0]["body"]), (&json!(since), &json!(1)));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn an_author_is_text_an_integer_or_a_uuid() {
    let server = Server::new(Way::Direct);
    drop(server.store().await);
    let uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
    let authors = server.sql(&format!(
        "SELECT dunlin.enqueue('chat:a', 'e', '1', NULL, 7), dunlin.enqueue('chat:a', 'e', to_json(1), 1, 'ann'),
            dunlin.enqueue('chat:a', 'e', to_jsonb(1), 'x', '{uuid}'::uuid),
            dunlin.enqueue('chat:a', 'e', '1', 2, NULL) \\gset
        SELECT string_agg(convert_from(author, 'UTF8'), ' ' ORDER BY number) FROM dunlin.queue"
    ));
    assert_eq!(authors, format!("7 ann {uuid}"));
}
