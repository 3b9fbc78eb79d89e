//! Generates the statements that declare a service's types for typed clients. They expand to nothing without
//! `dunlin`'s `schema` feature.

use proc_macro2::TokenStream;
use quote::quote;
use syn::Type;

use super::method::{CallRole, Method};
use super::options::ServiceOptions;
use crate::probe::{probe, probed_type};

/// Statements for a route's requirements function, whose parameter is `needs`.
pub(super) fn of_route(method: &Method, role: &CallRole, options: &ServiceOptions) -> TokenStream {
    let arguments = role.outside.extracted(method).iter().map(|ty| probed_type("AsArgument", ty));
    let output = match &method.output {
        Some(ty) if role.is_request => {
            let response = probed_type("AsOutput", ty);
            let errors = probe("AsOutput", ty);
            Some(quote!(needs.types().add_response(#response); #errors.probed_errors(needs);))
        }
        _ => None,
    };
    let errors = role.errors.as_ref().map(|ty| quote!(<#ty as __dunlin::ApiError>::declare(needs);));
    let room = options.room.as_ref().map(|_| {
        let (target, field) = role.room.described();
        let field = field.map_or(quote!(None), |field| quote!(Some(#field)));
        quote!(needs.types().add_room(#target, ::core::option::Option::#field);)
    });

    quote! {
        #errors
        __dunlin::__with_schema! { #(needs.types().add_argument(#arguments);)* #output #room }
    }
}

/// Statements for the service's mount function, whose builder is `service`.
pub(super) fn of_part(name: &str, method: &Method) -> Option<TokenStream> {
    let part = probed_type("AsValue", method.output.as_ref()?);
    Some(quote!(__dunlin::__with_schema! { service.types().add_part(#name, #part); }))
}

/// Statements that declare an event in the mount function.
pub(super) fn of_event(event: &Type) -> TokenStream {
    let probed = probed_type("AsBody", event);
    quote! {
        // Even without schemas, check that it is an event and mark it as used.
        let _ = <#event as __dunlin::Event>::ROUTE;
        __dunlin::__with_schema! { service.types().add_event::<#event>(#probed); }
    }
}
