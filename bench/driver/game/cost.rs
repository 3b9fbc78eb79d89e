//! What a fixed number of players costs a warm server on one core, beside Colyseus on Bun.
//!
//! JavaScript keeps getting faster for many seconds, so a short warm-up would flatter dunlin.

use std::time::Duration;

use super::arena::Layout;
use super::on_node::Load;
use super::{COST, Setting};
use crate::bench::sides::Side::{ColyseusBun, Ours};
use crate::bench::trials::{LOST, P50, P99, Trial, figures, words};

/// The start of the rows' names.
pub(super) const PREFIX: &str = "game/cost/";
const WARM_UP_MS: u32 = 15_000;
const TURNS: usize = 5;

pub(super) fn trials(is_quick: bool) -> [Trial<Setting>; 5] {
    let row = |name: &str, layout, load: String| {
        let name = format!("{PREFIX}{name}");
        let warm_up_ms = if is_quick { 500 } else { WARM_UP_MS };
        Trial {
            setting: Setting { arena: Some(layout), has_no_reserve: true, ..Setting::default() },
            sides: vec![Ours, ColyseusBun],
            load: words(&format!("--warm-up-ms={warm_up_ms} {load}")),
            figures: figures(&name, &[COST, P50, P99, LOST]),
            name,
            runs: TURNS,
            limit: Duration::from_secs(300),
        }
    };

    let rooms = |count: usize| if is_quick { 2 } else { count };
    let lean = |count| format!("--duration-ms=5000 capacity --fixed --spins --rooms={}", rooms(count));
    let world = format!("--every-patch --in-place --bots=90 --still=900 --rooms={}", rooms(10));
    let in_rust = Layout::Capacity { is_halved: false };
    let on_node = Layout::OnNode(Load::Capacity);
    [
        row("rust/800-players", in_rust, lean(80)),
        row("rust/2400-players", in_rust, lean(240)),
        row("on-node/800-players", on_node, lean(80)),
        row("on-node/2400-players", on_node, lean(240)),
        row("on-node/1000-entities", Layout::OnNode(Load::Play), world),
    ]
}
