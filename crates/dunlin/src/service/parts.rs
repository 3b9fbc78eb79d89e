//! What an application's services share: user state, groups, timers and background tasks.

use std::any::{Any, TypeId, type_name};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use dunlin_net::{ErrorLimit, LogLimit};

use super::blocking::Threads;
use super::losses::LossCounter;
use super::payload::PayloadCheck;
use super::suspensions::Suspensions;
use super::tasks::Tasks;
use crate::group::Groups;
use crate::room::LocalServices;
use crate::timer::{APP_TIMERS_MAX, Timers};

/// The default timeout for one call to a serial service or a room.
pub(crate) const CALL_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// The state, groups and timers that an application's services share.
pub struct AppParts {
    pub(super) states: States,
    pub(super) groups: Groups,
    pub(super) timers: Timers,
    pub(crate) tasks: Tasks,
    pub(crate) threads: Threads,
    pub(crate) suspensions: Suspensions,
    pub(crate) call_timeout: Duration,
    pub(crate) rooms: LocalServices,
    pub(crate) losses: LossCounter,
    /// Rate-limits warnings about ticks that overrun their period.
    pub(super) long_ticks: LogLimit,
    /// The same for members that failed to move with their room, and for pauses of strict rooms.
    pub(crate) expulsions: LogLimit<1>,
    pub(crate) pauses: LogLimit,
    /// The same for failed ticks, by service and cause.
    pub(super) failed_ticks: ErrorLimit,
}

impl AppParts {
    pub(super) fn new(states: States, groups: Groups, call_timeout: Duration, rooms: LocalServices) -> Self {
        let tasks = Tasks::default();
        let timers = Timers::new(APP_TIMERS_MAX, Some(tasks.clone()));
        Self {
            states,
            groups,
            timers,
            tasks,
            threads: Threads::default(),
            suspensions: Suspensions::default(),
            call_timeout,
            rooms,
            losses: LossCounter::default(),
            long_ticks: LogLimit::default(),
            expulsions: LogLimit::default(),
            pauses: LogLimit::default(),
            failed_ticks: ErrorLimit::default(),
        }
    }

    /// Returns the counter of undelivered webhook events, which the shutdown summary reports.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    #[must_use]
    pub fn undelivered_webhook_events(&self) -> Arc<AtomicUsize> {
        self.losses.webhook_events.clone()
    }

    /// Stops all timers and aborts all background tasks, without waiting.
    pub(crate) fn abort(&self) {
        self.timers.end();
        self.tasks.abort();
    }

    /// Returns the shared state of type `T`, if the application has registered one.
    #[must_use]
    pub fn state<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.states.get()
    }

    /// Returns the application's groups.
    #[must_use]
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    /// Returns the application's timers, which stop at shutdown.
    #[must_use]
    pub fn timers(&self) -> &Timers {
        &self.timers
    }
}

impl fmt::Debug for AppParts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AppParts")
            .field("timers", &self.timers)
            .field("tasks", &self.tasks)
            .finish_non_exhaustive()
    }
}

/// The application's shared state, one value per type. There are few, so a list is faster than a map.
#[derive(Default)]
pub(crate) struct States(Vec<(TypeId, Arc<dyn Any + Send + Sync>)>);

impl States {
    pub(super) fn set<T: Send + Sync + 'static>(&mut self, state: T) {
        self.0.retain(|(id, _)| *id != TypeId::of::<T>());
        self.0.push((TypeId::of::<T>(), Arc::new(state)));
    }

    fn get<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        let (_, state) = self.0.iter().find(|(id, _)| *id == TypeId::of::<T>())?;
        state.clone().downcast().ok()
    }

    pub(super) fn contains(&self, id: TypeId) -> bool {
        self.0.iter().any(|(known, _)| *known == id)
    }
}

/// The requirements of a route or hook. They are checked when the application is built, so that a
/// misconfigured service fails at startup.
#[derive(Debug, Default)]
pub struct Needs {
    pub(super) states: Vec<(TypeId, &'static str)>,
    pub(super) payload: Option<ValueType>,
    pub(super) payload_check: Option<PayloadCheck>,
    pub(super) reply: Option<ValueType>,
    /// Whether the route uses JSON if its serializer is protobuf and it has serde types.
    pub(super) has_json_fallback: bool,
    /// Whether the service's rooms are meant to move or be saved, but can't be serialized.
    pub(crate) lacks_room_codec: bool,
    /// Whether the service uses a room store.
    pub(crate) room_store: bool,
    /// Whether the application can start without that store anyway.
    pub(crate) is_room_store_optional: bool,
    /// Set if the service's calls are ordered per room.
    pub(crate) room_order: Option<Arc<super::RoomOrder>>,
    /// Whether the service takes bytes only within JSON.
    pub(crate) tags_bytes: bool,
    #[cfg(feature = "schema")]
    pub(crate) types: super::Types,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct ValueType {
    pub(super) name: &'static str,
    /// Whether the value goes through the serializer, which must then support serde types.
    pub(super) is_serde: bool,
}

impl Needs {
    /// Returns the types that are declared for the [API document](crate::App::api_document).
    #[cfg(feature = "schema")]
    pub fn types(&mut self) -> &mut super::Types {
        &mut self.types
    }

    /// Returns a route's types. A value with a custom encoding has any type, and a missing payload is `null`.
    #[cfg(feature = "schema")]
    pub(super) fn route_types(&self) -> super::Types {
        use super::Type;

        let of = |declared: Option<Type>, used: Option<ValueType>| match (declared, used) {
            (Some(Type { schema: Some(_), .. }), _) | (_, None) => declared,
            (_, Some(ValueType { name, is_serde: true })) => Some(Type { name, schema: None }),
            (_, Some(_)) => Some(Type::of::<serde_json::Value>()),
        };
        let payload = of(self.types.payload, self.payload).or(Some(Type::of::<()>()));
        super::Types { payload, response: of(self.types.response, self.reply), ..self.types.clone() }
    }

    /// Requires the application to have shared state of type `T`.
    pub fn state<T: Send + Sync + 'static>(&mut self) {
        self.states.push((TypeId::of::<T>(), type_name::<T>()));
    }

    /// Lets the route use JSON under protobuf, if its payload or response is a serde type.
    pub fn json_fallback(&mut self) {
        self.has_json_fallback = true;
    }

    /// Returns the payload or response that needs a serde format, if any.
    pub(super) fn serde_value(&self) -> Option<ValueType> {
        self.payload.into_iter().chain(self.reply).find(|value| value.is_serde)
    }

    /// Declares that the payload is a `T`, decoded by the serializer.
    pub fn payload<T: ?Sized>(&mut self) {
        self.payload = Some(ValueType { name: type_name::<T>(), is_serde: true });
    }

    /// Declares that the payload is a `T` with its own encoding, regardless of the serializer.
    pub(crate) fn encoded_payload<T: ?Sized>(&mut self) {
        self.payload = Some(ValueType { name: type_name::<T>(), is_serde: false });
    }

    /// Declares that the response is a `T`, encoded by the serializer.
    pub fn reply<T>(&mut self) {
        // A zero-sized type has the same encoding in every format.
        self.reply = Some(ValueType { name: type_name::<T>(), is_serde: size_of::<T>() != 0 });
    }

    /// Declares that the response is a `T` with its own encoding, regardless of the serializer.
    pub(crate) fn encoded_reply<T: ?Sized>(&mut self) {
        self.reply = Some(ValueType { name: type_name::<T>(), is_serde: false });
    }
}
