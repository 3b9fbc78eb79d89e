//! Presence: lists a channel's members, and reports joins and leaves to the application.
//!
//! A node delays these reports while it can't reach the registry.

use dunlin::service::BoxFuture;
use dunlin::{CloseReason, Cluster, Left, Result, Room, Session};
use serde::de::IgnoredAny;
use tokio::time::Instant;

use super::{Channel, Place};
use crate::bookmarks::Bookmarks;
use crate::channels::MembersPage;
use crate::event::ChannelEvent;
use crate::limits::{BUFFERED_CHANGES_MAX, DOUBT_CHECK, PAGE_COUNT_MAX, PAGE_LEN_MAX};
use crate::members::{Change, Subscription};
use crate::payloads::OfMember;
use crate::shared::call_if_open;
use crate::{name, rejection};

impl Channel {
    pub(super) fn subscription(&self, session: &Session) -> Result<&Subscription> {
        self.members.subscription(session.id()).ok_or_else(rejection::not_subscribed)
    }

    pub(super) fn has_presence(&self) -> bool {
        self.place.as_ref().is_some_and(|place| place.namespace.rules.has_presence)
    }

    pub(super) fn check_presence(&self) -> Result<()> {
        if self.has_presence() { Ok(()) } else { Err(rejection::no_presence()) }
    }

    /// Shows a member's current claims in presence, unless its permission check has set the info.
    pub(super) fn show_claims(&mut self, session: &Session) {
        let Some(Place { namespace, .. }) = &self.place else { return };
        let shows_claims = self.members.subscription(session.id()).is_some_and(|subscription| {
            subscription.info_source.is_claims() && subscription.uid.as_deref() == session.uid().as_deref()
        });

        if shows_claims && !namespace.rules.info_claims.is_empty() && !session.is_closed() {
            // An info of claims is always within the limits.
            self.members.handle_granted(session.id(), &namespace.info_of_claims(session)).ok();
        }
    }

    pub(super) fn members_page(&self, after: Option<&str>) -> MembersPage {
        let mut page = MembersPage {
            count: self.members.user_count(),
            sessions: self.members.session_count(),
            ..MembersPage::default()
        };
        let mut len = 0;
        for (uid, info) in self.members.users_after(after) {
            // Two quotes, a colon and a comma add 4 bytes.
            len += uid.len() + info.len() + 4;
            if page.members.len() == PAGE_COUNT_MAX || (len > PAGE_LEN_MAX && !page.members.is_empty()) {
                page.next = page.members.keys().next_back().cloned();
                break;
            }
            page.members.insert(uid.to_owned(), info.json().to_owned());
        }
        page
    }

    /// Returns `false` if it defers the changes, which could contradict a newer instance on another node.
    pub(super) fn report_changes(&mut self, room: &Room) -> Result<bool> {
        if (1..BUFFERED_CHANGES_MAX).contains(&self.members.change_count()) && room.may_be_superseded() {
            return Ok(false);
        }
        let changes = self.members.take_changes();
        if changes.is_empty() {
            return Ok(true);
        }

        if self.is_for_adapter() {
            self.announce(room, &changes)?;
        }

        let Place { namespace, .. } = self.place()?;
        let name = self.shown_name()?;
        for change in &changes {
            let event = match change {
                Change::Occupied => ChannelEvent::Occupied,
                Change::Empty => ChannelEvent::Empty,
                Change::Joined(uid, info) => ChannelEvent::Joined { uid, info: info.json() },
                Change::Left(uid) => ChannelEvent::Left { uid },
            };
            namespace.shared.report(name, event);
        }
        Ok(true)
    }

    /// Reports presence changes, advances rechecks, and schedules `alarm` if it's now due sooner.
    pub(super) fn settle(&mut self, room: &Room) -> Result<()> {
        let is_reported = self.report_changes(room)?;
        let report_due = if is_reported { None } else { Some(Instant::now() + DOUBT_CHECK) };
        let recheck_due = self.advance_rechecks(room)?;
        let due = [self.members.due(), self.position_due, report_due, recheck_due, self.next_recheck()];
        let due = due.into_iter().flatten().chain(self.bookmarks.as_deref().and_then(Bookmarks::due)).min();

        if let Some(due) = due
            && self.alarm_at.is_none_or(|at| due < at)
        {
            let route = name::route(&self.place()?.namespace.name, "alarm");
            // This fails only if many alarms are already scheduled, and each of them calls `settle` again.
            let scheduled = room.later(due.saturating_duration_since(Instant::now()), &route, &());
            self.alarm_at = if scheduled.is_ok() { Some(due) } else { None };
        }
        Ok(())
    }
}

/// Tells a channel for anyone that a member logged out.
pub(crate) fn report_logout(room: Room, session: Session) -> BoxFuture<'static, ()> {
    Box::pin(report(room, session, "log_out"))
}

/// Tells a channel that a member's claims may have changed.
pub(crate) fn report_claims(room: Room, session: Session) -> BoxFuture<'static, ()> {
    Box::pin(report(room, session, "follow_claims"))
}

/// Uses a call, which finds a channel that has moved.
async fn report(room: Room, session: Session, method: &'static str) {
    let Ok(cluster) = session.extract::<Cluster>() else { return };
    let namespace = room.service().trim_start_matches(name::SERVICE_PREFIX);
    let member = OfMember { key: room.key().to_owned(), session: session.id() };
    if let Err(error) = call_if_open::<IgnoredAny>(&cluster, namespace, method, &member).await {
        tracing::debug!(namespace, method, %error, "cannot update a channel's presence for a changed login");
    }
}

/// Whether the user of a departed member may reconnect shortly.
pub(super) fn may_return(session: &Session, why: Left) -> bool {
    match (why, session.close_reason()) {
        (Left::Removed | Left::Ended | Left::LoggedOut, _) => false,
        (_, Some(CloseReason::Kicked { .. } | CloseReason::ByServer | CloseReason::Expired)) => false,
        // A client that closes its session because the gate is shutting down connects to another gate.
        (_, Some(CloseReason::Shutdown)) => true,
        _ => !session.has_client_left(),
    }
}
