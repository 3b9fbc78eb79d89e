//! A simulation of the whole stack: real nodes with an application, and real clients, on paused time.
//!
//! A seed selects the nodes, the users and the faults (`plan`). Each node has a runtime of its own (`machine`), so it can be suspended and killed like a
//! process. `world` runs the nodes and applies the faults; `player` is a user with `dunlin-client`, who has a `seat` in each of their rooms and is a `subscriber` of a channel. The `checker`
//! gets only what clients, the store and an operator can observe. The voters are not simulated here: the registry is in memory, and `dunlin-sim` tests
//! Raft. In some runs the registry is a `log` in a database. Some also have a `kiosk`, a client whose user
//! changes and keeps a `diary`, a `visitor` of a room with a timer, a tied handle and a spectator, a `runner`
//! with numbered inputs, a `commuter` who changes gates and users, and a `reader` of Server-Sent Events.
//! Others have a few users who are a `contender` in matchmaking.
//! Some begin with the `death` of a process, or with a `staging` node on a copy of the registry.
//! In all runs with a crash, and in some others, two users are a `fighter` in ranked matches with deadlines.
//! All runs without a trouble have `plain` clients, which know only nano's protocol.
//!
//! A run with a *trouble* has one part that is slow or half broken, and no other fault. There a `witness` at
//! each gate measures how long its calls take, and `monitoring` reports what the alerts would.
//!
//! A seed gives the same run each time: it has a process of its own (`worker`), with simulated clocks and
//! randomness (`system`). That holds for one build of the program, since addresses determine the order of
//! some hash maps. Replay a seed before you rebuild; `RUST_LOG` adds logs without changing the run.
//!
//! A new feature gets a service in `application`, its calls in `player`, its promises in `checker`, and a
//! planted `bug` that breaks them. A new operation on sessions also gets a row in the `grid`, and a new
//! way to lose a node or the registry gets one in `outages`. Slow and full nodes are in `overloads`, and
//! nodes with more rooms than they can move in `shutdowns`.

mod application;
mod balancer;
mod bug;
mod checker;
mod commuter;
mod contender;
mod death;
mod diary;
mod fighter;
mod grid;
mod kiosk;
mod log;
mod machine;
mod monitoring;
mod node;
mod observation;
mod outages;
mod overloads;
mod parking;
mod plain;
mod plan;
mod player;
mod reader;
mod revocations;
mod rollouts;
mod run;
mod runner;
mod seat;
mod shutdowns;
mod staging;
mod store;
mod subscriber;
mod system;
mod tokens;
mod trace;
mod visitor;
mod witness;
mod worker;
mod world;

pub use bug::Bug;
pub use checker::{MatchTotals, Totals};
pub use grid::{Cell, CellJob, Sabotage, Violation};
pub use run::{Job, Report};
pub use worker::{check_repeatable, run_in_worker, work};
