//! Gates behind a load balancer are restarted one after another, while distant clients send requests
//! continuously.

mod balancer;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use dunlin::{App, Msg, Node, RouteOptions};
use dunlin_client::{Client, Reconnect, RequestError};
use dunlin_wire::ClientSys;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::sleep;

use self::balancer::Balancer;
use crate::support::{PATIENCE, eventually};

const GATES: usize = 3;

/// Number of times that each request was handled.
type Handled = Arc<Mutex<HashMap<(usize, u64), u32>>>;

async fn gate(handled: &Handled) -> Node {
    let (quick, slow) = (handled.clone(), handled.clone());
    let app = App::for_tests()
        .route("Count.quick", move |Msg(request): Msg<(usize, u64)>| {
            *quick.lock().unwrap().entry(request).or_default() += 1;
            async move { Ok(request.1) }
        })
        .route_with(
            "Count.slow",
            RouteOptions::default().concurrent(),
            move |Msg(request): Msg<(usize, u64)>| {
                *slow.lock().unwrap().entry(request).or_default() += 1;
                async move {
                    sleep(Duration::from_millis(250)).await;
                    Ok(request.1)
                }
            },
        )
        .configure(|gate| {
            gate.shards = 1;
            gate.drain_window = Duration::from_millis(200);
        });
    app.listen("127.0.0.1:0").start().await.unwrap()
}

/// Runs `load` while each gate is restarted, and returns the results of the clients. Every client has changed
/// its gate.
async fn restart_under_load<F: Future>(
    handled: &Handled,
    clients: usize,
    load: impl Fn(usize, String, watch::Receiver<bool>) -> F,
) -> Vec<F::Output> {
    let balancer = Balancer::start().await;
    let mut gates = Vec::new();
    for _ in 0..GATES {
        let gate = gate(handled).await;
        balancer.add(gate.addrs()[0]);
        gates.push(gate);
    }
    let (stop, is_over) = watch::channel(false);
    let mut restarted = Vec::new();
    let loads = join_all((0..clients).map(|client| {
        let scheme = if client % 2 == 0 { "ws" } else { "tcp" };
        load(client, format!("{scheme}://{}", balancer.addr), is_over.clone())
    }));
    let restarting = async {
        let sessions = || gates.iter().map(|gate| gate.stats().sessions()).sum::<u64>();
        eventually("all clients are connected", || sessions() >= clients as u64).await;
        sleep(Duration::from_millis(300)).await;
        for old in gates {
            balancer.remove(old.addrs()[0]);
            assert!(old.stop().await.is_clean);
            let new = gate(handled).await;
            balancer.add(new.addrs()[0]);
            restarted.push(new);
        }
        // The last clients take up to a second to reach another gate.
        sleep(Duration::from_millis(1_200)).await;
        stop.send_replace(true);
    };
    let (results, ()) = tokio::join!(loads, restarting);
    assert!(balancer.connections() >= 2 * clients, "{} connections", balancer.connections());
    results
}

fn assert_handled_once(handled: &Handled, requests: u64) {
    let handled = handled.lock().unwrap();
    let twice = handled.values().filter(|times| **times > 1).count();
    assert_eq!((twice, u64::try_from(handled.len()).unwrap()), (0, requests), "handled twice, and at all");
}

fn policy() -> Reconnect {
    Reconnect::full_jitter(Duration::from_millis(50), Duration::from_millis(500))
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn no_request_of_distant_clients_is_lost_or_handled_twice_when_gates_restart() {
    let handled = Handled::default();
    // Each client sends a dozen requests per second without waiting for responses.
    let asked = restart_under_load(&handled, 48, async |client, url, is_over| {
        let builder = Client::builder(&url).reconnect(policy()).request_timeout(PATIENCE);
        let connection = builder.connect().await.unwrap();
        let mut asking = Vec::new();
        for n in 0.. {
            if *is_over.borrow() {
                break;
            }
            let connection = connection.clone();
            let route = if n % 8 == 7 { "Count.slow" } else { "Count.quick" };
            asking.push(tokio::spawn(async move { connection.request::<_, u64>(route, &(client, n)).await }));
            sleep(Duration::from_millis(60 + client as u64)).await;
        }
        let responses = join_all(asking).await;
        let asked = u64::try_from(responses.len()).unwrap();
        let lost = responses.into_iter().filter_map(|response| response.unwrap().err());
        (asked, lost.map(|error| format!("client {client}: {error:?}")).collect::<Vec<_>>())
    });
    let asked = asked.await;
    let lost: Vec<&String> = asked.iter().flat_map(|(_, lost)| lost).collect();
    let requests = asked.iter().map(|(asked, _)| asked).sum();
    assert!(lost.is_empty(), "{} of {requests} requests: {lost:?}", lost.len());
    assert_handled_once(&handled, requests);
}

#[tokio::test]
#[ignore = "measures: runs alone"]
async fn clients_that_cannot_be_sent_away_and_ask_one_thing_at_a_time_lose_no_request_either() {
    let handled = Handled::default();
    let asked = restart_under_load(&handled, 24, async |client, url, is_over| {
        let nano = ClientSys { kind: Some("js-websocket".to_owned()), ..ClientSys::default() };
        let connection = Client::builder(&url).sys(nano).reconnect(policy()).connect().await.unwrap();
        let (mut response, mut lost) = (0, 0);
        while !*is_over.borrow() {
            match connection.request::<_, u64>("Count.quick", &(client, response)).await {
                Ok(_) => response += 1,
                Err(error @ RequestError::NotConnected) if error.is_unsent() => {}
                Err(_) => lost += 1,
            }
            sleep(Duration::from_millis(50)).await;
        }
        (response, lost)
    });
    let asked = asked.await;
    assert_eq!(asked.iter().map(|(_, lost)| lost).sum::<u32>(), 0);
    assert_handled_once(&handled, asked.iter().map(|(response, _)| response).sum());
}
