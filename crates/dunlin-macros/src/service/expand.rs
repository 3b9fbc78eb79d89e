//! Generates the implementation of `Service`.

use std::collections::HashMap;

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens as _, format_ident, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{ItemImpl, LitStr, Type};

use super::method::{CallRole, Method, Role, names, period};
use super::options::ServiceOptions;
use super::{Mistakes, stubs, types};

pub(super) fn service(
    block: &ItemImpl,
    options: &ServiceOptions,
    methods: &[Method],
    mistakes: &mut Mistakes,
) -> TokenStream {
    let Some(name) = service_name(&block.self_ty, options) else {
        mistakes.add(
            block.self_ty.span(),
            "cannot derive a service name from this type: add `#[service(name = \"..\")]`",
        );
        return TokenStream::new();
    };
    let is_generic = !block.generics.params.is_empty();
    let mut routes = HashMap::new();
    let statements: Vec<_> = methods
        .iter()
        .filter_map(|method| {
            let statement = match &method.role {
                Role::Call(role) => {
                    let route = route_name(method, role, options);
                    if let Some(first) = routes.insert(route.clone(), &method.ident)
                        // Methods with different `cfg` conditions may share a route. The application checks
                        // routes again.
                        && method.cfgs.is_empty()
                    {
                        let message =
                            format!("route `{}.{route}` is already handled by `{first}`", name.value());
                        mistakes.add(method.span(), message);
                        return None;
                    }
                    route_statement(method, role, &route, options, is_generic)
                }
                Role::Tick(_) | Role::Hook(_) | Role::Left | Role::Presence(_) => {
                    hook_statement(method, options)
                }
                Role::Synced(part) => part.statement(method, options),
            };
            let cfgs = &method.cfgs;
            Some(quote!(#(#cfgs)* #statement))
        })
        .collect();
    let serializer = options.serializer.as_ref().map(|expression| quote!(service.serializer(#expression);));
    let events = options.events.iter().map(types::of_event);
    let self_ty = &block.self_ty;
    let (impl_generics, _, where_clause) = block.generics.split_for_impl();
    let client = stubs::client(block, &name, options, methods, mistakes);
    let (implemented, signature, mounted) = trait_of(&block.self_ty, options);
    let versions = version_methods(block, methods);
    let implementation = options.krate.import_for(&quote! {
        #[automatically_derived]
        impl #impl_generics __dunlin::service::#implemented for #self_ty #where_clause {
            const NAME: &'static str = #name;

            fn mount(#signature) {
                #[allow(unused_mut, reason = "a service of which every method is configured out changes nothing")]
                let mut service = #mounted;
                #serializer
                #(#statements)*
                #(#events)*
                service.done();
            }
        }

        #versions
    });
    quote!(#client #implementation)
}

/// The trait that the service implements, the parameters of its `mount` method, and that method's builder.
fn trait_of(self_ty: &Type, options: &ServiceOptions) -> (TokenStream, TokenStream, TokenStream) {
    match &options.room {
        Some(room) => (
            quote!(RoomService),
            quote!(mount: __dunlin::service::RoomMount<'_, Self>),
            room.mounted(options.mailbox, self_ty.span()),
        ),
        None => {
            (quote!(Service), quote!(self, mount: __dunlin::service::Mount<'_>), mounted(self_ty, options))
        }
    }
}

/// Generates an `impl` block with the parts' version methods, if any.
fn version_methods(block: &ItemImpl, methods: &[Method]) -> Option<TokenStream> {
    let versions = methods.iter().filter_map(|method| match &method.role {
        Role::Synced(part) => part.version_method(method),
        _ => None,
    });
    let versions: TokenStream = versions.collect();
    if versions.is_empty() {
        return None;
    }

    let self_ty = &block.self_ty;
    let (generics, _, where_clause) = block.generics.split_for_impl();
    Some(quote!(impl #generics #self_ty #where_clause { #versions }))
}

/// The trait for arguments of the service's handlers.
fn argument_trait(options: &ServiceOptions) -> TokenStream {
    let name = format_ident!("{}", if options.room.is_some() { "RoomArgument" } else { "Extract" });
    quote!(__dunlin::service::#name)
}

/// Uses the type's span, so that a missing `Send` error points there.
fn mounted(self_ty: &Type, options: &ServiceOptions) -> TokenStream {
    let mailbox = options.mailbox;
    if options.is_serial {
        quote_spanned!(at(self_ty.span())=> mount.serial::<Self>(self, #mailbox))
    } else {
        quote_spanned!(at(self_ty.span())=> mount.shared::<Self>(self))
    }
}

fn service_name(self_ty: &Type, options: &ServiceOptions) -> Option<LitStr> {
    if let Some(name) = &options.name {
        return Some(name.clone());
    }
    let Type::Path(path) = self_ty else { return None };
    let ident = &path.path.segments.last()?.ident;
    Some(LitStr::new(&ident.to_string(), ident.span()))
}

pub(super) fn route_name(method: &Method, role: &CallRole, options: &ServiceOptions) -> String {
    match &role.name {
        Some(name) => name.value(),
        // The method `r#move` has the route `move`.
        None => options.case.apply(method.ident.to_string().trim_start_matches("r#")),
    }
}

fn route_statement(
    method: &Method,
    role: &CallRole,
    route: &str,
    options: &ServiceOptions,
    is_generic: bool,
) -> TokenStream {
    let kind = format_ident!("{}", if role.is_request { "Request" } else { "Notify" });
    let CallRole { is_concurrent, is_idempotent, is_internal, .. } = role;
    let docs = &method.docs;
    let needs = route_needs(method, role, options);
    let body = call_body(method, role, options, is_generic);
    let names_room = role.room.is_in_call();
    let never_enters = role.room.is_named_without_entering();
    let changes_call = role.outside.admits() || !role.outside.extracted(method).is_empty();
    let call = if changes_call { quote!(mut call) } else { quote!(call) };

    // A block, so that `cfg` applies to all of it.
    quote! {{
        let mut route = __dunlin::service::RouteSpec::new(
            #route,
            __dunlin::service::RouteKind::#kind,
            #needs,
            || __dunlin::service::codegen::route_fn(|#call: __dunlin::service::Call| #body),
        );
        route.is_concurrent = #is_concurrent;
        route.is_idempotent = #is_idempotent;
        route.is_internal = #is_internal;
        route.names_room = #names_room;
        route.never_enters = #never_enters;
        route.docs = #docs;
        service.route(&route);
    }}
}

/// Generates code for a hook or tick, which clients don't call.
fn hook_statement(method: &Method, options: &ServiceOptions) -> TokenStream {
    let setting = match method.role {
        Role::Left => Setting::leaving(),
        Role::Presence(_) => Setting::of_member(),
        _ => Setting::of(options),
    };
    let (needs, body) = hook_parts(method, &setting);

    match &method.role {
        Role::Tick(every) => {
            let every = period::expression(*every);
            quote!(service.every(#every, #needs, #body);)
        }
        Role::Hook(stage) => {
            let stage = format_ident!("{stage}");
            quote!(service.hook(__dunlin::service::Stage::#stage, #needs, #body);)
        }
        Role::Left => quote!(service.left(#needs, #body);),
        Role::Presence(name) => {
            let name = format_ident!("{name}");
            quote!(service.#name(#needs, #body);)
        }
        Role::Call(_) | Role::Synced(_) => TokenStream::new(),
    }
}

fn route_needs(method: &Method, role: &CallRole, options: &ServiceOptions) -> TokenStream {
    let argument = argument_trait(options);
    let arguments = role.outside.extracted(method).iter();
    let arguments = arguments.map(|ty| quote_spanned!(at(ty.span())=> <#ty as #argument>::needs(needs);));

    let output = method.output_type();
    // A type that cannot be named has no known requirements.
    let has_known_output = role.is_request && !role.outside.is_deferred() && output.to_string() != "_";
    let output = if has_known_output {
        Some(quote_spanned!(at(method.span())=> <#output as __dunlin::service::RequestOutput>::needs(needs);))
    } else {
        None
    };

    let admit = role.outside.needs();
    let fallback = if options.has_json_fallback { Some(json_fallback(method, role)) } else { None };
    let types = if role.is_internal { None } else { Some(types::of_route(method, role, options)) };

    quote! {
        |needs: &mut __dunlin::service::Needs| {
            let _ = &needs;
            #fallback
            #admit
            #(#arguments)*
            #output
            #types
        }
    }
}

/// The fallback depends on the response's type, which a deferred handler doesn't otherwise declare.
fn json_fallback(method: &Method, role: &CallRole) -> TokenStream {
    let deferred = if role.outside.is_deferred() { stubs::response_type(method, role) } else { None };
    let response = deferred.map(|ty| quote!(<#ty as __dunlin::service::IntoReply>::needs(needs);));
    quote!(needs.json_fallback(); #response)
}

/// Generates the check that at most one argument reads the payload. It runs once the types are known, which
/// for a generic service is at instantiation.
fn one_reader(method: &Method, types: &[Type], options: &ServiceOptions, is_generic: bool) -> TokenStream {
    if types.len() < 2 {
        return TokenStream::new();
    }
    let argument = argument_trait(options);
    let check = quote_spanned! {at(method.span())=>
        __dunlin::service::codegen::one_reads_the_body(&[#(<#types as #argument>::READS_BODY),*])
    };
    let is_generic = is_generic || types.iter().any(|ty| names(ty.to_token_stream(), "Self"));
    if is_generic { quote!(const { #check };) } else { quote!(const _: () = #check;) }
}

fn call_body(method: &Method, role: &CallRole, options: &ServiceOptions, is_generic: bool) -> TokenStream {
    let names = argument_names(method);
    let types = role.outside.extracted(method);
    let argument = argument_trait(options);
    let extracted = names.iter().zip(types).map(
        |(name, ty)| quote_spanned!(at(ty.span())=> let #name = <#ty as #argument>::extract(&mut call)?;),
    );
    let one_reader = one_reader(method, types, options, is_generic);

    let ident = &method.ident;
    let ty = method.output_type();
    let finish = finish(method, role);
    if options.room.is_some() {
        let target = role.room.target(method, &names);
        let completed = names.iter().zip(types).map(|(name, ty)| {
            quote_spanned!(at(ty.span())=> let #name = <#ty as #argument>::complete(#name, room);)
        });
        let first = role.outside.first();
        let before_turn = role.outside.before_turn(names.last());
        let response = role.outside.after_turn(quote_spanned! {at(method.span())=>
            __dunlin::service::codegen::in_room::<Self, _>(call, target, move |service, room, call| {
                ::std::boxed::Box::pin(async move {
                    let _ = room;
                    #(#completed)*
                    let output = Self::#ident(service, #(#names),*).await;
                    #finish
                })
            }).await
        });

        return quote_spanned! {at(method.span())=>
            async move {
                #one_reader
                #first
                #(#extracted)*
                let target = #target;
                #before_turn
                #response
            }
        };
    }

    let output = if options.is_serial {
        quote_spanned! {at(method.span())=>
            __dunlin::service::codegen::ask::<Self, #ty, _>(&call, move |service| {
                ::std::boxed::Box::pin(async move { Self::#ident(service, #(#names),*).await })
            }).await?
        }
    } else {
        quote_spanned! {at(method.span())=>
            Self::#ident(__dunlin::service::codegen::service_of::<Self>(&call)?, #(#names),*).await
        }
    };

    quote_spanned! {at(method.span())=>
        async move {
            #one_reader
            #(#extracted)*
            let output = #output;
            #finish
        }
    }
}

/// Generates the conversion from a handler's output to a response.
fn finish(method: &Method, role: &CallRole) -> TokenStream {
    let ty = method.output_type();
    if role.outside.is_deferred() {
        quote_spanned!(at(method.span())=> defer(output, call))
    } else if role.is_request {
        quote_spanned!(at(method.span())=> <#ty as __dunlin::service::RequestOutput>::finish(output, &call))
    } else {
        quote_spanned!(at(method.span())=>
            __dunlin::service::codegen::finish_notify(<#ty as __dunlin::service::NotifyOutput>::outcome(output), &call))
    }
}

/// The parameters of a hook's or tick's generated function, and the trait for its arguments.
struct Setting {
    given: TokenStream,
    argument: TokenStream,
    needs: TokenStream,
    take: TokenStream,
}

impl Setting {
    fn of(options: &ServiceOptions) -> Self {
        if options.room.is_some() {
            return Self {
                given: quote!(room, app),
                argument: quote!(__dunlin::service::FromRoom),
                needs: quote!(room_needs),
                take: quote!(from_room(room, app)),
            };
        }
        Self {
            given: quote!(app),
            argument: quote!(__dunlin::service::FromApp),
            needs: quote!(app_needs),
            take: quote!(from_app(app)),
        }
    }

    /// For methods with `#[left]`.
    fn leaving() -> Self {
        Self {
            given: quote!(leaver, room, app),
            argument: quote!(__dunlin::service::FromLeaver),
            needs: quote!(leaver_needs),
            take: quote!(from_leaver(leaver, room, app)),
        }
    }

    /// For methods with `#[dropped]` or `#[reconnected]`.
    fn of_member() -> Self {
        Self {
            given: quote!(member, room, app),
            argument: quote!(__dunlin::service::FromMember),
            needs: quote!(member_needs),
            take: quote!(from_member(member, room, app)),
        }
    }
}

/// Generates the requirements of a hook or tick, and its function.
fn hook_parts(method: &Method, setting: &Setting) -> (TokenStream, TokenStream) {
    let Setting { given, argument, needs: needs_of, take } = setting;
    let names = argument_names(method);
    let types = &method.arguments;
    let needs = types.iter().map(|ty| quote_spanned!(at(ty.span())=> <#ty as #argument>::#needs_of(needs);));
    let taken = names
        .iter()
        .zip(types)
        .map(|(name, ty)| quote_spanned!(at(ty.span())=> let #name = <#ty as #argument>::#take?;));

    let ident = &method.ident;
    let ty = method.output_type();
    let needs = quote! {
        |needs: &mut __dunlin::service::Needs| {
            let _ = &needs;
            #(#needs)*
        }
    };
    let body = quote_spanned! {at(method.span())=>
        |service, #given| {
            ::std::boxed::Box::pin(async move {
                let _ = (#given,);
                #(#taken)*
                let output = Self::#ident(service, #(#names),*).await;
                <#ty as __dunlin::service::NotifyOutput>::outcome(output)
            })
        }
    };
    (needs, body)
}

/// Each name has the span of its type, so that an error about its value, such as that of `admit`, points at
/// the argument.
fn argument_names(method: &Method) -> Vec<proc_macro2::Ident> {
    let name = |(index, ty): (usize, &Type)| format_ident!("argument_{}", index, span = at(ty.span()));
    method.arguments.iter().enumerate().map(name).collect()
}

/// Span for generated code: errors point at `span`, and lints treat the code as generated.
pub(super) fn at(span: Span) -> Span {
    Span::call_site().located_at(span)
}
