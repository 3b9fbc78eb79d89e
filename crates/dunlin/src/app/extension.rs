//! [`Extension`]: a part of an application that another crate collects by several calls, and installs at the start.

use std::any::Any;
use std::error::Error;
use std::sync::Arc;

use super::{App, StartError};

/// Settings that several calls of [`App::extend`] collect in any order, such as those of a program and those of its operator.
pub trait Extension: Default + Send + 'static {
    /// Adds services, state and hooks. Called once, when the application starts.
    ///
    /// # Errors
    ///
    /// Why the settings are invalid. The application does not start then.
    fn install(self, app: App) -> Result<App, Box<dyn Error + Send + Sync>>;
}

impl App {
    /// Changes the application's extension of type `T`, which begins with its default.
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

/// The extensions that are not installed yet, in the order of their first use.
#[derive(Default)]
pub(super) struct Extensions(Vec<Box<dyn AnyExtension>>);

impl Extensions {
    pub(super) fn take_first(&mut self) -> Option<Box<dyn AnyExtension>> {
        (!self.0.is_empty()).then(|| self.0.remove(0))
    }
}

/// [`Extension`] as an object.
pub(super) trait AnyExtension: Any + Send {
    fn install(self: Box<Self>, app: App) -> Result<App, StartError>;
}

impl<T: Extension> AnyExtension for T {
    fn install(self: Box<Self>, app: App) -> Result<App, StartError> {
        Extension::install(*self, app).map_err(|error| StartError::Extension(Arc::from(error)))
    }
}
