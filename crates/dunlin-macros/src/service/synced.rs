//! Parses, checks and expands `#[synced]` methods, which define the parts of a room's state.

use proc_macro2::TokenStream;
use quote::{format_ident, quote, quote_spanned};
use syn::parse::{Parse, ParseStream};
use syn::punctuated::Punctuated;
use syn::spanned::Spanned as _;
use syn::{
    Attribute, Error, Expr, ExprLit, FnArg, Ident, Lit, Meta, Path, Result, ReturnType, Signature, Token,
    Type, parse_quote,
};

use super::expand::at;
use super::method::{Method, typed};
use super::options::{ServiceOptions, value};
use super::stubs::is_named;
use super::types;

/// A method with `#[synced(..)]`.
#[derive(Default)]
pub(super) struct Part {
    /// The method that returns a member's key.
    by: Option<Path>,
    /// An expression that changes whenever the value does.
    version: Option<Expr>,
    /// The method's receiver and argument, which `version` may refer to.
    inputs: Punctuated<FnArg, Token![,]>,
}

impl Parse for Part {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let mut part = Self::default();
        while !input.is_empty() {
            let option: Ident = input.parse()?;
            if option == "by" {
                part.by = Some(key_method(value(input, &option)?)?);
            } else if option == "version" {
                part.version = Some(version(value(input, &option)?)?);
            } else {
                let message =
                    format!("unknown option `{option}`; a #[synced] method accepts `by` and `version`");
                return Err(Error::new(option.span(), message));
            }
            if !input.is_empty() {
                input.parse::<Token![,]>()?;
            }
        }
        Ok(part)
    }
}

/// Rejects a quoted version, which would keep the part from ever being sent again.
fn version(version: Expr) -> Result<Expr> {
    if matches!(version, Expr::Lit(ExprLit { lit: Lit::Str(_), .. })) {
        let message = "a string literal never changes: write the expression without quotes, as in `version = \
             self.edits`";
        return Err(Error::new_spanned(version, message));
    }
    Ok(version)
}

/// The function that `by` names. A single name is a method of the room.
fn key_method(by: Expr) -> Result<Path> {
    let Expr::Path(by) = by else {
        let message =
            "`by` must name a method: `by = team_of`, with `fn team_of(&self, session: &Session) -> Team`";
        return Err(Error::new(by.span(), message));
    };
    Ok(by.path.get_ident().map_or_else(|| by.path.clone(), |name| parse_quote!(Self::#name)))
}

impl Part {
    /// Parses the attribute and checks the method. Only the first error is reported.
    pub(super) fn of(mark: &Attribute, sig: &Signature, options: &ServiceOptions) -> Result<Self> {
        if options.room.is_none() {
            let message = "only rooms have synchronized state: write `#[service(room)]`";
            return Err(Error::new(mark.path().span(), message));
        }
        let part = match mark.meta {
            Meta::Path(_) => Self::default(),
            _ => mark.parse_args()?,
        };
        check_signature(sig)?;
        part.check_arguments(sig)?;
        Ok(Self { inputs: sig.inputs.clone(), ..part })
    }

    fn check_arguments(&self, sig: &Signature) -> Result<()> {
        let mut arguments = sig.inputs.iter().filter_map(typed);
        let first = arguments.next();
        let second = arguments.next();
        let referent = match first {
            Some(Type::Reference(reference)) if reference.mutability.is_none() => Some(&*reference.elem),
            _ => None,
        };

        let (is_right, message) = match self.by {
            Some(_) => (
                referent.is_some_and(|ty| !is_named(ty, "Session")),
                "with `by`, members with equal keys get the same value, so the method takes only a reference to the key, such as `team: &Team`",
            ),
            None => (
                first.is_none() || referent.is_some_and(|ty| is_named(ty, "Session") || is_named(ty, "Room")),
                "a #[synced] method takes no argument, `room: &Room`, or `session: &Session` for a \
                 per-member value; a key needs `#[synced(by = ..)]`",
            ),
        };

        match if is_right { second } else { first } {
            Some(wrong) => Err(Error::new_spanned(wrong, message)),
            None if is_right => Ok(()),
            None => Err(Error::new(sig.ident.span(), message)),
        }
    }

    fn takes_room(&self) -> bool {
        let mut arguments = self.inputs.iter().filter_map(typed);
        arguments.any(|ty| matches!(ty, Type::Reference(reference) if is_named(&reference.elem, "Room")))
    }

    /// Generates the statement that adds the part to the service.
    pub(super) fn statement(&self, method: &Method, options: &ServiceOptions) -> TokenStream {
        let ident = &method.ident;
        let name = options.case.apply(ident.to_string().trim_start_matches("r#"));
        let by_ident = self.by.as_ref().and_then(|by| by.segments.last()).map_or(ident, |last| &last.ident);

        let (key, parameters, argument) = match (&self.by, method.arguments.is_empty()) {
            (Some(by), _) => {
                // Point errors about the key's type at the method that returns it.
                let key = Ident::new("key", at(by_ident.span()));
                (quote!(|room, session| #by(room, session)), quote!(room, _, #key), quote!(#key))
            }
            (None, false) if self.takes_room() => {
                (quote!(|_, _| ()), quote!(room, _, _), quote!(&__dunlin::service::codegen::room_of_part()))
            }
            (None, false) => (quote!(|_, session| session.id()), quote!(room, session, _), quote!(session)),
            (None, true) => (quote!(|_, _| ()), quote!(room, _, _), quote!()),
        };

        let version = match self.version {
            Some(_) => {
                let version = version_ident(method);
                quote!(::core::option::Option::Some(|#parameters| Self::#version(room, #argument)))
            }
            None => quote!(::core::option::Option::None),
        };
        let value = quote_spanned!(at(method.span())=> &Self::#ident(room, #argument));
        let types = types::of_part(&name, method);

        // A block, so that `cfg` applies to all of it.
        quote_spanned! {at(by_ident.span())=> {
            #types
            service.synced(
                #name,
                #key,
                #version,
                |#parameters, previous| __dunlin::service::codegen::encode_value(#value, previous),
            );
        }}
    }

    /// Generates the method that evaluates `version`, using the part's names for `self` and the argument.
    pub(super) fn version_method(&self, method: &Method) -> Option<TokenStream> {
        let version = self.version.as_ref()?;
        let inputs = &self.inputs;
        let ident = version_ident(method);
        let cfgs = &method.cfgs;
        Some(quote_spanned! {at(version.span())=>
            #(#cfgs)*
            #[allow(unused_variables, reason = "the version need not depend on the argument")]
            fn #ident(#inputs) -> u64 {
                __dunlin::service::codegen::hash_version(&(#version))
            }
        })
    }
}

fn version_ident(method: &Method) -> Ident {
    format_ident!("__dunlin_version_{}", method.ident, span = at(method.span()))
}

fn check_signature(sig: &Signature) -> Result<()> {
    if let Some(asyncness) = &sig.asyncness {
        let message = "a #[synced] method cannot be `async`: it only reads the room; load the data in a handler or a tick, and keep it in a field";
        return Err(Error::new(asyncness.span(), message));
    }
    if sig.generics.type_params().next().is_some() || sig.generics.const_params().next().is_some() {
        return Err(Error::new(sig.generics.lt_token.span(), "a #[synced] method cannot be generic"));
    }

    let is_shared =
        |receiver: &syn::Receiver| matches!(receiver.kind, syn::ReceiverKind::Reference(_, _, None));
    if !sig.receiver().is_some_and(is_shared) {
        let mutability = sig.receiver().and_then(|receiver| match receiver.kind {
            syn::ReceiverKind::Reference(_, _, mutability) => mutability,
            _ => receiver.mutability,
        });
        let span = mutability.map_or_else(|| sig.ident.span(), |mutability| mutability.span());
        return Err(Error::new(span, "a #[synced] method must take `&self`: it only reads the room"));
    }

    if matches!(sig.output, ReturnType::Default) {
        let message = "a #[synced] method must return what members see: any value that implements \
             `serde::Serialize`, or a reference to one";
        return Err(Error::new(sig.ident.span(), message));
    }
    Ok(())
}
