//! Tracks how a fault affected a set of clients, and summarizes it in one sentence. Pure.
//!
//! Invariant: the summary states only observed events and each client's final status.

use std::collections::{BTreeMap, BTreeSet};

use crate::playground::event::{Event, Return};
use crate::playground::observed::Status;
use crate::playground::world::ClientId;

/// Larger groups are shown as a count instead of by name.
const NAMES_MAX: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Account {
    clients: BTreeMap<ClientId, Experience>,
    /// Failed request counts by cause.
    failures: BTreeMap<String, usize>,
    /// The renewed subscriptions, and whether each recovered all its items every time.
    subscriptions: BTreeMap<(ClientId, String), bool>,
    /// The reasons that nodes gave for ending sessions.
    session_ends: BTreeSet<String>,
}

#[derive(Debug, Default)]
struct Experience {
    /// The client's worst reconnect outcome.
    returned: Option<Return>,
    has_connected: bool,
    away_ms_max: u64,
    lost_pushes: u64,
    has_lost_room: bool,
}

/// A client's state when the summary is written.
#[derive(Debug)]
pub(crate) struct ClientState<'a> {
    pub(crate) name: &'a str,
    pub(crate) status: &'a Status,
    /// Whether this client would be recognized on a new connection.
    pub(crate) has_identity: bool,
    /// Number of rooms and channels that it has not rejoined.
    pub(crate) stale: usize,
}

impl ClientState<'_> {
    /// Whether the fault is expected to have no further effect.
    pub(crate) fn is_settled(&self) -> bool {
        match self.status {
            Status::Connected => self.stale == 0,
            Status::Connecting | Status::Away => !self.has_identity,
            Status::Closed(_) => true,
        }
    }
}

impl Account {
    pub(crate) fn new(clients: impl IntoIterator<Item = ClientId>) -> Self {
        Self {
            clients: clients.into_iter().map(|id| (id, Experience::default())).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn clients(&self) -> impl Iterator<Item = ClientId> {
        self.clients.keys().copied()
    }

    pub(crate) fn record(&mut self, client: ClientId, event: &Event) {
        let Some(experience) = self.clients.get_mut(&client) else { return };
        match event {
            Event::Connected => experience.has_connected = true,
            Event::Returned { with, away_ms } => {
                experience.returned = experience.returned.take().max(Some(with.clone()));
                experience.away_ms_max = experience.away_ms_max.max(*away_ms);
                experience.lost_pushes += if let Return::Gap { lost } = with { *lost } else { 0 };
            }
            Event::Failed { cause, .. } => *self.failures.entry(cause.clone()).or_default() += 1,
            Event::Resubscribed { channel, is_recovered } => {
                *self.subscriptions.entry((client, channel.clone())).or_insert(true) &= is_recovered;
            }
            Event::RoomLost => experience.has_lost_room = true,
            Event::SessionEnded(reason) => drop(self.session_ends.insert(reason.clone())),
            _ => {}
        }
    }

    /// Builds the summary. `state` returns `None` for a removed client, and `remark` is an extra clause.
    pub(crate) fn sentence<'a>(
        &self,
        state: impl Fn(ClientId) -> Option<ClientState<'a>>,
        remark: Option<String>,
    ) -> String {
        let clients: Vec<_> =
            self.clients.iter().filter_map(|(id, experience)| Some((state(*id)?, experience))).collect();
        if clients.is_empty() {
            let remark = remark.map(|remark| format!("; {remark}")).unwrap_or_default();
            return format!("No client was connected{remark}.");
        }

        let mut groups: BTreeMap<Fate<'_>, Vec<(&str, &Experience)>> = BTreeMap::new();
        for (state, experience) in &clients {
            groups.entry(Fate::of(state, experience)).or_default().push((state.name, experience));
        }
        let mut clauses: Vec<_> = groups.iter().map(|(fate, group)| fate.clause(group)).collect();

        // A new session has no rooms anyway.
        let lost = clients
            .iter()
            .filter(|(_, it)| it.has_lost_room && !matches!(it.returned, Some(Return::New { .. })));
        let lost: Vec<_> = lost.map(|(state, _)| state.name).collect();
        if !lost.is_empty() {
            clauses.push(format!("{} lost a room", subject(&lost)));
        }

        let stale = clients.iter().filter(|(state, _)| *state.status == Status::Connected && state.stale > 0);
        let stale: Vec<_> = stale.map(|(state, _)| state.name).collect();
        if !stale.is_empty() {
            clauses.push(format!("{} did not return to a room or channel", subject(&stale)));
        }

        clauses.extend(self.totals().into_iter().flatten().chain(remark));
        format!("{}.", clauses.join("; "))
    }

    fn totals(&self) -> [Option<String>; 4] {
        let causes: Vec<_> = self.failures.keys().map(String::as_str).collect();
        let requests = match self.failures.values().sum() {
            0 => "no request failed".to_owned(),
            count => format!("{} failed ({})", counted(count, "request"), causes.join(", ")),
        };

        let subscriptions = |outcome: bool, what| {
            let count = self.subscriptions.values().filter(|is_recovered| **is_recovered == outcome).count();
            if count > 0 { Some(format!("{} {what}", counted(count, "subscription"))) } else { None }
        };

        let reasons: Vec<_> = self.session_ends.iter().map(String::as_str).collect();
        let ends = if reasons.is_empty() {
            None
        } else {
            Some(format!("sessions ended at the gate ({})", reasons.join(", ")))
        };

        [
            Some(requests),
            subscriptions(true, "recovered all items"),
            subscriptions(false, "could not be recovered"),
            ends,
        ]
    }
}

/// The outcome shared by a group of clients, in the order the summary lists them.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fate<'a> {
    Stayed,
    Connected,
    Resumed,
    Gap,
    New(Option<&'static str>),
    Closed(&'a str),
    Missing,
    Unrecognized,
}

impl<'a> Fate<'a> {
    fn of(state: &ClientState<'a>, experience: &Experience) -> Self {
        match (state.status, &experience.returned) {
            (Status::Closed(predicate), _) => Self::Closed(predicate),
            (Status::Away | Status::Connecting, _) if state.has_identity => Self::Missing,
            (Status::Away | Status::Connecting, _) => Self::Unrecognized,
            (Status::Connected, None) if experience.has_connected => Self::Connected,
            (Status::Connected, None) => Self::Stayed,
            (Status::Connected, Some(Return::Resumed)) => Self::Resumed,
            (Status::Connected, Some(Return::Gap { .. })) => Self::Gap,
            (Status::Connected, Some(Return::New { reason })) => Self::New(*reason),
        }
    }

    fn clause(&self, group: &[(&str, &Experience)]) -> String {
        let names: Vec<_> = group.iter().map(|(name, _)| *name).collect();
        let number = |one, several| if group.len() == 1 { one } else { several };
        let away_ms = group.iter().map(|(_, experience)| experience.away_ms_max).max().unwrap_or_default();
        let tenths = away_ms.div_ceil(100).max(1);
        let within = format!("within {}.{} s", tenths / 10, tenths % 10);
        let resumed = format!("resumed {} {within}", number("its session", "their sessions"));

        let predicate = match self {
            Self::Stayed => "stayed connected".to_owned(),
            Self::Connected => "connected".to_owned(),
            Self::Resumed => resumed,
            Self::Gap => {
                let lost: u64 = group.iter().map(|(_, experience)| experience.lost_pushes).sum();
                format!("{resumed}, with a gap (pushes lost: {lost})")
            }
            Self::New(reason) => {
                let reason = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
                format!("came back {within} with {}{reason}", number("a new session", "new sessions"))
            }
            Self::Closed(predicate) => predicate.replacen("was ", number("was ", "were "), 1),
            Self::Missing => format!("{} not come back", number("has", "have")),
            Self::Unrecognized => {
                "lost the connection (without a client ID, a return is listed as another client)".to_owned()
            }
        };
        format!("{} {predicate}", subject(&names))
    }
}

/// Formats the subject, such as `ann and bob` or `12 clients`.
pub(crate) fn subject(names: &[&str]) -> String {
    match names {
        [name] => (*name).to_owned(),
        [first @ .., last] if names.len() <= NAMES_MAX => format!("{} and {last}", first.join(", ")),
        _ => format!("{} clients", names.len()),
    }
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sentence(statuses: &[Status], events: &[(ClientId, Event)]) -> String {
        let mut account = Account::new((0..).take(statuses.len()));
        for (client, event) in events {
            account.record(*client, event);
        }
        let state = |id: ClientId| {
            let (name, status) = (["ann", "bob", "cy", "dee"][id as usize], &statuses[id as usize]);
            Some(ClientState { name, status, has_identity: true, stale: 0 })
        };
        account.sentence(state, None)
    }

    fn returned(with: Return, away_ms: u64) -> Event {
        Event::Returned { with, away_ms }
    }

    #[test]
    fn a_client_counts_with_its_worst_return_and_its_longest_absence_rounded_up() {
        let new = Return::New { reason: Some("unknown") };
        let events =
            [(0, returned(new, 10)), (0, returned(Return::Resumed, 801)), (1, returned(Return::Resumed, 0))];
        assert_eq!(
            sentence(&[Status::Connected, Status::Connected], &events),
            "bob resumed its session within 0.1 s; ann came back within 0.9 s with a new session (unknown); no request failed."
        );
    }

    #[test]
    fn a_client_that_is_gone_at_the_end_is_not_reported_as_back() {
        let kicked = Status::Closed("was kicked with \"replaced\"".into());
        assert_eq!(
            sentence(&[Status::Away, kicked.clone(), kicked], &[(0, returned(Return::Resumed, 5))]),
            "bob and cy were kicked with \"replaced\"; ann has not come back; no request failed."
        );
    }

    #[test]
    fn a_node_that_cannot_start_is_reported_even_without_clients() {
        let sentence = Account::new([]).sentence(|_| None, Some("cannot start node-1".to_owned()));
        assert_eq!(sentence, "No client was connected; cannot start node-1.");
    }

    #[test]
    fn failures_count_only_for_the_clients_of_the_fault_and_each_subscription_once() {
        let failed = Event::Failed { route: "A.b".into(), cause: "code 503".into(), has_response: true };
        let channel = |is_recovered| Event::Resubscribed { channel: "chat:pond".into(), is_recovered };
        let events = [
            (0, failed.clone()),
            (9, failed),
            (1, channel(true)),
            (2, channel(false)),
            (3, channel(false)),
            (3, channel(true)),
        ];
        assert_eq!(
            sentence(&[const { Status::Connected }; 4], &events),
            "4 clients stayed connected; 1 request failed (code 503); 1 subscription recovered all items; 2 subscriptions could not be recovered."
        );
    }
}
