//! Points the HTTP login of `dunlin-api` at the web app. `js/node/web/login.js` responds to it.

use std::sync::Arc;

use dunlin::App;
use dunlin_http::{BoxRoundTripper, Error, ErrorKind, RequestBody, ResponseBody, RoundTripper};
use http::{Request, Response};

use super::upstreams::Upstreams;

/// The headers of a client's upgrade request that the app's middleware receives.
const HEADERS: [&str; 4] = ["authorization", "cookie", "host", "origin"];

/// This comes before the start, so that a check of the settings knows that logins use cookies.
pub(super) fn select_headers(app: App) -> App {
    app.configure(|gate| gate.upgrade_headers.extend(HEADERS.map(str::to_owned)))
}

pub(super) fn with_login(
    app: App,
    upstreams: Arc<Upstreams>,
) -> Result<App, Box<dyn std::error::Error + Send + Sync>> {
    Ok(dunlin_api::login_through(app, BoxRoundTripper::new(Logins(upstreams)))?)
}

struct Logins(Arc<Upstreams>);

impl RoundTripper for Logins {
    async fn round_trip(&self, request: Request<RequestBody>) -> Result<Response<ResponseBody>, Error> {
        let upstream = self.0.current().await;
        let upstream = upstream.map_err(|failure| Error::new(ErrorKind::Dial).with_source(failure.text()))?;
        // The process writes the short body together with the head, so it may end from then on.
        upstream.logins.round_trip(request).await
    }
}
