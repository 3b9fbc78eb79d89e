//! A generated program means the same on one node and in every cluster layout, with delayed links.
//!
//! Each seed first runs on one node, with a pause after every call. That is what the program means. Then it
//! runs in each layout without awaiting its calls, and must give the same responses, pushes, order of
//! handlers and stored items.
//!
//! `program` generates the calls, `services`, `web` and `cave.ts` handle them, `site` starts the nodes, and
//! `play` sends the calls and records the results. Everything runs on the paused clock, even with Node.

mod play;
mod program;
mod services;
mod site;
mod web;

use std::ops::Range;

use self::play::{Pace, Transcript};
use self::program::Program;
use self::site::{Engine, Layout, Site};

/// Each run has its own runtime, with which its nodes end.
fn run(program: &Program, layout: Layout, engine: Engine, pace: Pace) -> Vec<Transcript> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    runtime.unwrap().block_on(Box::pin(async {
        let site = Site::start(program, layout, engine).await;
        let transcripts = tokio::select! {
            transcripts = play::play(&site, program, pace) => transcripts,
            never = site.delay_links(program.seed) => never,
        };
        site.stop();
        transcripts
    }))
}

/// Describes the first burst whose results differ.
fn difference(program: &Program, expected: &[Transcript], actual: &[Transcript]) -> Option<String> {
    let index = expected.iter().zip(actual).position(|(expected, actual)| expected != actual)?;
    let only_in = |one: &[Transcript], other: &[Transcript]| {
        let lines = one[index].iter().filter(|line| !other[index].contains(line));
        lines.map(|line| format!("  {line}\n")).collect::<Vec<_>>().concat()
    };

    let burst = &program.bursts[index];
    Some(format!("{burst}expected:\n{}but found:\n{}", only_in(expected, actual), only_in(actual, expected)))
}

/// Returns all that the programs have shown on one node.
fn compare_layouts(seeds: Range<u64>, engine: Engine) -> String {
    let mut shown = Vec::new();
    let mut failures = Vec::new();
    for seed in seeds {
        let program = Program::generate(seed);
        let expected = run(&program, Layout::OneNode, Engine::QuickJs, Pace::Awaiting);
        let lines = expected.concat();
        if let Some(line) = lines.iter().find(|line| line.contains(services::VIOLATION)) {
            failures.push(format!("seed {seed}, awaiting each call: {line}"));
        }
        shown.extend(lines);

        for layout in Layout::ALL {
            let actual = run(&program, layout, engine, Pace::Streaming);
            if let Some(difference) = difference(&program, &expected, &actual) {
                failures.push(format!("seed {seed}, {layout:?}: {difference}"));
            }
        }
    }

    assert!(failures.is_empty(), "{}", failures.join("\n"));
    shown.join("\n")
}

#[test]
#[ignore = "slow: runs in CI"]
fn programs_give_the_same_results_in_every_layout() {
    let shown = compare_layouts(0..5, Engine::QuickJs);

    // Programs whose calls all fail would give the same results too.
    for effect in ["kicked:", "onBroadcast", "onWhisper", "gap:", "passed on in Scene", "passed on in Cave"] {
        assert!(shown.contains(effect), "no program has shown `{effect}`");
    }
}

#[test]
#[ignore = "needs Node: runs in CI"]
fn programs_with_rooms_on_node_give_the_same_results_in_every_layout() {
    compare_layouts(7..8, Engine::Node);
}
