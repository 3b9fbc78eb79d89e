//! The builder's methods for what else the client port serves: pages, other protocols and a web app.

use bytes::Bytes;
use dunlin_wire::ws::OriginPolicy;

use super::App;
use crate::adapter::{AdapterPath, ProtocolAdapter};
use crate::app::StartError;
use crate::app::parts::Parts;
use crate::edge::{ContentEncoding, LentConnection};

impl App {
    /// Serves a static file on the client port, for example at `/` or `/app.js`.
    ///
    /// Responses support `ETag`, ranges and gzip; this call compresses the file. Paths are compared after
    /// percent-decoding, and `/help` redirects to a page at `/help/`.
    ///
    /// Pages have no restrictions unless you set a
    /// [`content_security_policy`](Self::content_security_policy).
    ///
    /// The methods are `GET` and `HEAD`, and the query is ignored. An idle connection stays open for 75 s,
    /// unless an eighth of all connections already do. A request with `Cache-Control: no-cache` closes it, so
    /// that a check for a new version can reach other nodes.
    ///
    /// All downloads share one copy of a file. Each adds about 64 KiB for TLS, and the kernel's send buffer.
    /// One that stalls is cut off after `write_timeout`, or on Linux after up to six times that.
    ///
    /// A file's `ETag` is the same on all nodes, and a browser receives 304 for an unchanged one. Files of
    /// 1 KiB or more are compressed, except audio, video and bitmap images. Uncompressed files support
    /// ranges, so media can seek and downloads can resume. A redirect keeps a reverse proxy's path prefix.
    ///
    /// ```
    /// let html = r#"<!doctype html><script type="module" src="/app.js"></script>"#;
    /// let app = dunlin::App::new()
    ///     .page("/", "text/html; charset=utf-8", html)
    ///     .page("/app.js", "text/javascript", "document.body.append('hello')");
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn page(self, path: &str, content_type: &str, body: impl Into<Bytes>) -> Self {
        self.with(|parts| parts.pages.insert(path, content_type, body.into()))
    }

    /// Serves a file that is already compressed, as in a Unity export. `content_type` is that of its content.
    ///
    /// After a [`page`](Self::page) with the same path, this adds a form for the clients that accept the
    /// encoding. Otherwise, all clients receive it.
    ///
    /// ```
    /// use dunlin::{App, ContentEncoding};
    ///
    /// fn app() -> std::io::Result<App> {
    ///     let wasm = std::fs::read("Build/game.wasm.br")?;
    ///     let app = App::new();
    ///     Ok(app.compressed_page("/Build/game.wasm.br", "application/wasm", ContentEncoding::Brotli, wasm))
    /// }
    /// ```
    #[must_use]
    pub fn compressed_page(
        self,
        path: &str,
        content_type: &str,
        encoding: ContentEncoding,
        body: impl Into<Bytes>,
    ) -> Self {
        self.with(|parts| parts.pages.insert_compressed(path, content_type, encoding, body.into()))
    }

    /// Adds a header to the pages whose paths start with `prefix`. For each name, the longest prefix wins,
    /// and an empty value omits the header. It replaces dunlin's own, such as `Cache-Control`.
    ///
    /// The application fails to start with [`StartError::PageHeader`] if the header is malformed, or if it
    /// describes the body or the connection, as `Content-Length` does.
    ///
    /// ```
    /// // A Godot export with threads must be cross-origin isolated.
    /// let app = dunlin::App::new()
    ///     .page_header("/", "Cross-Origin-Opener-Policy", "same-origin")
    ///     .page_header("/", "Cross-Origin-Embedder-Policy", "require-corp")
    ///     .page_header("/music/", "Cache-Control", "max-age=86400");
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn page_header(self, prefix: &str, name: &str, value: &str) -> Self {
        self.with(|parts| parts.pages.add_header(prefix, name, value))
    }

    /// Returns the error that a [`page_header`](Self::page_header) would cause at the start.
    ///
    /// # Errors
    ///
    /// [`StartError::PageHeader`].
    #[doc(hidden)] // Hidden because it changes together with `dunlin-node`.
    pub fn check_page_headers(&self) -> Result<(), StartError> {
        self.parts.lock().as_deref().map_or(Ok(()), Parts::check_page_headers)
    }

    /// Serves `html` when a browser navigates to a path without a [page](Self::page), so that a single-page
    /// app can have links such as `/game/7`. A missing script or image is still a 404.
    #[must_use]
    pub fn fallback_page(self, html: impl Into<Bytes>) -> Self {
        self.with(|parts| parts.pages.set_fallback(html.into()))
    }

    /// Sets the `Content-Security-Policy` header for all pages. By default, and with `None`, they have none,
    /// which allows inline scripts and libraries from other hosts.
    ///
    /// ```
    /// let policy = "default-src 'self'; script-src 'self' https://cdn.example; connect-src 'self' ws: wss:";
    /// let app = dunlin::App::new()
    ///     .page("/", "text/html", "<script src=\"https://cdn.example/vue.js\"></script>")
    ///     .content_security_policy(policy);
    /// # drop(app);
    /// ```
    #[must_use]
    pub fn content_security_policy<'a>(self, policy: impl Into<Option<&'a str>>) -> Self {
        self.with(|parts| parts.pages.set_policy(policy.into()))
    }

    /// Routes requests for `path` to a protocol adapter. A trailing slash matches everything below the path,
    /// and a leading `*` any prefix. `origin` overrides [`GateConfig::origin`](crate::GateConfig::origin).
    /// Only for `dunlin-api`.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    #[must_use]
    pub fn adapter(
        self,
        path: &str,
        origin: Option<OriginPolicy>,
        open: impl Fn() -> Box<dyn ProtocolAdapter> + Send + Sync + 'static,
    ) -> Self {
        self.with(|parts| {
            parts.adapters.push(AdapterPath { path: path.to_owned(), origin, open: Box::new(open) });
        })
    }

    /// Lends `serve` each connection with an HTTP request that is not an upgrade, and not for a page, a
    /// health check or a protocol adapter. It runs on a shard, so it must only pass the connection on. Only
    /// for `dunlin-scripts`.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-scripts`.
    #[must_use]
    pub fn web_app(self, serve: impl Fn(LentConnection) + Send + Sync + 'static) -> Self {
        self.with(|parts| parts.web_app = Some(Box::new(serve)))
    }

    /// Makes `path` an alias for `meant`, which is `/readyz` or `/healthz`. Pages take precedence. Only for
    /// `dunlin-api`.
    #[doc(hidden)] // Hidden because it changes together with `dunlin-api`.
    #[must_use]
    pub fn health_alias(self, path: &'static str, meant: &'static str) -> Self {
        self.with(|parts| parts.pages.health_aliases.extend([(path, meant)]))
    }
}
