//! Tests of the file store.

use super::*;

fn token(counter: u64) -> RoomToken {
    RoomToken::new(7, counter)
}

fn file_of(store: &FileStore, key: &str) -> PathBuf {
    RoomFile::new(&store.dir, "Table", key).path
}

#[tokio::test]
async fn every_key_has_a_file_of_its_own_with_a_safe_name() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStore::open(dir.path().join("new/rooms")).unwrap();
    let long = "é".repeat(64);
    let keys = ["pond", "Pond", "../pond", "/etc/passwd", ".", "CON", "a\nb\0c", "a b", "a_b", &long];
    for key in keys {
        assert!(!store.contains("Table", key).await.unwrap());
        store.save("Table", key, token(1), Bytes::from(key.to_owned())).await.unwrap();
    }
    store.save("Shop", "pond", token(1), Bytes::from_static(b"shop")).await.unwrap();
    for key in keys {
        assert_eq!(store.load("Table", key, token(1)).await.unwrap().unwrap(), key);
    }
    let files = fs::read_dir(&store.dir.path).unwrap().map(|file| file.unwrap().file_name());
    let files: Vec<String> = files.map(|name| name.into_string().unwrap()).collect();
    assert_eq!(files.len(), keys.len() + 1);
    assert!(files.iter().all(|name| name.is_ascii() && name.len() < 140), "{files:?}");
    store.remove("Table", "pond", token(1)).await.unwrap();
    store.remove("Table", "pond", token(1)).await.unwrap();
    assert_eq!(store.load("Table", "pond", token(1)).await.unwrap(), None);
    assert!(store.contains("Table", "Pond").await.unwrap());
}

#[tokio::test]
async fn calls_with_a_smaller_token_than_the_last_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStore::open(dir.path()).unwrap();
    let value = || Bytes::from_static(b"{}");
    store.save("Table", "pond", token(1), value()).await.unwrap();
    assert_eq!(store.load("Table", "pond", token(3)).await.unwrap(), Some(value()));
    let rejected = [
        store.save("Table", "pond", token(2), value()).await,
        store.remove("Table", "pond", token(2)).await,
        store.load("Table", "pond", token(2)).await.map(drop),
    ];
    assert!(rejected.iter().all(|result| matches!(result, Err(RoomStoreError::Superseded))), "{rejected:?}");
    store.save("Table", "pond", token(3), value()).await.unwrap();
}

#[tokio::test]
async fn a_file_of_format_1_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStore::open(dir.path()).unwrap();
    let path = file_of(&store, "pond");
    assert!(path.ends_with("Table-pond-98579000aab8bc1e180019948b6aa95555f21fd3.room"), "{path:?}");
    let header = r#"{"format":1,"service":"Table","key":"pond","token":"00000000000000070000000000000001"}"#;
    fs::write(&path, format!("{header}\n{{\"coins\":7}}\n")).unwrap();
    fs::write(path.with_extension("new"), "half of a").unwrap();
    assert_eq!(store.load("Table", "pond", token(1)).await.unwrap().unwrap(), "{\"coins\":7}\n");
    store.save("Table", "pond", token(1), Bytes::from_static(b"{}")).await.unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap(), format!("{header}\n{{}}"));
    assert!(!path.with_extension("new").exists());
}

#[tokio::test]
async fn a_room_is_loaded_while_no_file_can_be_written_and_a_failed_write_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStore::open(dir.path()).unwrap();
    store.save("Table", "pond", token(1), Bytes::from_static(b"7")).await.unwrap();
    let new = file_of(&store, "pond").with_extension(NEW);
    let break_next_write = || std::os::unix::fs::symlink(dir.path().join("missing/file"), &new).unwrap();
    break_next_write();
    assert_eq!(store.load("Table", "pond", token(2)).await.unwrap().unwrap(), "7");
    break_next_write();
    store.save("Table", "pond", token(2), Bytes::from_static(b"8")).await.unwrap_err();
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    assert_eq!(store.load("Table", "pond", token(3)).await.unwrap().unwrap(), "7");
    assert_eq!(store.stored_token("Table", "pond").await.unwrap(), Some(token(3)));
}

#[tokio::test]
async fn saves_at_the_same_time_keep_their_order_and_fail_by_themselves() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStore::open(dir.path()).unwrap();
    store.save("Table", "3", token(2), Bytes::from_static(b"newer")).await.unwrap();
    fs::create_dir(file_of(&store, "5").with_extension(NEW)).unwrap();

    // Every tenth room is too large to share a batch.
    let value = |room: usize, round: usize| {
        let repeats = if room.is_multiple_of(10) { 50_000 } else { 1 };
        Bytes::from(format!("{room}.{round} ").repeat(repeats))
    };
    let save = async |room: usize, round: usize| {
        (room, store.save("Table", &room.to_string(), token(1), value(room, round)).await)
    };
    let saves = (0..3).flat_map(|round| (0..40).map(move |room| (room, round)));
    let saves = futures_util::future::join_all(saves.map(|(room, round)| save(room, round)));

    for (room, result) in tokio::task::unconstrained(saves).await {
        match room {
            3 => assert!(matches!(result, Err(RoomStoreError::Superseded)), "{result:?}"),
            5 => assert!(chain(&result.unwrap_err()).contains("cannot write")),
            _ => result.unwrap(),
        }
    }
    for room in (0..40).filter(|room| ![3, 5].contains(room)) {
        assert_eq!(store.load("Table", &room.to_string(), token(1)).await.unwrap(), Some(value(room, 2)));
    }
    assert_eq!(store.load("Table", "3", token(2)).await.unwrap().unwrap(), "newer");
}

#[tokio::test]
async fn errors_name_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStore::open(dir.path()).unwrap();
    let path = file_of(&store, "pond");
    let shown = path.display().to_string();
    for (content, expected) in [
        ("", "is invalid"),
        (r#"{"format":2}"#, "has format 2, and this version reads formats up to 1"),
        (r#"{"format":1,"service":"Table","key":"lake","token":"1"}"#, "another room: `lake` of `Table`"),
        (r#"{"format":1,"service":"Table","key":"pond","token":"x"}"#, "invalid digit"),
    ] {
        fs::write(&path, content).unwrap();
        let error = chain(&store.load("Table", "pond", token(1)).await.unwrap_err());
        assert!(error.contains(&shown) && error.contains(expected), "{error}");
    }
    let error = chain(&FileStore::open(dir.path()).unwrap_err());
    assert!(error.ends_with("is used by another store"), "{error}");
    let error = chain(&FileStore::open(&path).unwrap_err());
    assert!(error.contains("cannot create") && error.contains(&shown), "{error}");
    drop(store);
    FileStore::open(dir.path()).unwrap();
}

#[tokio::test]
async fn only_old_rooms_of_the_service_expire() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStore::open(dir.path()).unwrap();
    let hour_ago = SystemTime::now() - Duration::from_secs(3_600);
    // Both services have the same letters in the names of their files.
    for (service, key, is_old) in [("$a:b", "old", true), ("$a:b", "new", false), ("$a.b", "old", true)] {
        store.save(service, key, token(1), Bytes::from_static(b"{}")).await.unwrap();
        if is_old {
            let file = File::options().write(true).open(RoomFile::new(&store.dir, service, key).path);
            file.unwrap().set_modified(hour_ago).unwrap();
        }
    }
    store.expire("$a:b", hour_ago + Duration::from_secs(1)).await.unwrap();
    let mut rooms = store.rooms().await.unwrap();
    rooms.sort();
    assert_eq!(rooms, [("$a.b".to_owned(), "old".to_owned()), ("$a:b".to_owned(), "new".to_owned())]);
}

#[tokio::test]
async fn wake_times_outlast_a_load_and_a_restart_beside_old_and_damaged_files() {
    let (dir, wake_at) = (tempfile::tempdir().unwrap(), UNIX_EPOCH + Duration::from_millis(1_500));
    let store = FileStore::open(dir.path()).unwrap();
    let id = crate::SaveId { token: token(1), number: 1 };
    let save = TimedSave { id, value: Bytes::from_static(b"1"), wake_at };
    store.save_with_wake_time("Table", "pond", save).await.unwrap();
    store.load("Table", "pond", token(2)).await.unwrap();
    let old = format!("{{\"format\":1,\"service\":\"Table\",\"key\":\"old\",\"token\":\"{}\"}}\n7", token(1));
    fs::write(file_of(&store, "old"), old).unwrap();
    fs::write(file_of(&store, "damaged"), "?").unwrap();
    let stored = fs::read_to_string(file_of(&store, "pond")).unwrap();
    assert!(stored.ends_with(",\"wake_at_ms\":1500}\n1"), "the format has changed: {stored}");
    drop(store);
    let (store, later) = (FileStore::open(dir.path()).unwrap(), wake_at + Duration::from_secs(5));
    assert_eq!(store.wake_time("Table", "pond").await.unwrap(), Some(wake_at));
    let due = store.claim_due_rooms(&["Table"], wake_at, later, 9).await.unwrap();
    assert_eq!(due, [("Table".to_owned(), "pond".to_owned())]);
    assert_eq!(store.load("Table", "old", token(1)).await.unwrap().unwrap(), "7");
}

#[tokio::test]
async fn only_the_first_page_of_keys_reads_the_files() {
    let dir = tempfile::tempdir().unwrap();
    let store = FileStore::open(dir.path()).unwrap();
    for key in ["c", "a", "b"] {
        store.save("Table", key, token(1), Bytes::new()).await.unwrap();
    }
    assert_eq!(store.room_keys_after("Table", "", 2).await.unwrap(), ["a", "b"]);

    fs::write(file_of(&store, "a"), "damaged\n").unwrap();
    assert!(store.room_keys("Table").await.is_err());
    assert_eq!(store.room_keys_after("Table", "b", 2).await.unwrap(), ["c"]);
}
