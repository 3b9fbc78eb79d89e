//! The settings that every section with a web app's URL has, defined once.
//!
//! They are a macro because `#[serde(flatten)]` buffers the values of a nested struct. An error then names
//! neither the setting nor its line.

/// Declares a section's struct with the shared fields in place of `..requests` and `..tls`. That is where
/// `check-config --show` lists them. Each section declares `url`, `secret_file` and `timeout` itself, because
/// their types, defaults or descriptions differ.
///
/// The caller must import [`unless_empty`](crate::values::unless_empty), which serde finds by its name.
#[doc(hidden)] // Hidden because only `dunlin-node` declares a further section.
#[macro_export]
macro_rules! endpoint_section {
    (
        $(#[$attribute:meta])*
        pub struct $name:ident {
            $($(#[$first_meta:meta])* $first_vis:vis $first:ident: $first_type:ty,)*
            ..requests,
            $($(#[$middle_meta:meta])* $middle_vis:vis $middle:ident: $middle_type:ty,)*
            ..tls,
            $($(#[$last_meta:meta])* $last_vis:vis $last:ident: $last_type:ty,)*
        }
    ) => {
        $(#[$attribute])*
        pub struct $name {
            $($(#[$first_meta])* $first_vis $first: $first_type,)*
            /// Inline signing secrets, separated by commas. Overrides `secret_file`. One of the two is
            /// required.
            #[serde(default, deserialize_with = "unless_empty")]
            pub secret: Option<$crate::values::Secret>,
            /// Unix socket to connect to instead of the URL's host.
            #[serde(default)]
            pub unix_socket: Option<::std::path::PathBuf>,
            /// Headers to add to every request, such as `host` or `x-forwarded-proto`. Put secrets in
            /// `fixed_header_files`.
            #[serde(default)]
            pub fixed_headers: ::std::collections::BTreeMap<String, String>,
            /// Like `fixed_headers`, but each value is read from a file. Reloaded when the files change.
            #[serde(default)]
            pub fixed_header_files: ::std::collections::BTreeMap<String, ::std::path::PathBuf>,
            $($(#[$middle_meta])* $middle_vis $middle: $middle_type,)*
            /// CA certificate for verifying your web app. Not needed for a public CA.
            #[serde(default)]
            pub authority: Option<::std::path::PathBuf>,
            /// Client certificate and key that the node presents to your web app, as PEM files.
            #[serde(default)]
            pub tls: Option<$crate::values::Certificate>,
            $($(#[$last_meta])* $last_vis $last: $last_type,)*
        }

        impl $name {
            /// Returns a service at `url` with this section's shared settings, and defaults for the others.
            #[allow(dead_code, reason = "`HttpService` itself and builds without it convert nothing")]
            fn service_at(&self, url: &str) -> $crate::HttpService {
                $crate::HttpService {
                    secret: self.secret.clone(),
                    unix_socket: self.unix_socket.clone(),
                    fixed_headers: self.fixed_headers.clone(),
                    fixed_header_files: self.fixed_header_files.clone(),
                    authority: self.authority.clone(),
                    tls: self.tls.clone(),
                    ..$crate::HttpService::new(url)
                }
            }
        }
    };
}
