//! The store without nodes: the suite, locks of applications, batches, polls and expiry.

use std::collections::BTreeSet;
use std::time::Duration;

use dunlin::{RoomStore, RoomToken};
use dunlin_channels::{Changes, HistoryStore, Position};
use dunlin_store_suite::{
    check_expiry, check_histories, check_holds, check_key_pages, check_late_saves, check_rooms,
    check_wake_times,
};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::server::{Server, Way};
use super::support::{HOUR, PATIENCE, eventually, line};

async fn suite(way: Way) {
    let server = Server::new(way);
    let (one, other) = (server.store().await, server.store().await);
    check_rooms(&one).await;
    check_late_saves(&one).await;
    check_expiry(&one).await;
    check_holds(&one).await;
    check_key_pages(&one).await;
    check_wake_times(&one).await;
    check_histories(&one, &other).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn postgres_passes_the_suite() {
    suite(Way::Direct).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn postgres_passes_the_suite_behind_pgbouncer() {
    suite(Way::Pooled).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_long_statement_directly_after_a_rejected_one_passes_pgbouncer() {
    let server = Server::new(Way::Pooled);
    let (store, token) = (server.store().await, RoomToken::new(1, 1));
    // The server reports the error first, and then takes some time to drop the tables.
    server.sql(
        "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            FOR n IN 1..200 LOOP EXECUTE format('CREATE TEMPORARY TABLE t%s (a text PRIMARY KEY)', n); END LOOP;
            RAISE 'refused';
        END $$;
        CREATE TRIGGER refuse BEFORE INSERT ON dunlin.rooms FOR EACH ROW WHEN (NEW.key = 'bad') EXECUTE FUNCTION refuse()",
    );
    // More than the buffers of the sockets hold.
    let value = vec![0; 8 << 20];
    store.save("Table", "bad", token, "1".into()).await.unwrap_err();
    store.save("Table", "long", token, value.into()).await.unwrap();
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_long_transaction_delays_only_its_own_channels() {
    let server = Server::new(Way::Direct);
    let (store, application, item) = (server.store().await, server.connect("dunlin").await, line(1));
    // More channels than connections, of which half are created by the open transaction.
    let locked: Vec<_> = (0..24).map(|n| format!("chat:locked-{n}")).collect();
    server.sql("SELECT dunlin.publish('chat:locked-' || n, 'onLine', '0') FROM generate_series(0, 11) n");
    store.poll().await.unwrap();
    let long =
        "BEGIN; SELECT dunlin.publish('chat:locked-' || n, 'onLine', '0') FROM generate_series(0, 23) n";
    application.batch_execute(long).await.unwrap();

    let waiting = async {
        loop {
            let appends = join_all(locked.iter().map(|name| store.append(name, &item)));
            let openings = join_all(locked[12..].iter().map(|name| store.read_before(name, 9, 9)));
            let (appends, openings) = tokio::join!(appends, openings);
            assert!(appends.iter().all(Result::is_err) && openings.iter().all(Result::is_err));
        }
    };
    let others = async {
        for n in 0..30 {
            let name = format!("chat:free-{n}");
            let position = store.append(&name, &item).await.unwrap().position;
            assert_eq!(store.poll().await.unwrap(), Changes::Known(vec![(name, position)]));
            assert_eq!(store.read_before(&locked[n % 12], u64::MAX, 9).await.unwrap().items.len(), 1);
            sleep(Duration::from_millis(100)).await;
        }
        HistoryStore::expire(&store, "chat", HOUR).await.unwrap();
    };
    tokio::select! {
        () = waiting => {}
        () = others => {}
    }
    let last = item.clone().id("last");
    let (appended, committed) =
        tokio::join!(store.append(&locked[0], &last), application.batch_execute("COMMIT"));
    committed.unwrap();
    assert!(appended.unwrap().position.number >= 3, "the item follows that of the transaction");
    let Changes::Known(changes) = store.poll().await.unwrap() else { panic!("unknown changes") };
    assert_eq!(
        changes.into_iter().map(|(name, _)| name).collect::<BTreeSet<_>>(),
        locked.iter().cloned().collect()
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn items_share_transactions_and_a_rejected_one_fails_alone() {
    let server = Server::new(Way::Direct);
    let (store, item) = (server.store().await, line(1));
    let name = |n: usize| match n % 50 {
        7 => format!("no namespace {n}"),
        9 => format!("chat:\0{n}"),
        _ => format!("chat:{}", n % 10),
    };
    let names: Vec<_> = (0..200).map(name).collect();
    let results = join_all(names.iter().map(|name| store.append(name, &item))).await;
    for (n, result) in results.iter().enumerate() {
        assert_eq!(result.is_err(), matches!(n % 50, 7 | 9), "{n}: {result:?}");
    }
    assert_eq!(server.sql("SELECT count(*), count(DISTINCT xid) < 100 FROM dunlin.items"), "192|t");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn polls_find_every_commit_of_nodes_and_applications_and_there_is_no_deadlock() {
    let server = Server::new(Way::Direct);
    let stores = [server.store().await, server.store().await, server.store().await];
    let names = ["chat:a", "chat:b", "chat:c", "chat:d"];
    stores[0].poll().await.unwrap();
    let nodes = join_all((0..24).map(|writer| {
        let store = &stores[writer % 3];
        async move {
            for n in 0..20 {
                let item = line(1).id(format!("{writer}-{n}"));
                eventually(async || store.append(names[(writer + n) % 4], &item).await).await;
            }
        }
    }));
    let applications = join_all((0..3).map(async |_| {
        let client = server.connect("dunlin").await;
        for end in ["COMMIT", "ROLLBACK"].repeat(10) {
            let publishes = "SELECT dunlin.publish('chat:a', 'e', '1'); SAVEPOINT s; SELECT dunlin.publish('chat:d', 'e', '1')";
            client.batch_execute(&format!("BEGIN; {publishes}; SELECT pg_sleep(0.005); {end}")).await.unwrap();
        }
    }));
    let following = async {
        let mut newest = [0; 4];
        while newest != [150, 120, 120, 150] {
            let Changes::Known(changes) = stores[0].poll().await.unwrap() else { panic!("unknown changes") };
            for (name, position) in changes {
                let index = names.iter().position(|known| *known == name).unwrap();
                assert!(position.number > newest[index], "{name} is named without a new item");
                newest[index] = position.number;
            }
            sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(PATIENCE, async { tokio::join!(nodes, applications, following) }).await.unwrap();
    assert_eq!(server.sql("SELECT sum(deadlocks) FROM pg_stat_database"), "0");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn expired_items_leave_their_last_position_and_unused_channels_and_closed_rooms_are_forgotten() {
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    server.sql(
        "SELECT dunlin.publish(c, 'onLine', n::text) FROM unnest('{chat:old,chat:pond,chatter:old}'::text[]) c, generate_series(1, 3) n;
         UPDATE dunlin.items SET time_us = 10 + number, previous_us = 9 + number WHERE channel <> 'chat:pond' OR number < 3;
         UPDATE dunlin.items SET previous_us = 12 WHERE number = 3;
         UPDATE dunlin.channels SET time_us = 13 WHERE name <> 'chat:pond';",
    );
    HistoryStore::expire(&store, "chat", Duration::ZERO).await.unwrap();
    let rest = async |name, number| {
        store
            .read_after(name, Position { number, time_us: 10 + number })
            .await
            .unwrap()
            .map(|items| items.len())
    };
    assert_eq!(
        [rest("chat:pond", 1).await, rest("chat:pond", 2).await],
        [None, Some(1)],
        "an item stays for a minute"
    );
    assert_eq!(
        [rest("chat:old", 2).await, rest("chat:old", 3).await, rest("chatter:old", 0).await],
        [None, Some(0), Some(3)]
    );

    let token = RoomToken::new(1, 1);
    store.save("Table", "open", token, "1".into()).await.unwrap();
    store.remove("Table", "closed", token).await.unwrap();
    server.sql("UPDATE dunlin.rooms SET changed = now() - interval '8 days'");
    store.remove("Table", "just closed", token).await.unwrap();
    store.read_before("chat:new", 1, 1).await.unwrap();
    let left = "SELECT dunlin.forget(9); SELECT name FROM dunlin.channels ORDER BY 1; SELECT encode(key, 'escape') FROM dunlin.rooms ORDER BY 1";
    assert_eq!(server.sql(left), "2\nchat:new\nchat:pond\nchatter:old\njust closed\nopen");
    assert_eq!(store.append("chat:old", &line(1)).await.unwrap().position.number, 1);
    assert_eq!(rest("chat:old", 0).await, None, "a forgotten channel begins with another position");
}
