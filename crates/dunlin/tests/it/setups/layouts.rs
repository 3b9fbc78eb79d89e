//! Generated scripts give the same responses in the same rooms on one node and in clusters with slow links.

use std::time::Duration;

use dunlin::{ClientConfig, LocalClient, TestCluster};
use fastrand::Rng;
use futures_util::future::join_all;
use serde_json::Value;
use tokio::time::sleep;

use super::world::{Trip, Welcome, connect_plain, locate};
use super::{Setup, Topology};

const SCENES: u8 = 4;

/// The routes with which the client, a handler, a task and a queue's timer seat the player.
const SEATING_ROUTES: [&str; 4] = ["Scene.enter", "Master.send", "Master.send_later", "Line.join"];

/// The client never waits for the response to a seating, only for the scene's push.
#[derive(Debug)]
enum Step {
    Travel(&'static str, Trip),
    /// One handler seats the player several times.
    Tour(Vec<Trip>),
    /// The client asks for its scene with all of these routes at once.
    Locate(Vec<&'static str>),
    /// Once all is quiet, the client asks each scene whether it's a member.
    Census,
}

/// Returns a script, and the responses that it must give.
fn generate(rng: &mut Rng) -> (Vec<Step>, Vec<String>) {
    let mut steps = Vec::new();
    let mut responses = Vec::new();
    let mut seat: Option<u8> = None;

    for _ in 0..30 {
        let trip = random_trip(rng);
        let step = match rng.u8(0..10) {
            0 if seat.is_some_and(|scene| scene != trip.scene) => Step::Travel("Scene.portal", trip),
            0..3 => Step::Travel(rng.choice(SEATING_ROUTES).unwrap(), trip),
            3 => Step::Tour(vec![trip, random_trip(rng), random_trip(rng)]),
            4 => Step::Census,
            _ => Step::Locate(
                (0..rng.u8(1..4)).map(|_| rng.choice(["Scene.locate", "Master.locate"]).unwrap()).collect(),
            ),
        };
        // A queue's timer isn't the client's call, so it would race with a seating that still runs.
        let is_racing = matches!(step, Step::Travel("Line.join", _))
            && matches!(steps.last(), Some(Step::Travel(..) | Step::Tour(_)));
        if is_racing {
            continue;
        }

        match &step {
            Step::Travel(_, trip) if trip.is_rejected => {}
            Step::Travel(_, trip) => seat = Some(trip.scene),
            Step::Tour(trips) => {
                seat = trips.iter().rfind(|trip| !trip.is_rejected).map(|trip| trip.scene).or(seat);
            }
            Step::Locate(routes) => {
                let response = seat.map_or("error 409".to_owned(), |scene| scene.to_string());
                responses.extend(routes.iter().map(|_| response.clone()));
            }
            Step::Census => responses.push(format!("{:?}", seat.as_slice())),
        }
        steps.push(step);
    }
    (steps, responses)
}

fn random_trip(rng: &mut Rng) -> Trip {
    Trip {
        scene: rng.u8(0..SCENES),
        loading_ms: rng.choice([0, 1, 20, 80]).unwrap(),
        is_rejected: rng.u8(0..8) == 0,
    }
}

async fn play(client: &LocalClient, steps: &[Step]) -> Vec<String> {
    let mut responses = Vec::new();
    for step in steps {
        match step {
            Step::Travel(route, trip) => {
                client.notify(route, trip).await.unwrap();
                responses.extend(check_welcome(client, trip).await);
            }
            Step::Tour(trips) => {
                client.notify("Master.tour", trips).await.unwrap();
                for trip in trips {
                    responses.extend(check_welcome(client, trip).await);
                }
            }
            Step::Locate(routes) => {
                responses.extend(join_all(routes.iter().map(|route| locate(client, route))).await);
            }
            Step::Census => responses.push(format!("{:?}", census(client).await)),
        }
    }
    responses
}

/// Waits for the scene's push, and describes anything else that happens instead.
async fn check_welcome(client: &LocalClient, trip: &Trip) -> Option<String> {
    let welcome = client.expect().await.map(|Welcome(scene)| scene);
    (welcome.as_ref().ok() != Some(&trip.scene)).then(|| format!("{welcome:?} for {trip:?}"))
}

async fn census(client: &LocalClient) -> Vec<u8> {
    sleep(Duration::from_secs(1)).await;
    let mut scenes = Vec::new();
    for scene in 0..SCENES {
        if client.request::<Value>("Scene.has_caller", Trip::to(scene)).await.is_ok_and(|found| found == true)
        {
            scenes.push(scene);
        }
    }
    scenes
}

/// Keeps delaying random directions of the links, so that frames on different links overtake each other.
pub(super) async fn delay_links(cluster: &TestCluster, mut rng: Rng) -> ! {
    let nodes = ["a", "b", "c", "d"];
    loop {
        for _ in 0..6 {
            cluster.cut_one_way(rng.choice(nodes).unwrap(), rng.choice(nodes).unwrap());
        }
        sleep(Duration::from_millis(rng.u64(1..40))).await;
        cluster.heal();
        sleep(Duration::from_millis(1)).await;
    }
}

async fn compare_layouts(seed: u64) {
    let (steps, expected) = generate(&mut Rng::with_seed(seed));

    for setup in Setup::all() {
        let site = setup.start(&|app| app.configure(|gate| gate.rooms_per_minute_max = usize::MAX)).await;
        let client = if seed.is_multiple_of(3) {
            site.gate.connect_with(ClientConfig::default()).await.unwrap()
        } else {
            connect_plain(&site.gate).await
        };

        let responses = tokio::select! {
            responses = play(&client, &steps) => responses,
            never = delay_links(&site.cluster, Rng::with_seed(seed)), if setup.topology != Topology::OneNode => never,
        };
        assert_eq!(responses, expected, "seed {seed}: {steps:?}");
    }
}

/// Each seed has its own runtime, with which its nodes end.
fn run_seeds(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(compare_layouts(seed));
    }
}

#[test]
fn a_script_gives_the_same_responses_in_every_layout() {
    run_seeds(0..2);
}

#[test]
#[ignore = "slow: runs in CI"]
fn many_scripts_give_the_same_responses_in_every_layout() {
    run_seeds(2..40);
}
