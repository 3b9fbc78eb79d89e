//! Logins: cluster-wide, each user has one session per device class.
//!
//! When a session logs in, its **gate** asks the user's owner. The owner serializes the user's logins, issues
//! a [`LoginToken`] for each, and displaces the previous session.
//!
//! - `logins/local_logins.rs`: the logins of a node's own sessions. `logins/owner.rs`: the logins that a node
//!   owns. `logins/sums.rs`: checksums that detect diverging tables.
//! - `logins/directory.rs`: combines these roles. `logins/login.rs` and `logins/message.rs`: their types and
//!   messages.
//! - `logins/frame.rs`: the messages' bytes. `logins/convert.rs`: converts between the two.
//!
//! Invariants: an owner responds to a login once the displaced session has ended, or after
//! [`limits::DISPLACE_TIMEOUT`]; when two sessions conflict, the greater token wins; a logout removes only
//! its own session's login; users can log in even without an owner.

#[cfg(feature = "frames")]
mod convert;
mod directory;
#[cfg(feature = "frames")]
pub(crate) mod frame;
pub mod limits;
mod local_logins;
mod login;
mod message;
mod owner;
mod sums;

#[cfg(feature = "frames")]
pub use convert::{token_bytes, token_of};
pub use directory::{Directory, Located, Output, Place};
pub use login::{Login, LoginId, LoginKey, LoginOptions, Outcome};
pub use message::{Check, LoginRequest, LoginResult, LoginStatus, Message, Report, ReportEntry};
pub use sums::Sum;

pub use crate::directory::token::LoginToken;
