//! The area `counts`: a game server's instructions, cache misses and allocations for an input and its patch.
//!
//! The server and the load are those of `game/capacity`. The server runs under Callgrind, which is far too
//! slow for real time, so libfaketime slows the clocks of both. `counts/profile.rs` reads the result.

mod profile;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use self::profile::Profile;
use super::cores::Cores;
use crate::bench::Area;
use crate::bench::bars::Bar;
use crate::bench::nginx::install_package;
use crate::bench::programs::{Programs, Server};
use crate::bench::results::Reading;
use crate::bench::sides::Side;
use crate::bench::trials::{LOST, Metric, Trial, figures, words};
use crate::lab::{free_addrs, output};

const INSTRUCTIONS: Metric = ("instructions", "count");
const L1_MISSES: Metric = ("l1_misses", "count");
const L2_MISSES: Metric = ("l2_misses", "count");
const ALLOCATIONS: Metric = ("allocations", "count");

/// How many times slower the clocks run. It must leave the server idle between inputs, as in a real run.
const SLOWDOWN: u32 = 30;
/// The same caches on every machine. The second level is small, because a real one also serves the kernel.
const CACHES: &str = "--cache-sim=yes --I1=32768,8,64 --D1=32768,8,64 --LL=262144,8,64";
const ROOM_SIZE: usize = 10;
/// On the slow clock: how long Callgrind gets to translate the code, and the load outlasts the measurement.
const MARGIN: Duration = Duration::from_millis(300);
/// The timeout for each step of a run, in real time.
const STEP_TIME: Duration = Duration::from_secs(180);

#[derive(Debug)]
pub(crate) struct Counts;

/// Options of a trial. Times are on the slow clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setting {
    rooms: usize,
    warm_up: Duration,
    duration: Duration,
}

impl Area for Counts {
    type Setting = Setting;
    const NAME: &str = "counts";
    const PEERS: &[Side] = &[];
    const BINARIES: &[&str] = &["edge"];
    const BARS: &[Bar] = &[];

    fn trials(is_quick: bool) -> Vec<Trial<Setting>> {
        let setting = if is_quick {
            Setting { rooms: 2, warm_up: Duration::ZERO, duration: Duration::from_millis(200) }
        } else {
            // A whole second has the same share of acknowledgments, whenever it begins.
            Setting { rooms: 80, warm_up: Duration::from_millis(700), duration: Duration::from_secs(1) }
        };

        let name = format!("counts/{}x{ROOM_SIZE}", setting.rooms);
        let load_ms = (setting.warm_up + setting.duration + 2 * MARGIN).as_millis();
        vec![Trial {
            setting,
            sides: vec![Side::Ours],
            load: words(&format!(
                "--warm-up-ms=0 --duration-ms={load_ms} capacity --fixed --rooms={}",
                setting.rooms
            )),
            figures: figures(&name, &[INSTRUCTIONS, L1_MISSES, L2_MISSES, ALLOCATIONS, LOST]),
            name,
            runs: 3,
            limit: STEP_TIME,
        }]
    }

    fn prepare(_: &Programs, _: Side) -> Result<()> {
        Ok(())
    }

    fn drop_impossible(programs: &mut Programs, trials: &mut Vec<Trial<Setting>>) {
        let install = |_: &Programs| {
            Cores::find()?;
            install_package("valgrind")?;
            install_package("faketime")
        };
        programs.require("the counts", trials, |_| true, install);
    }

    fn measure_once(programs: &Programs, trial: &Trial<Setting>, _: Side) -> Result<Reading> {
        let dir = programs.empty_dir("counts")?;
        let server = start_server(programs, &dir.join("callgrind.out"))?;
        // The server may not have closed the two connections that probed its ports.
        let descriptors_min = count_descriptors(&server)? + trial.setting.rooms * ROOM_SIZE - 2;

        let mut load = slowed(programs)?;
        load.arg(programs.binary("edge")).args(["load", "--resume"]).args(server.load_arguments());
        load.args(words(&format!("game --api={} --key=unused", server.addr))).args(&trial.load);
        let mut load = programs.spawn(load, "counts-load")?;
        load.wait_ready("connect", STEP_TIME, || {
            count_descriptors(&server).ok().filter(|count| *count >= descriptors_min)
        })?;

        record_profile(&server, trial.setting)?;
        let line = load.next_line(trial.limit)?.ok_or_else(|| load.error("did not report"))?;
        let report = serde_json::from_str(&line).with_context(|| format!("the load printed {line:?}"))?;

        let text =
            fs::read_to_string(dir.join("callgrind.out.1")).context("cannot read Callgrind's profile")?;
        reading(&Profile::parse(&text)?, &report)
    }
}

/// Begins a command whose program, the next argument, runs on the slow clock.
///
/// All such programs share one core, where waking a thread doesn't preempt the running one. The server then
/// finds the same batches of inputs and patches in every run.
fn slowed(programs: &Programs) -> Result<Command> {
    let mut command = programs.command(Path::new("setpriv"));
    command.args(words("--pdeathsig=KILL chrt --batch 0 env"));
    // The program `faketime` would fork, and hide the process ID. The dynamic linker expands `$LIB`.
    command.arg("LD_PRELOAD=/usr/$LIB/faketime/libfaketime.so.1");
    command.arg(format!("FAKETIME=+0 x{}", 1.0 / f64::from(SLOWDOWN)));
    Ok(Cores::find()?.pin_server(&command))
}

fn start_server(programs: &Programs, profile: &Path) -> Result<Server> {
    let [clients, admin] = free_addrs()?;
    let mut command = slowed(programs)?;
    command
        .args(words("valgrind --tool=callgrind --instr-atstart=no --compress-strings=no --compress-pos=no"));
    command.args(words(CACHES)).arg(format!("--callgrind-out-file={}", profile.display()));
    command.arg(programs.binary("edge")).args(["game-server", "serve"]);
    for setting in [
        &format!("clients.listen={clients}"),
        &format!("admin.listen={admin}"),
        "clients.accepts_per_second_max=none",
        // Under Valgrind, the node would count as full.
        "node.rejects_when_full=false",
    ] {
        command.args(["--set", setting]);
    }

    let mut server = programs.start_without_waiting(command, "counts-server", clients)?;
    server.wait_listening(STEP_TIME)?;
    server.wait_ready(admin)?;
    Ok(server)
}

/// Counts the server's open files, which include its players' sockets.
fn count_descriptors(server: &Server) -> Result<usize> {
    let files =
        fs::read_dir(format!("/proc/{}/fd", server.pid())).context("cannot list the server's sockets")?;
    Ok(files.count())
}

/// Lets the game warm up, and makes Callgrind write a profile of the time that follows.
fn record_profile(server: &Server, setting: Setting) -> Result<()> {
    let tell_callgrind = |request: &str| {
        let mut vgdb = Command::new("vgdb");
        vgdb.args(words(&format!("--pid={} --max-invoke-ms=0 {request}", server.pid())));
        output(vgdb, STEP_TIME).map(drop)
    };

    sleep(setting.warm_up * SLOWDOWN);
    tell_callgrind("instrumentation on")?;
    sleep(MARGIN * SLOWDOWN);

    tell_callgrind("zero")?;
    sleep(setting.duration * SLOWDOWN);
    tell_callgrind("dump")
}

/// Divides the counts by the inputs. Of the load's report, only the faults mean anything on the slow clock.
fn reading(profile: &Profile, report: &Value) -> Result<Reading> {
    ensure!(profile.inputs > 0, "the profile has no call of {}", profile::INPUT_FUNCTION);
    ensure!(profile.allocations > 0, "the profile has no call of the allocator");

    let mut reading = Value::Null;
    for fault in ["lost", "wrong", "failed"] {
        reading[fault] = report[fault].clone();
    }
    for ((field, _), count) in [
        (INSTRUCTIONS, profile.instructions),
        (L1_MISSES, profile.l1_misses),
        (L2_MISSES, profile.l2_misses),
        (ALLOCATIONS, profile.allocations),
    ] {
        reading[field] = (count as f64 / profile.inputs as f64).into();
    }
    Ok(serde_json::from_value(reading)?)
}
