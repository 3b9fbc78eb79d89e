//! Tests that are moving to their topics.

#[cfg(feature = "cluster")]
mod formats;
#[cfg(feature = "nano")]
mod nano;
#[cfg(feature = "cluster")]
mod nodes;

use crate::resuming::load_page;
