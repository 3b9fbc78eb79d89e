//! The course of a cell in which two nodes have far more players than they can serve.

use std::time::Duration;

use super::cells::Change;
use super::game::Player;
use super::scene::{Scene, Verdict};
use crate::trace;

const NODE_COUNT: usize = 2;
/// The matches that players ask for, as a multiple of one node's capacity.
const DEMAND: usize = 7;
/// Slow enough that each node fills up to its capacity.
const SLOW_ARRIVAL: Duration = Duration::from_secs(1);
const FAST_ARRIVAL: Duration = Duration::from_millis(2);
/// The time from a replacement's start until all matches have their rate again.
const RELIEF_TIME: Duration = Duration::from_secs(10);
const WATCH_TIME: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) fn play(scene: &mut Scene, capacity: usize) -> Verdict {
    for index in 0..NODE_COUNT {
        scene.start_node(index)?;
    }
    scene.run_for(Duration::from_millis(fastrand::u64(3_000..5_000)));

    let is_replaced = scene.cell.change == Change::Replacement;
    let mut crowd = Vec::new();
    for index in 0..DEMAND * capacity {
        // Users with even numbers each have their own match.
        crowd.push(scene.start_player(2 * index));
        let is_filling = is_replaced && index < NODE_COUNT * capacity;
        scene.run_for(if is_filling { SLOW_ARRIVAL } else { FAST_ARRIVAL });
    }

    watch_rates(scene, capacity)?;

    let is_playing = |player: &Player| player.experience.lock().played_at.is_some();
    scene.players = crowd.into_iter().filter(is_playing).collect();
    if scene.players.len() * 10 < NODE_COUNT * capacity * 7 {
        return Err(format!("the nodes run only {} matches", scene.players.len()));
    }

    if is_replaced {
        scene.change_nodes()?;
        scene.run_for(RELIEF_TIME);
        watch_rates(scene, capacity).map_err(|fault| format!("after the crash, {fault}"))?;
    }
    scene.wait_for_moves("moves in the running matches")?;
    scene.wait_for_moves("further moves")?;
    scene.players.iter().try_for_each(|player| scene.check_player(player))
}

fn watch_rates(scene: &mut Scene, capacity: usize) -> Verdict {
    let end = scene.now + WATCH_TIME;
    while scene.now < end {
        let counts = scene.match_counts();
        trace::note(format!("MATCHES of each node: {counts:?}"));
        if counts.iter().any(|count| count * 19 > capacity * 20) {
            let cause = format!("the nodes have {counts:?}, and can each run {capacity}");
            return Err(format!("matches run at less than 19 of 20 Hz: {cause}"));
        }
        scene.run_for(CHECK_INTERVAL);
    }
    Ok(())
}
