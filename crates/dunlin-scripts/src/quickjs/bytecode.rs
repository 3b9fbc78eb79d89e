//! [`Bytecode`]: a module that is compiled once, and loaded into each room's runtime.
//!
//! Loading is unsafe, because QuickJS doesn't validate bytecode: wrong bytes corrupt its memory. These are
//! right, because only [`Bytecode::of`] creates them, with this process's own engine. They never change, and
//! never come from a file or a peer. The engine copies what it reads, so they needn't outlive the module.
//! rquickjs has a safe loader too, but only for static bytes, so each reload would leak its code.

#![expect(unsafe_code, reason = "the proof is in the header of this file")]

use std::sync::Arc;

use rquickjs::{Ctx, Module, WriteOptions};

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Bytecode(Arc<[u8]>);

/// Whether `toString` returns a function's text. Each runtime has its own copy of that.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Text {
    Kept,
    Dropped,
}

impl Bytecode {
    pub(super) fn of(module: &Module<'_>, text: Text) -> rquickjs::Result<Self> {
        let options = WriteOptions { strip_source: text == Text::Dropped, ..WriteOptions::default() };
        module.write(options).map(|bytes| Self(bytes.into()))
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    #[cfg(test)]
    pub(super) fn is_shared_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Declares the module, and has the runtime's loader declare its imports.
    pub(super) fn load<'js>(&self, ctx: &Ctx<'js>) -> rquickjs::Result<Module<'js>> {
        // SAFETY: `Module::write` has produced these bytes in this process.
        unsafe { Module::load(ctx.clone(), &self.0) }
    }
}
