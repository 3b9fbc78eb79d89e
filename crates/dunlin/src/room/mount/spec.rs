//! What a [`RoomMount`](super::RoomMount) has collected, and how it becomes a service with routes. Doesn't
//! know the room's type, so it is compiled only once.

use std::any::TypeId;
use std::borrow::Cow;
use std::sync::Arc;

use parking_lot::Mutex;

use super::component::RoomComponent;
use crate::room::actor::draining::ExternalRooms;
use crate::room::actor::mounted::{Hook, Make, MountedService, OnLeft, OnMember, StoreCheck};
use crate::room::actor::quarantine::Quarantine;
use crate::room::call::{stored_seats, sync_routes, waking};
use crate::room::handle::node::table::{Options, Table};
use crate::room::rooms::seats;
use crate::room::state::codec::{Codec, Downgrade, Version};
use crate::room::state::presence::PresenceChange;
use crate::room::sync::SyncSpec;
use crate::serializer::SerializerKind;
use crate::service::{AnyValue, Hooks, Mount, Needs, RouteFn, RouteOwner, RouteSpec, is_application_name};

/// A room service's type-erased functions and their requirements.
pub(super) struct RoomSpec {
    value_type: TypeId,
    make: Make,
    pub(super) hooks: Hooks<Hook>,
    pub(super) left: Vec<OnLeft>,
    pub(super) presence: Vec<(PresenceChange, OnMember)>,
    pub(super) synced: SyncSpec,
    pub(super) codec: Option<Codec>,
    pub(super) external: Option<Box<dyn ExternalRooms<AnyValue>>>,
    pub(super) version: Option<Version>,
    pub(super) downgrade: Option<Downgrade>,
    pub(super) history_check: Option<StoreCheck>,
    pub(super) routes: Vec<AddedRoute>,
    pub(super) needs: Needs,
}

impl RoomSpec {
    pub(super) fn new(value_type: TypeId, make: Make) -> Self {
        Self {
            value_type,
            make,
            hooks: Hooks::default(),
            left: Vec::new(),
            presence: Vec::new(),
            synced: SyncSpec::new(),
            codec: None,
            external: None,
            version: None,
            downgrade: None,
            history_check: None,
            routes: Vec::new(),
            needs: Needs::default(),
        }
    }

    pub(super) fn add_to(self, mut mount: Mount<'_>, mut options: Options) {
        let Self { make, hooks, left, synced, mut codec, history_check, routes, mut needs, .. } = self;
        if let Some(codec) = &mut codec {
            codec.set_version(self.version, self.downgrade);
        }

        let survival = options.survival;
        needs.room_store = survival.save_interval().is_some();
        needs.is_room_store_optional |= !survival.outlives_members();
        needs.lacks_room_codec = survival.moves() && codec.is_none();
        if is_application_name(mount.name()) {
            options.apply_survival_defaults();
        }

        let mut table = Table::new(mount.name().clone(), self.value_type, options);
        table.order.clone_from(&needs.room_order);

        let mounted = Arc::new(MountedService {
            table: Arc::new(table),
            make,
            hooks,
            left,
            presence: self.presence,
            synced,
            is_converted: codec.as_ref().is_some_and(Codec::is_converted),
            codec: if survival.moves() { codec } else { None },
            external: self.external,
            arriving: Mutex::default(),
            quarantine: Quarantine::default(),
            history_check,
        });

        let sync_routes = if options.has_parts { Some(sync_routes::specs(options.has_many)) } else { None };
        let wake_route = if needs.room_store && options.wakes { Some(waking::route()) } else { None };
        let lists_seats = needs.room_store && mounted.table.orders_switches();
        let give_up_route = if lists_seats { Some(stored_seats::route()) } else { None };
        let store_routes = wake_route.into_iter().chain(give_up_route);
        let built_in = sync_routes.into_iter().flatten().chain([seats::route()]).chain(store_routes);
        for route in routes.into_iter().chain(built_in.map(|spec| AddedRoute::new(spec, None))) {
            let AddedRoute { method, function, mut spec, serializer } = route;
            spec.may_move = survival.moves();
            spec.may_post = options.is_external && !spec.names_room && !spec.is_concurrent;
            let service = Arc::new(mounted.clone());
            let owner = RouteOwner { service, serializer, is_serial: true, is_room: true };
            mount.add_route_as(&method, function, &spec, owner);
        }

        mount.add_component(Box::new(RoomComponent(mounted)), needs);
    }
}

pub(super) struct AddedRoute {
    pub(super) method: Cow<'static, str>,
    pub(super) function: Arc<dyn RouteFn>,
    pub(super) spec: RouteSpec,
    pub(super) serializer: Option<SerializerKind>,
}

impl AddedRoute {
    pub(super) fn new(spec: RouteSpec, serializer: Option<SerializerKind>) -> Self {
        Self { method: spec.method.into(), function: (spec.function)(), spec, serializer }
    }
}
