//! The server's side of `cargo xtask bench state`: moves the entities of a scene, and does for each tick what a round of a room does for its parts.
//!
//! It prints a JSON line, and records the pushes of one member for the JavaScript client.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::hint::black_box;
use std::num::NonZeroU64;
use std::path::PathBuf;

use anyhow::{Context, Result};
use dunlin_wire::sync::{Encoded, Head, PushKind, encode_part};
use rustix::time::{ClockId, clock_gettime};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

const TICK_MS: NonZeroU64 = NonZeroU64::new(50).expect("50 is not 0");

/// The file that `bench/driver/state.rs` writes and documents.
#[derive(Deserialize)]
struct Scene<P: Copy> {
    entities: Vec<(String, Entity<P>)>,
    ticks: Vec<Vec<usize>>,
    views: Vec<Vec<usize>>,
    scenery_count: usize,
    duration_ms: f64,
    recording: PathBuf,
}

#[derive(Clone, Serialize, Deserialize)]
struct Entity<P: Copy> {
    name: String,
    x: Cell<P>,
    y: Cell<P>,
    angle: f32,
    health: u8,
    team: u8,
}

trait Position: Copy + Serialize + DeserializeOwned {
    fn moved(self) -> Self;
}

impl Position for f32 {
    fn moved(self) -> Self {
        self + 0.37
    }
}

impl Position for i16 {
    fn moved(self) -> Self {
        self.wrapping_add(1)
    }
}

impl<P: Position> Entity<P> {
    fn step(&self) {
        self.x.set(self.x.get().moved());
        self.y.set(self.y.get().moved());
    }
}

/// The state of a room.
enum World<P: Copy> {
    /// One member stands for all. `scenery` is a part with a `version` that does not change, so only the snapshot serializes it.
    Shared { scenery: BTreeMap<String, Entity<P>>, entities: BTreeMap<String, Entity<P>> },
    /// Each member has a part of its own: a map that is collected in each round, from the indexes of the entities that it sees.
    Views { entities: Vec<(String, Entity<P>)>, views: Vec<Vec<usize>> },
}

impl<P: Position> World<P> {
    fn new(scene: &Scene<P>) -> Self {
        let (scenery, entities) = scene.entities.split_at(scene.scenery_count);
        if scene.views.is_empty() {
            Self::Shared {
                scenery: scenery.iter().cloned().collect(),
                entities: entities.iter().cloned().collect(),
            }
        } else {
            Self::Views { entities: entities.to_vec(), views: scene.views.clone() }
        }
    }
}

struct Room<'a, P: Copy> {
    world: &'a World<P>,
    /// All entities by their indexes. As in `colyseus.mjs`, a tick does not search for those that move.
    entities: Vec<&'a Entity<P>>,
    time: u64,
    /// For each member, the value that it got last and its last push.
    members: Vec<(Option<Encoded>, Vec<u8>)>,
}

impl<'a, P: Position> Room<'a, P> {
    fn new(world: &'a World<P>) -> Self {
        let (entities, member_count) = match world {
            World::Shared { scenery, entities } => (scenery.values().chain(entities.values()).collect(), 1),
            World::Views { entities, views } => {
                (entities.iter().map(|(_, entity)| entity).collect(), views.len())
            }
        };
        // A room of an hour's age, since the clock is part of each push.
        Self { world, entities, time: 3_600_000, members: vec![(None, Vec::new()); member_count] }
    }

    /// Moves the entities with these indexes.
    fn tick(&self, moving: &[usize]) {
        moving.iter().for_each(|index| self.entities[*index].step());
    }

    fn round(&mut self) -> Result<()> {
        self.time += TICK_MS.get();
        for (member, (base, push)) in self.members.iter_mut().enumerate() {
            let kind = match base {
                Some(_) => PushKind::Patch { distance: TICK_MS },
                None => PushKind::Snapshot { service: "World", key: "bench" },
            };

            push.clear();
            Head { stream: [1, 2, 3, 4], time: self.time, kind }.encode(push);

            let current = match self.world {
                World::Shared { scenery, entities } => {
                    if base.is_none() && !scenery.is_empty() {
                        encode_part("scenery", None, &Encoded::new(scenery, None)?, push);
                    }
                    Encoded::new(entities, base.as_ref())?
                }
                World::Views { entities, views } => {
                    Encoded::new(&seen(entities, &views[member]), base.as_ref())?
                }
            };

            encode_part("entities", base.as_ref(), &current, push);
            *base = Some(current);
            black_box(push);
        }
        Ok(())
    }

    /// The pushes of the first member in hex, and the JSON of its entities after them. Returns the mean length of a patch over all members.
    fn record(&mut self, scene: &Scene<P>) -> Result<f64> {
        let hex = |push: &[u8]| push.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        self.round()?;
        let (mut pushes, mut patches_len) = (vec![hex(&self.members[0].1)], 0);
        for moving in &scene.ticks {
            self.tick(moving);
            self.round()?;
            pushes.push(hex(&self.members[0].1));
            patches_len += self.members.iter().map(|(_, push)| push.len()).sum::<usize>();
        }
        let entities = match self.world {
            World::Shared { entities, .. } => serde_json::to_string(entities)?,
            World::Views { entities, views } => serde_json::to_string(&seen(entities, &views[0]))?,
        };
        fs::write(&scene.recording, json!({"pushes": pushes, "entities": entities}).to_string())?;
        Ok(patches_len as f64 / (scene.ticks.len() * self.members.len()) as f64)
    }
}

fn seen<'a, P: Copy>(
    entities: &'a [(String, Entity<P>)],
    view: &[usize],
) -> BTreeMap<&'a str, &'a Entity<P>> {
    view.iter().map(|index| (entities[*index].0.as_str(), &entities[*index].1)).collect()
}

fn cpu_us() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
}

/// The time is the median of the second half of all passes over the ticks, as in `measure.mjs`.
fn measure<P: Position>(json: &[u8]) -> Result<Value> {
    let scene: Scene<P> = serde_json::from_slice(json)?;
    let world = World::new(&scene);
    let mut room = Room::new(&world);
    let bytes = room.record(&scene)?;
    let (mut passes, end) = (Vec::new(), cpu_us() + scene.duration_ms * 1e3);
    while passes.len() < 2 || cpu_us() < end {
        let start = cpu_us();
        for moving in &scene.ticks {
            room.tick(moving);
            room.round()?;
        }
        passes.push((cpu_us() - start) / scene.ticks.len() as f64);
    }
    let mut warm = passes.split_off(passes.len() / 2);
    warm.sort_by(f64::total_cmp);
    Ok(json!({"bytes": bytes, "server_cpu_us_per_op": warm[warm.len() / 2]}))
}

fn main() -> Result<()> {
    #[derive(Deserialize)]
    struct Positions {
        has_integers: bool,
    }
    let path = std::env::args_os().nth(1).context("usage: state-rounds SCENE")?;
    let json = fs::read(path).context("cannot read the scene")?;
    let Positions { has_integers } = serde_json::from_slice(&json)?;
    let report = if has_integers { measure::<i16>(&json) } else { measure::<f32>(&json) }?;
    serde_json::to_writer(std::io::stdout(), &report).context("cannot print the report")
}
