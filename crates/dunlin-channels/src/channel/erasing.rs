//! Erasure within one channel. The erasure notice is an ordinary item, which the history applies.

use dunlin::{Deferred, Result, Room};

use super::{Channel, Place};
use crate::erasure::{Origin, logged};
use crate::limits::{CATCH_UP_PAGES_MAX, ERASED_COUNT_MAX};
use crate::payloads::EraseItems;
use crate::rejection;
use crate::store::Erased;

impl Channel {
    /// Erases one batch of items. Responds only once they are gone from both memory and the store.
    pub(super) async fn erase_items(&mut self, room: &Room, ask: &EraseItems) -> Result<Deferred<Erased>> {
        let EraseItems { what, origin, .. } = ask;
        let Place { name, namespace, .. } = self.place()?.clone();

        if let Some(store) = &namespace.store {
            if *origin == Origin::Store {
                return Ok(Deferred::ready(Erased::default()));
            }
            let erased = namespace.shared.limited(&name, store.erase(&name, what)).await?;
            if let Some(newest) = erased.newest {
                self.reach(room, newest, CATCH_UP_PAGES_MAX).await?;
            }
            return Ok(Deferred::ready(erased));
        }

        let mut erased = Erased::default();
        if let Some((notice, count)) = self.current(|history| history.notice_for(what))? {
            self.publish_here(room, notice.item())?;
            erased.count = count;
            erased.has_more = notice.positions.len() == ERASED_COUNT_MAX;
        }
        if room.may_be_superseded() {
            return Err(rejection::unconfirmed(
                "erasure",
                "the channel's node has lost contact with the registry or with other nodes",
            ));
        }

        let saving = if namespace.is_saved() && !erased.has_more { Some(room.save()) } else { None };
        // A node that is absent may still have an older instance of this channel.
        let log = self.place()?.log();
        let record = if log.is_in_cluster() && *origin != Origin::AllChannels && !erased.has_more {
            Some(logged::in_channel(&name, what, namespace.shared.now_us(), namespace.rules.history_age))
        } else {
            None
        };

        Ok(Deferred::new(async move {
            if let Some(record) = record {
                log.write(&record).await?;
            }
            if let Some(saving) = saving
                && !saving.await
            {
                return Err(rejection::unconfirmed("erasure", "the channel cannot be saved"));
            }
            Ok(erased)
        }))
    }
}
