//! Tests of the event loop without sockets. However the network behaves, bytes arrive complete and in order,
//! and no client is starved.

mod batches;
mod budgets;
mod downloads;
mod endings;
mod floods;
mod pauses;
mod resume;
mod rig;
mod schedules;
mod script;
mod slow;
