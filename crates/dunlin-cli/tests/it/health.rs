//! Tests `dunlin health` against a running node and a stopped one.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

/// Long enough for a node to start on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the health check. Returns its exit code and standard error.
fn health(settings: &[&str]) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_dunlin"));
    command.arg("health").args(settings.iter().flat_map(|setting| ["--set", setting])).env_clear();
    let output = command.output().unwrap();
    (output.status.code(), String::from_utf8(output.stderr).unwrap())
}

fn serve(settings: &[&str]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_dunlin"));
    command.arg("serve").args(settings.iter().flat_map(|setting| ["--set", setting]));
    command.env_clear().stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

#[test]
fn a_node_is_healthy_from_its_start_to_its_stop() {
    let port = dunlin_test_ports::reserve().unwrap().port();
    // A container listens on all addresses; the check connects to the loopback.
    let dir = tempfile::tempdir().unwrap();
    let token = dir.path().join("token");
    std::fs::write(&token, "0123456789abcdef0123456789abcdef").unwrap();
    let (listen, token) =
        (format!("admin.listen=0.0.0.0:{port}"), format!("admin.token_file={}", token.display()));
    let settings = ["clients.listen=127.0.0.1:0", &*listen, &*token];

    assert_eq!(health(&settings).0, Some(1), "the node has not started");
    let mut node = serve(&settings);
    let began = Instant::now();
    while health(&settings).0 != Some(0) {
        assert!(began.elapsed() < TIMEOUT && node.try_wait().unwrap().is_none());
    }
    kill_process(Pid::from_child(&node), Signal::TERM).unwrap();
    assert!(node.wait().unwrap().success());
    let (code, error) = health(&settings);
    assert!(code == Some(1) && error.contains("no response from http://127.0.0.1:"), "{error}");
}

#[test]
fn invalid_settings_and_a_missing_admin_port_are_errors() {
    let (code, error) = health(&["admin.lisen=off"]);
    assert!(code == Some(2) && error.contains("admin.listen"), "{error}");
    let (code, error) = health(&["admin.listen=off"]);
    assert!(code == Some(1) && error.contains("no admin port"), "{error}");
}
