//! HTTP services: the gate calls a web application over HTTP and applies its reply.
//!
//! - `settings.rs`: an application's settings. `check.rs` validates them, and `error.rs` has their errors.
//!   `url.rs`: its URL. `headers.rs`: its fixed headers.
//! - `handler.rs`: a service's routes. `login.rs`: client authentication. `subscribe.rs`: subscription
//!   authorization.
//! - `request.rs`: request bodies and signed headers. `secret.rs`: secrets and signatures.
//! - `response.rs`: response classification. `rejection.rs`: the client's error for a 4xx. `diagnosis.rs`:
//!   log messages.
//! - `reply.rs`: reply fields. `effects.rs`: their effects on the session. `event.rs`: events for clients on
//!   any node.
//! - `application.rs`: concurrency limits, deadlines and retries. `circuits.rs`: circuit breakers, built on
//!   the state machine in `breaker.rs`.
//! - `endpoint.rs`, `transport.rs`: signed requests, and connections.
//! - `meter.rs`: metrics. `exchanges.rs`: requests and responses for the playground.
//!
//! Invariants: a call reaches the application at most once, unless its method is idempotent; an application's
//! pages never reach a client; secrets, query values and fixed header values never appear in errors, logs or
//! `Debug` output.

mod application;
mod breaker;
mod check;
mod circuits;
pub(crate) mod diagnosis;
pub(crate) mod effects;
pub(crate) mod endpoint;
mod error;
mod event;
mod exchanges;
mod handler;
mod headers;
mod login;
mod meter;
mod rejection;
mod reply;
pub(crate) mod request;
pub(crate) mod response;
mod secret;
pub(crate) mod settings;
mod subscribe;
pub(crate) mod transport;
mod url;

use dunlin::App;
use dunlin_http::BoxRoundTripper;

pub use error::SetupError;
pub use exchanges::{Exchange, observe_exchanges};
pub use secret::{SecretError, new_secret};
pub(crate) use settings::{HttpService, Login};

use handler::HttpHandler;
use login::HttpLogin;

/// Adds HTTP-backed services to an application.
pub trait HttpServices: Sized {
    /// Forwards the `service.*` routes that have no Rust handler to a web application. This lets you migrate
    /// a service to Rust one route at a time.
    ///
    /// ```no_run
    /// use dunlin::App;
    /// use dunlin_api::{HttpService, HttpServices as _};
    ///
    /// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
    /// let chat = HttpService::new("http://127.0.0.1:8000/chat").secret_file("dunlin.secret");
    /// App::new().http_service("Chat", chat)?.serve("127.0.0.1:3250").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`SetupError`] when the URL, the secret or a certificate cannot be used, or no tokio runtime is
    /// running.
    fn http_service(self, service: &str, settings: HttpService) -> Result<Self, SetupError>;

    /// Lets a web application authenticate each connecting client. It receives what the client sent as
    /// `user`, and its reply may log the session in and set the login's expiry. If it returns an error, the
    /// client is rejected with that code.
    ///
    /// # Errors
    ///
    /// Same as [`http_service`](Self::http_service).
    fn http_login(self, settings: Login) -> Result<Self, SetupError>;
}

impl HttpServices for App {
    fn http_service(self, service: &str, settings: HttpService) -> Result<Self, SetupError> {
        let handler = HttpHandler::new(service, settings)?;
        Ok(self.catch_all(service, handler))
    }

    fn http_login(self, settings: Login) -> Result<Self, SetupError> {
        let login = HttpLogin::new(&settings)?;
        let app = self.configure(|gate| gate.upgrade_headers.extend(settings.headers));
        Ok(app.validate_first(move |session, handshake| login.clone().admit(session, handshake)))
    }
}

/// Like [`HttpServices::http_login`], for a web app that only this node can reach, through `transport`. Its
/// requests are not signed, and carry the gate's `upgrade_headers`. Only for `dunlin-scripts`.
///
/// # Errors
///
/// Same as [`HttpServices::http_login`].
#[doc(hidden)] // Hidden because it changes together with `dunlin-scripts`.
pub fn login_through(app: App, transport: BoxRoundTripper) -> Result<App, SetupError> {
    let login = HttpLogin::private(transport)?;
    Ok(app.validate_first(move |session, handshake| login.clone().admit(session, handshake)))
}
