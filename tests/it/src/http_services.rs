//! HTTP services and webhooks against web applications on the loopback.

mod channels;
mod delivery;
mod effects;
mod empty_fields;
mod failures;
mod faults;
mod idle;
mod logins;
mod moving;
mod nodes;
mod rejected_events;
pub(crate) mod rig;
mod urls;
mod webhooks;
