//! [`Rank`]: the order in which a node moves its rooms, so that the most valuable ones go first if its time
//! runs out. Knows nothing of rooms, nodes or clocks.

/// What decides a room's rank.
#[derive(Debug, Clone, Copy)]
pub(in crate::room) struct Stakes {
    /// Whether its service moves after all others, as channels do.
    pub(in crate::room) moves_late: bool,
    pub(in crate::room) has_members: bool,
    /// Whether its state would survive its end in a store, or may be dropped at any time anyway.
    pub(in crate::room) can_end: bool,
}

/// From first to last. Each name says what the room's end would cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::room) enum Rank {
    StateAndSeats,
    /// A match can't be repeated, even if its players are away, whereas a seat can be taken again.
    State,
    Seats,
    Nothing,
    LateStateAndSeats,
    /// A channel's subscribers notice its end right away. An abandoned one may never be used again.
    LateSeats,
    LateState,
    LateNothing,
}

impl Rank {
    pub(in crate::room) const fn of(Stakes { moves_late, has_members, can_end }: Stakes) -> Self {
        match (moves_late, has_members, can_end) {
            (false, true, false) => Self::StateAndSeats,
            (false, false, false) => Self::State,
            (false, true, true) => Self::Seats,
            (false, false, true) => Self::Nothing,
            (true, true, false) => Self::LateStateAndSeats,
            (true, true, true) => Self::LateSeats,
            (true, false, false) => Self::LateState,
            (true, false, true) => Self::LateNothing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_come_before_subscribed_channels_and_those_before_abandoned_ones() {
        let rank = |moves_late, has_members, can_end| Rank::of(Stakes { moves_late, has_members, can_end });
        let order = [
            ("a running match", rank(false, true, false)),
            ("a match whose players are away", rank(false, false, false)),
            ("a saved match", rank(false, true, true)),
            ("a saved match without players", rank(false, false, true)),
            ("a subscribed channel", rank(true, true, false)),
            ("a subscribed channel in a database", rank(true, true, true)),
            ("an abandoned history", rank(true, false, false)),
            ("an empty channel", rank(true, false, true)),
        ];

        for pair in order.windows(2) {
            assert!(pair[0].1 < pair[1].1, "{pair:?}");
        }
    }
}
