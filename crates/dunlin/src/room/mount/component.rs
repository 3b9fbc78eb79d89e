//! Starts a room service's background tasks with the application, and ends its rooms at shutdown.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::error::Result;
use crate::room::actor::mounted::MountedService;
use crate::room::actor::{follow_store, keep_holding};
use crate::room::limits::{EXPIRE_EVERY, SEAT_LIST_TIME};
use crate::room::store::seats::service_of_lists;
use crate::service::{AppParts, BoxFuture, Component, Stage, run_limited};

/// Ties a service's rooms to the application's startup and shutdown.
pub(super) struct RoomComponent(pub(super) Arc<MountedService>);

impl RoomComponent {
    /// Lets the users' lists of seats expire, unless a stored room can keep a seat for any length of time.
    fn expire_seat_lists(&self, parts: &AppParts) -> Result<()> {
        let table = &self.0.table;
        let Some(storage) = table.storage().cloned() else { return Ok(()) };

        // A room that the store wakes gives up its abandoned seats.
        let ends_seats = storage.can_wake && table.options.wakes;
        let room_time = if ends_seats { Some(Duration::ZERO) } else { table.options.expires };
        if let Some(room_time) = room_time
            && table.orders_switches()
        {
            let service: Arc<str> = service_of_lists(&table.name).into();
            let time = SEAT_LIST_TIME.saturating_add(room_time);
            parts.timers().every(EXPIRE_EVERY, move || storage.clone().expire(service.clone(), time))?;
        }
        Ok(())
    }
}

impl Component for RoomComponent {
    fn name(&self) -> &Arc<str> {
        &self.0.table.name
    }

    fn start(&mut self, parts: &Arc<AppParts>) -> Result<()> {
        self.0.table.start(parts);
        if self.0.hooks.has_ticks() {
            self.0.table.count(|meter| meter.skipped_ticks(0));
        }
        if self.0.table.options.is_durable {
            metrics::gauge!("dunlin_rooms_durable", "service" => self.0.table.name.to_string()).set(1.0);
        }

        let mounted: Weak<MountedService> = Arc::downgrade(&self.0);
        parts.rooms.add(self.0.table.name.clone(), mounted);

        if let Some((storage, time)) = self.0.table.storage().cloned().zip(self.0.table.options.expires) {
            let service = self.0.table.name.clone();
            parts.timers().every(EXPIRE_EVERY, move || storage.clone().expire(service.clone(), time))?;
        }
        self.expire_seat_lists(parts)?;
        if let Some(storage) = self.0.table.storage() {
            // These aren't application timers, because a shutdown would wait for those.
            storage.start_renewing.call_once(|| {
                tokio::spawn(keep_holding(Arc::downgrade(storage), Arc::downgrade(parts)));
            });
            tokio::spawn(follow_store(Arc::downgrade(&self.0), Arc::downgrade(parts)));
        }
        Ok(())
    }

    fn enter(&mut self, stage: Stage) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if stage == Stage::BeforeShutdown
                && let Ok(started) = self.0.table.started()
                && started.parts.rooms.defer_end(&self.0.table.name)
            {
                return Ok(());
            }

            // At `BeforeShutdown`, clients are still connected, so members receive `$room.ended`.
            if matches!(stage, Stage::BeforeShutdown | Stage::Shutdown) {
                self.0.table.stop().await;
            }
            if stage == Stage::BeforeShutdown
                && let Some(external) = &self.0.external
                && let Ok(started) = self.0.table.started()
            {
                run_limited("hook", None, &started.parts, external.finish()).await?;
            }
            Ok(())
        })
    }

    fn open(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn abandon(&mut self) {}

    fn has_rooms(&self) -> bool {
        true
    }

    fn has_actors(&self) -> bool {
        !self.0.table.options.is_light
    }
}
