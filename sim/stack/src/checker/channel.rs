//! The promises about the channel: its items, its presence, and a user who is removed.

mod lines;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use dunlin_client::ChannelPosition;

use self::lines::{Expected, Lines};
use super::ensure;
use crate::application::GRACE;
use crate::application::chat::LINGER;
use crate::balancer::HALF_OPEN;
use crate::observation::{AtReader, InChannel};
use crate::plan::{Chat, Fault, LoginRule, Plan, Scenario};

/// Time after the faults, and after a user's last change, by which presence is right.
const PRESENCE_TIME: Duration = Duration::from_secs(6).saturating_add(LINGER);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Membership {
    #[default]
    Out,
    /// The client tries to subscribe, for the first time or again.
    Entering,
    Live,
}

#[derive(Default)]
struct Member {
    membership: Membership,
    changed_at: Duration,
    /// Number of subscriptions so far, on all devices.
    subscriptions: u32,
    /// When the user last gave up a session that may wait for its client, and is a member meanwhile.
    abandoned_at: Option<Duration>,
    /// The lines that the user has published or sent.
    own_lines: BTreeSet<u64>,
    /// When the user's delayed line reaches the store. A session's calls are handled in order, so an
    /// `unsubscribe` or the first request for the presence can wait until then.
    blocked_until: Duration,
    /// The position that the next item has to follow; `None` after a reset.
    last: Option<ChannelPosition>,
    /// The lines since the last reset.
    lines: BTreeSet<u64>,
    /// Position and presence that the client has shown last.
    position: Option<ChannelPosition>,
    present: BTreeSet<usize>,
    /// Whether the last event of the channel's node was that the user has joined.
    is_listed: bool,
    /// The lines whose publishing has begun after the user was removed.
    forbidden: Option<BTreeSet<u64>>,
    /// Whether the current subscription has begun after that.
    is_unwelcome: bool,
}

pub(super) struct ChannelHistory {
    is_deployment: bool,
    /// While the registry is down, a channel holds its events of presence back.
    has_outage: bool,
    has_logins: bool,
    chat: Chat,
    members: Vec<Member>,
    lines: Lines,
    /// The line of each received item, and the position before it if a user has shown that.
    items: BTreeMap<(u64, u64), (u64, Option<ChannelPosition>)>,
    /// The position in the first response for each line.
    responses: BTreeMap<u64, ChannelPosition>,
    /// The position of the channel after the last item.
    newest: Option<ChannelPosition>,
    has_reader: bool,
    /// The last ID of the reader of Server-Sent Events.
    read: Option<ChannelPosition>,
}

impl Member {
    fn set(&mut self, now: Duration, membership: Membership) {
        if std::mem::replace(&mut self.membership, membership) != membership {
            self.changed_at = now;
        }
    }
}

impl ChannelHistory {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            is_deployment: plan.scenario == Scenario::Deployment,
            has_outage: plan
                .faults
                .iter()
                .any(|(_, fault)| matches!(fault, Fault::LateRegistry { outage, .. } if !outage.is_zero())),
            has_logins: plan.logins != LoginRule::Any,
            chat: plan.chat.clone(),
            members: plan.users.iter().map(|_| Member::default()).collect(),
            lines: Lines::new(plan.chat.is_stored),
            items: BTreeMap::new(),
            responses: BTreeMap::new(),
            newest: None,
            has_reader: plan.has_kiosk,
            read: None,
        }
    }

    /// The user has given up a session, with or without its client.
    pub(super) fn handle_new_session(&mut self, now: Duration, user: usize) {
        let member = &mut self.members[user];
        if member.subscriptions > 0 {
            member.abandoned_at = Some(now);
            member.changed_at = now;
        }
        if member.membership == Membership::Live {
            member.membership = Membership::Entering;
        }
    }

    /// Checks an event of presence on the channel's node.
    pub(super) fn handle_event(&mut self, user: usize, is_listed: bool) -> Result<(), String> {
        // The leave may be that of an earlier visit or device.
        let may_be_late = self.has_outage && self.members[user].subscriptions > 1;
        let stays = self.stays(user) && !may_be_late;
        let member = &mut self.members[user];
        let was_listed = std::mem::replace(&mut member.is_listed, is_listed);
        ensure!(
            !self.is_deployment || was_listed != is_listed,
            "has an event of presence twice in a deployment"
        );
        ensure!(!self.is_deployment || is_listed || !stays, "has left presence in a deployment");
        Ok(())
    }

    /// `calm_at` is the end of the faults.
    pub(super) fn handle(
        &mut self,
        now: Duration,
        calm_at: Duration,
        user: usize,
        seen: &InChannel,
    ) -> Result<(), String> {
        let may_be_banned = self.may_be_banned(user);
        let member = &mut self.members[user];

        match seen {
            InChannel::Subscribing => {
                member.set(now, Membership::Entering);
                member.subscriptions += 1;
                member.is_unwelcome = member.forbidden.is_some();
            }
            InChannel::Subscribed(position) => {
                ensure!(!member.is_unwelcome, "has subscribed without permission");
                member.set(now, Membership::Live);
                member.last = member.last.or(*position);
            }
            InChannel::Unsubscribed => member.set(now, Membership::Out),
            InChannel::Excluded => {
                ensure!(may_be_banned, "was removed or refused without a ban");
                member.set(now, Membership::Out);
            }
            InChannel::Failed(error) => return Err(format!("the subscription has ended: {error}")),
            InChannel::Banned => drop(member.forbidden.get_or_insert_default()),
            InChannel::Reset => {
                member.last = None;
                member.lines = BTreeSet::new();
                self.check_reset()?;
            }
            InChannel::Item { position, line, from } => {
                self.handle_item(user, *position, *line)?;
                self.lines.handle_position(*line, *position)?;
                self.lines.check_sender(*line, *from)?;
            }
            InChannel::Publishing(line) => self.handle_new_line(user, *line),
            InChannel::Sending(line) => self.handle_send(user, *line),
            InChannel::Published { line, response: Ok(position) } => {
                self.handle_response(*line, *position)?;
            }
            InChannel::Published { line, response: Err(error) } => {
                let may_fail = !self.is_deployment || self.lines.may_fail(*line);
                ensure!(may_fail, "line {line} has failed in a deployment: {error}");
            }
            InChannel::Newest(position) => self.newest = Some(*position),
            InChannel::Presence(present) => {
                let before = std::mem::replace(&mut member.present, present.clone());
                let left = before
                    .difference(present)
                    .find(|other| self.stays(**other) && self.members[**other].subscriptions == 1);
                ensure!(!self.is_deployment || left.is_none(), "has seen {left:?} leave in a deployment");
            }
            InChannel::Status { is_live, position, present } => {
                member.set(now, if *is_live { Membership::Live } else { Membership::Entering });
                member.position = *position;
                member.present = present.clone();
                self.check_presence(user, |other| self.is_presence_due(now, calm_at, user, other))?;
            }
        }
        Ok(())
    }

    pub(super) fn handle_reader(&mut self, seen: &AtReader) -> Result<(), String> {
        match *seen {
            AtReader::At(position) => {
                let last = self.read.replace(position).unwrap_or(position);
                ensure!(last.number == position.number, "has the ID {position} after {last} without an item");
            }
            AtReader::Item { position, line } => {
                let last = self.read.replace(position);
                self.check_item(last, position, line)?;
            }
            AtReader::Reset(position) => {
                self.read = Some(position);
                self.check_reset()?;
            }
            // Otherwise a token can expire in a suspended gate, and all nodes with the channel can be gone.
            AtReader::Rejected(ref status) => {
                let may_happen = !self.is_deployment && matches!(status.get(..3), Some("401" | "404"));
                ensure!(may_happen, "was refused with {status}");
            }
        }
        Ok(())
    }

    fn check_reset(&self) -> Result<(), String> {
        ensure!(!self.is_deployment, "has a reset in a deployment");
        ensure!(!(self.chat.is_stored && self.chat.keeps_all()), "has a reset of a stored channel");
        Ok(())
    }

    pub(super) fn handle_append(&mut self, line: u64, position: ChannelPosition) -> Result<(), String> {
        self.lines.handle_append(line, position)
    }

    pub(super) fn handle_delayed_append(&mut self, line: u64, arrives_at: Duration) {
        if let Some(author) = self.members.iter_mut().find(|member| member.own_lines.contains(&line)) {
            author.blocked_until = author.blocked_until.max(arrives_at);
        }
    }

    fn handle_new_line(&mut self, user: usize, line: u64) {
        self.members[user].own_lines.insert(line);
        for forbidden in self.members.iter_mut().filter_map(|member| member.forbidden.as_mut()) {
            forbidden.insert(line);
        }
    }

    fn handle_send(&mut self, user: usize, line: u64) {
        let expected = if self.members[user].forbidden.is_some() {
            Expected::Rejection
        } else if self.stays(user) && !self.chat.visitors.contains(&user) {
            Expected::Success
        } else {
            Expected::Any
        };
        self.lines.handle_send(line, user, expected);
        self.handle_new_line(user, line);
    }

    fn handle_response(&mut self, line: u64, position: ChannelPosition) -> Result<(), String> {
        if self.is_deployment {
            let first = *self.responses.entry(line).or_insert(position);
            ensure!(first == position, "line {line} was published as {first} and as {position}");
        }
        self.lines.handle_position(line, position)
    }

    fn may_be_banned(&self, user: usize) -> bool {
        self.chat.ban.is_some_and(|(banned, _)| banned == user)
    }

    fn stays(&self, user: usize) -> bool {
        self.members[user].membership == Membership::Live && !self.may_be_banned(user)
    }

    fn handle_item(&mut self, user: usize, position: ChannelPosition, line: u64) -> Result<(), String> {
        let member = &mut self.members[user];
        ensure!(
            !member.forbidden.as_ref().is_some_and(|lines| lines.contains(&line)),
            "has line {line} after the removal"
        );
        // An ID is only recognized while its item is in the history.
        ensure!(member.lines.insert(line) || !self.chat.keeps_all(), "has line {line} twice");
        let last = member.last.replace(position);
        self.check_item(last, position, line)
    }

    /// Checks that all agree on an item, and on the one before it.
    fn check_item(
        &mut self,
        last: Option<ChannelPosition>,
        position: ChannelPosition,
        line: u64,
    ) -> Result<(), String> {
        let (known, previous) = self.items.entry((position.number, position.time_us)).or_insert((line, last));
        ensure!(*known == line, "has line {line} at {position}, and another user has line {known}");
        if let Some(last) = last {
            let follows = last.number + 1 == position.number && *previous.get_or_insert(last) == last;
            ensure!(follows, "has {position} after {last} without a reset");
        }
        Ok(())
    }

    /// Whether the presence of one user has to be right about another one by now.
    fn is_presence_due(&self, now: Duration, calm_at: Duration, user: usize, other: usize) -> bool {
        let member = &self.members[user];
        let other = &self.members[other];
        // With `App::logins` a later session ends the earlier one.
        let is_abandoned = other.membership == Membership::Out && !self.has_logins;
        let abandoned_at = if is_abandoned { other.abandoned_at } else { None };
        let expires_at = abandoned_at.map(|at| at.max(calm_at).saturating_add(HALF_OPEN + GRACE));
        let leaves_at =
            if other.membership == Membership::Out { other.blocked_until } else { Duration::ZERO };
        let syncs_at = if member.present.is_empty() { member.blocked_until } else { Duration::ZERO };
        let changed_at = member.changed_at.max(other.changed_at).max(leaves_at).max(syncs_at);
        let quiet_at = calm_at.max(changed_at).max(expires_at.unwrap_or_default());
        member.membership == Membership::Live
            && other.membership != Membership::Entering
            && now.saturating_sub(quiet_at) > PRESENCE_TIME
    }

    fn check_presence(&self, user: usize, is_due: impl Fn(usize) -> bool) -> Result<(), String> {
        let present = &self.members[user].present;
        for (other, Member { membership, .. }) in self.members.iter().enumerate() {
            let is_right = present.contains(&other) == (*membership == Membership::Live);
            ensure!(
                is_right || !is_due(other),
                "has the presence {present:?}, but user {other} is {membership:?}"
            );
        }
        Ok(())
    }

    /// Whether each user is subscribed.
    pub(super) fn all_have_subscribed(&self) -> Result<(), String> {
        let missing = self.members.iter().position(|member| member.membership != Membership::Live);
        missing.map_or(Ok(()), |user| Err(format!("user {user} is not subscribed")))
    }

    /// Whether each subscriber has all items and the right presence, and the banned user is out.
    pub(super) fn all_agree(&self) -> Result<(), String> {
        let newest = self.newest.ok_or("the channel has no position")?;
        let read = self.read;
        ensure!(
            !self.has_reader || read == Some(newest),
            "the reader is at {read:?} of a channel at {newest}"
        );

        for (user, member) in self.members.iter().enumerate() {
            let is_out = member.membership == Membership::Out;
            ensure!(
                !self.may_be_banned(user) || (is_out && member.forbidden.is_some()),
                "user {user} is not removed"
            );
            if !is_out {
                ensure!(member.membership == Membership::Live, "user {user} is not subscribed");
                let has_all =
                    member.position == Some(newest) && member.last.is_none_or(|last| last == newest);
                ensure!(
                    has_all,
                    "user {user} is at {:?} of a channel at {newest}",
                    member.last.or(member.position)
                );
                self.check_presence(user, |_| true).map_err(|error| format!("user {user} {error}"))?;
            }
        }

        for (line, position) in &self.responses {
            let received = self.items.get(&(position.number, position.time_us));
            ensure!(
                received.is_some_and(|(known, _)| known == line),
                "line {line} at {position} was lost in a deployment"
            );
        }
        Ok(())
    }
}
