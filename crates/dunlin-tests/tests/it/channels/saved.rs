//! Stored channels in a directory.

use std::path::Path;

use dunlin::{App, FileStore, RoomStore as _, RoomToken};
use dunlin_channels::{ChannelRules, Erase, Item, Position};
use serde_json::json;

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

#[tokio::test(start_paused = true)]
async fn items_outlive_a_stop_and_a_crash_loses_only_the_last_ones() {
    let [dir, crashed, stopped] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let node = app(dir.path()).local().await.unwrap();
    let ann = Member::subscribed(&node, "annabel").await;
    let saved = publish(&node, [1]).await;
    pause(20.0).await;
    copy(dir.path(), crashed.path());
    let file = std::fs::read_dir(crashed.path()).unwrap().next().unwrap().unwrap();
    let text = std::fs::read_to_string(file.path()).unwrap();
    assert!(text.contains("\"members\":null"), "presence is stored: {text}");
    let unsaved = publish(&node, [2]).await;
    ann.cut();
    node.stop().await;
    copy(dir.path(), stopped.path());

    let node = app(stopped.path()).local().await.unwrap();
    assert_eq!(Member::connect(&node, "bob", false).await.recover(saved).await, (true, vec![2]));
    let node = app(crashed.path()).local().await.unwrap();
    publish(&node, [3, 4]).await;
    let bob = Member::connect(&node, "bob", false).await;
    assert_eq!((bob.recover(saved).await, bob.recover(unsaved).await), ((true, vec![3, 4]), (false, vec![])));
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
