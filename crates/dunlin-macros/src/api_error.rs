//! `#[derive(ApiError)]`: converts an enum to `dunlin::Error` and declares its codes.

use std::collections::HashMap;

use proc_macro2::{Span, TokenStream};
use quote::{format_ident, quote, quote_spanned};
use syn::ext::IdentExt as _;
use syn::parse::ParseStream;
use syn::spanned::Spanned as _;
use syn::{Data, DeriveInput, Error, Fields, Ident, LitInt, Result, Token, Variant};

use crate::crate_path::CratePath;
use crate::probe::probed_type;
use crate::service::docs;

/// The first code that the framework never uses.
const CODE_MIN: u32 = 1000;

pub(crate) fn expand(item: TokenStream) -> Result<TokenStream> {
    let item: DeriveInput = syn::parse2(item)?;
    let Data::Enum(data) = &item.data else {
        return Err(Error::new(
            item.ident.span(),
            "`ApiError` can only be derived for an enum, with a variant for each code",
        ));
    };
    let name = &item.ident;
    let mut arms = Vec::new();
    let mut declarations = Vec::new();
    let mut used = HashMap::new();
    for variant in &data.variants {
        let literal = code_of(variant)?;
        let code: u32 = literal.base10_parse()?;
        if code < CODE_MIN {
            let message =
                format!("codes below {CODE_MIN} are reserved for the framework: use {CODE_MIN} or higher");
            return Err(Error::new(literal.span(), message));
        }
        if let Some(first) = used.insert(code, &variant.ident) {
            return Err(Error::new(literal.span(), format!("`{first}` already uses code {code}")));
        }
        arms.push(conversion(name, variant, code)?);
        declarations.push(declaration(variant, code));
    }
    let (impl_generics, type_generics, where_clause) = item.generics.split_for_impl();
    Ok(crate_path(&item)?.import_for(&quote! {
        #[automatically_derived]
        impl #impl_generics ::core::convert::From<#name #type_generics> for __dunlin::Error #where_clause {
            fn from(error: #name #type_generics) -> Self {
                match error { #(#arms)* }
            }
        }

        #[automatically_derived]
        impl #impl_generics __dunlin::ApiError for #name #type_generics #where_clause {
            fn declare(needs: &mut __dunlin::service::Needs) {
                let _ = &needs;
                __dunlin::__with_schema! { #(#declarations)* }
            }
        }
    }))
}

/// The path in `#[api_error(crate = PATH)]`.
fn crate_path(item: &DeriveInput) -> Result<CratePath> {
    let attribute = item.attrs.iter().find(|attribute| attribute.path().is_ident("api_error"));
    attribute.map_or(Ok(CratePath::default()), |attribute| {
        attribute.parse_args_with(|input: ParseStream<'_>| {
            input.parse::<Token![crate]>()?;
            input.parse::<Token![=]>()?;
            input.parse()
        })
    })
}

fn code_of(variant: &Variant) -> Result<LitInt> {
    let attribute = variant.attrs.iter().find(|attribute| attribute.path().is_ident("code"));
    attribute
        .ok_or_else(|| Error::new(variant.ident.span(), "give this error a code: `#[code(1001)]`"))?
        .parse_args()
}

/// The match arm that converts a variant. The message is the first paragraph of its doc comment, or else its
/// name.
fn conversion(name: &Ident, variant: &Variant, code: u32) -> Result<TokenStream> {
    let ident = &variant.ident;
    let docs = docs(&variant.attrs);
    let message = docs.lines().take_while(|line| !line.trim().is_empty()).collect::<Vec<_>>().join(" ");
    let message = if message.is_empty() { ident.unraw().to_string() } else { message };
    let error = quote!(__dunlin::Error::new(#code, #message));

    Ok(match &variant.fields {
        fields if fields.is_empty() => quote!(#name::#ident { .. } => #error,),
        Fields::Unnamed(fields) if fields.unnamed.len() == 1 => {
            let details = quote_spanned!(Span::call_site().located_at(fields.span())=> __dunlin::service::codegen::ErrorField::to_json(&details));
            quote!(#name::#ident(details) => #error.with_details(#details),)
        }
        Fields::Named(fields) => {
            let names: Vec<_> = fields.named.iter().filter_map(|field| field.ident.as_ref()).collect();
            let keys = names.iter().map(|name| name.unraw().to_string());
            let values = names.iter().map(|name| format_ident!("field_{}", name, span = name.span()));
            let values: Vec<_> = values.collect();
            quote! {
                #name::#ident { #(#names: #values),* } => {
                    #error.with_details(__dunlin::service::codegen::error_details(&[#((#keys, &#values)),*]))
                }
            }
        }
        fields => {
            return Err(Error::new(fields.span(), "error details must be a single value or named fields"));
        }
    })
}

fn declaration(variant: &Variant, code: u32) -> TokenStream {
    let name = variant.ident.unraw().to_string();
    let docs = docs(&variant.attrs);
    let fields = variant.fields.iter().map(|field| {
        let key = field.ident.as_ref().map(|name| name.unraw().to_string()).unwrap_or_default();
        let probed = probed_type("AsValue", &field.ty);
        quote!((#key, #probed))
    });
    quote!(needs.types().add_error(#code, #name, #docs, &[#(#fields),*]);)
}
