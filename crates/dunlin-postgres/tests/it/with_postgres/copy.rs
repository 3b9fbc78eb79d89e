//! Migrating a single node from a directory to a database.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use dunlin::{App, ClientConfig, FileStore, RoomStore as _, RoomToken, SaveId, TimedSave};
use dunlin_channels::{HistoryStore as _, WithChannels as _};
use futures_util::future::try_join_all;

use super::server::{Server, Way};
use super::support::{HOUR, chat, publish, recovery, rules, subscribe};

fn files_of(dir: &Path) -> BTreeMap<PathBuf, (Vec<u8>, SystemTime)> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths
        .map(|path| (path.clone(), (fs::read(&path).unwrap(), path.metadata().unwrap().modified().unwrap())))
        .collect()
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn clients_recover_after_a_copy_which_can_be_repeated_and_replaces_nothing() {
    let [written, dir] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let app = App::for_tests()
        .channels("chat", rules().history(3, HOUR))
        .room_store(FileStore::open(written.path()).unwrap());
    let (node, mut positions) = (app.local().await.unwrap(), Vec::new());
    for number in 1..=5 {
        positions.push(publish(&node, number).await.unwrap());
    }
    node.stop().await;
    for (path, (bytes, _)) in files_of(written.path()) {
        fs::write(dir.path().join(path.file_name().unwrap()), bytes).unwrap();
    }
    let files = FileStore::open(dir.path()).unwrap();
    for key in ["po\0nd", "lake"] {
        files.save("Table", key, RoomToken::new(7, 1), "1".into()).await.unwrap();
    }
    let before = files_of(dir.path());

    let server = Server::new(Way::Direct);
    let store = server.store().await;
    store.save("Table", "lake", RoomToken::new(1, 1), "1".into()).await.unwrap();
    store.read_before("chat:pond", 1, 1).await.unwrap();
    let copied = store.copy_from(&files).await.unwrap();
    assert_eq!((copied.rooms, copied.channels, copied.skipped), (1, 1, 1));
    let copied = store.copy_from(&files).await.unwrap();
    assert_eq!((copied.rooms, copied.channels, copied.skipped), (0, 0, 3));

    store.save("Table", "lake", RoomToken::new(1, 1), "2".into()).await.unwrap();
    let node = chat(store.clone()).local().await.unwrap();
    assert_eq!(publish(&node, 4).await.unwrap(), positions[3], "IDs are copied");
    publish(&node, 6).await.unwrap();
    assert_eq!(store.load("Table", "po\0nd", RoomToken::new(7, 2)).await.unwrap().unwrap(), "1");
    store.remove("Table", "po\0nd", RoomToken::new(7, 2)).await.unwrap();

    let error = store.copy_from(&files).await.unwrap_err().to_string();
    assert!(error.starts_with("the database has other content for 3 of the rooms and channels"), "{error}");
    assert!(!store.contains("Table", "po\0nd").await.unwrap());
    assert_eq!(store.load("Table", "lake", RoomToken::new(1, 1)).await.unwrap().unwrap(), "2");
    let client = node.connect_with(ClientConfig::default()).await.unwrap();
    for (index, expected) in [(0, (false, vec![])), (1, (true, vec![3, 4, 5, 6])), (4, (true, vec![6]))] {
        assert_eq!(recovery(&subscribe(&client, "pond", Some(positions[index])).await.unwrap()), expected);
    }
    assert_eq!(files_of(dir.path()), before);
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_copy_fails_if_the_database_has_rooms_or_channels_that_the_directory_lacks() {
    let dir = tempfile::tempdir().unwrap();
    let (files, token) = (FileStore::open(dir.path()).unwrap(), RoomToken::new(1, 1));
    files.save("Table", "ended", token, "1".into()).await.unwrap();
    let server = Server::new(Way::Direct);
    let store = server.store().await;
    store.copy_from(&files).await.unwrap();

    files.remove("Table", "ended", token).await.unwrap();
    files.save("Table", "new", token, "1".into()).await.unwrap();
    let error = store.copy_from(&files).await.unwrap_err().to_string();
    assert!(error.contains(r#"lacks 1 of the database's rooms and channels, such as "ended""#), "{error}");
    assert!(store.contains("Table", "ended").await.unwrap());
    assert!(!store.contains("Table", "new").await.unwrap());

    store.remove("Table", "ended", token).await.unwrap();
    server.sql("SELECT dunlin.publish('chat:a:b', 'onLine', '1')");
    let error = store.copy_from(&files).await.unwrap_err().to_string();
    assert!(error.contains(r#"lacks 1 of the database's rooms and channels, such as "a:b""#), "{error}");

    assert_eq!(store.merge_from(&files).await.unwrap().rooms, 1);
    assert_eq!(server.sql("SELECT count(*) FROM dunlin.items"), "1");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn a_copied_room_keeps_its_wake_time() {
    let dir = tempfile::tempdir().unwrap();
    let (files, token) = (FileStore::open(dir.path()).unwrap(), RoomToken::new(1, 1));
    let save = TimedSave { id: SaveId { token, number: 1 }, value: "1".into(), wake_at: UNIX_EPOCH + HOUR };
    files.save_with_wake_time("Table", "pond", save).await.unwrap();
    files.save("Table", "lake", token, "1".into()).await.unwrap();
    let server = Server::new(Way::Direct);
    server.store().await.copy_from(&files).await.unwrap();
    assert_eq!(server.sql("SELECT encode(key, 'escape'), due_ms FROM dunlin.wake_times"), "pond|3600000");
}

#[tokio::test]
#[ignore = "needs PostgreSQL: runs alone"]
async fn rooms_share_transactions_and_an_error_names_the_one_that_the_database_rejects() {
    let dir = tempfile::tempdir().unwrap();
    let files = FileStore::open(dir.path()).unwrap();
    let keys: Vec<_> = (0..300).map(|number| format!("{number:03}")).collect();
    let saves = keys.iter().map(|key| files.save("Table", key, RoomToken::new(1, 1), key.clone().into()));
    try_join_all(saves).await.unwrap();

    let server = Server::new(Way::Direct);
    let store = server.store().await;
    server.sql("ALTER TABLE dunlin.rooms ADD CONSTRAINT picky CHECK (key <> '277')");
    let error = store.copy_from(&files).await.unwrap_err().to_string();
    assert_eq!(error, r#"cannot copy the room "277" of `Table`"#);

    server.sql("ALTER TABLE dunlin.rooms DROP CONSTRAINT picky; DELETE FROM dunlin.rooms WHERE key > '009'");
    let copied = store.copy_from(&files).await.unwrap();
    assert_eq!((copied.rooms, copied.skipped), (290, 10));
    let summary =
        "SELECT count(*), count(DISTINCT xmin::text) FROM dunlin.rooms WHERE key > '009' AND value = key";
    assert_eq!(server.sql(summary), "290|2");
}
