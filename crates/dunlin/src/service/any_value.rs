//! A value of the application with its type erased.
//!
//! Generic code is compiled in the application's crate: for each type, and again after each edit. So the
//! tasks of rooms and serial services hold an [`AnyValue`], and only thin closures around the application's
//! methods have its type.

use std::any::Any;

const SAME_TYPE: &str = "a value and its functions are erased together";

/// The value of a room or a serial service, or the output of a handler. Access with another type panics.
pub(crate) struct AnyValue(Box<dyn Any + Send>);

impl AnyValue {
    pub(crate) fn new<T: Any + Send>(value: T) -> Self {
        Self(Box::new(value))
    }

    pub(crate) fn get<T: Any>(&self) -> &T {
        self.0.downcast_ref().expect(SAME_TYPE)
    }

    pub(crate) fn get_mut<T: Any>(&mut self) -> &mut T {
        self.0.downcast_mut().expect(SAME_TYPE)
    }

    pub(crate) fn into_inner<T: Any>(self) -> T {
        *self.0.downcast().expect(SAME_TYPE)
    }
}
