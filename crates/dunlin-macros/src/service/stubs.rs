//! Generates the stubs that other nodes use to call a service, one for each handler whose signature
//! determines its payload and response types.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::{GenericArgument, Ident, ItemImpl, LitStr, PathArguments, Type};

use super::Mistakes;
use super::expand::route_name;
use super::method::{CallRole, Method, Role, names};
use super::options::ServiceOptions;

pub(super) fn client(
    block: &ItemImpl,
    name: &LitStr,
    options: &ServiceOptions,
    methods: &[Method],
    mistakes: &mut Mistakes,
) -> TokenStream {
    if !options.has_client {
        return TokenStream::new();
    }
    let ident = match &*block.self_ty {
        Type::Path(path) if block.generics.params.is_empty() => path.path.segments.last(),
        _ => None,
    };
    let Some(ident) = ident.map(|segment| &segment.ident) else {
        mistakes.add(
            syn::spanned::Spanned::span(&block.self_ty),
            "`client` requires a named service type without generic parameters",
        );
        return TokenStream::new();
    };
    let client = format_ident!("{ident}Client");
    let mut stubs = Vec::new();
    let mut encoded_stubs = Vec::new();
    for method in methods {
        let Role::Call(role) = &method.role else { continue };
        if method.arguments.iter().any(is_encoded) {
            encoded_stubs.extend(stub(method, role, name, options, &TokenStream::new()));
        } else {
            stubs.extend(stub(method, role, name, options, &quote!(pub(crate))));
        }
    }

    let extension = extension(&client, &encoded_stubs);
    let docs = format!("Calls the service `{}` on a node that has it.", name.value());
    quote! {
        #[doc = #docs]
        #[derive(Debug, Clone, Copy)]
        pub(crate) struct #client;

        #[automatically_derived]
        #[allow(dead_code, reason = "not every handler is called by other nodes")]
        impl #client {
            #(#stubs)*
        }

        #extension
    }
}

/// The stubs for `Proto` and `Raw` are in a trait, so that a program can write its own with the same names.
fn extension(client: &Ident, stubs: &[TokenStream]) -> TokenStream {
    if stubs.is_empty() {
        return TokenStream::new();
    }

    let extension = format_ident!("{client}Ext");
    quote! {
        /// Calls the handlers that take `Proto` or `Raw`.
        #[allow(dead_code, reason = "not every handler is called by other nodes")]
        pub(crate) trait #extension {
            #(#stubs)*
        }

        #[automatically_derived]
        impl #extension for #client {}
    }
}

fn stub(
    method: &Method,
    role: &CallRole,
    name: &LitStr,
    options: &ServiceOptions,
    visibility: &TokenStream,
) -> Option<TokenStream> {
    let route = format!("{}.{}", name.value(), route_name(method, role, options));
    let response = response_type(method, role)?;
    let payload = method.arguments.iter().find_map(payload_type);
    // A stub can't name these types.
    if ["impl", "Self"].iter().any(|word| names(quote!(#payload #response), word)) {
        return None;
    }

    let (parameter, body) = match payload {
        Some(payload) => (quote!(, body: &#payload), quote!(body)),
        None => (TokenStream::new(), quote!(&())),
    };
    let ident = &method.ident;
    let cfgs = &method.cfgs;
    let docs = &method.docs;
    let krate = &options.krate;

    // The stub's receiver, which is a `RoomRef` if the payload doesn't contain the room key.
    let callee = match &options.room {
        None => quote!(Cluster),
        Some(_) if role.room.is_in_call() => quote!(Rooms),
        Some(_) => quote!(RoomRef),
    };
    // With `for`, a bound is checked only where the function is called. So handlers for clients need no
    // traits for the other direction.
    let payload_bound = payload.map(|payload| quote!(for<'__a> #payload: #krate::serializer::ToPayload,));

    // `Self` would mean the client here, so the node must find such a serializer by its name.
    let call = match &options.serializer {
        Some(serializer) if !names(quote!(#serializer), "Self") => quote!({
            let serializer = ::core::convert::Into::into(#serializer);
            #krate::service::codegen::call_service(callee, #route, #body, serializer)
        }),
        _ => quote!(callee.call(#route, #body)),
    };

    Some(quote! {
        #(#cfgs)*
        #[doc = #docs]
        #visibility async fn #ident(callee: &#krate::#callee #parameter) -> #krate::Result<#response>
        where
            for<'__a> #response: #krate::serializer::FromPayload,
            #payload_bound
        {
            #call.await
        }
    })
}

/// The type of a handler's response, if its signature spells it out.
pub(super) fn response_type(method: &Method, role: &CallRole) -> Option<TokenStream> {
    let Some(output) = &method.output else { return Some(quote!(())) };
    let response = parameter_of(output, "Result")?;
    let response = if role.outside.is_deferred() { parameter_of(response, "Deferred")? } else { response };
    Some(quote!(#response))
}

/// The type that a caller passes for an argument that reads the payload.
fn payload_type(argument: &Type) -> Option<&Type> {
    if is_encoded(argument) {
        return Some(argument);
    }
    parameter_of(argument, "Msg")
}

fn is_encoded(argument: &Type) -> bool {
    is_named(argument, "Proto") || is_named(argument, "Raw")
}

pub(super) fn is_named(ty: &Type, name: &str) -> bool {
    matches!(ty, Type::Path(path) if path.path.segments.last().is_some_and(|last| last.ident == name))
}

/// The first type parameter of a type with this name.
fn parameter_of<'a>(ty: &'a Type, name: &str) -> Option<&'a Type> {
    let Type::Path(path) = ty else { return None };
    let last = path.path.segments.last()?;
    if last.ident != name {
        return None;
    }
    let PathArguments::AngleBracketed(arguments) = &last.arguments else { return None };
    arguments.args.iter().find_map(|argument| match argument {
        GenericArgument::Type(ty) => Some(ty),
        _ => None,
    })
}
