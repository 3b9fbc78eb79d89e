//! Removals that outlive all nodes.

use dunlin::{Admitted, App, Claims, ClientConfig, FileStore, Node};
use dunlin_channels::{ChannelRules, HistoryStore as _, Order, StoredRemoval, WithChannels as _};
use dunlin_postgres::Postgres;

use super::functions::grants;
use super::server::{Server, Way};
use super::support::{HOUR, await_rows, eventually, subscribe};

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_member_who_was_removed_from_a_tenant_in_sql_stays_removed_after_a_restart() {
    let server = Server::new(Way::Pooled);
    let app = |store: Postgres| {
        let app = App::for_tests().history_store(store);
        app.channels("chat", ChannelRules::users().removal_lasts(HOUR)).validate(|session, _| async move {
            session.bind("bob").await?;
            Ok(Admitted::new())
        })
    };
    let node = app(server.store().await).local().await.unwrap();
    server.sql("SELECT dunlin.remove('chat:acme/*', 'bob')");
    let stored = "SELECT string_agg(channel, ' ' ORDER BY channel) FROM dunlin.removals
        WHERE NOT EXISTS (SELECT FROM dunlin.orders)";
    await_rows(&server, stored, "remove-all=chat:acme/* remove=chat:acme").await;
    node.stop().await;

    let node = app(server.store().await).local().await.unwrap();
    let bob = node.connect_with(ClientConfig::default()).await.unwrap();
    eventually(async || subscribe(&bob, "other/issues", None).await).await;
    let error = subscribe(&bob, "acme/issues", None).await.unwrap_err();
    assert!(format!("{error:?}").contains("403"), "{error:?}");
    node.stop().await;
}

/// Returns a server whose clients name their user, and have a token from long ago.
fn with_old_tokens(store: impl dunlin::RoomStore) -> App {
    App::for_tests().room_store(store).validate(|session, handshake| async move {
        session.bind(handshake.user.to_string()).await?;
        session.set(Claims::from(serde_json::Map::from_iter([("iat".to_owned(), 1.into())])));
        Ok(Admitted::new())
    })
}

async fn admits(node: &Node, user: u32) -> bool {
    node.connect_with(ClientConfig { user: user.into(), ..ClientConfig::default() }).await.is_ok()
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn rechecks_survive_a_copy_from_a_directory_and_two_servers_that_overlap() {
    let dir = tempfile::tempdir().unwrap();
    let first = with_old_tokens(FileStore::open(dir.path()).unwrap()).local().await.unwrap();
    for user in 0..50 {
        first.users().recheck(&user.to_string()).await.unwrap();
    }
    first.stop().await;
    drop(first);
    let server = Server::new(Way::Pooled);

    let old = with_old_tokens(server.store().await).local().await.unwrap();
    let new = with_old_tokens(server.store().await).local().await.unwrap();
    // With this many users, both servers write to the same buckets.
    let recheck = async |node: &Node, users: std::ops::Range<u32>| {
        for user in users {
            assert!(node.users().recheck(&user.to_string()).await.unwrap().is_durable);
        }
    };
    tokio::join!(recheck(&old, 50..125), recheck(&new, 125..200));
    old.stop().await;
    new.stop().await;
    // The database already has most of the directory's buckets.
    server.store().await.copy_from(&FileStore::open(dir.path()).unwrap()).await.unwrap();

    let next = with_old_tokens(server.store().await).local().await.unwrap();
    eventually(async || admits(&next, 200).await.then_some(()).ok_or("the log is not read yet")).await;
    for user in 0..200 {
        assert!(!admits(&next, user).await, "{user}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_role_with_older_grants_stores_the_latest_removal_of_each_user() {
    let server = Server::new(Way::Direct);
    server.sql(&format!("SET ROLE dunlin;\n{}", include_str!("schema-4.sql")));
    server.sql(&format!("CREATE ROLE node LOGIN PASSWORD 'hunter2'; {}", grants("node")));
    drop(server.store().await);
    let store = Postgres::new(&server.url().replace("dunlin:", "node:")).unwrap();
    store.prepare(false).await.unwrap();
    let removal =
        |uid: String, from_us: u64| StoredRemoval { channel: "chat:pond".into(), uid, from_us, until_us: 9 };
    let mut expected: Vec<_> = (0..1_000).map(|number| removal(format!("{number:04}"), 1)).collect();
    store.save_removals(&expected).await.unwrap();
    let odd: String = (0..3_000).map(|number| format!("é\0{number}")).collect();
    for from_us in [1, 3, 2] {
        store.save_removals(&[removal(odd.clone(), from_us)]).await.unwrap();
    }
    expected.push(removal(odd, 3));

    let mut found: Vec<StoredRemoval> = Vec::new();
    for count in [1_000, 1, 0] {
        let page = store.read_removals(found.last()).await.unwrap();
        assert_eq!(page.len(), count);
        found.extend(page);
    }
    found.sort_by(|a, b| a.uid.cmp(&b.uid));
    assert_eq!(found, expected);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_removal_of_schema_7_is_read_and_extended() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    server.sql(
        r"INSERT INTO dunlin.removals (channel, uid_hash, uid, from_us, until_us)
          VALUES ('chat:acme/*', sha256('\x62c3b662'), '\x62c3b662', 1798761600000000, 4102444800000000)",
    );
    let mut expected = [StoredRemoval {
        channel: "chat:acme/*".into(),
        uid: "böb".into(),
        from_us: 1_798_761_600_000_000,
        until_us: 4_102_444_800_000_000,
    }];
    assert_eq!(store.read_removals(None).await.unwrap(), expected);
    expected[0].until_us += 1;
    store.save_removals(&expected).await.unwrap();
    assert_eq!(store.read_removals(None).await.unwrap(), expected);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_role_with_older_grants_rechecks_a_user_when_its_transaction_commits() {
    let server = Server::new(Way::Direct);
    server.sql(&format!("SET ROLE dunlin;\n{}", include_str!("schema-4.sql")));
    server.sql(&format!("CREATE ROLE web; CREATE ROLE analyst; {}", grants("web")));

    let app = App::for_tests().history_store(server.store().await).channels("chat", ChannelRules::users());
    let app = app.validate(|session, handshake| async move {
        session.bind(handshake.user.to_string()).await?;
        Ok(Admitted::new())
    });
    let node = app.local().await.unwrap();
    let connect =
        |user: u32| node.connect_with(ClientConfig { user: user.into(), ..ClientConfig::default() });
    let rechecked = connect(7).await.unwrap();
    let _spared = connect(8).await.unwrap();

    server.sql("SET ROLE web; BEGIN; SELECT dunlin.recheck('8'); ROLLBACK; SELECT dunlin.recheck(7)");
    await_rows(&server, "SELECT count(*) FROM dunlin.orders WHERE kind = 'recheck'", "0").await;
    rechecked.closed().await;
    assert!(!node.users().sessions("8")[0].is_closed());

    let may_call = "SELECT has_function_privilege('analyst', 'dunlin.recheck_as_text(text)', 'EXECUTE')";
    assert_eq!(server.sql(may_call), "f");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn each_server_outside_the_cluster_runs_a_removal_once() {
    let server = Server::new(Way::Pooled);
    let stores = [server.store().await, server.store().await, server.store().await];
    for (store, cluster) in stores.iter().zip([Some("shop"), Some("shop"), None]) {
        store.warn_of_other_servers("lone", cluster);
    }
    await_rows(&server, "SELECT count(*) FROM dunlin.holders", "2").await;
    server.sql(
        "INSERT INTO dunlin.holders VALUES (-1, 'stopped', now() - interval '1 minute'), (-2, 'frozen', 'infinity');
        SELECT dunlin.remove('chat:pond', 'bob')",
    );

    let mut counts = [0; 3];
    for index in [0, 1, 2, 0, 1, 2] {
        for (number, order) in stores[index].take_orders().await.unwrap() {
            assert_eq!(order, Order::Remove("chat:pond".to_owned(), "bob".to_owned()));
            stores[index].end_order(number).await.unwrap();
            counts[index] += 1;
        }
    }
    assert_eq!(counts, [1, 0, 1]);

    // The copy that no node takes raises no alert, and expires.
    assert_eq!(server.sql("SELECT kind FROM dunlin.orders"), "remove -2");
    assert!(stores[0].backlog().await.unwrap().oldest.is_zero());
    server.sql("UPDATE dunlin.orders SET due = due - interval '1 minute'");
    stores[0].expire("chat", HOUR).await.unwrap();
    assert_eq!(server.sql("SELECT kind FROM dunlin.orders"), "");
}
