//! A fixed sample of the grid, and its planted bugs. `cargo xtask sim --stack --grid` runs all cells.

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

#[test]
fn the_invariants_hold_in_a_sample_of_the_cells() {
    let sample = Cell::all().into_iter().step_by(STRIDE);
    let found: Vec<_> = sample.flat_map(|cell| violations(&cell.to_string(), None)).collect();
    assert!(found.is_empty(), "{}\nreplay: cargo xtask sim --stack --grid CELL", found.join("\n"));
}

#[test]
fn each_planted_bug_fails_a_cell_that_passes_without_it() {
    for &sabotage in Sabotage::value_variants() {
        let (prefix, symptom) = sabotage.symptom();
        let mut cells =
            Cell::all().into_iter().map(|cell| cell.to_string()).filter(|cell| cell.starts_with(prefix));
        let failing =
            cells.find(|cell| violations(cell, Some(sabotage)).iter().any(|found| found.contains(symptom)));
        let failing = failing.unwrap_or_else(|| panic!("no cell in {prefix} finds {sabotage:?}"));
        assert_eq!(violations(&failing, None), [""; 0]);
    }
}
