//! Parses the attributes on a service's methods and checks their signatures.

pub(super) mod period;

use std::time::Duration;

use proc_macro2::{Span, TokenStream};
use quote::ToTokens as _;
use syn::parse::ParseStream;
use syn::spanned::Spanned as _;
use syn::{
    Attribute, Error, FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, LitStr, Meta, Result, ReturnType,
    Signature, Token, Type,
};

use super::Mistakes;
use super::options::{ServiceOptions, value};
use super::outside::Outside;
use super::room::RoomOf;
use super::synced::Part;

/// A method that the generated code calls.
pub(super) struct Method {
    pub(super) role: Role,
    pub(super) ident: Ident,
    pub(super) docs: String,
    /// `#[cfg(..)]` attributes, which are repeated on the generated code.
    pub(super) cfgs: Vec<Attribute>,
    pub(super) arguments: Vec<Type>,
    /// Return type; `None` if the method returns nothing.
    pub(super) output: Option<Type>,
}

/// A method's purpose.
pub(super) enum Role {
    Call(Box<CallRole>),
    /// Runs periodically.
    Tick(Duration),
    /// Runs in a lifecycle stage, named by its `Stage` variant.
    Hook(&'static str),
    /// Runs when a member has left its room.
    Left,
    /// Runs when a player has lost or regained its connection. Has the name of the builder's method.
    Presence(&'static str),
    /// Returns a part of a room's synchronized state.
    Synced(Box<Part>),
}

pub(super) struct CallRole {
    pub(super) is_request: bool,
    pub(super) is_concurrent: bool,
    pub(super) is_idempotent: bool,
    pub(super) is_internal: bool,
    pub(super) name: Option<LitStr>,
    /// The `ApiError` from the `errors` option.
    pub(super) errors: Option<Type>,
    /// How the call names its room, in a service with rooms.
    pub(super) room: RoomOf,
    pub(super) outside: Outside,
}

/// Hook attributes and their `Stage` variants.
const HOOKS: [(&str, &str); 4] = [
    ("init", "Init"),
    ("after_init", "AfterInit"),
    ("before_shutdown", "BeforeShutdown"),
    ("shutdown", "Shutdown"),
];

/// Strips this macro's attributes from the methods and parses them. Invalid methods are skipped.
pub(super) fn take_all(
    block: &mut ItemImpl,
    options: &ServiceOptions,
    mistakes: &mut Mistakes,
) -> Vec<Method> {
    let mut methods = Vec::new();
    let mut is_marked = false;
    for item in &mut block.items {
        let ImplItem::Fn(function) = item else { continue };
        let marks: Vec<Attribute> = function.attrs.extract_if(.., |attribute| is_ours(attribute)).collect();
        let Some(mark) = marks.first() else { continue };
        is_marked = true;

        if let Some(second) = marks.get(1) {
            let message = if marks.iter().any(is_synced) {
                "a #[synced] method only reads the room, so it cannot also be a handler or hook: write two \
                 methods"
            } else {
                "a method can have only one of these attributes"
            };
            mistakes.add(second.path().span(), message);
            continue;
        }

        if is_synced(mark) {
            let part = mistakes.take(Part::of(mark, &function.sig, options));
            methods.extend(part.map(|part| method(Role::Synced(Box::new(part)), function)));
            continue;
        }

        let before = mistakes.0.len();
        let role = mistakes.take(role(mark, options.room.is_some()));
        check(&function.sig, mark, options, mistakes);
        if let Some(role) = role {
            check_role(&role, &function.sig, options, mistakes);
            if mistakes.0.len() == before {
                methods.push(method(role, function));
            }
        }
    }

    if !is_marked {
        let message = "this service has no handler: write `#[request]` or `#[notify]` above its methods";
        mistakes.add(block.self_ty.span(), message);
    }
    methods
}

fn is_ours(attribute: &Attribute) -> bool {
    let path = attribute.path();
    let names = ["request", "notify", "every", "left", "dropped", "reconnected", "synced"];
    names.iter().any(|name| path.is_ident(name)) || hook(attribute).is_some()
}

fn is_synced(attribute: &Attribute) -> bool {
    attribute.path().is_ident("synced")
}

fn hook(attribute: &Attribute) -> Option<&'static str> {
    HOOKS.iter().find(|(name, _)| attribute.path().is_ident(name)).map(|(_, stage)| *stage)
}

fn role(mark: &Attribute, is_room: bool) -> Result<Role> {
    if let Some(stage) = hook(mark) {
        mark.meta.require_path_only()?;
        return Ok(Role::Hook(stage));
    }
    if mark.path().is_ident("left") {
        mark.meta.require_path_only()?;
        return Ok(Role::Left);
    }
    if let Some(name) = ["dropped", "reconnected"].into_iter().find(|name| mark.path().is_ident(name)) {
        mark.meta.require_path_only()?;
        return Ok(Role::Presence(name));
    }
    if mark.path().is_ident("every") {
        let missing = |_| Error::new(mark.span(), "missing period: write `#[every(\"50ms\")]`");
        let period: LitStr = mark.parse_args().map_err(missing)?;
        return Ok(Role::Tick(period::parse_rate(&period)?));
    }

    let options = match mark.meta {
        Meta::Path(_) => CallOptions::default(),
        _ => mark.parse_args_with(|input: ParseStream<'_>| CallOptions::parse(input, is_room))?,
    };
    let CallOptions { is_concurrent, is_idempotent, is_internal, name, errors, room, outside } = options;
    let is_request = mark.path().is_ident("request");
    Ok(Role::Call(Box::new(CallRole {
        is_request,
        is_concurrent,
        is_idempotent,
        is_internal,
        name,
        errors,
        room,
        outside,
    })))
}

/// Arguments of `#[request(..)]` and `#[notify(..)]`.
#[derive(Default)]
struct CallOptions {
    is_concurrent: bool,
    is_idempotent: bool,
    is_internal: bool,
    name: Option<LitStr>,
    errors: Option<Type>,
    room: RoomOf,
    outside: Outside,
}

impl CallOptions {
    fn parse(input: ParseStream<'_>, is_room: bool) -> Result<Self> {
        let mut options = Self::default();
        while !input.is_empty() {
            let option: Ident = input.parse()?;
            if option == "concurrent" {
                options.is_concurrent = true;
            } else if option == "idempotent" {
                options.is_idempotent = true;
            } else if option == "internal" {
                options.is_internal = true;
            } else if option == "name" {
                options.name = Some(method_name(value(input, &option)?)?);
            } else if option == "errors" {
                options.errors = Some(value(input, &option)?);
            } else if !options.room.parse_option(&option, input)?
                && !options.outside.parse_option(&option, input)?
            {
                let known = if is_room {
                    "a room handler accepts `enter`, `join`, `watch`, `to`, `create`, `open`, `admit`, \
                     `deferred`, `name`, `idempotent`, `internal` and `errors`"
                } else {
                    "a handler accepts `name`, `concurrent`, `idempotent`, `internal` and `errors`"
                };
                let message = format!("unknown option `{option}`; {known}");
                return Err(Error::new(option.span(), message));
            }

            if !input.is_empty() {
                input.parse::<Token![,]>()?;
            }
        }
        Ok(options)
    }
}

fn method_name(name: LitStr) -> Result<LitStr> {
    let text = name.value();
    if text.is_empty() {
        return Err(Error::new(name.span(), "a handler name cannot be empty"));
    }
    if text.contains('.') {
        let message = "a handler name is the last part of its route, so it cannot contain a dot; name the \
                       service with `#[service(name = \"..\")]`";
        return Err(Error::new(name.span(), message));
    }
    Ok(name)
}

/// Checks the rules that apply to all methods.
fn check(sig: &Signature, mark: &Attribute, options: &ServiceOptions, mistakes: &mut Mistakes) {
    let mark = mark.path().to_token_stream();
    if sig.asyncness.is_none() {
        mistakes.add(sig.fn_token.span(), format!("a #[{mark}] method must be `async fn`"));
    }
    if !sig.generics.params.is_empty() {
        let message = format!(
            "a #[{mark}] method cannot be generic: a call from a client does not determine its types"
        );
        // Use a single token, because only nightly compilers can join spans.
        mistakes.add(sig.generics.lt_token.span(), message);
    }

    match sig.inputs.first() {
        Some(FnArg::Receiver(receiver)) => {
            if !matches!(receiver.kind, syn::ReceiverKind::Reference(..)) {
                mistakes.add(
                    receiver.span(),
                    format!(
                        "a #[{mark}] method must take `&self`{}",
                        if options.is_serial { " or `&mut self`" } else { "" }
                    ),
                );
            } else if let syn::ReceiverKind::Reference(_, _, Some(mutability)) = &receiver.kind
                && !options.is_serial
            {
                let message = "a service's handlers run concurrently, so they must take `&self`; to run \
                               one at a time with `&mut self`, write `#[service(serial)]`";
                mistakes.add(mutability.span(), message);
            }
        }
        _ => mistakes.add(sig.ident.span(), format!("a #[{mark}] method must take `&self`")),
    }

    for argument in sig.inputs.iter().filter_map(typed) {
        if let Type::ImplTrait(argument) = argument {
            mistakes.add(
                argument.span(),
                format!("an argument of a #[{mark}] method must have a concrete type, not `impl Trait`"),
            );
        }
    }
}

/// Checks the role-specific rules.
fn check_role(role: &Role, sig: &Signature, options: &ServiceOptions, mistakes: &mut Mistakes) {
    let call = match role {
        Role::Call(call) => call,
        Role::Left if options.room.is_none() => {
            return mistakes
                .add(sig.ident.span(), "only rooms have members that leave: write `#[service(room)]`");
        }
        Role::Presence(_) if options.room.is_none() => {
            return mistakes.add(sig.ident.span(), "only rooms have members: write `#[service(room)]`");
        }
        Role::Left | Role::Presence(_) | Role::Tick(_) | Role::Hook(_) | Role::Synced(_) => return,
    };

    call.room.check(call.is_internal, sig, options, mistakes);
    call.outside.check(call, sig, options, mistakes);
    if let Some(errors) = call.errors.as_ref()
        && !call.is_request
    {
        mistakes
            .add(errors.span(), "a notify handler cannot send errors to the client: make it a `#[request]`");
    }

    if call.is_request && matches!(sig.output, ReturnType::Default) {
        let message = "a request must return `Result<T>`, where `T: serde::Serialize`: the client waits \
                       for exactly one response; use `Result<()>` for an empty one";
        mistakes.add(sig.ident.span(), message);
    }
    if call.is_concurrent && options.is_serial {
        mistakes.add(
            sig.ident.span(),
            "a serial service runs its handlers one at a time, so they cannot be `concurrent`",
        );
    }
}

/// The type of an argument that is not `self`.
pub(super) fn typed(argument: &FnArg) -> Option<&Type> {
    match argument {
        FnArg::Typed(argument) => Some(&argument.ty),
        FnArg::Receiver(_) => None,
    }
}

fn method(role: Role, function: &ImplItemFn) -> Method {
    let output = match &function.sig.output {
        ReturnType::Default => None,
        ReturnType::Type(_, output) => Some((**output).clone()),
    };
    Method {
        role,
        ident: function.sig.ident.clone(),
        docs: docs(&function.attrs),
        cfgs: function.attrs.iter().filter(|attribute| attribute.path().is_ident("cfg")).cloned().collect(),
        arguments: function.sig.inputs.iter().filter_map(typed).cloned().collect(),
        output,
    }
}

/// A method's doc comment, without each line's leading space.
pub(crate) fn docs(attributes: &[Attribute]) -> String {
    let lines = attributes.iter().filter_map(|attribute| match &attribute.meta {
        Meta::NameValue(pair) if pair.path.is_ident("doc") => match &pair.value {
            syn::Expr::Lit(syn::ExprLit { lit: syn::Lit::Str(text), .. }) => Some(text.value()),
            _ => None,
        },
        _ => None,
    });
    let lines: Vec<_> = lines.map(|line| line.strip_prefix(' ').unwrap_or(&line).to_owned()).collect();
    lines.join("\n")
}

impl Method {
    pub(super) fn span(&self) -> Span {
        self.ident.span()
    }

    /// The return type for generated code. `impl Trait` cannot be named and is inferred.
    pub(super) fn output_type(&self) -> TokenStream {
        match &self.output {
            None => quote::quote!(()),
            Some(output) => {
                let tokens = output.to_token_stream();
                if names(tokens.clone(), "impl") { quote::quote!(_) } else { tokens }
            }
        }
    }
}

/// Whether an identifier or keyword occurs in `tokens`.
pub(super) fn names(tokens: TokenStream, name: &str) -> bool {
    tokens.into_iter().any(|token| match token {
        proc_macro2::TokenTree::Ident(ident) => ident == name,
        proc_macro2::TokenTree::Group(group) => names(group.stream(), name),
        _ => false,
    })
}
