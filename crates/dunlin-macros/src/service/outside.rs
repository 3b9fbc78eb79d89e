//! The `admit` and `deferred` options of a room handler, which run work before and after its turn.

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::parse::ParseStream;
use syn::spanned::Spanned as _;
use syn::{ExprPath, Ident, Result, Signature};

use super::Mistakes;
use super::expand::at;
use super::method::{CallRole, Method, typed};
use super::options::{ServiceOptions, value};

/// Work that runs outside the room's turn.
#[derive(Default)]
pub(super) struct Outside {
    /// The function that produces the handler's last argument.
    admit: Option<ExprPath>,
    /// Span of `deferred`.
    deferred: Option<Span>,
}

impl Outside {
    /// Parses one handler option. Returns `false` if it is neither of these.
    pub(super) fn parse_option(&mut self, option: &Ident, input: ParseStream<'_>) -> Result<bool> {
        if option == "admit" {
            self.admit = Some(value(input, option)?);
        } else if option == "deferred" {
            self.deferred = Some(option.span());
        }
        Ok(option == "admit" || option == "deferred")
    }

    pub(super) const fn admits(&self) -> bool {
        self.admit.is_some()
    }

    pub(super) const fn is_deferred(&self) -> bool {
        self.deferred.is_some()
    }

    pub(super) fn check(
        &self,
        call: &CallRole,
        sig: &Signature,
        options: &ServiceOptions,
        mistakes: &mut Mistakes,
    ) {
        let Some(span) = self.admit.as_ref().map(ExprPath::span).or(self.deferred) else { return };

        if options.room.is_none() {
            mistakes.add(span, "only room handlers accept `admit` and `deferred`: write `#[service(room)]`");
        } else if self.admit.is_some() && sig.inputs.iter().find_map(typed).is_none() {
            mistakes.add(span, "the handler must take this function's result as its last argument: add it");
        } else if let Some(span) = self.deferred
            && (!call.is_request || (call.room.enters() && !call.is_internal))
        {
            mistakes.add(
                span,
                "only a request that does not enter a room can be `deferred`: a member receives no pushes \
                 until the entering call has responded",
            );
        }
    }

    /// The handler arguments that are extracted from the call.
    pub(super) fn extracted<'a>(&self, method: &'a Method) -> &'a [syn::Type] {
        let count = method.arguments.len().saturating_sub(usize::from(self.admit.is_some()));
        method.arguments.get(..count).unwrap_or_default()
    }

    /// Generates the requirements of `admit`.
    pub(super) fn needs(&self) -> Option<TokenStream> {
        let function = self.admit.as_ref()?;
        Some(quote_spanned!(at(function.span())=> __dunlin::service::AdmitFn::needs(&#function, needs);))
    }

    /// Generates the code that runs before argument extraction, which may consume the payload.
    pub(super) fn first(&self) -> Option<TokenStream> {
        self.admit.as_ref().map(|_| quote!(let copy = __dunlin::service::codegen::copy_call(&call);))
    }

    /// Generates the code between finding the target and the turn. `last` is the name of the handler's last
    /// argument.
    pub(super) fn before_turn(&self, last: Option<&Ident>) -> TokenStream {
        let admitted = self.admit.as_ref().map(|function| {
            quote_spanned! {at(function.span())=>
                let #last = match __dunlin::service::codegen::admit(copy, &mut call, &target, #function).await? {
                    ::core::ops::ControlFlow::Continue(value) => value,
                    ::core::ops::ControlFlow::Break(address) => return ::core::result::Result::Ok(address),
                };
            }
        });
        let deferral = self.deferred.map(|_| {
            quote!(let (defer, finish) = __dunlin::service::codegen::deferral(__dunlin::service::codegen::copy_call(&call));)
        });
        quote!(#admitted #deferral)
    }

    /// Generates the response from `turn`, the result of the handler's turn.
    pub(super) fn after_turn(&self, turn: TokenStream) -> TokenStream {
        if self.is_deferred() { quote!(finish(#turn?).await) } else { turn }
    }
}
