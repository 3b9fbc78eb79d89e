//! Plays a client script (`interop/golden/client-scripts.md`) on paused time.
//!
//! `server.rs`, `application.rs` and `channels.rs` act and observe, and `packets.rs` converts between steps
//! and bytes. This file sequences the steps, controls time and compares results.

mod application;
mod channels;
mod packets;
mod server;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use self::application::Application;
use self::server::Server;

/// Fields of an expectation that are not compared.
const INSTRUCTIONS: [&str; 4] = ["note", "within", "since", "id"];

/// The client counts as idle after this many scheduler turns without an observation. A turn runs dozens of
/// tasks.
const IDLE_TURNS: usize = 4;

/// Plays a script of a file, with a seed for the client's random numbers. The error describes the first step
/// that failed.
pub(crate) fn play(file: &Value, script: &Value, seed: u64) -> Result<(), String> {
    let mut options = file["options"].as_object().unwrap().clone();
    options.extend(script["options"].as_object().cloned().unwrap_or_default());
    fastrand::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(async {
        let log = Arc::new(Log::default());
        let server = Server::new(Arc::clone(&log));
        let application = Application::connect(&options.into(), &server, Arc::clone(&log));
        let mut player = Player { parts: &file["parts"], log, server, application, marks: HashMap::new() };
        player.settle().await;
        player.run_all(&script["steps"]).await?;
        player.expect_nothing(Some("dial"))
    })
}

/// Observations from all queues, in chronological order.
#[derive(Default)]
struct Log {
    observations: Mutex<Vec<(Instant, Value)>>,
    added: Notify,
}

impl Log {
    fn add(&self, seen: Value) {
        self.observations.lock().unwrap().push((Instant::now(), seen));
        self.added.notify_one();
    }

    fn len(&self) -> usize {
        self.observations.lock().unwrap().len()
    }

    /// Removes the first observation of the queues that `is_wanted` accepts.
    fn take(&self, is_wanted: impl Fn(&str) -> bool) -> Option<(Instant, Value)> {
        let mut observations = self.observations.lock().unwrap();
        let index = observations.iter().position(|(_, seen)| is_wanted(&queue_of(seen, 0)))?;
        Some(observations.remove(index))
    }
}

struct Player<'a> {
    parts: &'a Value,
    log: Arc<Log>,
    server: Server,
    application: Application,
    marks: HashMap<&'a str, Instant>,
}

impl<'a> Player<'a> {
    async fn run_all(&mut self, steps: &'a Value) -> Result<(), String> {
        for (index, step) in steps.as_array().unwrap().iter().enumerate() {
            Box::pin(self.run(step)).await.map_err(|error| {
                let shown = if step.get("repeat").is_some() { "repeat".to_owned() } else { step.to_string() };
                format!("step {} {shown}:\n  {error}", index + 1)
            })?;
        }
        Ok(())
    }

    async fn run(&mut self, step: &'a Value) -> Result<(), String> {
        if step.get("app").or(step.get("server")).is_some() {
            self.expect_nothing(Some("dial"))?;
            if step.get("app").is_some() {
                self.application.act(step);
            } else {
                self.server.act(step);
            }
            self.settle().await;
        } else if step.get("client").or(step.get("event")).is_some() {
            self.expect(step).await?;
        } else if let Some(time) = step.get("wait") {
            if let Some((_, seen)) = self.take_until(Instant::now() + millis(time), |_| true).await {
                return Err(format!("unexpected {seen}"));
            }
        } else if let Some(time) = step.get("sleep") {
            self.application.sleep(millis(time));
        } else if let Some(name) = step["mark"].as_str() {
            self.marks.insert(name, Instant::now());
        } else if let Some(bounds) = step.get("heartbeats") {
            expect_between(self.server.take_heartbeats(), bounds, "heartbeats")?;
        } else if let Some(count) = step["repeat"].as_u64() {
            for _ in 0..count {
                self.run_all(&step["steps"]).await?;
            }
        } else {
            self.run_all(&self.parts[text(&step["include"])]).await?;
        }
        Ok(())
    }

    async fn expect(&mut self, step: &Value) -> Result<(), String> {
        let queue = queue_of(step, self.server.current());
        let start = step["since"].as_str().map_or_else(Instant::now, |mark| self.marks[mark]);
        let limit = step.get("within").map_or(start, |bounds| start + millis(&bounds[1]));
        let Some((at, seen)) = self.take_until(limit, |name| name == queue).await else {
            let other = self.log.take(|_| true).map(|(_, seen)| seen).unwrap_or_default();
            return Err(format!("missing; the first other observation is {other}"));
        };
        let mut pattern = step.as_object().unwrap().clone();
        pattern.retain(|name, _| !INSTRUCTIONS.contains(&name.as_str()));
        if !matches(&pattern.into(), &seen) {
            return Err(format!("observed {seen}"));
        }
        if let Some(bounds) = step.get("within") {
            expect_between((at - start).as_millis().try_into().unwrap(), bounds, "ms")?;
        }
        self.server.handle_match(step, &seen);
        Ok(())
    }

    fn expect_nothing(&self, allowed: Option<&str>) -> Result<(), String> {
        let unexpected = self.log.take(|queue| Some(queue) != allowed);
        unexpected.map_or(Ok(()), |(_, seen)| Err(format!("unexpected {seen}")))
    }

    /// Advances the clock until one of the queues has an observation, and takes that.
    async fn take_until(&self, limit: Instant, is_wanted: impl Fn(&str) -> bool) -> Option<(Instant, Value)> {
        loop {
            let observation = self.log.take(&is_wanted);
            if observation.is_some() || Instant::now() >= limit {
                return observation;
            }
            timeout_at(limit, self.log.added.notified()).await.ok();
            self.settle().await;
        }
    }

    /// Runs the client until it is idle. The clock stands still, because this task is always ready.
    async fn settle(&self) {
        let mut idle_turns = 0;
        while idle_turns < IDLE_TURNS {
            let count = self.log.len();
            tokio::task::yield_now().await;
            idle_turns = if self.log.len() > count { 0 } else { idle_turns + 1 };
        }
    }
}

/// The queue of an observation or an expectation. `connection` applies if it names none.
fn queue_of(step: &Value, connection: u64) -> String {
    match (step["client"].as_str(), step["of"].as_str()) {
        (Some("dial"), _) => "dial".to_owned(),
        (Some(_), _) => format!("connection {}", step["connection"].as_u64().unwrap_or(connection)),
        (None, Some(name)) => format!("of {name}"),
        (None, None) => if step["event"] == "push" { "push" } else { "state" }.to_owned(),
    }
}

fn matches(pattern: &Value, seen: &Value) -> bool {
    match (pattern, seen) {
        (Value::Object(fields), Value::Object(_)) => fields.iter().all(|(name, field)| {
            if name == "value" { *field == seen[name] } else { matches(field, &seen[name]) }
        }),
        (Value::Array(items), Value::Array(seen)) => {
            items.len() == seen.len() && items.iter().zip(seen).all(|(item, seen)| matches(item, seen))
        }
        _ => pattern == seen,
    }
}

fn expect_between(found: u64, bounds: &Value, unit: &str) -> Result<(), String> {
    let (min, max) = (number(&bounds[0]), number(&bounds[1]));
    (min..=max)
        .contains(&found)
        .then_some(())
        .ok_or_else(|| format!("{found} {unit} instead of {min} to {max}"))
}

fn text(field: &Value) -> &str {
    field.as_str().unwrap()
}

fn number(field: &Value) -> u64 {
    field.as_u64().unwrap()
}

fn millis(field: &Value) -> Duration {
    Duration::from_millis(number(field))
}
