//! [`Extension`]: lets another crate collect settings on an [`App`] and install them at startup.

use std::any::Any;
use std::error::Error;
use std::sync::Arc;

use super::{App, StartError};

/// Settings that [`App::extend`] calls build up in any order, such as your code's and an operator's.
pub trait Extension: Default + Send + 'static {
    /// Adds the extension's services, state and hooks. Called once, at startup.
    ///
    /// # Errors
    ///
    /// Return an error if the settings are invalid. The application then fails to start.
    fn install(self, app: App) -> Result<App, Box<dyn Error + Send + Sync>>;
}

impl App {
    /// Modifies the application's extension of type `T`, which starts out as `T::default()`.
    #[doc(hidden)] // Hidden because only dunlin's own crates have extensions.
    #[must_use]
    pub fn extend<T: Extension>(self, change: impl FnOnce(&mut T)) -> Self {
        self.with(|parts| {
            let Extensions(all) = &mut parts.extensions;
            if !all.iter().any(|extension| <dyn Any>::is::<T>(&**extension)) {
                all.push(Box::new(T::default()));
            }
            all.iter_mut().find_map(|extension| <dyn Any>::downcast_mut(&mut **extension)).map(change);
        })
    }
}

/// Extensions that aren't installed yet, in order of first use.
#[derive(Default)]
pub(super) struct Extensions(Vec<Box<dyn AnyExtension>>);

impl Extensions {
    pub(super) fn take_first(&mut self) -> Option<Box<dyn AnyExtension>> {
        if self.0.is_empty() { None } else { Some(self.0.remove(0)) }
    }
}

/// A dyn-compatible [`Extension`].
pub(super) trait AnyExtension: Any + Send {
    fn install(self: Box<Self>, app: App) -> Result<App, StartError>;
}

impl<T: Extension> AnyExtension for T {
    fn install(self: Box<Self>, app: App) -> Result<App, StartError> {
        Extension::install(*self, app).map_err(|error| StartError::Extension(Arc::from(error)))
    }
}
