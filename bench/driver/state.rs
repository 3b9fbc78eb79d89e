//! The area `state`: entities that move, synchronized by dunlin and by `@colyseus/schema`. It measures the
//! codecs, without sockets.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use fastrand::Rng;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::Area;
use super::bars::{Bar, Bound, bar};
use super::programs::{Programs, run_load};
use super::results::Reading;
use super::sides::Side;
use super::trials::{Metric, Trial, figures};
use crate::lab::install_npm;

/// Mean length of a patch for one member.
const BYTES: Metric = ("bytes", "bytes");
const SNAPSHOT: Metric = ("snapshot_bytes", "bytes");
/// For one tick: moving the entities, and the patches of all members.
const SERVER: Metric = ("server_cpu_us_per_op", "us");
/// For one patch, in JavaScript, with immutable values: the default.
const CLIENT: Metric = ("client_cpu_us_per_op", "us");
/// The same with the option `inPlace` for the entities. Colyseus has one mode, which is reported as both.
const CLIENT_IN_PLACE: Metric = ("client_in_place_cpu_us_per_op", "us");

/// Entities that each member sees, in scenes with views.
const VIEW_LEN: usize = 100;

const fn against_colyseus(names: (&'static str, &'static str), metric: Metric, ratio: f64) -> Bar {
    bar(names, metric.0, Bound::Ratio(Side::Colyseus, ratio))
}

/// A goal for the ops of a patch. Its head may add 25 bytes.
const fn ops_len(name: &'static str, len: f64) -> Bar {
    bar((name, ""), BYTES.0, Bound::Ours(len + 25.0))
}

#[derive(Debug)]
pub(crate) struct State;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Setting {
    entity_count: usize,
    /// Entities that move in a tick. Each tick draws them anew.
    moving_count: usize,
    view_count: usize,
    scenery_count: usize,
    has_integers: bool,
    is_quick: bool,
}

/// The file that all programs read, so that they do the same work.
#[derive(Debug, Serialize)]
struct Scene {
    /// IDs and fields, sorted by ID.
    entities: Vec<(String, Value)>,
    /// For each tick, the ascending indexes of the entities that change `x` and `y`.
    ticks: Vec<Vec<usize>>,
    /// For each member, the ascending indexes of the entities that it sees. Empty if all members see all.
    views: Vec<Vec<usize>>,
    /// So many entities at the start never move. dunlin has them in a part with `version`.
    scenery_count: usize,
    /// Whether positions are integers of 16 bits instead of `f32`.
    has_integers: bool,
    /// Processor time for which a program repeats the ticks.
    duration_ms: u64,
    /// File in which dunlin's server leaves its pushes for the client.
    recording: PathBuf,
}

impl Area for State {
    type Setting = Setting;
    const NAME: &str = "state";
    const PEERS: &[Side] = &[Side::Colyseus];
    const BINARIES: &[&str] = &["state-rounds"];
    const BARS: &[Bar] = &[
        against_colyseus(("state/1000", ""), BYTES, 1.0),
        against_colyseus(("state/1000", ""), SNAPSHOT, 1.0),
        ops_len("state/100/tenth", 119.0),
        ops_len("state/100/all", 1104.0),
        ops_len("state/1000/tenth", 1148.0),
        ops_len("state/1000/all", 11_004.0),
        ops_len("state/1000/integers/all", 5004.0),
        ops_len("state/1000/views/tenth", 116.0),
        ops_len("state/1000/views/all", 1101.0),
        ops_len("state/10000/one-part", 1205.0),
        against_colyseus(("", "/all"), SERVER, 0.5),
        against_colyseus(("", "/tenth"), SERVER, 1.0),
        against_colyseus(("state/10000/version", ""), SERVER, 2.0),
        against_colyseus(("state/10000/one-part", ""), SERVER, 10.5),
        against_colyseus(("", ""), CLIENT_IN_PLACE, 2.0),
        against_colyseus(("", "/tenth"), CLIENT, 2.0),
        against_colyseus(("", "/all"), CLIENT, 0.88),
        against_colyseus(("state/10000/version", ""), CLIENT, 2.0),
        // By default the client copies the whole map for each patch.
        against_colyseus(("state/10000/one-part", ""), CLIENT, 17.2),
    ];

    fn trials(is_quick: bool) -> Vec<Trial<Setting>> {
        let of = |entity_count, moving_count| Setting {
            entity_count,
            moving_count,
            is_quick,
            ..Setting::default()
        };

        let settings = [
            ("100/tenth", of(100, 10)),
            ("100/all", of(100, 100)),
            ("1000/tenth", of(1000, 100)),
            ("1000/all", of(1000, 1000)),
            ("1000/integers/all", Setting { has_integers: true, ..of(1000, 1000) }),
            ("1000/views/tenth", Setting { view_count: 50, ..of(1000, 100) }),
            ("1000/views/all", Setting { view_count: 50, ..of(1000, 1000) }),
            ("10000/one-part", of(10_000, 100)),
            ("10000/version", Setting { scenery_count: 9900, ..of(10_000, 100) }),
        ];

        let trial = |(name, setting)| Trial {
            name: format!("state/{name}"),
            setting,
            sides: vec![Side::Ours, Side::Colyseus],
            load: Vec::new(),
            figures: figures(&format!("state/{name}"), &[BYTES, SNAPSHOT, SERVER, CLIENT, CLIENT_IN_PLACE]),
            runs: 5,
            limit: Duration::from_secs(120),
        };

        settings.into_iter().map(trial).collect()
    }

    fn prepare(programs: &Programs, side: Side) -> Result<()> {
        if side == Side::Colyseus { install_npm(&programs.peer_dir("colyseus")) } else { Ok(()) }
    }

    fn measure_once(programs: &Programs, trial: &Trial<Setting>, side: Side) -> Result<Reading> {
        let path = programs.file("state-scene.json");
        let scene = serde_json::to_vec(&scene(trial.setting, programs.file("state-pushes.json")))?;
        fs::write(&path, scene).with_context(|| format!("cannot write {}", path.display()))?;

        let commands = match side {
            Side::Ours => vec![
                (programs.command(programs.binary("state-rounds")), None),
                (node(programs, "dunlin.mjs"), None),
                (node(programs, "dunlin.mjs"), Some("in-place")),
            ],
            _ => vec![(node(programs, "colyseus.mjs"), None)],
        };

        let mut report = Map::new();
        for (mut command, mode) in commands {
            command.arg(&path).args(mode);
            let line = run_load(command, trial.limit)?;
            let fields: Map<_, _> =
                serde_json::from_str(&line).with_context(|| format!("the program printed {line:?}"))?;
            report.extend(fields);
        }
        Ok(serde_json::from_value(report.into())?)
    }
}

fn node(programs: &Programs, script: &str) -> Command {
    let mut command = programs.command(Path::new("node"));
    command.arg(programs.peer_dir("colyseus").join(script));
    command
}

fn scene(setting: Setting, recording: PathBuf) -> Scene {
    let Setting { entity_count, moving_count, view_count, scenery_count, has_integers, is_quick } = setting;
    let mut rng = Rng::with_seed(1);

    // As long as the session IDs of Colyseus.
    let mut ids: Vec<String> =
        (0..entity_count).map(|_| (0..9).map(|_| rng.alphanumeric()).collect()).collect();
    ids.sort();

    let mut entity = |index: usize| {
        let [x, y] = [rng.f32(), rng.f32()].map(|share| share * 1000.0);
        let [x, y] =
            [x, y].map(|position| if has_integers { json!(position as i16) } else { json!(position) });
        let angle = rng.f32() * std::f32::consts::TAU;
        json!({"name": format!("player{index}"), "x": x, "y": y, "angle": angle, "health": 100, "team": index % 4})
    };
    let entities = ids.into_iter().enumerate().map(|(index, id)| (id, entity(index))).collect();

    let mut draw = |count| {
        let mut indexes = rng.choose_multiple(scenery_count..entity_count, count);
        indexes.sort_unstable();
        indexes
    };
    let (tick_count, duration_ms) = if is_quick { (20, 50) } else { (200, 1000) };
    let ticks = (0..tick_count).map(|_| draw(moving_count)).collect();
    let views = (0..view_count).map(|_| draw(VIEW_LEN)).collect();

    Scene { entities, ticks, views, scenery_count, has_integers, duration_ms, recording }
}
