//! The scripts that all clients pass, see `interop/golden/client-scripts.md`.

use serde_json::Value;

use crate::player::play;

const SEEDS: [u64; 3] = [1, 2, 3];

fn read(name: &str) -> Value {
    let path = format!("{}/../../interop/golden/client-scripts/{name}.json", env!("CARGO_MANIFEST_DIR"));
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

fn scripts(file: &Value) -> &[Value] {
    file["scripts"].as_array().filter(|scripts| !scripts.is_empty()).unwrap()
}

fn assert_passes(level: &str) {
    let file = read(level);
    let failure = |script: &Value| {
        let error = SEEDS.into_iter().find_map(|seed| play(&file, script, seed).err())?;
        Some(format!("{}: {error}", script["name"]))
    };
    let failures: Vec<_> = scripts(&file).iter().filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn client_passes_the_level_calls() {
    assert_passes("calls");
}

#[test]
fn client_passes_the_level_sessions() {
    assert_passes("sessions");
}

#[test]
fn client_passes_the_scripts_of_gathering() {
    assert_passes("gathering");
}

#[test]
fn client_passes_the_scripts_of_users() {
    assert_passes("users");
}

#[test]
fn client_passes_the_level_state() {
    assert_passes("state");
}

#[test]
fn client_passes_the_scripts_of_tickets() {
    assert_passes("tickets");
}

#[test]
fn client_passes_the_level_channels() {
    assert_passes("channels");
}

#[test]
fn player_fails_each_wrong_script_at_its_last_step() {
    let file = read("wrong");
    for script in scripts(&file) {
        let mut correct = script.clone();
        correct["steps"].as_array_mut().unwrap().pop();
        assert_eq!(play(&file, &correct, 1), Ok(()), "{}", script["name"]);
        assert!(play(&file, script, 1).is_err(), "{}", script["name"]);
    }
}
