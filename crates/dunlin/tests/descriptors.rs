//! Running out of file descriptors: the server pauses accepting without a busy loop and continues when there
//! are some again; a start that fails for lack of them leaves nothing behind. The server runs in its own
//! process, because the limit applies to the process.

#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, clippy::panic, reason = "a test that meets what it rules out fails")]
#![expect(clippy::print_stdout, reason = "the process of the server reports to its test")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use dunlin::App;
use rustix::process::{Resource, Rlimit, setrlimit};

const CHILD: &str = "DUNLIN_TEST_CHILD";

/// Runs a test again in a child process, where it has the role of the server.
fn spawn(test: &str) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", test, "--include-ignored", "--nocapture", "--test-threads", "1"])
        .env(CHILD, "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

fn is_child() -> bool {
    std::env::var_os(CHILD).is_some()
}

fn limit_descriptors(count: u64) {
    setrlimit(Resource::Nofile, Rlimit { current: Some(count), maximum: Some(count) }).unwrap();
}

fn line_with(reader: &mut impl BufRead, mark: &str) -> String {
    let mut line = String::new();
    while reader.read_line(&mut line).unwrap() > 0 {
        if let Some(at) = line.find(mark) {
            return line[at + mark.len()..].trim().to_owned();
        }
        line.clear();
    }
    panic!("the child never said {mark}");
}

/// A process's CPU time in milliseconds.
fn cpu_ms(pid: u32) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let fields: Vec<&str> = stat.rsplit_once(") ").unwrap().1.split(' ').collect();
    let ticks: u64 = fields[11].parse::<u64>().unwrap() + fields[12].parse::<u64>().unwrap();
    ticks * 10
}

/// The role of a server with few descriptors. It runs until its input ends.
fn serve_with_few_descriptors() {
    limit_descriptors(60);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let app = App::for_tests().configure(|gate| {
            gate.shards = 1;
            // Otherwise connections would be rejected before descriptors run out.
            gate.connections_max = Some(1000);
            gate.handshake_timeout = Duration::from_secs(60);
            gate.linger = Duration::from_millis(50);
        });
        let node = app.listen("127.0.0.1:0").start().await.unwrap();
        println!("serving on {}", node.addrs()[0]);
        let mut rest = Vec::new();
        tokio::task::spawn_blocking(move || std::io::stdin().read_to_end(&mut rest)).await.unwrap().unwrap();
        assert!(node.stop().await.is_clean);
    });
}

/// Sends the handshake. Returns whether there is a response in time.
fn is_served(stream: &mut TcpStream, patience: Duration) -> bool {
    stream.set_read_timeout(Some(patience)).unwrap();
    matches!(stream.read(&mut [0; 4096]), Ok(len) if len > 0)
}

#[test]
#[ignore = "measures: runs alone"]
fn accepting_pauses_without_spinning_when_descriptors_run_out_and_recovers() {
    if is_child() {
        return serve_with_few_descriptors();
    }
    let mut child = spawn("accepting_pauses_without_spinning_when_descriptors_run_out_and_recovers");
    let mut output = BufReader::new(child.stdout.take().unwrap());
    let addr = line_with(&mut output, "serving on ");
    let mut waiting: Vec<TcpStream> = (0..100)
        .map(|_| {
            let mut stream = TcpStream::connect(&addr).unwrap();
            stream.write_all(b"\x01\x00\x00\x02{}").unwrap();
            stream
        })
        .collect();
    let mut rounds = Vec::new();
    let mut idle_cpu_ms = None;
    while !waiting.is_empty() {
        let (mut served, mut left) = (Vec::new(), Vec::new());
        for (at, mut stream) in waiting.into_iter().enumerate() {
            let patience = Duration::from_millis(if at == 0 { 5000 } else { 300 });
            if left.len() < 3 && is_served(&mut stream, patience) {
                served.push(stream);
            } else {
                left.push(stream);
            }
        }
        assert!(!served.is_empty(), "accepting never went on: {rounds:?}, {} wait", left.len());
        if idle_cpu_ms.is_none() {
            let before = cpu_ms(child.id());
            let start = Instant::now();
            while start.elapsed() < Duration::from_secs(2) {
                std::thread::sleep(Duration::from_millis(100));
            }
            idle_cpu_ms = Some(cpu_ms(child.id()) - before);
        }
        rounds.push(served.len());
        // Closing served connections frees descriptors for the next ones.
        drop(served);
        waiting = left;
    }
    let idle_cpu_ms = idle_cpu_ms.unwrap();
    println!(
        "served in rounds of {rounds:?}; {idle_cpu_ms} ms of processor time in 2 s without a descriptor"
    );
    assert!(rounds.len() >= 3 && rounds[0] < 60, "descriptors never ran out: {rounds:?}");
    assert!(idle_cpu_ms <= 200, "the server spins: {idle_cpu_ms} ms in 2 s");
    drop(child.stdin.take());
    assert!(child.wait().unwrap().success());
}

/// The size of this process's descriptor table.
fn descriptor_table_size() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    status.lines().find_map(|line| line.strip_prefix("FDSize:")).unwrap().trim().parse().unwrap()
}

#[tokio::test]
async fn the_table_of_descriptors_has_room_for_all_clients_before_the_first_one_connects() {
    const CLIENTS_MAX: usize = 3_000;
    let app = App::for_tests().configure(|gate| gate.connections_max = Some(CLIENTS_MAX));
    assert!(descriptor_table_size() < CLIENTS_MAX);
    let node = app.listen("127.0.0.1:0").start().await.unwrap();
    assert!(descriptor_table_size() >= CLIENTS_MAX);
    node.stop().await;
}

/// The role of a server without enough descriptors for all its shards.
fn start_with_too_few_descriptors() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        // Enough for all listeners and some of the shards, however many are open already.
        let open = std::fs::read_dir("/proc/self/fd").unwrap().count() as u64;
        limit_descriptors(open + 12 + 14);
        // Without this setting, the node keeps the threads for the tasks of handlers.
        let app = App::for_tests().configure(|gate| gate.room_threads_end_with_node = true);
        let app = app.configure(|gate| gate.shards = 12);
        let error = app.listen("127.0.0.1:0").start().await.unwrap_err();
        assert_eq!(error.to_string(), "could not start a shard");
        let shards = || {
            let threads = std::fs::read_dir("/proc/self/task").unwrap();
            let names =
                threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("comm")).ok());
            names.filter(|name| name.starts_with("dunlin-shard")).count()
        };
        let start = Instant::now();
        while shards() > 0 {
            assert!(start.elapsed() < Duration::from_secs(30), "{} shards still run", shards());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        println!("nothing is left");
    });
}

#[test]
fn a_start_that_fails_half_way_leaves_no_shard_running() {
    if is_child() {
        return start_with_too_few_descriptors();
    }
    let child = spawn("a_start_that_fails_half_way_leaves_no_shard_running");
    let output = child.wait_with_output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains("nothing is left"), "{printed}");
}
