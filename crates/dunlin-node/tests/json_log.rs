//! With `log.format = "json"` every log line of a node is a JSON object, including panics and the error that
//! ends the node.
//!
//! The test spawns itself as the node, because panic hooks are per process and the test harness installs its
//! own.

#![expect(clippy::unwrap_used, reason = "a test stops at the first thing that is not as it should be")]

use std::io::{BufRead as _, BufReader, Lines};
use std::process::{Child, ChildStderr, Command, ExitCode, Stdio};

use dunlin::{App, Raw};
use dunlin_client::{Client, RequestError};
use libtest_mimic::{Arguments, Trial};
use serde_json::Value;

fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some("serve") {
        let fault = |Raw(body): Raw| async move {
            assert!(body.is_empty(), "a body\nof {} bytes", body.len());
            Ok(Raw(body))
        };
        return dunlin_node::run(App::for_tests().route("Fault.assert", fault));
    }
    let trial = Trial::test("panics_and_fatal_errors_are_json_objects", || {
        panics_and_fatal_errors_are_json_objects();
        Ok(())
    });
    libtest_mimic::run(&Arguments::from_args(), vec![trial]).exit_code()
}

fn panics_and_fatal_errors_are_json_objects() {
    let (mut node, mut lines) = serve("127.0.0.1:0");
    let serving = find(&mut lines, |line| line["message"] == "serving");
    let addr = serving["fields"]["clients"].as_str().unwrap();
    a_panic_is_an_object_with_its_message_and_place(addr, &mut lines);
    the_error_that_ends_a_node_is_an_object(addr);
    node.kill().unwrap();
    node.wait().unwrap();
}

fn a_panic_is_an_object_with_its_message_and_place(addr: &str, lines: &mut Lines<BufReader<ChildStderr>>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let response = runtime.block_on(async {
        let client = Client::connect(&format!("ws://{addr}")).await.unwrap();
        client.request_raw("Fault.assert", "four").await
    });
    assert!(matches!(response, Err(RequestError::Server(error)) if error.code == 500));
    let panic = find(lines, |line| line["target"] == "panic");
    assert_eq!(panic["message"], "a body\\nof 4 bytes");
    assert!(panic["fields"]["location"].as_str().unwrap().starts_with(file!()), "{panic}");
    find(lines, |line| line["fields"]["route"] == "Fault.assert");
}

fn the_error_that_ends_a_node_is_an_object(used_addr: &str) {
    let (mut node, mut lines) = serve(used_addr);
    let error = find(&mut lines, |line| line["level"] == "ERROR");
    assert!(error["message"].as_str().unwrap().starts_with("cannot start the node: "), "{error}");
    assert_eq!(lines.count(), 0, "it is the last line");
    assert_eq!(node.wait().unwrap().code(), Some(1));
}

fn serve(addr: &str) -> (Child, Lines<BufReader<ChildStderr>>) {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.arg("serve").env_clear().stderr(Stdio::piped());
    for setting in [&format!("clients.listen={addr}"), "admin.listen=off", "log.format=json"] {
        command.args(["--set", setting]);
    }
    let mut node = command.spawn().unwrap();
    let lines = BufReader::new(node.stderr.take().unwrap()).lines();
    (node, lines)
}

/// Returns the first matching line, and checks that all lines before it are objects as well.
fn find(lines: &mut Lines<BufReader<ChildStderr>>, is_match: impl Fn(&Value) -> bool) -> Value {
    let mut objects = lines.map(|line| {
        let line = line.unwrap();
        let object: Value = serde_json::from_str(&line).map_err(|error| format!("{error}: {line}")).unwrap();
        assert!(object.is_object(), "{line}");
        object
    });
    objects.find(is_match).unwrap()
}
