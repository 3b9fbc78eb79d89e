//! The type of a room changes between versions of a program, and no field is reset silently.

use dunlin::{App, EarlierRoom, Error, Msg, Result, service};
use serde::{Deserialize, Serialize};

use super::{Ledger, stop};
use crate::logs::Lines;
use crate::rooms::{because, refused};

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

/// Has another name for the field, and no version.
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

async fn assert_refused(app: App, ledger: &Ledger) {
    let (app, before) = (app.room_store(ledger.clone()), ledger.text("pond"));
    assert_eq!(refused(&app.connect().await.unwrap(), "Farm.pick", "pond").await, because(503, "not_loaded"));
    stop(app).await;
    assert_eq!(ledger.text("pond"), before);
}

#[tokio::test(start_paused = true)]
async fn a_room_of_an_earlier_version_is_converted_once_and_one_of_a_later_version_is_refused() {
    let (ledger, (lines, _guard)) = (Ledger::default(), Lines::caught());
    assert_eq!(pick(App::new().rooms::<First>(), &ledger).await, 1);
    assert_refused(App::new().rooms::<Second>(), &ledger).await;
    assert_eq!(lines.with("its conversion from version 1 has failed").len(), 1);
    assert_eq!(pick(App::new().rooms::<First>(), &ledger).await, 2);
    assert_eq!(pick(App::new().rooms::<Second>(), &ledger).await, 12);
    assert_eq!(pick(App::new().rooms::<Second>(), &ledger).await, 22);
    assert_refused(App::new().rooms::<First>(), &ledger).await;
    assert_eq!(lines.with("it has version 2 of its type, and this program has version 1").len(), 1);
    assert!(
        ledger.text("pond").unwrap().starts_with(r#"["$dunlin/2","#),
        "nodes with format 1 refuse it, too"
    );
    assert_eq!(lines.with("drops stored fields"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_log_names_a_stored_field_that_the_type_has_lost() {
    let (ledger, (lines, _guard)) = (Ledger::default(), Lines::caught());
    pick(App::new().rooms::<First>(), &ledger).await;
    assert_eq!(pick(App::new().rooms::<Renamed>(), &ledger).await, 0);
    assert!(matches!(&*lines.with("drops stored fields"), [line] if line.contains(r#"fields={"apples"}"#)));
}
