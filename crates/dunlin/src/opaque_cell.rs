//! [`OpaqueCell`]: a `OnceLock` whose content is hidden from the compiler's checks of auto traits.

use std::ops::Deref;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe};
use std::sync::OnceLock;

/// A value that is set once, and stored behind a trait object.
///
/// To prove that a handler's future is `Send`, the compiler walks every type that a `Session` or `Room` can
/// reach. Without these cells, the walk through the router and tokio's runtime would use up most of the
/// recursion limit of 128, and an overflow can crash an incremental build. This checks the room that is left:
///
/// ```
/// #![recursion_limit = "88"]
/// fn is_shareable<T: Send + Sync>() {}
/// is_shareable::<(dunlin::Room, dunlin::Session, dunlin::Cluster, dunlin::Node)>();
/// ```
pub(crate) struct OpaqueCell<T>(OnceLock<Box<Opaque<T>>>);

/// Has all auto traits, so that the public types that contain a cell keep theirs.
type Opaque<T> = dyn Deref<Target = T> + Send + Sync + UnwindSafe + RefUnwindSafe;

impl<T: Send + Sync + 'static> OpaqueCell<T> {
    /// Stores the value, unless the cell already has one.
    pub(crate) fn set(&self, value: T) {
        self.0.get_or_init(|| Box::new(AssertUnwindSafe(value)));
    }

    pub(crate) fn get(&self) -> Option<&T> {
        self.0.get().map(|value| &***value)
    }

    pub(crate) fn get_or_default(&self) -> &T
    where
        T: Default,
    {
        self.0.get_or_init(|| Box::new(AssertUnwindSafe(T::default())))
    }
}

impl<T> Default for OpaqueCell<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}
