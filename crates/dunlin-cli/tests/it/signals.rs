//! Sends signals to nodes that are starting, blocked on logging, or reloading their settings.

use std::io::{BufRead as _, BufReader, PipeReader, PipeWriter, Write as _, pipe};
use std::net::TcpStream;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process};

/// Long enough for a process to start and exit on a busy machine, but shorter than its wait for voters.
const TIMEOUT: Duration = Duration::from_secs(30);

fn command(settings: &[String], log: Stdio) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_dunlin"));
    command.arg("serve").args(settings.iter().flat_map(|setting| ["--set", setting]));
    command.env_clear().stdin(Stdio::null()).stderr(log);
    command
}

/// Waits until the node accepts connections on a port.
fn await_port(node: &mut Child, port: u16) {
    let began = Instant::now();
    while TcpStream::connect(("127.0.0.1", port)).is_err() {
        assert!(began.elapsed() < TIMEOUT && node.try_wait().unwrap().is_none());
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn await_end(node: &mut Child) -> ExitStatus {
    let began = Instant::now();
    loop {
        if let Some(status) = node.try_wait().unwrap() {
            return status;
        }
        if began.elapsed() > TIMEOUT {
            // The test then fails because of the status.
            node.kill().unwrap();
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns a full pipe.
fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = pipe().unwrap();
    let flags = fcntl_getfl(&writer).unwrap();
    fcntl_setfl(&writer, flags | OFlags::NONBLOCK).unwrap();
    while writer.write(b"x").is_ok() {}
    fcntl_setfl(&writer, flags).unwrap();
    (reader, writer)
}

#[test]
fn a_starting_node_stops_at_the_first_signal_and_ignores_a_hangup() {
    let (admin, voter) =
        (dunlin_test_ports::reserve().unwrap().port(), dunlin_test_ports::reserve().unwrap().port());
    let settings = [
        format!("admin.listen=127.0.0.1:{admin}"),
        "clients.listen=127.0.0.1:0".to_owned(),
        "cluster.listen=127.0.0.1:0".to_owned(),
        format!("cluster.voters.1=http://127.0.0.1:{voter}"),
    ];
    let mut node = command(&settings, Stdio::null()).spawn().unwrap();
    // The node catches signals before it opens the admin port, and joins its cluster afterwards.
    await_port(&mut node, admin);
    let pid = Pid::from_child(&node);
    kill_process(pid, Signal::HUP).unwrap();
    kill_process(pid, Signal::TERM).unwrap();
    let ended = await_end(&mut node);
    assert!(ended.success(), "{ended}");
}

#[test]
#[ignore = "measures: runs alone"]
fn a_node_with_a_blocked_log_serves_and_stops_in_time() {
    let (_reader, log) = full_pipe();
    let clients = dunlin_test_ports::reserve().unwrap().port();
    let settings = [format!("clients.listen=127.0.0.1:{clients}"), "admin.listen=off".to_owned()];
    let mut node = command(&settings, log.into()).spawn().unwrap();
    await_port(&mut node, clients);
    let began = Instant::now();
    kill_process(Pid::from_child(&node), Signal::TERM).unwrap();
    let ended = await_end(&mut node);
    assert!(ended.success(), "{ended}");
    // No client is connected, so the node uses less than half of the 20 s of `node.stop_timeout`.
    assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
}

/// Measures how long an idle node on a fixed port takes to stop. Its standard input is a terminal.
#[cfg(target_os = "linux")]
fn stop_time_in_terminal(signal: Signal, more: &[&str]) -> Duration {
    let listen = format!("clients.listen={}", dunlin_test_ports::reserve().unwrap());
    let settings: Vec<_> =
        [&listen, "admin.listen=off"].iter().chain(more).map(|&text| text.to_owned()).collect();
    let terminal = std::fs::File::open("/dev/ptmx").unwrap();
    let mut node = command(&settings, Stdio::piped()).stdin(terminal).spawn().unwrap();
    let mut log = BufReader::new(node.stderr.take().unwrap()).lines().map_while(Result::ok);
    assert!(log.any(|line| line.contains("serving")));

    let began = Instant::now();
    kill_process(Pid::from_child(&node), signal).unwrap();
    let ended = await_end(&mut node);
    assert!(ended.success(), "{ended}");
    began.elapsed()
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "measures: runs alone"]
fn only_ctrl_c_in_a_terminal_skips_the_stop_delay_and_only_the_default_one() {
    let skipped = stop_time_in_terminal(Signal::INT, &[]);
    assert!(skipped < Duration::from_millis(1_500), "{skipped:?}");

    let delay = Duration::from_secs(2);
    assert!(stop_time_in_terminal(Signal::TERM, &[]) >= delay);
    assert!(stop_time_in_terminal(Signal::INT, &["node.stop_delay=2s"]) >= delay);
}

#[test]
fn a_reload_keeps_the_log_level_of_the_environment() {
    let settings = ["clients.listen=127.0.0.1:0", "admin.listen=off", "log.level=error"].map(str::to_owned);
    let mut node = command(&settings, Stdio::piped()).env("RUST_LOG", "info").spawn().unwrap();
    let log = BufReader::new(node.stderr.take().unwrap());
    let (sender, lines) = mpsc::channel();
    std::thread::spawn(move || log.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    let await_line = |text: &str| {
        while !lines
            .recv_timeout(TIMEOUT)
            .unwrap_or_else(|_| panic!("no line contains `{text}`"))
            .contains(text)
        {}
    };
    await_line("serving");
    let pid = Pid::from_child(&node);
    kill_process(pid, Signal::HUP).unwrap();
    await_line("reloaded the settings");
    kill_process(pid, Signal::TERM).unwrap();
    await_line("stopped");
    assert!(await_end(&mut node).success());
}

#[test]
fn one_signal_never_counts_as_two() {
    let settings = ["clients.listen=127.0.0.1:0", "admin.listen=off"].map(str::to_owned);
    for signal in [Signal::TERM, Signal::INT].into_iter().cycle().take(30) {
        let mut node = command(&settings, Stdio::piped()).spawn().unwrap();
        let mut log = BufReader::new(node.stderr.take().unwrap()).lines().map_while(Result::ok);
        assert!(log.any(|line| line.contains("serving")));
        kill_process(Pid::from_child(&node), signal).unwrap();
        let ended = await_end(&mut node);
        let log: Vec<String> = log.collect();
        assert!(
            ended.success() && log.iter().any(|line| line.contains("is_clean=true")),
            "{ended}: {log:#?}"
        );
    }
}

#[test]
fn a_second_signal_aborts_a_stop_with_its_own_exit_code() {
    let settings = ["clients.listen=127.0.0.1:0", "admin.listen=off", "clients.linger=9s"].map(str::to_owned);
    let mut node = command(&settings, Stdio::piped()).spawn().unwrap();
    let mut log = BufReader::new(node.stderr.take().unwrap()).lines().map_while(Result::ok);
    let serving = log.find(|line| line.contains("serving")).unwrap();
    let port =
        serving.split("127.0.0.1:").nth(1).unwrap().split(|c: char| !c.is_ascii_digit()).next().unwrap();
    // The node responds and then waits for the client to close its side, which prolongs the shutdown.
    let mut client = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
    client.write_all(b"GET /nowhere HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    BufReader::new(&client).read_line(&mut String::new()).unwrap();
    kill_process(Pid::from_child(&node), Signal::TERM).unwrap();
    assert!(log.any(|line| line.contains("stopping")));
    kill_process(Pid::from_child(&node), Signal::INT).unwrap();
    assert_eq!(await_end(&mut node).code(), Some(6));
    assert!(log.any(|line| line.contains("the shutdown was aborted by a second signal")));
}
