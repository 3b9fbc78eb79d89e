//! Each shutdown step gets a share of the time, and a shutdown that loses anything isn't clean.

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use dunlin::{App, Msg, Result, RoomStore, RoomStoreError, RoomToken, ServeError, State, service};
use serde::de::IgnoredAny;
use tokio::time::{Instant, sleep};

use crate::logs::Lines;
use crate::rooms::stored::{Mood, Shelf, enter, pay, vaults};
use crate::support::Journal;

/// Sets the time whose shares the tests measure.
fn in_ten_seconds(app: App) -> App {
    app.configure(|gate| gate.stop_timeout = Duration::from_secs(10))
}

/// A store whose saves take this long.
struct SlowShelf(Shelf, Duration);

impl RoomStore for SlowShelf {
    async fn load(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
    ) -> Result<Option<Bytes>, RoomStoreError> {
        self.0.load(service, key, token).await
    }

    async fn save(
        &self,
        service: &str,
        key: &str,
        token: RoomToken,
        value: Bytes,
    ) -> Result<(), RoomStoreError> {
        sleep(self.1).await;
        self.0.save(service, key, token, value).await
    }

    async fn remove(&self, service: &str, key: &str, token: RoomToken) -> Result<(), RoomStoreError> {
        self.0.remove(service, key, token).await
    }

    async fn contains(&self, service: &str, key: &str) -> Result<bool, RoomStoreError> {
        self.0.contains(service, key).await
    }
}

/// A service whose hooks take some time.
struct Clerk;

#[service]
impl Clerk {
    #[before_shutdown]
    async fn prepare(&self, State(journal): State<Journal>) {
        sleep(Duration::from_secs(1)).await;
        journal.note("prepared");
    }

    #[shutdown]
    async fn flush(&self, State(journal): State<Journal>) {
        sleep(Duration::from_millis(500)).await;
        journal.note("flushed");
    }
}

/// A service whose hooks never end.
struct Stuck;

#[service]
impl Stuck {
    #[before_shutdown]
    async fn prepare(&self) {
        pending::<()>().await;
    }

    #[shutdown]
    async fn flush(&self) {
        pending::<()>().await;
    }
}

#[tokio::test(start_paused = true)]
async fn hooks_that_never_end_leave_time_for_other_hooks_for_rooms_and_for_clients() {
    let (shelf, journal) = (Shelf::default(), Journal::default());
    let store = SlowShelf(shelf.clone(), Duration::from_millis(1_800));
    let app = in_ten_seconds(vaults(store, &journal)).service(Clerk).service(Stuck);
    let (ann, node) = (app.connect().await.unwrap(), app.local().await.unwrap());
    enter(&ann, "pond").await;
    let began = Instant::now();
    let disconnected = async {
        ann.closed().await;
        began.elapsed()
    };
    let (stopped, disconnected) = tokio::join!(node.stop(), disconnected);
    assert!(disconnected < Duration::from_secs(7), "{disconnected:?}");
    assert!(began.elapsed() < Duration::from_secs(13), "{:?}", began.elapsed());
    assert_eq!(journal.entries()[..3], ["built", "prepared", "Ended"]);
    assert_eq!(shelf.lock().rooms.len(), 1);
    assert_eq!((stopped.is_clean, &*stopped.to_string()), (false, "hooks failed: 2"));
    assert_eq!(journal.entries().last().unwrap(), "flushed");
}

#[tokio::test(start_paused = true)]
async fn a_stop_that_could_not_save_a_room_is_an_error_of_the_run() {
    for mood in [Mood::Works, Mood::Fails, Mood::Hangs] {
        let shelf = Shelf::default();
        let app = vaults(shelf.clone(), &Journal::default());
        let (ann, node) = (app.connect().await.unwrap(), app.local().await.unwrap());
        enter(&ann, "pond").await;
        pay(&ann, 5).await;
        shelf.set(mood);
        node.ask_to_stop();
        match node.run_until_signal().await {
            Ok(()) => assert!(mood == Mood::Works),
            Err(error @ ServeError::Unclean(_)) if mood != Mood::Works => {
                assert_eq!(error.to_string(), "the shutdown was not clean: rooms not moved or saved: 1");
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// A room whose handler takes a minute.
#[derive(Default)]
struct Nap;

#[service(room, ephemeral)]
impl Nap {
    #[request(enter)]
    async fn take(&mut self, Msg(_room): Msg<String>) -> Result<()> {
        sleep(Duration::from_secs(60)).await;
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_names_a_room_that_does_not_end_and_no_hook() {
    let (lines, _guard) = Lines::caught();
    let app = App::for_tests().rooms::<Nap>().configure(|gate| gate.stop_timeout = Duration::from_secs(2));
    let (ann, node) = (app.connect().await.unwrap(), app.local().await.unwrap());
    let (_, stopped) = tokio::join!(ann.request::<IgnoredAny>("Nap.take", "sofa"), async {
        sleep(Duration::from_millis(10)).await;
        node.stop().await
    });
    assert!(stopped.to_string().starts_with("calls cut off: 1, rooms not moved or saved: 1"), "{stopped}");
    assert_eq!(lines.with(r#"service="Nap" key="sofa""#).len(), 1, "{:?}", lines.with(""));
    assert_eq!(lines.with("cannot stop a service"), [""; 0]);
}

#[cfg(feature = "cluster")]
mod in_a_cluster {

    use dunlin::TestCluster;
    use serde::{Deserialize, Serialize};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_room_whose_members_keep_calling_is_saved_before_its_node_leaves() {
        let (shelf, journal, mut cluster) = (Shelf::default(), Journal::default(), TestCluster::new());
        let backend =
            || vaults(SlowShelf(shelf.clone(), Duration::from_millis(1_800)), &journal).service(Clerk);
        cluster.start("gate", App::for_tests()).await.unwrap();
        cluster.start("old", in_ten_seconds(backend())).await.unwrap();
        let ann = cluster.connect("gate").await.unwrap();
        enter(&ann, "pond").await;
        let paying = async {
            let mut coins = 0;
            while let Ok(paid) = ann.request::<u32>("Vault.pay", 1).await {
                coins = paid;
                sleep(Duration::from_millis(100)).await;
            }
            coins
        };
        let began = Instant::now();
        let (coins, stopped) = tokio::join!(paying, cluster.node("old").stop());
        assert!(stopped.is_clean && coins > 5, "{stopped} after {coins} calls");
        assert!(began.elapsed() < Duration::from_secs(6), "{:?}", began.elapsed());
        assert_eq!(journal.entries(), ["built", "prepared", "Ended", "flushed"]);
        cluster.kill("old");
        cluster.start("new", backend()).await.unwrap();
        assert_eq!(enter(&ann, "pond").await, (coins, 1));
    }

    /// A room that can't be serialized once it is filled.
    #[derive(Default, Serialize, Deserialize)]
    enum Hoard {
        #[default]
        Empty,
        #[serde(skip)]
        Full,
    }

    #[service(room)]
    impl Hoard {
        #[request(enter)]
        async fn fill(&mut self, Msg(_room): Msg<String>) -> Result<()> {
            *self = Self::Full;
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: runs in CI"]
    async fn a_room_that_ends_instead_of_moving_is_a_loss_only_if_there_was_another_node() {
        for (others, lost) in [(0, "nothing was lost"), (1, "rooms not moved or saved: 1")] {
            let mut cluster = TestCluster::new();
            cluster.start("old", App::for_tests().rooms::<Hoard>()).await.unwrap();
            let ann = cluster.connect("old").await.unwrap();
            ann.request::<IgnoredAny>("Hoard.fill", "cave").await.unwrap();
            for _ in 0..others {
                cluster.start("new", App::for_tests().rooms::<Hoard>()).await.unwrap();
            }
            assert_eq!(cluster.node("old").stop().await.to_string(), lost);
        }
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "slow: runs in CI"]
    async fn a_durable_room_that_ends_instead_of_moving_loses_only_its_members() {
        let (lines, _guard) = Lines::caught();
        let app = || App::for_tests().rooms_as("Hoard", Hoard::default, |rooms| rooms.durable());
        let mut cluster = TestCluster::new();
        cluster.start("old", app()).await.unwrap();
        let ann = cluster.connect("old").await.unwrap();
        ann.request::<IgnoredAny>("Hoard.fill", "cave").await.unwrap();
        cluster.start("new", app()).await.unwrap();
        assert_eq!(cluster.node("old").stop().await.to_string(), "members expelled: 1");
        assert_eq!(lines.with("lost a room"), [""; 0]);
    }

    /// A room that cannot move during its call.
    #[derive(Default, Serialize, Deserialize)]
    struct Busy;

    #[service(room)]
    impl Busy {
        #[request(enter = 0)]
        async fn work(&mut self, Msg((_, ms)): Msg<(String, u64)>) -> Result<()> {
            sleep(Duration::from_millis(ms)).await;
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_moves_rooms_for_more_than_half_of_its_time_only_while_they_keep_moving() {
        // Calls end between 4.5 and 7.5 s.
        for (count, moved) in [(31, 31), (2, 1)] {
            let mut cluster = TestCluster::new();
            cluster.start("old", in_ten_seconds(App::for_tests()).rooms::<Busy>()).await.unwrap();
            let caller = cluster.node("old").cluster();
            for key in 0..count {
                caller.call::<()>("Busy.work", &(key.to_string(), 0)).await.unwrap();
            }
            cluster.start("new", App::for_tests().rooms::<Busy>()).await.unwrap();
            cluster.settle().await;
            for key in 0..count {
                let (caller, ask) = (caller.clone(), (key.to_string(), 4_500 + 3_000 * key / (count - 1)));
                tokio::spawn(async move { caller.call::<()>("Busy.work", &ask).await });
            }
            sleep(Duration::from_millis(1)).await;
            let stopped = cluster.node("old").stop().await;
            assert_eq!(cluster.node("new").open_rooms().len(), moved, "{stopped}");
        }
    }
}
