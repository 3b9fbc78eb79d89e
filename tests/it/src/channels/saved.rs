//! Stored channels in a directory.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use bytes::Bytes;
use dunlin::{App, FileStore, Node, RoomStore, RoomStoreError, RoomToken};
use dunlin_channels::{Body, ChannelRules, Erase, Item, Position};
use futures_util::future::join_all;
use serde_json::json;
use serde_json::value::RawValue;
use tempfile::TempDir;

use crate::channels::support::{HOUR, Line, Member, bodies_of, channels, chat, pause, publish};

fn app(dir: &Path) -> App {
    // A century, for the file with fixed times.
    chat(ChannelRules::users().history(9, HOUR * 24 * 36_500).presence().stored())
        .room_store(FileStore::open(dir).unwrap())
}

fn copy(from: &Path, to: &Path) {
    for file in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}

/// A directory whose saves take a second, and can fail.
#[derive(Clone)]
struct Disk {
    files: Arc<FileStore>,
    saves: Arc<AtomicUsize>,
    is_full: Arc<AtomicBool>,
}

impl Disk {
    fn new(dir: &Path) -> Self {
        let files = Arc::new(FileStore::open(dir).unwrap());
        Self { files, saves: Arc::default(), is_full: Arc::default() }
    }

    async fn serve(&self) -> Arc<Node> {
        let rules = ChannelRules::users().history(100, HOUR).stored().may_send();
        chat(rules).room_store(self.clone()).local().await.unwrap()
    }
}

impl RoomStore for Disk {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        self.files.load(service, key, token).await
    }

    async fn save(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        value: Bytes,
    ) -> Result<(), RoomStoreError> {
        self.saves.fetch_add(1, Ordering::Relaxed);
        pause(1.0).await;
        if self.is_full.load(Ordering::Relaxed) {
            return Err(RoomStoreError::failed("no space left on device"));
        }
        self.files.save(service, key, token, value).await
    }

    async fn remove(&self, service: &str, key: &str, token: RoomToken) -> Result<(), RoomStoreError> {
        self.files.remove(service, key, token).await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        self.files.contains(service, key).await
    }

    fn is_shared(&self) -> bool {
        false
    }
}

/// Starts a node on what a crash would leave of the directory now.
async fn after_crash(dir: &Path) -> (Arc<Node>, TempDir) {
    let crashed = tempfile::tempdir().unwrap();
    copy(dir, crashed.path());
    (Disk::new(crashed.path()).serve().await, crashed)
}

async fn count_after_crash(dir: &Path) -> usize {
    let (node, _dir) = after_crash(dir).await;
    channels(&node).history("chat:pond", None, 100).await.unwrap().items.len()
}

#[tokio::test(start_paused = true)]
async fn items_outlive_a_stop_and_presence_does_not() {
    let [dir, stopped] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let node = app(dir.path()).local().await.unwrap();
    let ann = Member::subscribed(&node, "annabel").await;
    let first = publish(&node, [1]).await;
    let file = std::fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap();
    let text = std::fs::read_to_string(file.path()).unwrap();
    assert!(text.contains("\"members\":null"), "presence is stored: {text}");
    publish(&node, [2]).await;
    ann.cut();
    node.stop().await;
    copy(dir.path(), stopped.path());

    let node = app(stopped.path()).local().await.unwrap();
    assert_eq!(Member::connect(&node, "bob", false).await.recover(first).await, (true, vec![2]));
}

#[tokio::test(start_paused = true)]
async fn an_acknowledged_item_survives_a_crash_whoever_published_it() {
    let dir = tempfile::tempdir().unwrap();
    let node = Disk::new(dir.path()).serve().await;

    // The first item opens the channel, and the second finds it open.
    for number in 1..=2 {
        publish(&node, [number]).await;
        assert_eq!(count_after_crash(dir.path()).await as u64, number);
    }

    let ann = Member::subscribed(&node, "ann").await;
    ann.call("send", json!({ "event": "onLine", "body": 3 })).await.unwrap();
    assert_eq!(count_after_crash(dir.path()).await, 3);
}

#[tokio::test(start_paused = true)]
async fn publishes_during_a_save_share_the_next_one_and_do_not_block_the_channel() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::new(dir.path());
    let node = &disk.serve().await;
    let publishes = (0..50_u32).map(|number| async move {
        pause(0.01 * f64::from(number)).await;
        publish(node, [u64::from(number)]).await
    });
    let read = async {
        pause(0.6).await;
        let page = channels(node).history("chat:pond", None, 100).await.unwrap();
        (page.items.len(), disk.saves.load(Ordering::Relaxed))
    };

    let (_, during_first_save) = tokio::join!(join_all(publishes), read);
    assert_eq!(during_first_save, (50, 1));
    assert_eq!(disk.saves.load(Ordering::Relaxed), 2);
    assert_eq!(count_after_crash(dir.path()).await, 50);
}

#[tokio::test(start_paused = true)]
async fn the_items_of_a_batch_share_a_save_and_keep_their_order_and_their_own_results() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::new(dir.path());
    let node = disk.serve().await;
    let items: Vec<_> = [(1, "a"), (2, ""), (3, "a"), (1, "a"), (4, "b")]
        .map(|(number, id)| Item::of(&Line(number)).unwrap().id(id))
        .into();
    let attempt = async || -> Vec<Result<u64, u32>> {
        let results = channels(&node).publish_in_order("chat:pond", items.clone()).await;
        results.into_iter().map(|result| result.map(|at| at.number).map_err(|error| error.code())).collect()
    };

    assert_eq!(attempt().await, [Ok(1), Err(400), Err(409), Ok(1), Ok(2)]);
    assert_eq!(disk.saves.load(Ordering::Relaxed), 1);
    assert_eq!(count_after_crash(dir.path()).await, 2);

    disk.is_full.store(true, Ordering::Relaxed);
    assert_eq!(attempt().await, [Err(503), Err(400), Err(503), Err(503), Err(503)]);
}

#[tokio::test(start_paused = true)]
async fn a_publish_and_its_retry_fail_until_the_item_is_saved() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::new(dir.path());
    let node = disk.serve().await;
    let item = Item::of(&Line(1)).unwrap().id("one");
    let attempt = async || channels(&node).publish_item("chat:pond", item.clone()).await;

    disk.is_full.store(true, Ordering::Relaxed);
    for _ in 0..2 {
        let error = attempt().await.unwrap_err();
        assert_eq!((error.code(), error.details()), (503, Some(&json!({ "reason": "no_store" }))));
    }

    disk.is_full.store(false, Ordering::Relaxed);
    assert_eq!(attempt().await.unwrap().number, 1);
    assert_eq!(count_after_crash(dir.path()).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_who_saw_an_item_that_a_crash_undid_is_reset() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::new(dir.path());
    let node = disk.serve().await;
    let saved = publish(&node, [1]).await;
    disk.is_full.store(true, Ordering::Relaxed);
    channels(&node).publish("chat:pond", &Line(2)).await.unwrap_err();
    let undone = channels(&node).position("chat:pond").await.unwrap();

    let (node, _dir) = after_crash(dir.path()).await;
    assert_eq!(publish(&node, [3]).await.number, undone.number);
    let bob = Member::connect(&node, "bob", false).await;
    assert_eq!((bob.recover(saved).await, bob.recover(undone).await), ((true, vec![3]), (false, vec![])));
}

#[tokio::test(start_paused = true)]
async fn a_used_id_accepts_only_the_same_item_in_memory_and_after_a_restart() {
    let item = |event: &str, json: &str| {
        Item::new(event, Body::Json(RawValue::from_string(json.to_owned()).unwrap())).id("order-7")
    };
    let original = item("onLine", r#"{"a":1,"b":2}"#);
    let dir = tempfile::tempdir().unwrap();
    channels(&*Disk::new(dir.path()).serve().await)
        .publish_item("chat:pond", original.clone())
        .await
        .unwrap();
    let (restarted, _dir) = after_crash(dir.path()).await;
    let in_memory = chat(ChannelRules::users().history(9, HOUR)).local().await.unwrap();
    channels(&in_memory).publish_item("chat:pond", original.clone()).await.unwrap();

    for node in [restarted, in_memory] {
        let attempt = async |item| channels(&node).publish_item("chat:pond", item).await;
        for same in [original.clone(), item("onLine", r#"{ "b": 2, "a": 1 }"#)] {
            assert_eq!(attempt(same).await.unwrap().number, 1);
        }

        let bytes = Item::new("onLine", Body::Bytes(original.body.as_bytes().to_vec().into())).id("order-7");
        for different in [item("onLine", r#"{"a":1,"b":3}"#), item("onOther", r#"{"a":1,"b":2}"#), bytes] {
            let error = attempt(different).await.unwrap_err();
            assert_eq!((error.code(), error.details()), (409, Some(&json!({ "reason": "id_conflict" }))));
        }
        assert_eq!(channels(&node).position("chat:pond").await.unwrap().number, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_namespace_that_would_keep_nothing_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let app = chat(ChannelRules::users().stored()).room_store(FileStore::open(dir.path()).unwrap());
    let Err(error) = app.local().await else { panic!("the node started") };
    let error = dunlin_files::chain(&error);
    assert!(error.contains("`chat` would keep no items"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_channel_of_format_1_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let value = include_bytes!("channel-1.json").as_slice();
    FileStore::open(dir.path())
        .unwrap()
        .save("$channel:chat", "pond", RoomToken::new(1, 1), value.into())
        .await
        .unwrap();
    let node = app(dir.path()).local().await.unwrap();
    let since = Position { number: 0, time_us: 1_798_280_468_510_269 };
    assert_eq!(Member::connect(&node, "ann", false).await.recover(since).await, (true, vec![1]));
}

#[tokio::test(start_paused = true)]
async fn a_stored_channel_keeps_its_erased_items_and_its_authors() {
    let dir = tempfile::tempdir().unwrap();
    let value = include_bytes!("channel-1-erased.json").as_slice();
    let store = FileStore::open(dir.path()).unwrap();
    store.save("$channel:chat", "pond", RoomToken::new(1, 1), value.into()).await.unwrap();
    drop(store);
    let node = app(dir.path()).local().await.unwrap();
    let since = Position { number: 0, time_us: 1_798_581_800_229_847 };
    let (items, _) = Member::connect(&node, "ann", false).await.read_pages(Some(since), 0).await;
    let expected =
        json!([{"text": "one"}, {"text": "three"}, {"text": "four"}, {"positions": ["2-1798581800258973"]}]);
    assert_eq!(bodies_of(&items), expected);
    let again = Item::of(&Line("two")).unwrap().id("two");
    assert_eq!(channels(&node).publish_item("chat:pond", again).await.unwrap().number, 2);
    assert_eq!(channels(&node).erase("chat:pond", Erase::User("eve".into())).await.unwrap(), 1);
}
