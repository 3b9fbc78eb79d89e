//! [`Blackout`]: notices that all of a room's players have lost their connections together, which is how a
//! load balancer's outage looks from behind it. It is a part of `turns.rs`, and knows nothing of sessions.
//!
//! Invariants: it takes two players to begin a blackout, and none lasts longer than [`BLACKOUT_MAX`].

use tokio::time::Instant;

use crate::room::limits::{BLACKOUT_GRACE, BLACKOUT_MAX, BLACKOUT_ONSET};

/// A count of a room's players. All sessions of a user are one player.
#[derive(Debug, Clone, Copy)]
pub(in crate::room) struct Attendance {
    pub(in crate::room) players: usize,
    pub(in crate::room) connected: usize,
}

#[derive(Debug, Clone, Copy, Default, Hash)]
pub(super) enum Blackout {
    /// The players haven't been counted yet. The turn may have begun, or the room moved, during a blackout.
    #[default]
    Unknown,
    /// Several players were connected a moment ago.
    Possible {
        seen_at: Instant,
    },
    /// At most one player is connected, who could fake a blackout.
    Impossible,
    Total {
        since: Instant,
    },
    /// Some players are back, and the others are waiting for their next reconnect attempt.
    Lifting {
        since: Instant,
        until: Instant,
    },
}

impl Blackout {
    pub(super) const fn is_active(self) -> bool {
        matches!(self, Self::Total { .. } | Self::Lifting { .. })
    }

    pub(super) fn handle_attendance(&mut self, now: Instant, attendance: Attendance) {
        let Attendance { players, connected } = attendance;
        let normal = if connected > 1 { Self::Possible { seen_at: now } } else { Self::Impossible };

        *self = match *self {
            Self::Unknown | Self::Possible { .. } if players > 1 && connected == 0 => {
                Self::Total { since: now }
            }
            Self::Possible { seen_at } if connected == 1 && now < seen_at + BLACKOUT_ONSET => *self,
            Self::Unknown | Self::Possible { .. } | Self::Impossible => normal,

            Self::Total { since } | Self::Lifting { since, .. }
                if connected == players || since + BLACKOUT_MAX <= now =>
            {
                normal
            }
            Self::Total { since } | Self::Lifting { since, .. } if connected == 0 => Self::Total { since },
            // With exponential backoff, a client's pause is about as long as the outage so far.
            Self::Total { since } => Self::Lifting { since, until: now + (now - since).max(BLACKOUT_GRACE) },
            Self::Lifting { until, .. } if now < until => *self,
            Self::Lifting { .. } => normal,
        };
    }
}
