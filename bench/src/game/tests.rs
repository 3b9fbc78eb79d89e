//! The loads with correct and incorrect servers in the same process: they must count each lost and each wrong message.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use clap::Parser;
use dunlin::{App, Error, GateConfig, Groups, Msg, Raw, Session};

use super::payload::Stamp;
use super::{GamePlan, services};
use crate::dialect::{Dialect, Transport};
use crate::engine::Engine;
use crate::kernel::Meters;
use crate::report::Report;

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    plan: GamePlan,
}

/// Starts a server, which runs until the test's process ends.
fn serve(app: App) -> SocketAddr {
    let (sender, receiver) = std::sync::mpsc::channel();
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let node = app.configure(GateConfig::trust_clients).listen("127.0.0.1:0").start().await.unwrap();
            sender.send(node.addrs()[0]).unwrap();
            std::future::pending::<()>().await;
        });
    });
    receiver.recv().unwrap()
}

/// A server API for one connection, which has this response to each read and pushes nothing.
fn api(response: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        while matches!(stream.read(&mut [0; 4096]), Ok(1..)) && stream.write_all(response.as_bytes()).is_ok()
        {
        }
    });
    addr
}

fn try_run(app: App, api: Option<SocketAddr>, load: &str) -> Result<Report> {
    let target = serve(app);
    let api = api.unwrap_or(target);
    let line =
        format!("load --api {api} --key k --warm-up-ms 100 --duration-ms 400 --patience-ms 1500 {load}");
    let dialect = Dialect { transport: Transport::Ws, is_raw: false };
    let mut engine = Engine::new(target, dialect, Duration::from_secs(20))?;
    Arguments::try_parse_from(line.split(' '))?.plan.run(&mut engine, &Meters::new(&[std::process::id()]))
}

fn run(app: App, load: &str) -> Report {
    try_run(app, None, load).unwrap()
}

/// A match that sends these ticks, each with the key of a room and its number, for the first input of a member. It counts no inputs.
fn match_with_ticks(ticks: &'static [(usize, u64)]) -> App {
    App::new().route("Match.join", |Msg(_key): Msg<String>| async { Ok::<_, Error>(()) }).route(
        "Match.input",
        move |session: Session, groups: Groups| async move {
            let group = groups.group("played");
            if group.local().count() == 0 {
                group.add(&session)?;
                for (key, number) in ticks {
                    group.broadcast_raw("onMove", Stamp::new(*key, *number).json())?;
                }
            }
            Ok::<_, Error>(())
        },
    )
}

/// A group that gets each message of a client this many times.
fn hall_with_copies(copies: usize) -> App {
    let join = |session: Session, groups: Groups| async move {
        groups.group("0").add(&session)?;
        Ok::<_, Error>(())
    };
    App::new().route("Hall.join", join).route(
        "Hall.shout",
        move |groups: Groups, Raw(body): Raw| async move {
            for _ in 0..copies {
                groups.group("0").broadcast_raw("onMove", body.clone())?;
            }
            Ok::<_, Error>(())
        },
    )
}

#[test]
#[ignore = "measures: runs alone"]
fn our_services_lose_nothing_and_nothing_is_wrong() {
    for load in [
        "calls handler --clients 4",
        "calls room --clients 4 --rooms 2",
        "ticks --rooms 3 --members 2 --inputs",
        "ticks --rooms 3 --members 1 --busy --callers 2",
        "broadcast --members 5",
        "capacity --rooms 2 --fixed",
    ] {
        let report = run(services::app(), load);
        assert_eq!((report.lost, report.wrong, report.failed), (Some(0), Some(0), 0), "{load}");
        assert!(report.ops > Some(0), "{load}");
    }
}

#[test]
#[ignore = "measures: runs alone"]
fn a_busy_tick_takes_a_millisecond_and_callers_have_percentiles() {
    let report = run(services::app(), "ticks --rooms 10 --members 1 --busy --callers 1");
    // The edges of the measurement may have deliveries without their ticks.
    assert!(report.server_cpu_us_per_op > Some(700.0), "{report:?}");
    assert!(report.p99_us.is_some());
}

#[test]
#[ignore = "measures: runs alone"]
fn a_response_with_a_changed_field_is_wrong_and_no_operation() {
    let app = App::new().route("Plain.echo", |Raw(body): Raw| async move {
        Ok::<_, Error>(Raw(String::from_utf8_lossy(&body).replace("1200", "1201").into()))
    });
    let report = run(app, "calls handler --clients 1");
    assert!(report.wrong > Some(0));
    assert_eq!(report.ops, Some(0));
}

#[test]
fn a_request_without_a_response_is_lost() {
    let app = App::new().route("Plain.echo", std::future::pending::<Result<(), Error>>);
    assert_eq!(run(app, "calls handler --clients 3").lost, Some(3));
}

#[test]
fn a_rejected_join_fails_the_run() {
    let error = try_run(App::new(), None, "calls room --clients 1").unwrap_err();
    assert!(error.to_string().contains("404"), "{error}");
}

#[test]
fn each_member_without_a_tick_has_lost_one() {
    assert_eq!(run(match_with_ticks(&[]), "ticks --rooms 2 --members 3").lost, Some(6));
}

#[test]
#[ignore = "measures: runs alone"]
fn inputs_that_no_tick_counts_are_lost() {
    let report = run(match_with_ticks(&[(0, 1)]), "ticks --rooms 1 --members 1 --inputs");
    assert!(report.lost > Some(0));
    assert_eq!(report.wrong, Some(0));
}

#[test]
#[ignore = "measures: runs alone"]
fn missing_ticks_are_lost_and_repeated_or_foreign_ones_are_wrong() {
    let app = match_with_ticks(&[(0, 1), (0, 1), (1, 2), (0, 1_002)]);
    let report = run(app, "ticks --rooms 1 --members 1 --inputs");
    // The few inputs are lost, too.
    assert_eq!((report.lost.map(|lost| lost / 1_000), report.wrong), (Some(1), Some(2)));
}

#[test]
fn a_broadcast_that_never_arrives_is_lost_for_each_member() {
    let report = run(hall_with_copies(0), "broadcast --members 3");
    assert_eq!((report.ops, report.lost), (Some(0), Some(3)));
}

#[test]
#[ignore = "measures: runs alone"]
fn a_broadcast_that_arrives_twice_is_wrong() {
    assert!(run(hall_with_copies(2), "broadcast --members 3").wrong > Some(0));
}

#[test]
fn a_push_that_is_only_in_a_response_is_lost() {
    let api = api("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}");
    let report = try_run(hall_with_copies(0), Some(api), "push --groups 1 --members 2").unwrap();
    assert_eq!((report.ops, report.lost), (Some(0), Some(2)));
}

#[test]
fn a_rejected_push_fails_the_run_with_its_response() {
    let api =
        api("HTTP/1.1 403 Forbidden\r\ntransfer-encoding: chunked\r\n\r\n3\r\nno \r\n3\r\nkey\r\n0\r\n\r\n");
    let error = try_run(hall_with_copies(0), Some(api), "push --groups 1 --members 1").unwrap_err();
    assert!(error.to_string().ends_with("403 Forbidden: no key"), "{error}");
}
