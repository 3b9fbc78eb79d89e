//! Generates probes: expressions that find the schema of a type if it has one. `service/probe.rs` in `dunlin`
//! says how they work.

use proc_macro2::{Group, Ident, TokenStream, TokenTree};
use quote::{ToTokens as _, format_ident, quote};
use syn::Type;

/// Generates a type's probe for a given usage, such as `AsValue`.
pub(crate) fn probe(usage: &str, ty: &Type) -> TokenStream {
    let usage = format_ident!("{usage}");
    let ty = nameable(ty.to_token_stream()).unwrap_or_else(|| quote!(__dunlin::service::codegen::ImplTrait));
    quote!((&__dunlin::service::codegen::Probe::<__dunlin::service::codegen::#usage, #ty>::NEW))
}

/// The `Type` that the probe finds.
pub(crate) fn probed_type(usage: &str, ty: &Type) -> TokenStream {
    let probe = probe(usage, ty);
    quote!(#probe.probed_type())
}

/// The type with its lifetimes inferred, since the method's aren't in scope. Returns `None` if it contains
/// `impl Trait`.
fn nameable(ty: TokenStream) -> Option<TokenStream> {
    let mut is_lifetime = false;
    let tokens = ty.into_iter().map(|token| {
        let follows_quote = is_lifetime;
        is_lifetime = matches!(&token, TokenTree::Punct(mark) if mark.as_char() == '\'');

        match token {
            TokenTree::Ident(name) if name == "impl" => None,
            TokenTree::Ident(name) if follows_quote && name != "static" => {
                Some(Ident::new("_", name.span()).into())
            }
            TokenTree::Group(group) => {
                let mut inner = Group::new(group.delimiter(), nameable(group.stream())?);
                inner.set_span(group.span());
                Some(inner.into())
            }
            other => Some(other),
        }
    });
    tokens.collect()
}
