//! The types of settings, as `dunlin.toml` and environment variables write them.

mod endpoint;
mod list;
mod secret;
mod tls;
mod units;

#[doc(hidden)] // Hidden because only `dunlin-node` parses further sections.
pub use self::list::list;
pub use self::secret::Secret;
#[doc(hidden)] // Hidden because only `dunlin-node` parses further sections.
pub use self::secret::unless_empty;
pub use self::tls::Certificate;
#[doc(hidden)] // Hidden because only `dunlin-node` parses further sections.
pub use self::units::NONE;
pub use self::units::{Limit, Size, Time};
