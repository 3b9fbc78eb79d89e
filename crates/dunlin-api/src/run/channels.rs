//! Carries out the commands for channels, each on the node of its channel.

use dunlin::{Error, Result};
use dunlin_channels::{HistoryPage, MembersPage};
use dunlin_reach::Reached;

use super::{Done, Runner, changed};
use crate::answers::{ChannelPosition, ItemPage, UserPage};
use crate::parameters::{History, Members, Membership, Position, Publish, page_len};

impl Runner {
    pub(super) async fn publish(&self, publish: Publish) -> Result<Done> {
        let (channel, item) = publish.prepare();
        Ok(Done::new(&ChannelPosition { position: self.channels.publish_item(&channel, item).await? }, 0))
    }

    pub(super) async fn position(&self, Position { channel }: Position) -> Result<Done> {
        Ok(Done::new(&ChannelPosition { position: self.channels.position(&channel).await? }, 0))
    }

    pub(super) async fn history(&self, history: History) -> Result<Done> {
        let (before, limit) = history.range()?;
        let HistoryPage { items, next, .. } = self.channels.history(&history.channel, before, limit).await?;
        Ok(Done::new(&ItemPage { items, next }, 0))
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
        let (info, user_count, session_count) = (Some(info), Some(count), Some(sessions));
        Ok(Done::new(&UserPage { users, next, missing: Vec::new(), info, user_count, session_count }, 0))
    }

    pub(super) async fn leave_channel(&self, channel: &str, change: &Membership) -> Result<Done> {
        let (Some(user), None) = (&change.user, &change.session) else {
            return Err(Error::bad_request("with `channel`, expected `user` and no `session`"));
        };
        Ok(changed(Reached { answer: self.channels.remove(channel, user).await?, missing: Vec::new() }))
    }
}
