//! The type of a room changes between versions of a program, and no field is reset silently.

use dunlin::{App, EarlierRoom, Error, Msg, Result, service};
use serde::{Deserialize, Serialize};

use super::{Ledger, stop};
use crate::logs::Lines;
use crate::rooms::{because, rejected};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct First {
    apples: u32,
}

#[service(room, name = "Farm", saved = "10s")]
impl First {
    #[request(enter)]
    async fn pick(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.apples += 1;
        Ok(self.apples)
    }
}

/// Renames the field without declaring a version.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Renamed {
    fruit: u32,
}

#[service(room, name = "Farm", saved = "10s")]
impl Renamed {
    #[request(enter)]
    async fn pick(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(self.fruit)
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Second {
    baskets: Vec<u32>,
}

#[service(room, name = "Farm", saved = "10s", version = 2, migrate = Self::migrate)]
impl Second {
    fn migrate(earlier: EarlierRoom<'_>) -> Result<Self> {
        assert_eq!(earlier.version(), 1);
        match earlier.read()? {
            First { apples: 1 } => Err(Error::internal("one apple fills no basket")),
            First { apples } => Ok(Self { baskets: vec![apples] }),
        }
    }

    #[request(enter)]
    async fn pick(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.baskets.push(10);
        Ok(self.baskets.iter().sum())
    }
}

/// Runs an application for one call.
async fn pick(app: App, ledger: &Ledger) -> u32 {
    let app = app.room_store(ledger.clone());
    let count = app.connect().await.unwrap().request("Farm.pick", "pond").await.unwrap();
    stop(app).await;
    count
}

async fn assert_rejected(app: App, ledger: &Ledger) {
    let (app, before) = (app.room_store(ledger.clone()), ledger.text("pond"));
    assert_eq!(
        rejected(&app.connect().await.unwrap(), "Farm.pick", "pond").await,
        because(503, "not_loaded")
    );
    stop(app).await;
    assert_eq!(ledger.text("pond"), before);
}

#[tokio::test(start_paused = true)]
async fn a_room_of_an_earlier_version_is_converted_once_and_one_of_a_later_version_is_rejected() {
    let (ledger, (lines, _guard)) = (Ledger::default(), Lines::caught());
    assert_eq!(pick(App::for_tests().rooms::<First>(), &ledger).await, 1);
    assert_rejected(App::for_tests().rooms::<Second>(), &ledger).await;
    assert_eq!(lines.with("its conversion from version 1 has failed").len(), 1);
    assert_eq!(pick(App::for_tests().rooms::<First>(), &ledger).await, 2);
    assert_eq!(pick(App::for_tests().rooms::<Second>(), &ledger).await, 12);
    assert_eq!(pick(App::for_tests().rooms::<Second>(), &ledger).await, 22);
    assert_rejected(App::for_tests().rooms::<First>(), &ledger).await;
    assert_eq!(lines.with("it has version 2 of its type, and this program has version 1").len(), 1);
    assert!(
        ledger.text("pond").unwrap().starts_with(r#"["$dunlin/2","#),
        "nodes with format 1 refuse it, too"
    );
    assert_eq!(lines.with("dropped stored fields"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_room_is_not_loaded_by_a_type_that_has_lost_one_of_its_fields() {
    let (ledger, (lines, _guard)) = (Ledger::default(), Lines::caught());
    pick(App::for_tests().rooms::<First>(), &ledger).await;
    assert_rejected(App::for_tests().rooms::<Renamed>(), &ledger).await;
    assert_eq!(lines.with("its type lacks the stored fields `apples`").len(), 1);
    assert_eq!(pick(App::for_tests().rooms::<First>(), &ledger).await, 2);
}

#[derive(Default, Serialize, Deserialize)]
struct Flattened {
    #[serde(flatten)]
    farm: Renamed,
}

#[service(room, name = "Farm", saved = "10s")]
impl Flattened {
    #[request(enter)]
    async fn pick(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        Ok(0)
    }
}

#[tokio::test(start_paused = true)]
async fn a_type_that_buffers_its_fields_loses_none_either() {
    let (ledger, (lines, _guard)) = (Ledger::default(), Lines::caught());
    pick(App::for_tests().rooms::<First>(), &ledger).await;
    assert_rejected(App::for_tests().rooms::<Flattened>(), &ledger).await;
    assert_eq!(lines.with("its type lacks the stored fields `apples`").len(), 1);
}

/// Writes a field that it never reads.
#[derive(Default, Serialize, Deserialize)]
struct Derived {
    apples: u32,
    #[serde(skip_deserializing)]
    weight: u32,
}

#[service(room, name = "Farm", saved = "10s")]
impl Derived {
    #[request(enter)]
    async fn pick(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.apples += 1;
        self.weight = self.apples * 150;
        Ok(self.apples)
    }
}

#[tokio::test(start_paused = true)]
async fn a_field_that_the_type_only_writes_is_not_lost() {
    let ledger = Ledger::default();
    pick(App::for_tests().rooms::<Derived>(), &ledger).await;
    assert_eq!(pick(App::for_tests().rooms::<Derived>(), &ledger).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_room_that_release_0_1_stored_opens_without_a_field_that_was_removed_since() {
    let (ledger, (lines, _guard)) = (Ledger::default(), Lines::caught());
    pick(App::for_tests().rooms::<First>(), &ledger).await;
    ledger.set_text(
        "pond",
        r#"{"value":{"apples":1},"members":[],"members_max":9,"tick_waits":[],"scheduled":[]}"#,
    );
    assert_eq!(pick(App::for_tests().rooms::<Renamed>(), &ledger).await, 0);
    assert!(matches!(&*lines.with("dropped stored fields"), [line] if line.contains(r#"fields={"apples"}"#)));
}

/// The release between `First` and `Second`.
#[derive(Default, Serialize, Deserialize)]
struct Between {
    baskets: Vec<u32>,
}

#[service(
    room, name = "Farm", saved = "10s",
    version = 2, migrate = Self::migrate, writes = 1, downgrade = Self::downgrade
)]
impl Between {
    fn migrate(earlier: EarlierRoom<'_>) -> Result<Self> {
        let First { apples } = earlier.read()?;
        Ok(Self { baskets: vec![apples] })
    }

    fn downgrade(&self) -> Result<First> {
        match self.baskets.iter().sum::<u32>() {
            100.. => Err(Error::internal("too many apples for version 1")),
            apples => Ok(First { apples }),
        }
    }

    #[request(enter)]
    async fn pick(&mut self, Msg(_key): Msg<String>) -> Result<u32> {
        self.baskets.push(40);
        Ok(self.baskets.iter().sum())
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_that_writes_the_older_version_reads_both_and_can_be_rolled_back() {
    let ledger = Ledger::default();
    assert_eq!(pick(App::for_tests().rooms::<Between>(), &ledger).await, 40);
    assert_eq!(pick(App::for_tests().rooms::<First>(), &ledger).await, 41);
    assert_eq!(pick(App::for_tests().rooms::<Second>(), &ledger).await, 51);
    assert_eq!(pick(App::for_tests().rooms::<Between>(), &ledger).await, 91);
    assert_eq!(pick(App::for_tests().rooms::<First>(), &ledger).await, 92);
}

#[tokio::test(start_paused = true)]
async fn a_failed_downgrade_is_logged_and_keeps_the_last_save() {
    let (ledger, (lines, _guard)) = (Ledger::default(), Lines::caught());
    for apples in [40, 80, 120] {
        assert_eq!(pick(App::for_tests().rooms::<Between>(), &ledger).await, apples);
    }
    assert!(!lines.with("its conversion to version 1 has failed").is_empty());
    assert_eq!(pick(App::for_tests().rooms::<First>(), &ledger).await, 81);
}

#[cfg(feature = "cluster")]
mod rollouts {
    use std::time::Duration;

    use dunlin::{App, FaultKind, LocalClient, NotReady, TestCluster};
    use tokio::time::sleep;

    use super::{Between, First, Ledger, Second};

    /// Time for reports to reach all nodes.
    const SETTLED: Duration = Duration::from_secs(3);

    struct Rollout {
        cluster: TestCluster,
        ledger: Ledger,
    }

    impl Rollout {
        fn new() -> Self {
            Self { cluster: TestCluster::new(), ledger: Ledger::default() }
        }

        /// Starts a node, and returns whether it becomes ready.
        async fn start(&mut self, name: &str, app: App) -> bool {
            self.cluster.start(name, app.room_store(self.ledger.clone())).await.unwrap();
            sleep(SETTLED).await;
            self.cluster.node(name).check_state().is_ok()
        }

        async fn pick(&self, name: &str) -> (LocalClient, u32) {
            let client = self.cluster.connect(name).await.unwrap();
            let count = client.request("Farm.pick", "pond").await.unwrap();
            sleep(SETTLED).await;
            (client, count)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_that_cannot_read_the_running_rooms_are_not_ready_until_the_newer_nodes_are_gone() {
        let mut rollout = Rollout::new();
        assert!(rollout.start("new", App::for_tests().rooms::<Second>()).await);
        let _member = rollout.pick("new").await;
        for name in ["old-1", "old-2"] {
            assert!(!rollout.start(name, App::for_tests().rooms::<First>()).await);
            let node = rollout.cluster.node(name);
            assert!(matches!(node.check_state(), Err(NotReady::Unfit)));
            assert_eq!(node.faults()[0].kind(), FaultKind::RoomVersion);
        }
        rollout.cluster.stop("new").await;
        sleep(SETTLED).await;
        for name in ["old-1", "old-2"] {
            assert_eq!(rollout.cluster.node(name).unfit_reason(), None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_node_halts_if_it_restarts_in_the_middle_of_a_rollout() {
        let mut rollout = Rollout::new();
        assert!(rollout.start("old-1", App::for_tests().rooms::<First>()).await);
        assert!(rollout.start("new", App::for_tests().rooms::<Second>()).await);
        assert!(!rollout.start("early", App::for_tests().rooms::<First>()).await, "any call can open a room");
        let mut members = Vec::new();
        for key in 0..20 {
            let client = rollout.cluster.connect("new").await.unwrap();
            client.request::<u32>("Farm.pick", key.to_string()).await.unwrap();
            members.push(client);
        }
        sleep(SETTLED).await;
        assert!(!rollout.cluster.node("new").open_rooms().is_empty());

        // This is also how a rollback begins, which would strand the new node's rooms.
        assert!(!rollout.start("halted", App::for_tests().rooms::<First>()).await);
        assert!(rollout.cluster.node("old-1").check_state().is_ok());
        drop(members);
    }

    #[tokio::test(start_paused = true)]
    async fn a_room_moves_back_to_the_release_whose_version_is_still_written() {
        let mut rollout = Rollout::new();
        assert!(rollout.start("between", App::for_tests().rooms::<Between>()).await);
        let (_member, count) = rollout.pick("between").await;
        assert_eq!(count, 40);
        assert!(rollout.start("old", App::for_tests().rooms::<First>()).await);
        rollout.cluster.stop("between").await;
        assert_eq!(rollout.cluster.node("old").open_rooms().len(), 1);
        assert_eq!(rollout.pick("old").await.1, 41);
    }
}
