//! Executes channel commands, each on its channel's host.

use std::collections::BTreeMap;

use dunlin::internal::reach::Reached;
use dunlin::{Error, Result};
use dunlin_channels::{HistoryPage, Item, MembersPage};
use futures_util::future::join_all;

use super::{CommandResponse, Done, Runner, changed, revoked};
use crate::server::audit::AuditLine;
use crate::server::command::Command;
use crate::server::parameters::{
    Erase, Erasure, History, Members, Membership, Position, Publish, Range, page_len,
};
use crate::server::responses::{ChannelPosition, Failure, ItemPage, Passed, UserPage};

impl Runner {
    pub(super) async fn publish(&self, publish: Publish) -> Result<Done> {
        let (channel, channels, item) = publish.prepare();
        let Some(channels) = channels else {
            return Ok(Done::new(
                &ChannelPosition::from(self.channels.publish_item(&channel, item).await?),
                0,
            ));
        };
        let names: Vec<&str> = channels.iter().map(String::as_str).collect();
        let results = self.channels.publish_to_all(&names, item).await;
        let taken = names.iter().zip(&results);
        let taken = taken.filter_map(|(name, at)| Some(((*name).to_owned(), at.as_ref().ok()?.to_string())));
        let positions = Some(taken.collect());
        let failed = failures(&names, &results);
        let failed_channels = failed.len();
        let published = ChannelPosition { position: String::new(), positions, failed: Some(failed) };
        Ok(Done { failed_channels, ..Done::new(&published, 0) })
    }

    /// Runs a batch's consecutive publishes: concurrently across channels, and in order within each.
    pub(super) async fn publish_wave(&self, key: &str, wave: Vec<Command>) -> Vec<CommandResponse> {
        let mut by_channel = BTreeMap::<String, (Vec<_>, Vec<Item>)>::new();
        for (index, command) in wave.into_iter().enumerate() {
            let line = AuditLine::begin(key, &command);
            let Command::Publish(publish) = command else {
                unreachable!("a wave's commands are of one kind")
            };
            let (channel, _, item) = publish.prepare();
            let (commands, items) = by_channel.entry(channel).or_default();
            commands.push((index, line));
            items.push(item);
        }

        let publishes = by_channel.into_iter().map(|(channel, (commands, items))| async move {
            let positions = self.channels.publish_in_order(&channel, items).await;
            let mut results = Vec::with_capacity(positions.len());
            for ((index, line), position) in commands.into_iter().zip(positions) {
                let done = position.map(|position| Done::new(&ChannelPosition::from(position), 0));
                results.push((index, CommandResponse::of("publish", line, done)));
            }
            results
        });
        let mut results: Vec<_> = join_all(publishes).await.into_iter().flatten().collect();
        results.sort_unstable_by_key(|(index, _)| *index);
        results.into_iter().map(|(_, result)| result).collect()
    }

    pub(super) async fn pass(&self, pass: Publish) -> Result<Done> {
        let (channel, channels, item) = pass.prepare();
        let Some(channels) = channels else {
            return self.channels.pass_item(&channel, item).await.map(|()| Done::new(&Passed::default(), 0));
        };
        let names: Vec<&str> = channels.iter().map(String::as_str).collect();
        let results = self.channels.pass_to_all(&names, item).await;
        let passed = Passed { failed: failures(&names, &results) };
        Ok(Done { failed_channels: passed.failed.len(), ..Done::new(&passed, 0) })
    }

    pub(super) async fn erase(&self, erase: &Erase) -> Result<Done> {
        let count = match erase.erasure()? {
            Erasure::InChannel(channel, what) => self.channels.erase(channel, what).await?,
            Erasure::OfUser(uid) => self.channels.erase_user(uid).await?,
        };
        Ok(changed(Reached { response: count, missing: Vec::new() }))
    }

    pub(super) async fn position(&self, Position { channel }: Position) -> Result<Done> {
        Ok(Done::new(&ChannelPosition::from(self.channels.position(&channel).await?), 0))
    }

    pub(super) async fn history(&self, history: History) -> Result<Done> {
        let HistoryPage { items, next, is_cut, .. } = match history.range()? {
            (Range::Before(before), limit) => self.channels.history(&history.channel, before, limit).await?,
            (Range::After(after), limit) => {
                self.channels.history_after(&history.channel, after, limit).await?
            }
        };
        Ok(Done::new(&ItemPage { items, next, cut: is_cut }, 0))
    }

    pub(super) async fn channel_members(&self, channel: &str, list: &Members) -> Result<Done> {
        let limit = page_len(list.limit)?;
        let MembersPage { members: mut info, count, sessions, mut next, .. } =
            self.channels.members(channel, list.after.as_deref()).await?;
        if let Some(first_of_next) = info.keys().nth(limit).cloned() {
            drop(info.split_off(&first_of_next));
            next = info.keys().next_back().cloned();
        }
        let users = info.keys().cloned().collect();
        let info = Some(info);
        let user_count = Some(count);
        let session_count = Some(sessions);
        Ok(Done::new(&UserPage { users, next, missing: Vec::new(), info, user_count, session_count }, 0))
    }

    pub(super) async fn leave_channel(&self, channel: &str, change: &Membership) -> Result<Done> {
        let (Some(user), None) = (&change.user, &change.session) else {
            return Err(Error::bad_request("with `channel`, expected `user` and no `session`"));
        };
        let removed = self.channels.remove(channel, user).await?;
        Ok(revoked(Reached { response: removed.count, missing: Vec::new() }, removed.is_durable))
    }
}

/// Collects the errors from these channels' results.
fn failures<T>(names: &[&str], results: &[Result<T>]) -> BTreeMap<String, Failure> {
    let pairs = names.iter().zip(results);
    pairs.filter_map(|(name, result)| Some(((*name).to_owned(), result.as_ref().err()?.into()))).collect()
}
