//! A fixed sample of the grid, all its outages, and its planted bugs.
//! `cargo xtask sim --stack --grid` runs all cells.

use clap::ValueEnum as _;
use dunlin_sim_stack::{Cell, CellJob, Sabotage};

/// Shares no factor with the numbers of stalls and links, so the sample has each of them, and each script.
const STRIDE: usize = 13;

fn violations(name: &str, sabotage: Option<Sabotage>) -> Vec<String> {
    match (CellJob { name: name.to_owned(), sabotage }).run(env!("CARGO_BIN_EXE_dunlin-sim-stack").as_ref()) {
        Ok(violations) => {
            violations.iter().map(|violation| format!("{name}: {}", violation.summary)).collect()
        }
        Err(error) => vec![format!("{name}: {error}")],
    }
}

fn assert_invariants(cells: impl Iterator<Item = String>) {
    let found: Vec<_> = cells.flat_map(|cell| violations(&cell, None)).collect();
    assert!(found.is_empty(), "{}\nreplay: cargo xtask sim --stack --grid CELL", found.join("\n"));
}

#[test]
fn the_invariants_hold_in_a_sample_of_the_cells() {
    assert_invariants(Cell::all().iter().step_by(STRIDE).map(Cell::to_string));
}

#[test]
fn only_a_release_that_reads_the_rooms_rolls_out_and_no_match_is_decided_by_it() {
    assert_invariants(CellJob::names().into_iter().filter(|cell| cell.starts_with("rollout/")));
}

#[test]
fn a_revocation_holds_after_a_pause_a_restart_and_a_renewal() {
    assert_invariants(CellJob::names().into_iter().filter(|cell| cell.starts_with("revocation/")));
}

#[test]
fn a_room_that_keeps_failing_is_parked_for_the_whole_cluster() {
    assert_invariants(CellJob::names().into_iter().filter(|cell| cell.starts_with("parking/")));
}

#[test]
fn the_invariants_hold_in_each_outage_with_leases_that_pause() {
    assert_invariants(CellJob::names().into_iter().filter(|cell| cell.starts_with("outage/log/")));
}

#[test]
fn the_invariants_hold_in_each_outage_with_leases_that_expire() {
    assert_invariants(CellJob::names().into_iter().filter(|cell| cell.starts_with("outage/expiring/")));
}

#[test]
fn the_invariants_hold_in_a_sample_of_the_overloads() {
    // Each strain has six cells, so this takes a different change from one strain to the next.
    assert_invariants(CellJob::names().into_iter().filter(|cell| cell.starts_with("overload/")).step_by(5));
}

#[test]
fn a_crowd_slows_no_match_down() {
    assert_invariants(CellJob::names().into_iter().filter(|cell| cell.starts_with("overload/crowd-6/")));
}

#[test]
fn a_shutdown_with_too_many_channels_loses_no_match_and_no_session() {
    let cells = ["shutdown/small/startfirst", "shutdown/abandoned/stopfirst"];
    assert_invariants(cells.into_iter().map(str::to_owned));
}

#[test]
fn each_planted_bug_fails_a_cell_that_passes_without_it() {
    for &sabotage in Sabotage::value_variants() {
        let (prefix, symptom) = sabotage.symptom();
        let mut cells = CellJob::names().into_iter().filter(|cell| cell.starts_with(prefix));
        let failing =
            cells.find(|cell| violations(cell, Some(sabotage)).iter().any(|found| found.contains(symptom)));
        let failing = failing.unwrap_or_else(|| panic!("no cell in {prefix} finds {sabotage:?}"));
        assert_eq!(violations(&failing, None), [""; 0]);
    }
}
