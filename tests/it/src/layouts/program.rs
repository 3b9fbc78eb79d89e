//! Generates programs: bursts of calls, each of which one player sends without awaiting them.
//!
//! The generator doesn't predict results. It only leaves out the races that `is_racing` lists.

use std::fmt;

use fastrand::Rng;
use serde::{Deserialize, Serialize};

pub(super) const PLAYERS: [&str; 3] = ["ann", "bob", "cy"];
/// The user as whom every player may log in. All others belong to one player.
pub(super) const SHARED_USER: &str = "team";

const BURSTS: usize = 9;
const USERS_PER_PLAYER: u8 = 3;
const ROOMS: [&str; 3] = ["pond", "lake", "bay"];
const GROUPS: [&str; 2] = ["news", "guild"];

/// Two Rust services with the same methods, which run on different nodes.
const HALLS: &[&str] = &["North", "South"];
/// Those, and the HTTP service.
const HALLS_AND_WEB: &[&str] = &["North", "South", "Web"];

/// Each method's weight, its services and its name.
const METHODS: &[(u32, &[&str], &str)] = &[
    (5, HALLS_AND_WEB, "log_in"),
    (1, HALLS_AND_WEB, "log_out"),
    (4, HALLS_AND_WEB, "who"),
    (5, HALLS_AND_WEB, "join"),
    (2, HALLS_AND_WEB, "leave"),
    (3, HALLS_AND_WEB, "broadcast"),
    (4, HALLS, "push"),
    (4, HALLS_AND_WEB, "whisper"),
    (3, HALLS, "count"),
    (3, HALLS, "find"),
    (2, HALLS, "kick"),
    (6, &["Scene"], "enter"),
    (3, HALLS, "send"),
    (1, HALLS, "send_later"),
    (1, &["Line"], "wait"),
    (1, HALLS, "tour"),
    (1, &["Scene"], "portal"),
    (1, HALLS, "dismiss"),
    (6, &["Cave"], "join"),
    (2, HALLS, "descend"),
    (9, &["Scene", "Cave"], "loot"),
    (4, &["Scene", "Cave"], "look"),
    (3, &["Scene", "Cave"], "say"),
    (2, HALLS, "look"),
    (2, &["Cave"], "ponder"),
    (1, &["Gone"], "away"),
];

/// The payload of every call. A handler reads the fields that it needs.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Args {
    /// The call's number in its program, which is also the item that it loots.
    pub(super) id: usize,
    pub(super) room: String,
    pub(super) user: String,
    pub(super) group: String,
    /// How long the handler takes, so that a later call would overtake it.
    pub(super) delay_ms: u64,
    /// Whether the handler fails, if it is one that can.
    pub(super) is_rejected: bool,
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) service: &'static str,
    pub(super) method: &'static str,
    pub(super) is_notification: bool,
    pub(super) args: Args,
}

impl Call {
    pub(super) fn route(&self) -> String {
        format!("{}.{}", self.service, self.method)
    }

    /// Whether a task or a timer seats the player, who learns of that only from the scene's push.
    pub(super) fn seats_later(&self) -> bool {
        matches!(self.method, "send_later" | "wait" | "portal")
    }
}

pub(super) struct Burst {
    pub(super) player: usize,
    pub(super) calls: Vec<Call>,
}

impl fmt::Display for Burst {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} sends", PLAYERS[self.player])?;
        for call in &self.calls {
            let kind = if call.is_notification { "notify" } else { "request" };
            writeln!(f, "  {kind} {} {:?}", call.route(), call.args)?;
        }
        Ok(())
    }
}

pub(super) struct Program {
    pub(super) seed: u64,
    /// Whether a login replaces its user's other session.
    pub(super) has_single_logins: bool,
    pub(super) bursts: Vec<Burst>,
}

impl Program {
    pub(super) fn generate(seed: u64) -> Self {
        let has_single_logins = seed % 2 == 1;
        let mut generator =
            Generator { rng: Rng::with_seed(seed), has_single_logins, users: Default::default(), last_id: 0 };

        let bursts = (0..BURSTS).map(|index| generator.burst(index % PLAYERS.len())).collect();
        Self { seed, has_single_logins, bursts }
    }
}

struct Generator {
    rng: Rng,
    has_single_logins: bool,
    /// Each player's current user.
    users: [Option<String>; PLAYERS.len()],
    last_id: usize,
}

impl Generator {
    fn burst(&mut self, player: usize) -> Burst {
        let len = self.rng.usize(10..24);
        let mut calls: Vec<Call> = Vec::new();

        while calls.len() < len {
            let mut call = self.call(player);
            if self.is_racing(player, &call, &calls) {
                continue;
            }

            // A replaced session leaves its rooms and groups at its own pace, so nothing may follow.
            let is_last = call.method == "log_in" && call.args.user == SHARED_USER;
            if is_last && calls.len() + 4 < len {
                continue;
            }

            self.last_id += 1;
            call.args.id = self.last_id;
            self.track_users(player, &call);
            calls.push(call);
            if is_last {
                break;
            }
        }
        Burst { player, calls }
    }

    fn call(&mut self, player: usize) -> Call {
        // A guest has no items, so most log in soon.
        let logs_in = self.users[player].is_none() && self.rng.bool();
        let (_, services, method) = if logs_in { METHODS[0] } else { self.method() };

        let other = self.rng.usize(..PLAYERS.len());
        let user = match (method, &self.users[other]) {
            _ if self.rng.u8(..5) == 0 => SHARED_USER.to_owned(),
            ("log_in", _) => self.user_of(player),
            (_, Some(user)) if self.rng.u8(..4) > 0 => user.clone(),
            _ => self.user_of(other),
        };

        let args = Args {
            id: 0,
            room: self.rng.choice(ROOMS).unwrap().to_owned(),
            user,
            group: self.rng.choice(GROUPS).unwrap().to_owned(),
            delay_ms: self.rng.choice([0, 0, 1, 20, 80]).unwrap(),
            is_rejected: self.rng.u8(..8) == 0,
        };
        let service = self.rng.choice(services).unwrap();
        // Only the response tells whether a portal's push will follow.
        let is_notification = method != "portal" && self.rng.u8(..3) == 0;
        Call { service, method, is_notification, args }
    }

    fn method(&mut self) -> (u32, &'static [&'static str], &'static str) {
        let mut point = self.rng.u32(..METHODS.iter().map(|(weight, ..)| weight).sum::<u32>());
        for method in METHODS {
            if point < method.0 {
                return *method;
            }
            point -= method.0;
        }
        unreachable!("the point is below the sum of the weights")
    }

    fn user_of(&mut self, player: usize) -> String {
        format!("{}{}", PLAYERS[player], self.rng.u8(..USERS_PER_PLAYER))
    }

    fn is_racing(&self, player: usize, call: &Call, earlier: &[Call]) -> bool {
        // A task's seating isn't the client's call, so only the calls to its service wait for it.
        if earlier.last().is_some_and(Call::seats_later) {
            return call.service != "Scene";
        }

        // A player's own kick ends its remaining calls at any point.
        call.method == "kick" && self.users[player].as_ref() == Some(&call.args.user)
    }

    fn track_users(&mut self, player: usize, call: &Call) {
        let user = &call.args.user;
        if call.method == "kick" || (call.method == "log_in" && self.has_single_logins) {
            for other in &mut self.users {
                other.take_if(|other| other == user);
            }
        }

        match call.method {
            "log_in" => self.users[player] = Some(user.clone()),
            "log_out" => self.users[player] = None,
            _ => {}
        }
    }
}
