//! A process dies, and its saved rooms have to serve again in time.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use crate::plan::{Fault, Plan};
use crate::world::World;

/// The promised time, without the calls of the store that open a room.
const RECOVERY: Duration = Duration::from_secs(2);

/// Keys of rooms that no user has. They are enough for each backend to host some.
const KEYS: std::ops::Range<u8> = 100..108;

/// Kills a backend, and calls rooms through another one.
pub(crate) fn check(world: &mut World<'_>, plan: &Plan, victim: usize) -> Result<(), String> {
    let caller = (0..plan.nodes.len()).rev().find(|node| *node != victim).expect("a plan has two backends");
    call_rooms(world, caller, 10 * RECOVERY)?;
    world.apply(Fault::Kill(victim, 3 * RECOVERY));
    let called = call_rooms(world, caller, RECOVERY + 3 * plan.store_latency);
    called.map_err(|error| format!("after the death of {}: {error}", plan.nodes[victim].name))
}

fn call_rooms(world: &mut World<'_>, caller: usize, time_max: Duration) -> Result<(), String> {
    let rooms = world.nodes[caller].serving().ok_or("a node does not serve")?.rooms();
    let machine = world.nodes[caller].running(world.now).ok_or("a node does not run")?;
    let calls = machine.handle().spawn(join_all(KEYS.map(move |key| {
        let room = rooms.room(key.to_string());
        async move {
            while room.call::<()>("Farm.ping", &()).await.is_err() {
                sleep(Duration::from_millis(50)).await;
            }
        }
    })));
    world.run_until(time_max, |_| {
        if calls.is_finished() { Ok(()) } else { Err("a saved room does not serve".into()) }
    })
}
