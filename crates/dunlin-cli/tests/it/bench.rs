//! An interrupted load test.

use std::process::{Command, Stdio};
use std::time::Duration;

use dunlin::{App, Raw};
use rustix::process::{Pid, Signal, kill_process};

#[tokio::test]
async fn an_interrupted_run_prints_its_report() {
    let app = App::for_tests().route("Echo.ping", |Raw(body): Raw| async move { Ok(Raw(body)) });
    let node = app.listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("ws://{}/", node.addrs()[0]);
    let running = Command::new(env!("CARGO_BIN_EXE_dunlin"))
        .args([
            "bench",
            &url,
            "--json",
            "--route",
            "Echo.ping",
            "--rate",
            "100",
            "--warmup",
            "0s",
            "--duration",
            "1h",
        ])
        .env_clear()
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    while node.stats().answers_out < 10 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    kill_process(Pid::from_child(&running), Signal::INT).unwrap();
    let output = tokio::task::spawn_blocking(|| running.wait_with_output().unwrap()).await.unwrap();
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(output.status.success(), "nothing was lost: {report}");
    assert_eq!(report["sent"], report["answered"], "{report}");
    let (seconds, responses) = (report["seconds"].as_f64().unwrap(), report["answered"].as_f64().unwrap());
    assert!(seconds < 600.0 && responses >= 10.0, "{report}");
    assert!(report["rate"].as_f64().unwrap() > 1.0, "the rate is that of the actual time: {report}");
    node.stop().await;
}
