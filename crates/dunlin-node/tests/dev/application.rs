//! The application of the playground's tests: a table with a hand for each player, pushes on demand, and a
//! route for each kind of type.
//!
//! `crates/dunlin-cli/tests/projects/playground` builds this file as a program, too.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use dunlin::{App, Msg, Result, Session, service};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Deserialize, JsonSchema)]
struct Join {
    table: String,
    name: String,
}

#[derive(Default, Serialize, Deserialize)]
struct Table {
    hands: BTreeMap<String, Vec<usize>>,
}

#[service(room)]
impl Table {
    #[synced]
    fn players(&self) -> Vec<&String> {
        self.hands.keys().collect()
    }

    #[synced]
    fn hand(&self, session: &Session) -> Option<&Vec<usize>> {
        self.hands.get(&*session.uid()?)
    }

    /// Logs in, and deals the next three cards.
    #[request(enter = table)]
    async fn join(&mut self, session: Session, Msg(join): Msg<Join>) -> Result<()> {
        session.bind(join.name.clone()).await?;
        let dealt = self.hands.len() * 3;
        self.hands.entry(join.name).or_insert_with(|| (dealt..dealt + 3).collect());
        Ok(())
    }
}

#[derive(Deserialize, JsonSchema)]
struct Pushes {
    text: String,
    repeat: usize,
    per_second: u32,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Order {
    note: Option<String>,
    #[serde(default)]
    count: u8,
    size: Size,
    to: Address,
    stops: Vec<Address>,
    prices: BTreeMap<String, f32>,
    by_number: BTreeMap<u32, bool>,
    payment: Payment,
    step: Step,
    pair: (i64, String),
    next: Option<Box<Self>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
enum Size {
    Small,
    /// More than one person can carry.
    Large,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Address {
    /// Without the number.
    street: String,
    at: [f32; 2],
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum Payment {
    Cash,
    Card { number: u64 },
    Invoice(Address),
}

#[derive(Serialize, Deserialize, JsonSchema)]
enum Step {
    Wait,
    Jump(u8),
    Move { x: i32, y: i32 },
}

struct Lab;

#[service]
impl Lab {
    /// Returns the order as the handler has read it.
    #[request]
    async fn order(&self, Msg(order): Msg<Order>) -> Result<Order> {
        Ok(order)
    }

    /// Pushes `onText` until the session ends.
    #[notify]
    async fn push(&self, session: Session, Msg(pushes): Msg<Pushes>) -> Result<()> {
        let body = serde_json::json!(pushes.text.repeat(pushes.repeat)).to_string();
        let mut ticks = tokio::time::interval(Duration::from_secs(1) / pushes.per_second);
        tokio::spawn(async move {
            while !session.is_closed() {
                ticks.tick().await;
                session.push_raw("onText", body.clone()).ok();
            }
        });
        Ok(())
    }
}

pub(crate) fn main() -> ExitCode {
    dunlin_node::run(App::for_tests().rooms::<Table>().service(Lab))
}
