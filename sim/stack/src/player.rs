//! A user with `dunlin-client`: stays in rooms, makes calls, loses the connection and changes the device. Reports all that the client shows.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use dunlin_client::{Client, Push, Pushes, Reconnect, RequestError, State};
use fastrand::Rng;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::application::{Add, GRACE, Join, Mail, RoomId, Snapshot};
use crate::balancer::{Balancer, Loss, Uplink};
use crate::observation::{Observation, Seen};
use crate::plan::{Habits, Plan, Scenario, ms};
use crate::seat::{Seat, compare};
use crate::subscriber::Subscriber;
use crate::{tokens, trace};

/// Calls that a user makes without waiting for a response.
const CALLS_MAX: usize = 3;

/// Longer than any run.
const NEVER: Duration = Duration::from_secs(3_600);

/// The part of a run, which determines what the users do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Users enter their rooms.
    Arrival,
    /// Users follow their habits.
    Faults,
    /// No more faults. Each user calls each of their rooms.
    Recovery,
    /// No more calls.
    Silence,
    /// Users compare their synchronized values with those of their rooms.
    Comparison,
    /// All clients are closed.
    Away,
    /// Users enter their rooms once more.
    Return,
}

pub(crate) struct Player {
    user: usize,
    plan: Arc<Plan>,
    rng: Rng,
    balancer: Balancer,
    phase: watch::Receiver<Phase>,
    calls_made: u64,
}

/// One client of a user.
struct Device {
    client: Client,
    uplink: Uplink,
    /// Number of the session in the state of the client.
    session: u64,
    /// Without the rooms that were closed.
    stays: BTreeMap<RoomId, Seat>,
    /// Rooms whose service no node had when the user tried to enter them. The user tries again later.
    unserved: Arc<Mutex<Vec<RoomId>>>,
    calls: JoinSet<()>,
}

/// The body of a push of the framework.
#[derive(Deserialize)]
struct Notice {
    #[serde(default)]
    service: String,
    #[serde(default)]
    room: String,
    reason: Option<String>,
}

fn report(user: usize, seen: Seen) {
    trace::observe(Observation::Client(user, seen));
}

impl Player {
    pub(crate) fn new(
        user: usize,
        plan: &Arc<Plan>,
        rng: Rng,
        balancer: &Balancer,
        phase: watch::Receiver<Phase>,
    ) -> Self {
        Self { user, plan: plan.clone(), rng, balancer: balancer.clone(), phase, calls_made: 0 }
    }

    pub(crate) async fn run(mut self) {
        let mut subscriber = Subscriber::new(self.user, &self.plan, self.rng.fork(), self.phase.clone());
        while self.phase.wait_for(|phase| *phase != Phase::Away).await.is_ok() {
            report(self.user, Seen::NewDevice);
            match self.connect().await {
                Some((device, pushes)) => {
                    let client = device.client.clone();
                    tokio::select! {
                        biased;
                        () = self.play(device, pushes) => {}
                        () = subscriber.run(client) => {}
                    }
                }
                None => sleep(ms(&mut self.rng, 200..1_000)).await,
            }
        }
    }

    fn habits(&self) -> &Habits {
        &self.plan.users[self.user]
    }

    fn phase(&self) -> Phase {
        *self.phase.borrow()
    }

    async fn connect(&self) -> Option<(Device, Pushes)> {
        let user = self.user;
        let uplink = Uplink::new(Some(self.user), self.balancer.clone());
        let dialed = uplink.clone();
        let mut builder =
            Client::builder(if user.is_multiple_of(2) { "ws://balancer/" } else { "tcp://balancer:1" })
                .dial_with(move || ready(dialed.dial()))
                .user_with(move || ready(Ok(json!({ "token": tokens::issue(user) }))))
                .connect_timeout(Duration::from_secs(4))
                .request_timeout(Duration::from_secs(30))
                .reconnect(Reconnect::full_jitter(Duration::from_millis(100), Duration::from_secs(1)));
        let pushes = builder.subscribe_all();
        let client = match builder.connect().await {
            Ok(client) => client,
            Err(error) => {
                trace::note(format!("user {user}: {error}"));
                return None;
            }
        };

        let mut device = Device {
            client,
            uplink,
            session: 1,
            stays: BTreeMap::new(),
            unserved: Arc::default(),
            calls: JoinSet::new(),
        };
        self.enter(&mut device);
        Some((device, pushes))
    }

    /// Returns when the client has closed, or the user has given it up.
    async fn play(&mut self, mut device: Device, mut pushes: Pushes) {
        let mut states = device.client.watch_state();
        let mut call_at = self.next_call();
        let mut loss_at = self.next_loss();

        loop {
            tokio::select! {
                biased;
                state = states.changed() => match state {
                    Some(State::Connected { connection }) => {
                        let is_same_session = std::mem::replace(&mut device.session, connection) == connection;
                        let has_gap = device.client.resumed().is_some_and(|resumed| resumed.lost > 0);
                        report(self.user, Seen::Returned { is_same_session, has_gap });
                    }
                    Some(State::Closed { reason }) => return report(self.user, Seen::Closed { reason: format!("{reason:?}") }),
                    _ => {}
                },
                Some(push) = pushes.recv() => self.handle_push(&mut device, &push),
                _ = self.phase.changed() => {
                    if self.phase() == Phase::Away {
                        return device.client.close().await;
                    }
                    self.enter(&mut device);
                    call_at = self.next_call();
                }
                Some(_) = device.calls.join_next() => {}
                () = sleep_until(call_at) => {
                    self.call(&mut device);
                    call_at = self.next_call();
                }
                () = sleep_until(loss_at), if self.phase() == Phase::Faults => {
                    if self.lose_connection(&device) {
                        return;
                    }
                    loss_at = self.next_loss();
                }
            }
        }
    }

    /// Enters the rooms of the user in which the device does not stay.
    fn enter(&self, device: &mut Device) {
        let user = self.user;
        let may_lack_backends = self.plan.scenario != Scenario::Deployment;
        let failed = |room: RoomId| {
            let unserved = device.unserved.clone();
            move |error: &RequestError| {
                let RequestError::Server(error) = error else { return };
                match error.code {
                    // The client repeats the call.
                    503 | 504 => {}
                    404 if may_lack_backends => unserved.lock().push(room),
                    _ => report(user, Seen::NotEntered { room, error: format!("{error:?}") }),
                }
            }
        };

        // A rejection of `$sync` is only in the handle.
        for (room, seat) in &device.stays {
            if let Some(error) = seat.rejection() {
                failed(*room)(&error);
            }
        }
        for room in device.unserved.lock().drain(..) {
            device.stays.remove(&room);
        }
        device.stays.retain(|_, seat| !seat.is_closed());

        for &room in &self.habits().rooms {
            device.stays.entry(room).or_insert_with(|| {
                let join = Join { key: room.key.to_string(), seats: self.plan.seats(room) };
                Seat::take(&device.client, room, &join, failed(room))
            });
        }
    }

    fn handle_push(&self, device: &mut Device, push: &Push) {
        if let Ok(snapshot) = push.json::<Snapshot>() {
            let room = RoomId::parse(&snapshot.service, &snapshot.key).expect("a room of the application");
            return report(self.user, Seen::Pushed(room, snapshot));
        }
        if let Ok(Mail { mail }) = push.json() {
            return report(self.user, Seen::Mail(mail));
        }

        // An invitation names its room too, but is no notice of a loss.
        if &*push.route == "$session.invited" {
            return;
        }

        let Ok(Notice { service, room, reason }) = push.json() else { return };
        let reason = reason.unwrap_or_else(|| "lost".to_owned());
        if &*push.route == "$session.gap" {
            report(self.user, Seen::Gap { reason });
        } else if let Some(room) = RoomId::parse(&service, &room) {
            let is_over = matches!(&*reason, "closed" | "replaced");
            report(self.user, Seen::Out { room, reason });
            if is_over {
                device.stays.remove(&room);
            }
            if is_over && self.phase() != Phase::Faults {
                self.enter(device);
            }
        }
    }

    fn next_call(&mut self) -> Instant {
        let interval = match self.phase() {
            Phase::Faults => self.habits().call_interval,
            Phase::Recovery => Some(Duration::from_millis(600)),
            Phase::Comparison => Some(Duration::from_millis(400)),
            Phase::Arrival | Phase::Silence | Phase::Away | Phase::Return => None,
        };
        self.after(interval)
    }

    fn next_loss(&mut self) -> Instant {
        // A client needs some time between two losses to come back.
        self.after(self.habits().loss_interval) + Duration::from_secs(3)
    }

    fn after(&mut self, mean: Option<Duration>) -> Instant {
        Instant::now() + mean.map_or(NEVER, |mean| mean.mul_f64(2.0 * self.rng.f64()))
    }

    fn call(&mut self, device: &mut Device) {
        for setback in device.stays.iter_mut().filter_map(|(room, seat)| seat.setback(*room)) {
            report(self.user, setback);
        }

        let has_faults = self.phase() == Phase::Faults;
        if !has_faults || self.rng.u8(..40) == 0 {
            self.enter(device);
        }
        if self.phase() == Phase::Comparison {
            return self.compare(device);
        }

        let rooms: Vec<RoomId> = device.stays.keys().copied().filter(|room| room.kind.is_room).collect();
        let Some(room) = self.rng.choice(rooms) else { return };
        if device.calls.len() >= CALLS_MAX {
            return;
        }

        let is_slow = has_faults && self.habits().has_slow_calls && self.rng.u8(..8) == 0;
        let delay = if is_slow { ms(&mut self.rng, 100..2_000) } else { Duration::ZERO };
        let user = self.user;
        let client = device.client.clone();
        if is_slow && self.rng.bool() {
            device
                .calls
                .spawn(async move { drop(client.request::<_, IgnoredAny>("Work.wait", &delay).await) });
        } else if self.plan.nodes[0].is_backend && self.rng.u8(..10) == 0 {
            device.calls.spawn(async move {
                if let Ok(account) = client.request("Account.show", &()).await {
                    report(user, Seen::Account(account));
                }
            });
        } else if self.rng.u8(..4) == 0 {
            let mail = self.next_number();
            device.calls.spawn(async move {
                if let Ok(sessions) = client.request("Work.mail", &Mail { mail }).await {
                    report(user, Seen::Mailed { mail, sessions });
                }
            });
        } else {
            let call = self.next_number();
            let ends = has_faults && room.kind.is_strict && self.rng.u8(..25) == 0;
            let add = Add { key: room.key.to_string(), call, delay, ends };
            report(user, Seen::Called { call, room, ends });
            device.calls.spawn(async move {
                let response = client.request(&format!("{}.add", room.kind.service), &add).await;
                report(
                    user,
                    Seen::Responded { call, response: response.map_err(|error| format!("{error:?}")) },
                );
            });
        }
    }

    fn compare(&self, device: &mut Device) {
        for (&room, seat) in &device.stays {
            let Seat::Room(synced, _) = seat else { continue };
            let user = self.user;
            let client = device.client.clone();
            let synced = synced.clone();
            device.calls.spawn(async move {
                if let Some(compared) = compare(&client, room, &synced).await {
                    report(user, compared);
                }
            });
        }
    }

    /// A number for a call that is unique in the run.
    const fn next_number(&mut self) -> u64 {
        self.calls_made += 1;
        (self.user as u64 + 1) * 10_000 + self.calls_made
    }

    /// Returns whether the user continues on another device.
    fn lose_connection(&mut self, device: &Device) -> bool {
        let is_given_up = self.rng.u8(..5) == 0;
        let is_long = self.plan.scenario == Scenario::Faults && self.rng.u8(..8) == 0;
        let offline = match (is_given_up, is_long) {
            (true, _) => NEVER,
            (false, true) => GRACE + ms(&mut self.rng, 0..4_000) - Duration::from_secs(2),
            (false, false) => ms(&mut self.rng, 0..1_000),
        };

        let loss = Loss { stall: ms(&mut self.rng, 0..500), offline, is_half_open: self.rng.bool() };
        trace::note(format!("FAULT user {}: {loss:?}", self.user));
        device.uplink.lose(loss);

        if is_long && !is_given_up && self.plan.chat.visitors.contains(&self.user) {
            // The outage ends with the other faults: until then no server learns that a visitor has unsubscribed.
            let uplink = device.uplink.clone();
            let mut phase = self.phase.clone();
            tokio::spawn(async move {
                phase.wait_for(|phase| *phase != Phase::Faults).await.ok();
                uplink.restore();
            });
        }
        is_given_up
    }
}
