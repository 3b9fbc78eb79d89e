//! `#[service]`. `options.rs` parses its options, and `method.rs` parses method attributes. `expand.rs`
//! generates the implementation, and `stubs.rs` the stubs that other nodes call. `room.rs` covers rooms, and
//! `synced.rs` their synchronized state. `types.rs` declares schemas.

mod expand;
mod method;
mod options;
mod outside;
mod room;
mod stubs;
mod synced;
mod types;

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Error, ItemImpl};

pub(crate) use self::method::docs;
use self::options::ServiceOptions;

/// Collects a service's errors to report them together.
#[derive(Default)]
struct Mistakes(Vec<Error>);

impl Mistakes {
    fn add(&mut self, span: proc_macro2::Span, message: impl std::fmt::Display) {
        self.0.push(Error::new(span, message));
    }

    /// Records the error of a failed result.
    fn take<T>(&mut self, result: syn::Result<T>) -> Option<T> {
        result.map_err(|error| self.0.push(error)).ok()
    }

    fn into_compile_errors(self) -> TokenStream {
        self.0.iter().map(Error::to_compile_error).collect()
    }
}

pub(crate) fn expand(options: TokenStream, block: &TokenStream) -> TokenStream {
    let mut mistakes = Mistakes::default();
    let mut options = mistakes.take(syn::parse2::<ServiceOptions>(options)).unwrap_or_default();
    mistakes.0.append(&mut options.mistakes);

    let mut block = match syn::parse2::<ItemImpl>(block.clone()) {
        Ok(block) => block,
        Err(error) => {
            let error = Error::new(error.span(), "`#[service]` belongs on an `impl Type { .. }` block")
                .to_compile_error();
            return quote!(#block #error);
        }
    };
    if let Some((path, _)) = &block.trait_ {
        mistakes.add(
            syn::spanned::Spanned::span(path),
            "`#[service]` belongs on an inherent `impl Type { .. }` block, not on a trait implementation",
        );
        let errors = mistakes.into_compile_errors();
        return quote!(#block #errors);
    }

    let methods = method::take_all(&mut block, &options, &mut mistakes);
    // An invalid part would look like a missing one.
    if let Some(room) = options.room.as_ref()
        && mistakes.0.is_empty()
    {
        mistakes.take(room.check_sync_every(&methods));
    }

    let service = expand::service(&block, &options, &methods, &mut mistakes);
    let errors = mistakes.into_compile_errors();
    quote!(#block #service #errors)
}
