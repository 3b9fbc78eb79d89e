//! What the directories of logins, rooms and keys have in common.
//!
//! A directory is an in-memory table with 4,096 partitions, spread over nodes called **owners**. All nodes
//! share a numbered list of owners, the **view**, which determines who owns each partition. After a view
//! change, all nodes report their entries to the new owners.
//!
//! - `directory/placement.rs`: partitions, views and partition ownership.
//! - `directory/proposal.rs`: view proposals. `directory/raise.rs`: raising the view above stored tokens.
//! - `directory/tenure.rs`: an owner's partitions. `directory/reporters.rs`: which nodes have reported their
//!   entries in them.
//! - `directory/token.rs`: the fencing tokens that owners issue.

pub(crate) mod limits;
mod placement;
mod proposal;
mod raise;
mod reporters;
mod tenure;
pub(crate) mod token;

pub(crate) use placement::mix;
pub use placement::{Partition, Placement, View};
pub use proposal::Proposer;
pub use raise::Raise;
pub(crate) use tenure::{Authority, Tenure};
