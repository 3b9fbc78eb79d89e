//! The playground is only for this machine and its own page, and leaves nothing behind.

use std::io::Read as _;
use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;

use rustix::process::Signal;
use serde_json::json;

use crate::rig::{Playground, SETTINGS, command, folder, http, until};

pub(crate) fn ports_are_on_the_loopback_whatever_the_settings_say() {
    let playground =
        Playground::start_in(folder(&SETTINGS.replace("127.0.0.1", "0.0.0.0")), &["--nodes", "2"]);
    let log = until(|| {
        let log = std::fs::read_to_string(playground.dir.path().join("log")).unwrap();
        if log.matches(" serving ").count() == 2 { Ok(log) } else { Err(log) }
    });
    let words = log
        .lines()
        .filter(|line| line.contains(" serving "))
        .flat_map(|line| line.split(['=', '/', '"', ' ']));
    let mut addrs: Vec<SocketAddr> = words.filter_map(|word| word.parse().ok()).collect();
    assert_eq!(addrs.len(), 6, "each node has a port for clients, for nodes and for the operator: {log}");
    addrs.extend([playground.page, playground.clients, playground.admin()]);
    assert!(addrs.iter().all(|addr| addr.ip().is_loopback()), "{addrs:?}");
}

pub(crate) fn settings_with_voters_on_other_machines_are_rejected() {
    let dir = folder("cluster = { listen = '127.0.0.1:0', voters.1 = 'http://voter.invalid:7001' }");
    assert_eq!(command(&dir, "dev").args(["--port", "0"]).status().unwrap().code(), Some(2));
    let log = std::fs::read_to_string(dir.path().join("log")).unwrap();
    assert!(log.contains("dunlin.toml:1: `cluster.voters`: points to another machine"), "{log}");
}

pub(crate) fn another_site_can_neither_read_nor_change_anything() {
    let playground = Playground::start("", &[]);
    let (own, rebound) = ("host: localhost\r\n", "host: rebound.example\r\nx-dunlin-change: 1\r\n");
    for path in ["/dev/", "/dev/app.js", "/dev/api/project", "/dev/api/view?area=live"] {
        let status = |headers| http(playground.page, &format!("GET {path}"), headers, "").0;
        assert_eq!((status(own), status(rebound)), (200, 403), "{path}");
    }
    let add = json!({ "action": "add", "count": 1 }).to_string();
    for (method, headers) in [("POST", own), ("OPTIONS", own), ("POST", rebound)] {
        let headers = format!("{headers}content-type: application/json\r\n");
        assert_eq!(
            http(playground.page, &format!("{method} /dev/api/do"), &headers, &add).0,
            403,
            "{method} {headers}"
        );
    }
    assert_eq!(playground.get("view?area=live")["clients"].as_array().unwrap().len(), 2);
    assert_eq!(http(playground.clients, "GET /", rebound, "").0, 0, "the proxy resets the connection");
    assert_ne!(http(playground.clients, "GET /", own, "").0, 0);
}

/// Every playground process inherits stderr, so the pipe closes when the last one exits.
fn leaves_no_process(settings: &str, signal: Signal) -> tempfile::TempDir {
    let dir = folder(&format!("{SETTINGS}{settings}"));
    let mut dev = command(&dir, "dev");
    let mut dev = dev
        .args(["--port", "0", "--nodes", "2"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    dev.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    rustix::process::kill_process(rustix::process::Pid::from_child(&dev), signal).unwrap();
    let mut log = dev.stderr.take().unwrap();
    let reading = std::thread::spawn(move || log.read_to_end(&mut Vec::new()));
    until(|| reading.is_finished().then_some(()).ok_or_else(|| "a process runs".to_owned()));
    assert_eq!(dev.wait().unwrap().success(), signal != Signal::KILL);
    dir
}

pub(crate) fn ctrl_c_leaves_no_process_and_no_file() {
    let dir = leaves_no_process("[dev]\ncommand = \"(trap '' TERM; sleep 120) & sleep 120\"", Signal::INT);
    let mut names: Vec<_> = dir.path().read_dir().unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["dunlin.toml", "log"]);
}

pub(crate) fn nodes_end_when_the_playground_is_killed() {
    leaves_no_process("", Signal::KILL);
}

pub(crate) fn the_store_of_the_settings_is_not_opened() {
    let playground = Playground::start("[store]\ndirectory = 'data'", &[]);
    assert!(!playground.dir.path().join("data").exists());
    let playground = Playground::start("[store]\ndirectory = 'data'", &["--store"]);
    assert!(playground.dir.path().join("data").exists());
}

pub(crate) fn serve_has_no_playground() {
    let [clients, admin] = [(); 2].map(|()| dunlin_test_ports::reserve().unwrap());
    let dir = folder(&format!(
        "clients.listen = '{clients}'\nadmin.listen = '{admin}'\ndev.command = 'touch started'"
    ));
    let mut serve = command(&dir, "serve").spawn().unwrap();
    until(|| TcpStream::connect(clients).map_err(|error| error.to_string()));
    let statuses = [clients, admin].map(|addr| {
        ["GET /dev/", "GET /dev/api/project"].map(|request| http(addr, request, "host: localhost\r\n", "").0)
    });
    serve.kill().unwrap();
    serve.wait().unwrap();
    assert_eq!(statuses, [[404; 2]; 2]);
    assert!(!dir.path().join("started").exists());
}
