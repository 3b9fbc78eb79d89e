//! A type map for the values that handlers store in a session.

use std::any::{Any, TypeId, type_name};

use crate::capacity::push_tight;

/// Sessions store few values, so a list is faster and smaller than a hash map.
#[derive(Default)]
pub(crate) struct Attributes(Vec<(TypeId, Box<dyn Value>)>);

trait Value: Any + Send + Sync {
    fn type_name(&self) -> &'static str;
}

impl<T: Any + Send + Sync> Value for T {
    fn type_name(&self) -> &'static str {
        type_name::<T>()
    }
}

impl Attributes {
    pub(crate) fn type_names(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().map(|(_, value)| Value::type_name(&**value))
    }

    /// Stores `value`, and returns the previous value of its type.
    pub(crate) fn set<T: Any + Send + Sync>(&mut self, value: T) -> Option<T> {
        let old = self.remove();
        push_tight(&mut self.0, (TypeId::of::<T>(), Box::new(value)));
        old
    }

    /// Stores all `values`, and removes the types that `is_ended` selects. Returns the previous values.
    pub(crate) fn replace_with(&mut self, values: Self, is_ended: impl Fn(TypeId) -> bool) -> Self {
        let is_replaced = |id: &TypeId| is_ended(*id) || values.0.iter().any(|(other, _)| other == id);
        let replaced = self.0.extract_if(.., |(id, _)| is_replaced(id)).collect();
        self.0.extend(values.0);
        Self(replaced)
    }

    pub(crate) fn get<T: Any>(&self) -> Option<&T> {
        let value: &dyn Any = &*self.0.iter().find(|(id, _)| *id == TypeId::of::<T>())?.1;
        value.downcast_ref()
    }

    pub(crate) fn get_or_insert_with<T: Any + Send + Sync>(
        &mut self,
        make: impl FnOnce() -> T,
    ) -> Option<&mut T> {
        let at = self.0.iter().position(|(id, _)| *id == TypeId::of::<T>()).unwrap_or_else(|| {
            push_tight(&mut self.0, (TypeId::of::<T>(), Box::new(make())));
            self.0.len() - 1
        });
        let value: &mut dyn Any = &mut *self.0.get_mut(at)?.1;
        value.downcast_mut()
    }

    pub(crate) fn remove<T: Any>(&mut self) -> Option<T> {
        let at = self.0.iter().position(|(id, _)| *id == TypeId::of::<T>())?;
        let value: Box<dyn Any> = self.0.swap_remove(at).1;
        value.downcast().ok().map(|value| *value)
    }
}

impl std::fmt::Debug for Attributes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Attributes({})", self.0.len())
    }
}
