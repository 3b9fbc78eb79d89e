//! What a seed selects: nodes, settings, users and faults. Pure: the same seed gives the same plan.

use std::time::Duration;

use dunlin::Timing;
use fastrand::Rng;

use crate::application::{KINDS, RoomId};
use crate::plain::{Harm, Setup};
use crate::system;

/// The kind of a run, which determines how much clients may lose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// Nodes are restarted one after another, or replaced as containers are. Some runs add faults that
    /// no client may notice. Clients keep their sessions, and their seats in rooms that move.
    Deployment,
    /// All nodes stop, and start again with an old backup of the registry. Stored rooms lose nothing.
    Restore,
    /// Any faults, also at the same time. Clients may lose something, and are notified.
    Faults,
}

/// The rule for several sessions of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoginRule {
    Any,
    NewestWins,
    Strict,
}

/// Name and roles of a node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Role {
    pub(crate) name: &'static str,
    pub(crate) is_gate: bool,
    pub(crate) is_backend: bool,
    /// Number of replacements before it starts.
    pub(crate) generation: usize,
}

/// A fault. Nodes are indexes into [`Plan::nodes`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    /// An orderly stop, and a start after the duration.
    Stop(usize, Duration),
    /// The next generation of nodes starts. The duration after all of them serve, the others stop together.
    Replace(Duration),
    /// A crash, and a start after the duration.
    Kill(usize, Duration),
    /// The process is suspended.
    Pause(usize, Duration),
    /// No bytes pass between two nodes.
    Cut(usize, usize, Duration),
    /// The connections between two nodes are reset, after they have stalled for the duration.
    Reset(usize, usize, Duration),
    /// The connections between two nodes are reset, and no new one succeeds for the duration.
    Break(usize, usize, Duration),
    /// No node reaches the registry during `outage`. This node's own connection fails for all of `time`.
    LateRegistry { node: usize, outage: Duration, time: Duration },
    /// The node cannot reach the registry.
    CutRegistry(usize, Duration),
    /// The node reaches neither the registry nor other nodes.
    Isolate(usize, Duration),
    /// Bytes from the first node do not reach the second one.
    OneWay(usize, usize, Duration),
    /// The node restarts and advertises a wrong address, so that only its own links work.
    WrongAddress(usize, Duration),
    /// The store rejects the calls of one node.
    StoreAway(usize, Duration),
    /// Each call of one node reaches the store late.
    StoreSlow { node: usize, delay: Duration, time: Duration },
    /// Each permission check of the namespace `news` takes a while.
    SlowChecks { delay: Duration, time: Duration },
    /// Each call of the room `Mill` takes a while.
    SlowHandler { delay: Duration, time: Duration },
    /// Clients call the room `Mill` at three times its capacity.
    Burst(Duration),
    /// The store rejects all calls.
    StoreDown(Duration),
    /// The next save of a room, and the next item of a stored channel, reach the store this late.
    LateSave(Duration),
}

impl Fault {
    /// How long the fault lasts. A node may need longer to start again.
    pub(crate) const fn time(self) -> Duration {
        match self {
            Self::Stop(_, time)
            | Self::Replace(time)
            | Self::Kill(_, time)
            | Self::Pause(_, time)
            | Self::Cut(_, _, time)
            | Self::Reset(_, _, time)
            | Self::Break(_, _, time)
            | Self::LateRegistry { time, .. }
            | Self::CutRegistry(_, time)
            | Self::Isolate(_, time)
            | Self::OneWay(_, _, time)
            | Self::WrongAddress(_, time)
            | Self::StoreAway(_, time)
            | Self::StoreSlow { time, .. }
            | Self::SlowChecks { time, .. }
            | Self::SlowHandler { time, .. }
            | Self::Burst(time)
            | Self::StoreDown(time)
            | Self::LateSave(time) => time,
        }
    }
}

/// The behavior of a user.
#[derive(Debug, Clone)]
pub(crate) struct Habits {
    pub(crate) rooms: Vec<RoomId>,
    /// Mean time between two calls; `None` for a user who only listens until the faults are over.
    pub(crate) call_interval: Option<Duration>,
    /// Mean time between two losses of the connection; `None` for a stable network.
    pub(crate) loss_interval: Option<Duration>,
    /// Whether some of the calls take seconds.
    pub(crate) has_slow_calls: bool,
}

/// The channel of a run, to which all users subscribe. User 0 stays in it, and makes the call for the ban.
#[derive(Debug, Clone)]
pub(crate) struct Chat {
    /// Number of items in the history.
    pub(crate) history: usize,
    /// Users who unsubscribe and subscribe during the faults.
    pub(crate) visitors: Vec<usize>,
    /// The user who is removed, and the number of actions of user 0 before that.
    pub(crate) ban: Option<(usize, u32)>,
    /// Whether the items are in the store.
    pub(crate) is_stored: bool,
}

impl Chat {
    /// More items than a run has.
    const ALL: usize = 1_000;

    fn new(rng: &mut Rng, scenario: Scenario, user_count: usize) -> Self {
        Self {
            history: if scenario == Scenario::Deployment { Self::ALL } else { pick(rng, [0, 3, Self::ALL]) },
            visitors: (1..user_count).filter(|_| rng.u8(..3) == 0).collect(),
            ban: if rng.bool() { Some((rng.usize(1..user_count), rng.u32(..16))) } else { None },
            is_stored: rng.u8(..3) == 0,
        }
    }

    pub(crate) const fn keeps_all(&self) -> bool {
        self.history == Self::ALL
    }
}

/// One run.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) scenario: Scenario,
    pub(crate) nodes: Vec<Role>,
    pub(crate) logins: LoginRule,
    pub(crate) users: Vec<Habits>,
    /// Faults with the time before each. In a deployment that time begins when all nodes are up.
    pub(crate) faults: Vec<(Duration, Fault)>,
    /// Mean latency between machines, in milliseconds.
    pub(crate) latency_ms: u32,
    /// Duration of each call of the store.
    pub(crate) store_latency: Duration,
    pub(crate) drain_window: Duration,
    pub(crate) chat: Chat,
    /// Whether a further client changes its user all the time.
    pub(crate) has_kiosk: bool,
    /// Whether further users play matches from a queue.
    pub(crate) has_queue: bool,
    /// Whether that queue gives each user one match at a time, and its users sometimes decline.
    pub(crate) is_exclusive: bool,
    /// Whether two further users play saved matches with deadlines.
    pub(crate) has_bouts: bool,
    /// Whether the registry is a log in a database.
    pub(crate) has_log: bool,
    /// Whether the nodes even out their load.
    pub(crate) is_balanced: bool,
    /// The only fault, if the run has witnesses.
    pub(crate) trouble: Option<Fault>,
    pub(crate) timing: Timing,
    /// A backend that dies before the other faults, and whose saved rooms have to serve again in time.
    pub(crate) death: Option<usize>,
    /// Whether a further node starts on a copy of the registry.
    pub(crate) has_staging: bool,
    /// Selects the variant and the choices of the plain clients.
    pub(crate) plain_seed: u64,
}

impl Plan {
    pub(crate) fn new(rng: &mut Rng) -> Self {
        let scenario = match rng.u8(..10) {
            0..3 => Scenario::Deployment,
            3 => Scenario::Restore,
            _ => Scenario::Faults,
        };
        let has_equal_nodes = rng.bool();
        let nodes = roles(has_equal_nodes);
        let faults = match scenario {
            Scenario::Deployment | Scenario::Restore => restarts(rng, nodes.len()),
            Scenario::Faults => {
                (0..rng.u8(1..=4)).map(|_| (ms(rng, 0..4_000), fault(rng, nodes.len()))).collect()
            }
        };
        let logins =
            pick(rng, [LoginRule::Any, LoginRule::NewestWins, LoginRule::NewestWins, LoginRule::Strict]);
        let users = users(rng, has_equal_nodes);

        let mut plan = Self {
            scenario,
            logins,
            nodes,
            faults,
            latency_ms: pick(rng, [1, 2, 8]),
            store_latency: Duration::from_millis(pick(rng, [2, 50, 300])),
            drain_window: Duration::from_millis(pick(rng, [0, 500, 2_000])),
            chat: Chat::new(rng, scenario, users.len()),
            has_kiosk: rng.u8(..3) == 0,
            has_queue: false,
            is_exclusive: false,
            has_bouts: false,
            has_log: false,
            is_balanced: false,
            trouble: None,
            timing: Timing::default(),
            death: None,
            has_staging: false,
            plain_seed: rng.get_seed().rotate_left(16),
            users,
        };

        if scenario == Scenario::Faults {
            match rng.u8(..8) {
                0 => plan.ban_during_absence(rng),
                1..3 => plan.have_trouble(rng),
                _ => {}
            }
        }
        if scenario == Scenario::Deployment && has_equal_nodes && rng.bool() {
            plan.replace_nodes(rng);
        }

        plan.has_log = scenario != Scenario::Restore && rng.u8(..3) == 0;
        plan.is_balanced = rng.u8(..3) == 0;
        plan.has_queue = plan.trouble.is_none() && rng.u8(..3) == 0;
        if plan.trouble.is_none() {
            plan.vary_liveness(rng);
            // A generator of its own leaves the users' random numbers as they are.
            plan.add_ranked_matches(&mut Rng::with_seed(!rng.get_seed()));
        }
        plan.favor_balancing(&mut Rng::with_seed(rng.get_seed().rotate_left(32)));
        plan
    }

    /// Turns balancing on in about half of the remaining runs, since it is the default. `seeds.txt` depends
    /// on both draws.
    fn favor_balancing(&mut self, rng: &mut Rng) {
        if rng.u8(..10) >= 3 {
            self.is_balanced |= rng.u8(..4) > 0;
        }
    }

    /// A run with a trouble has no plain clients, whose failing calls would raise alarms of their own.
    pub(crate) fn plain_setup(&self) -> Option<Setup> {
        if self.trouble.is_some() {
            return None;
        }

        let is_deployment = self.scenario == Scenario::Deployment;
        Some(Setup {
            seed: self.plain_seed,
            clients_per_role: 1,
            // A deployment's shutdowns must be clean, and only those of a run with feeds may cause a gap.
            has_group: !is_deployment || self.has_feeds(),
            harm: if is_deployment { Harm::Stops } else { Harm::Any },
        })
    }

    /// Whether a session has state that can't move, so that a shutdown of its backend must cause a gap.
    pub(crate) fn has_feeds(&self) -> bool {
        self.users.iter().flat_map(|habits| &habits.rooms).any(|room| !room.kind.is_room)
    }

    /// Bouts make a run slower, so most of them go to the runs with a crash.
    fn add_ranked_matches(&mut self, rng: &mut Rng) {
        let has_kill = self.faults.iter().any(|(_, fault)| matches!(fault, Fault::Kill(..)));
        self.is_exclusive = rng.bool() && self.has_queue;
        // A stored deadline is a time of day.
        self.has_bouts = (rng.u8(..5) == 0 || has_kill || self.death.is_some()) && system::HAS_CLOCKS;
    }

    /// Adds the cases that decide which nodes count as alive.
    fn vary_liveness(&mut self, rng: &mut Rng) {
        let count = self.nodes.len();
        let seconds = Duration::from_secs;
        self.timing = match rng.u8(..6) {
            0 => Timing { lease_ttl: seconds(12), ..self.timing },
            1 => Timing {
                silence_max: seconds(4),
                comeback: seconds(2),
                lease_ttl: seconds(10),
                ..self.timing
            },
            _ => self.timing,
        };

        self.has_staging = self.scenario != Scenario::Restore && !self.has_log && rng.u8(..8) == 0;
        let is_lenient = self.logins != LoginRule::Strict && !self.has_strict_rooms();
        if self.scenario == Scenario::Faults && self.timing == Timing::default() && is_lenient {
            self.death = if rng.u8(..3) == 0 { Some(count - rng.usize(1..=2)) } else { None };
        }

        if self.scenario != Scenario::Deployment || self.nodes.iter().any(|role| role.generation > 0) {
            return;
        }
        for _ in 0..rng.u8(..6) {
            let node = rng.usize(..count);
            let time = self.timing.comeback * rng.u32(..70) / 100;
            let other = (node + rng.usize(1..count)) % count;
            let fault = pick(rng, [Fault::Break(node, other, time), Fault::Reset(node, other, time)]);
            self.faults.insert(rng.usize(..=self.faults.len()), (ms(rng, 300..1_500), fault));
        }

        if rng.u8(..3) == 0 {
            // Only a log stops its leases during an outage, and strict rooms and logins pause in one.
            let outage = if self.has_log && is_lenient { ms(rng, 0..8_000) } else { Duration::ZERO };
            let late = Fault::LateRegistry {
                node: rng.usize(..count),
                outage,
                time: outage + ms(rng, 6_000..20_000),
            };
            self.faults.push((ms(rng, 1_000..2_000), late));
        }
    }

    pub(crate) fn has_strict_rooms(&self) -> bool {
        self.users.iter().flat_map(|habits| &habits.rooms).any(|room| room.kind.is_strict)
    }

    /// Goes from one node to another, to five, to five others and back to one, and never reuses a name.
    fn replace_nodes(&mut self, rng: &mut Rng) {
        const NAMES: [&[&str]; 5] =
            [&["a1"], &["b1"], &["c1", "c2", "c3", "c4", "c5"], &["d1", "d2", "d3", "d4", "d5"], &["e1"]];
        let roles = NAMES.into_iter().enumerate().flat_map(|(generation, names)| {
            names.iter().map(move |name| Role { name, is_gate: true, is_backend: true, generation })
        });
        self.nodes = roles.collect();
        self.faults =
            (1..NAMES.len()).map(|_| (ms(rng, 0..1_500), Fault::Replace(ms(rng, 0..1_000)))).collect();
    }

    /// Lets the ban meet a backend that is away until others have opened its rooms. By chance that is rare.
    fn ban_during_absence(&mut self, rng: &mut Rng) {
        let backend = self.nodes.len() - rng.usize(1..=2);
        let time = ms(rng, 9_000..14_000);
        let fault = pick(rng, [Fault::Pause(backend, time), Fault::Isolate(backend, time)]);
        self.faults[0] = (ms(rng, 0..500), fault);
        self.chat.ban = Some((rng.usize(1..self.users.len()), rng.u32(..20)));
    }

    /// Replaces the faults by one that lasts long enough for the cluster to adapt to it.
    fn have_trouble(&mut self, rng: &mut Rng) {
        let count = self.nodes.len();
        let time = ms(rng, 28_000..36_000);
        let node = rng.usize(..count);
        let backend = count - rng.usize(1..=2);
        let delay = |rng: &mut Rng, values| Duration::from_millis(pick(rng, values));

        let trouble = match rng.u8(..8) {
            0 => Fault::OneWay(node, (node + rng.usize(1..count)) % count, time),
            1 => Fault::WrongAddress(backend, time),
            2 => Fault::StoreAway(backend, time),
            3 => Fault::StoreSlow { node: backend, delay: delay(rng, [1_500, 8_000, 20_000]), time },
            4 | 5 => Fault::SlowChecks { delay: delay(rng, [300, 3_000, 12_000]), time: time / 2 },
            6 => Fault::SlowHandler { delay: delay(rng, [1_500, 4_000, 12_000]), time: time / 2 },
            _ => Fault::Burst(time),
        };
        self.faults = vec![(ms(rng, 3_000..6_000), trouble)];
        self.trouble = Some(trouble);

        // A slow store, and long or failing calls of users, would be further troubles with alarms of their own.
        self.store_latency = self.store_latency.min(Duration::from_millis(50));
        self.chat.ban = None;
        self.has_kiosk = false;
        for habits in &mut self.users {
            habits.has_slow_calls = false;
            habits.loss_interval = None;
        }
    }

    /// The limit of members of a room. It is the number of its users: a room is full, as a match usually is. Without `App::logins` there are twice as many
    /// places, because the session of a user's previous device looks like a second tab, and keeps its place until it ends.
    pub(crate) fn seats(&self, room: RoomId) -> usize {
        let users = self.users.iter().filter(|habits| habits.rooms.contains(&room)).count();
        if self.logins == LoginRule::Any { 2 * users } else { users }
    }
}

fn roles(has_equal_nodes: bool) -> Vec<Role> {
    let role = |name, is_gate, is_backend| Role { name, is_gate, is_backend, generation: 0 };
    if has_equal_nodes {
        return ["n1", "n2", "n3"].map(|name| role(name, true, true)).to_vec();
    }
    vec![role("g1", true, false), role("g2", true, false), role("b1", false, true), role("b2", false, true)]
}

fn restarts(rng: &mut Rng, node_count: usize) -> Vec<(Duration, Fault)> {
    let mut order: Vec<usize> = (0..node_count).collect();
    rng.shuffle(&mut order);
    order.into_iter().map(|node| (ms(rng, 0..1_500), Fault::Stop(node, ms(rng, 0..500)))).collect()
}

fn fault(rng: &mut Rng, node_count: usize) -> Fault {
    let node = rng.usize(..node_count);
    let other = (node + rng.usize(1..node_count)) % node_count;
    // Up to just past the silence of a link, its time to come back, the lease, and the opening of a room elsewhere.
    let time = pick(rng, [100..1_500, 1_500..3_500, 3_500..6_000, 6_000..14_000]);
    let time = ms(rng, time);

    match rng.u8(..19) {
        0..3 => Fault::Stop(node, ms(rng, 0..2_000)),
        3..5 => Fault::Kill(node, ms(rng, 0..7_000)),
        5..8 => Fault::Pause(node, time),
        8 => Fault::Cut(node, other, time),
        9..11 => Fault::Reset(node, other, ms(rng, 0..800)),
        11..13 => Fault::CutRegistry(node, time * 2),
        13 => Fault::Isolate(node, time),
        14 => Fault::StoreDown(time),
        15 => Fault::OneWay(node, other, time),
        16 => Fault::StoreAway(node, time * 2),
        17 => Fault::StoreSlow { node, delay: ms(rng, 500..12_000), time: time * 2 },
        _ => Fault::LateSave(ms(rng, 9_000..25_000)),
    }
}

fn users(rng: &mut Rng, has_equal_nodes: bool) -> Vec<Habits> {
    // Values of a session keep it on their node, so a feed is only for backends without clients.
    let kinds: Vec<_> = KINDS.iter().filter(|kind| kind.is_room || !has_equal_nodes).collect();
    let mut rooms: Vec<RoomId> = Vec::new();
    for _ in 0..rng.u8(1..=3) {
        let room = RoomId { kind: kinds[rng.usize(..kinds.len())], key: rng.u8(..2) };
        if !rooms.contains(&room) {
            rooms.push(room);
        }
    }
    (0..rng.u8(3..=5)).map(|user| habits(rng, user, &rooms)).collect()
}

fn habits(rng: &mut Rng, user: u8, all_rooms: &[RoomId]) -> Habits {
    let mut rooms: Vec<RoomId> = Vec::new();
    for room in all_rooms {
        let is_possible = room.kind.is_many || rooms.iter().all(|entered| entered.kind != room.kind);
        if is_possible && (rooms.is_empty() || rng.u8(..4) > 0) {
            // Each user has a feed of their own.
            rooms.push(if room.kind.is_room { *room } else { RoomId { key: user, ..*room } });
        }
    }
    let interval = |ms: Option<u64>| ms.map(Duration::from_millis);
    Habits {
        rooms,
        call_interval: interval(pick(rng, [None, Some(200), Some(700), Some(1_500)])),
        loss_interval: interval(pick(rng, [None, Some(4_000), Some(12_000)])),
        has_slow_calls: rng.u8(..3) == 0,
    }
}

fn pick<T, const N: usize>(rng: &mut Rng, values: [T; N]) -> T {
    rng.choice(values).expect("there are values")
}

pub(crate) fn ms(rng: &mut Rng, range: std::ops::Range<u64>) -> Duration {
    Duration::from_millis(rng.u64(range))
}
