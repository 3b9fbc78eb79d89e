//! The load with correct and incorrect servers in the same process: it must count every response, and every wrong one.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::thread;
use std::time::Duration;

use dunlin::{App, GateConfig};

use super::{broadcast, churn, echo, idle, members};
use crate::bare::{BareShard, listen};
use crate::dialect::{Dialect, Transport};
use crate::engine::Engine;
use crate::handlers::with_handlers;
use crate::kernel::Meters;

const LIMIT: Duration = Duration::from_secs(20);

fn engine(target: SocketAddr, transport: Transport) -> Engine {
    Engine::new(target, Dialect { transport, is_raw: true }, LIMIT).unwrap()
}

fn meters() -> Meters {
    Meters::new(&[std::process::id()])
}

/// Starts a shard of the peer `bare`, which runs until the test's process ends.
fn bare(transport: Transport) -> SocketAddr {
    let listener = listen(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
    let addr = listener.local_addr().unwrap();
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async { BareShard::new(listener, transport).unwrap().run().await })
    });
    addr
}

/// A server for one TCP connection that sends what `respond` returns for each read.
fn one_connection(respond: impl Fn(&[u8]) -> Vec<u8> + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut buffer = [0; 4096];
        while let Ok(len @ 1..) = stream.read(&mut buffer) {
            if stream.write_all(&respond(&buffer[..len])).is_err() {
                break;
            }
        }
    });
    addr
}

fn short_echo(connections: usize, depth: u32) -> echo::EchoPlan {
    let handler = echo::Handler::Route;
    echo::EchoPlan { connections, depth, handler, duration_ms: 100, warm_up_ms: 20 }
}

#[test]
#[ignore = "measures: runs alone"]
fn an_honest_echo_loses_nothing_and_nothing_is_wrong() {
    for transport in [Transport::Tcp, Transport::Ws] {
        let mut engine = engine(bare(transport), transport);
        let report = echo::run(&mut engine, &meters(), short_echo(8, 16)).unwrap();
        assert_eq!((report.lost, report.wrong, report.failed), (Some(0), Some(0), 0), "{transport:?}");
        assert!(report.ops > Some(0) && report.server_cpu_us_per_op > Some(0.0), "{transport:?}");
    }
}

/// Starts a dunlin server, which runs until the test's process ends.
fn ours() -> SocketAddr {
    let (sender, receiver) = std::sync::mpsc::channel();
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let app = with_handlers(App::new().configure(GateConfig::trust_clients));
            let node = app.listen("127.0.0.1:0").start().await.unwrap();
            sender.send(node.addrs()[0]).unwrap();
            std::future::pending::<()>().await;
        });
    });
    receiver.recv().unwrap()
}

#[test]
#[ignore = "measures: runs alone"]
fn each_handler_of_ours_echoes() {
    let addr = ours();
    for handler in [echo::Handler::Route, echo::Handler::Serial, echo::Handler::Room] {
        let dialect = Dialect { transport: Transport::Ws, is_raw: false };
        let plan = echo::EchoPlan { handler, ..short_echo(8, 4) };
        let report = echo::run(&mut Engine::new(addr, dialect, LIMIT).unwrap(), &meters(), plan).unwrap();
        assert_eq!((report.lost, report.wrong, report.failed), (Some(0), Some(0), 0), "{handler:?}");
        assert!(report.ops > Some(0), "{handler:?}");
    }
}

#[test]
#[ignore = "measures: runs alone"]
fn each_playing_member_gets_each_tick() {
    let dialect = Dialect { transport: Transport::Ws, is_raw: false };
    let plan =
        members::MembersPlan { connections: 7, warm_up: 3, group_size: 4, playing: true, duration_ms: 100 };
    let report = members::run(&mut Engine::new(ours(), dialect, LIMIT).unwrap(), &meters(), plan).unwrap();
    assert_eq!((report.lost, report.wrong, report.failed), (Some(0), Some(0), 0));
    assert!(report.rate > Some(0.0));
}

#[test]
#[ignore = "measures: runs alone"]
fn a_changed_body_is_counted_as_wrong() {
    let addr = one_connection(|bytes| {
        let mut response = bytes.to_vec();
        if let Some(last) = response.last_mut() {
            *last ^= 1;
        }
        response
    });
    let report = echo::run(&mut engine(addr, Transport::Tcp), &meters(), short_echo(1, 1)).unwrap();
    assert!(report.wrong > Some(0));
}

#[test]
fn a_request_without_a_response_is_counted_as_lost() {
    let report =
        echo::run(&mut engine(one_connection(|_| Vec::new()), Transport::Tcp), &meters(), short_echo(1, 4));
    assert_eq!(report.unwrap().lost, Some(4));
}

#[test]
fn big_messages_come_back_whole_over_an_idle_run() {
    for transport in [Transport::Tcp, Transport::Ws] {
        let plan = idle::IdlePlan { connections: 20, warm_up: 10, settle_ms: 1 };
        let report = idle::run(&mut engine(bare(transport), transport), &meters(), plan).unwrap();
        assert_eq!(
            (report.connections, report.wrong, report.failed),
            (Some(20), Some(0), 0),
            "{transport:?}"
        );
    }
}

#[test]
fn churn_opens_every_connection_of_every_round() {
    let plan = churn::ChurnPlan { connections: 150, rounds: 3, settle_ms: 1 };
    let report = churn::run(&mut engine(bare(Transport::Ws), Transport::Ws), &meters(), plan).unwrap();
    assert_eq!((report.ops, report.failed), (Some(450), 0));
}

#[test]
fn deliveries_that_never_come_are_counted_as_lost() {
    // This server returns joins and bursts like a raw peer, but broadcasts nothing.
    let plan = broadcast::BroadcastPlan { members: 3, burst: 5, rounds: 2, silence_ms: 20 };
    let report = broadcast::run(&mut engine(bare(Transport::Tcp), Transport::Tcp), &meters(), plan).unwrap();
    assert_eq!((report.ops, report.lost), (Some(0), Some(30)));
}
