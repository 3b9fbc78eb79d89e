//! A state on disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dunlin_replicated::{Entry, Error, Group, Health, OnDisk, Role, Store, StoreResult};

use crate::file_store::{Append, FileStore, Rows, cut_power};
use crate::site::{Members, Site, failure, stop_all, until, wait_role, wait_status};

type Files = OnDisk<FileStore>;

async fn rows(group: &Group<Files>) -> Rows {
    group.read(|store| store.rows.clone()).await.unwrap()
}

/// Writes until member 1 has shortened its log, and returns the rows.
async fn fill(site: &Site, group: &Group<Files>) -> Rows {
    group.propose((0, Vec::new())).await.unwrap();
    while site.snapshot_count(1) < 2 {
        group.propose((fastrand::u8(..4), vec![7; 100])).await.unwrap();
    }
    group.propose((9, b"last".to_vec())).await.unwrap();
    rows(group).await
}

#[tokio::test]
async fn a_restart_replays_only_what_the_store_has_lost() {
    let site = Site::new(1);
    let member: Group<Files> = site.start(1).await;
    let expected = fill(&site, &member).await;
    member.stop().await;

    let member: Group<Files> = site.start(1).await;
    assert_eq!(member.read(|store| (store.count, store.rows.clone())).await, Ok((0, expected)));
    assert_eq!(member.propose((9, b"!".to_vec())).await, Ok(5));
    let expected = rows(&member).await;
    member.stop().await;

    cut_power(&site.dir(1).join("state"));
    assert_eq!(rows(&site.start(1).await).await, expected);
}

#[tokio::test]
async fn a_new_member_imports_the_store_and_keeps_only_that_copy() {
    let site = Site::new(1);
    let first: Group<Files> = site.start(1).await;
    first.propose((8, vec![1; 300_000])).await.unwrap();
    let expected = fill(&site, &first).await;

    first.add_member(2, &site.urls[&2]).await.unwrap();
    let second: Group<Files> = site.start(2).await;
    wait_role(&second, 2, Role::Voter).await;
    assert_eq!(rows(&second).await, expected);
    let mut lengths = second.subscribe::<usize>("9").await.unwrap();
    assert_eq!(first.propose((9, b"!".to_vec())).await, Ok(5));
    assert_eq!(lengths.next().await.unwrap().value, 5);

    second.stop().await;
    assert_eq!(fs::read_dir(site.dir(2).join("state")).unwrap().count(), 1);
    for snapshot in fs::read_dir(site.dir(2).join("snapshots")).unwrap() {
        assert!(snapshot.unwrap().metadata().unwrap().len() < 10_000);
    }
    assert_eq!(rows(&site.start(2).await).await, rows(&first).await);
}

#[tokio::test]
async fn a_store_is_restored_from_a_backup_and_from_a_directory() {
    let site = Site::new(3);
    let members: Members<Files> = site.start_all(1..=3).await;
    let saved = fill(&site, &members[&1]).await;
    members[&2].backup(site.dir(8)).await.unwrap();
    members[&1].propose((9, b"!".to_vec())).await.unwrap();
    let latest = rows(&members[&1]).await;
    stop_all(&members).await;
    fs::rename(site.dir(1), site.dir(9)).unwrap();
    fs::create_dir(site.dir(1)).unwrap();

    for expected in [saved, latest] {
        (1..=3).for_each(|id| site.empty(id));
        let builder = site.builder::<Files>(3);
        let is_backup = expected[&9] == b"last";
        if is_backup { builder.restore_backup(site.dir(8)) } else { builder.restore_directory(site.dir(9)) }
            .unwrap();

        let members: Members<Files> = site.start_all(1..=3).await;
        for member in members.values() {
            assert_eq!(rows(member).await, expected);
        }
        assert_eq!(members[&1].propose((9, b"?".to_vec())).await, Ok(expected[&9].len() + 1));
        stop_all(&members).await;
    }
}

#[tokio::test]
async fn a_store_that_was_changed_on_one_member_stops_it() {
    let site = Site::new(3);
    let members: Members<Files> = site.start_all(1..=3).await;
    members[&3].propose((1, b"abc".to_vec())).await.unwrap();
    members[&3].stop().await;

    let file = site.dir(3).join("state/0000000000000000/current");
    let mut bytes = fs::read(&file).unwrap();
    *bytes.last_mut().unwrap() = b'x';
    fs::write(&file, bytes).unwrap();
    assert!(failure::<Files>(site.builder(3)).await.contains("differs from that of the members [1, 2]"));
}

#[tokio::test]
async fn a_store_without_its_synced_data_or_without_its_log_does_not_start() {
    let site = Site::new(1);
    let member: Group<Files> = site.start(1).await;
    fill(&site, &member).await;
    member.stop().await;

    fs::remove_file(site.dir(1).join("state/0000000000000000/current")).unwrap();
    let cause = failure::<Files>(site.builder(1)).await;
    assert!(
        cause.contains("the store ends at entry 0") && cause.contains("the directory is damaged"),
        "{cause}"
    );

    fs::remove_dir_all(site.dir(1).join("log")).unwrap();
    assert!(failure::<Files>(site.builder(1)).await.contains("the log beside it is missing"));
}

#[tokio::test]
async fn a_failing_store_stops_its_member_with_the_cause() {
    let site = Site::new(1);
    let member: Group<Files> = site.start(1).await;
    assert!(matches!(member.propose((1, b"fail".to_vec())).await, Err(Error::OutcomeUnknown(_))));
    assert!(member.stopped().await.to_string().ends_with("to the store: disk on fire"));
}

/// An import takes as long as the file `hold` is among its member's marks, as a large store's takes minutes.
/// It creates the file `importing` there.
struct SlowStore {
    files: FileStore,
    marks: PathBuf,
}

impl Store for SlowStore {
    type Command = Append;
    type Output = usize;
    type Record = Append;
    type Snapshot = Rows;

    fn open(dir: &Path) -> StoreResult<Self> {
        Ok(Self {
            files: FileStore::open(dir)?,
            marks: dir.ancestors().nth(2).unwrap().with_extension("marks"),
        })
    }

    fn applied(&self) -> StoreResult<u64> {
        self.files.applied()
    }

    fn apply(&mut self, batch: Vec<(Append, Entry)>, applied: u64) -> StoreResult<Vec<usize>> {
        self.files.apply(batch, applied)
    }

    fn sync(&mut self) -> StoreResult<()> {
        self.files.sync()
    }

    fn snapshot(&self) -> StoreResult<Rows> {
        self.files.snapshot()
    }

    fn export(rows: &Rows, write: impl FnMut(Append) -> StoreResult<()>) -> StoreResult<()> {
        FileStore::export(rows, write)
    }

    fn import(&mut self, records: Vec<Append>, applied: u64) -> StoreResult<()> {
        let begin = std::time::Instant::now();
        while self.marks.join("hold").exists() && begin.elapsed() < crate::site::PATIENCE {
            fs::write(self.marks.join("importing"), "")?;
            std::thread::sleep(Duration::from_millis(10));
        }
        self.files.import(records, applied)
    }
}

/// Starts a member, and waits until its import hangs. Returns the file that holds it.
async fn start_importing(site: &Site, id: u64) -> (Group<OnDisk<SlowStore>>, PathBuf) {
    let marks = site.dir(id).with_extension("marks");
    fs::create_dir(&marks).unwrap();
    fs::write(marks.join("hold"), "").unwrap();

    let member = site.start(id).await;
    until(async || marks.join("importing").exists()).await;
    (member, marks.join("hold"))
}

#[tokio::test]
async fn a_new_member_has_no_vote_and_is_degraded_until_its_import_has_ended() {
    let site = Site::new(1);
    let first: Group<OnDisk<SlowStore>> = site.start(1).await;
    first.propose((1, vec![0])).await.unwrap();
    while site.snapshot_count(1) < 2 {
        first.propose((1, vec![0])).await.unwrap();
    }
    first.add_member(2, &site.urls[&2]).await.unwrap();

    let (second, hold) = start_importing(&site, 2).await;
    let mut status = first.status();
    let promoted = status.wait_for(|status| status.members[&2].role == Role::Voter);
    let is_promoted = tokio::time::timeout(Duration::from_secs(1), promoted).await.is_ok();
    let health = second.status().borrow().health.clone();
    fs::remove_file(hold).unwrap();
    assert!(!is_promoted && matches!(health, Health::Degraded(_)), "{is_promoted} {health:?}");

    wait_role(&first, 2, Role::Voter).await;
    wait_status(&second, |status| status.health == Health::Healthy).await;
}

#[tokio::test]
async fn a_store_that_is_ahead_of_its_group_stops_its_member() {
    let site = Site::new(1);
    let member: Group<Files> = site.start(1).await;
    member.propose((1, vec![0])).await.unwrap();
    member.stop().await;

    let mut store = FileStore::open(&site.dir(1).join("state/0000000000000000")).unwrap();
    store.import(Vec::new(), 1_000).unwrap();
    assert!(failure::<Files>(site.builder(1)).await.contains("claims to have entry 1000"));
}

#[tokio::test]
async fn a_leader_that_is_still_importing_does_not_send_its_previous_store() {
    let site = Site::new(5);
    let members: Members<OnDisk<SlowStore>> = site.start_all(1..=5).await;
    members[&1].propose((1, vec![0])).await.unwrap();
    site.wait_recorded(&members).await;
    members[&4].stop().await;
    members[&5].stop().await;
    for _ in 1..100 {
        members[&1].propose((1, vec![0])).await.unwrap();
    }

    let (_importing, hold) = start_importing(&site, 4).await;
    until(async || members[&1].transfer_leadership(4).await.is_ok()).await;
    let late: Group<OnDisk<SlowStore>> = site.start(5).await;
    wait_status(&late, |status| status.leader.is_some()).await;

    let count = |store: &SlowStore| store.files.rows.get(&1).map(Vec::len);
    let early = late.with_timeout(Duration::from_secs(2)).read(count).await;
    fs::remove_file(hold).unwrap();
    assert!(matches!(early, Ok(Some(100)) | Err(Error::Unavailable(_))), "{early:?}");
    assert_eq!(late.read(count).await, Ok(Some(100)));
}
