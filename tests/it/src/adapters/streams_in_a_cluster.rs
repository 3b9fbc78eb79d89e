//! Readers on three equal nodes, which are replaced, killed or cut off.

use std::sync::{Arc, Mutex};

use fastrand::Rng;
use tokio::task::JoinSet;

use crate::adapters::reader::Source;
use crate::adapters::support::{Balancer, Nodes, app, channels, item, pause};

const CHANNELS: [&str; 3] = ["news:a", "news:b", "news:c"];

/// Reads all channels as a browser does. The source has all that was received so far.
async fn read(balancer: Balancer, mut random: Rng, shown: Arc<Mutex<(Source, Vec<u8>)>>) {
    let query = CHANNELS.map(|channel| format!("channel={channel}")).join("&");
    loop {
        let before = shown.lock().unwrap().0.clone();
        if let Some(mut wire) = before.connect(&balancer.pick(&mut random), &query).await {
            while wire.read().await {
                shown.lock().unwrap().1.append(&mut wire.received);
            }
        }
        pause(take(&shown).retry_ms.max(100) as f64 / 1e3).await;
    }
}

fn take(shown: &Mutex<(Source, Vec<u8>)>) -> Source {
    let (source, response) = &mut *shown.lock().unwrap();
    source.take(&String::from_utf8(std::mem::take(response)).unwrap());
    source.clone()
}

/// Publishes increasing numbers to the channels in turn, retrying each until it is acknowledged.
async fn write(balancer: Balancer, mut random: Rng, count: usize) {
    for number in 0..count {
        let channel = CHANNELS[number % 3];
        let item = item(channel, number).id(number.to_string());
        while channels(&balancer.pick(&mut random)).publish_item(channel, item.clone()).await.is_err() {
            pause(0.1).await;
        }
        pause(random.f64() * 0.05).await;
    }
}

/// What six readers received on each channel during a scenario. `None` is a reset.
async fn run(
    seed: u64,
    count: usize,
    happen: impl AsyncFnOnce(&mut Nodes, &mut Rng),
) -> Vec<Vec<Option<usize>>> {
    let (mut nodes, mut random, mut readers) =
        (Nodes::start(app).await, Rng::with_seed(seed), JoinSet::new());
    let sources = [(); 6].map(|()| Arc::default());
    for source in &sources {
        readers.spawn(read(nodes.balancer.clone(), random.fork(), Arc::clone(source)));
    }
    pause(1.0).await;
    tokio::join!(write(nodes.balancer.clone(), random.fork(), count), happen(&mut nodes, &mut random));
    pause(30.0).await;
    let of_channel = |source: Source| {
        CHANNELS.map(|channel| {
            let events =
                source.events.iter().filter(|(name, data)| name == channel || data.contains(channel));
            events.map(|(_, data)| data.parse().ok()).collect()
        })
    };
    sources.iter().flat_map(|source| of_channel(take(source))).collect()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn readers_get_each_item_once_and_in_order_while_all_nodes_are_replaced() {
    for seed in 0..4 {
        for (index, got) in
            run(seed, 300, async |nodes, _| nodes.deploy().await).await.into_iter().enumerate()
        {
            assert_eq!(got, (index % 3..300).step_by(3).map(Some).collect::<Vec<_>>(), "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: runs in CI"]
async fn after_a_kill_or_a_split_readers_get_the_rest_or_a_reset() {
    let mut resets = 0;
    for seed in 0..9 {
        let happen = async |nodes: &mut Nodes, random: &mut Rng| {
            pause(random.f64() * 2.0).await;
            let host = nodes.host_of("a", ["a", "b", "c"]);
            let other = if host == "a" { "b" } else { "a" };
            match seed % 3 {
                0 => nodes.kill(host),
                1 => nodes.kill(other),
                _ => nodes.cluster.cut(host, other),
            }
            pause(random.f64() * 12.0).await;
            nodes.cluster.heal();
        };
        for (index, got) in run(seed, 900, happen).await.into_iter().enumerate() {
            let is_whole = got.windows(2).all(|pair| pair[0].zip(pair[1]).is_none_or(|(a, b)| a + 3 == b));
            let is_at_end = got.last().is_some_and(|last| last.is_none_or(|last| last == 897 + index % 3));
            assert!(is_whole && is_at_end && got[0].is_none_or(|first| first < 3), "seed {seed}: {got:?}");
            resets += got.iter().filter(|got| got.is_none()).count();
        }
    }
    assert!(resets > 0, "no channel was lost");
}
