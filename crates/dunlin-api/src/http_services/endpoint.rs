//! A web application's URL, with its connection pool and signing secrets.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use dunlin_files::{LOOK_INTERVAL, Renewed, chain};
use dunlin_http::{BoxRoundTripper, RoundTripper as _, Transport};
use http::{HeaderMap, Response};
use http_body_util::{BodyExt as _, Limited};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use crate::http_services::exchanges::Observer;
use crate::http_services::headers::FixedHeaders;
use crate::http_services::request::{Attempt, EventFormat, Kind};
use crate::http_services::secret::{SecretSource, Secrets};
use crate::http_services::transport::transport;
use crate::http_services::url::Url;
use crate::http_services::{HttpService, SetupError};

/// A web application's endpoint.
#[derive(Debug)]
pub(crate) struct Endpoint {
    /// Name in logs and metrics.
    pub(crate) name: String,
    pub(crate) url: Url,
    observer: Option<Observer>,
    carrier: Carrier,
    signer: Signer,
    fixed_headers: Renewed<HeaderMap>,
    response_max: usize,
    began: Instant,
}

/// Sends an endpoint's requests.
#[derive(Debug)]
enum Carrier {
    Pool(Transport),
    /// Connections that only this node can make.
    Private(BoxRoundTripper),
}

/// Signs an endpoint's requests.
#[derive(Debug)]
enum Signer {
    Secrets(Renewed<Secrets>),
    Format(Arc<dyn EventFormat>),
    /// The connection itself shows who has sent a request.
    Unsigned,
}

/// A failure to get a response, with a reason for the log.
#[derive(Debug, Clone)]
pub(crate) enum Failure {
    /// Connecting failed, so nothing was sent.
    Unreachable(String),
    /// The request was sent, but the connection closed without a response.
    Lost(String),
    /// The request was sent, but timed out.
    TimedOut(String),
    /// The response cannot be read.
    Unreadable(String),
}

impl Endpoint {
    pub(crate) fn new(name: &str, settings: &HttpService) -> Result<Self, SetupError> {
        Self::with_format(name, settings, None)
    }

    /// Creates an endpoint whose requests are signed by `format`, if given.
    pub(crate) fn with_format(
        name: &str,
        settings: &HttpService,
        format: Option<Arc<dyn EventFormat>>,
    ) -> Result<Self, SetupError> {
        settings.parse_url()?;
        let runtime = Handle::try_current().map_err(|_| SetupError::NoRuntime)?;

        let signer = if let Some(format) = format {
            Signer::Format(format)
        } else {
            let subject = format!("secrets of {name}");
            let source = SecretSource::of(settings)?;
            Signer::Secrets(Renewed::read(subject, source.paths(), LOOK_INTERVAL, move || source.read())?)
        };

        Self::assemble(name, settings, Carrier::Pool(transport(settings, runtime)?), signer)
    }

    /// Creates an endpoint that only this node can reach, and which therefore needs no secret.
    pub(crate) fn private(
        name: &str,
        settings: &HttpService,
        transport: BoxRoundTripper,
    ) -> Result<Self, SetupError> {
        Self::assemble(name, settings, Carrier::Private(transport), Signer::Unsigned)
    }

    fn assemble(
        name: &str,
        settings: &HttpService,
        carrier: Carrier,
        signer: Signer,
    ) -> Result<Self, SetupError> {
        let subject = format!("fixed headers of {name}");
        let headers = FixedHeaders::of(settings);
        let fixed_headers = Renewed::read(subject, headers.paths(), LOOK_INTERVAL, move || headers.read())?;

        Ok(Self {
            name: name.to_owned(),
            url: settings.parse_url()?,
            observer: Observer::current(),
            carrier,
            signer,
            fixed_headers,
            response_max: settings.response_max.len(),
            began: Instant::now(),
        })
    }

    /// Signs and sends a request, and reads the whole response. `call` is `None` for events.
    pub(crate) async fn send_within(
        &self,
        limit: Duration,
        attempt: &Attempt<'_>,
        call: Option<Kind>,
    ) -> Result<Response<Bytes>, Failure> {
        let observed = self.observer.as_ref().map(|observer| (observer, Instant::now()));
        let sent = timeout(limit, self.send(attempt)).await;
        let sent = sent.unwrap_or_else(|_| Err(Failure::TimedOut("the request timed out".to_owned())));
        if let Some((observer, begin)) = observed {
            observer.report(attempt, call, &sent, begin.elapsed());
        }
        sent
    }

    async fn send(&self, attempt: &Attempt<'_>) -> Result<Response<Bytes>, Failure> {
        let fixed_headers = self.fixed_headers.get().await;
        let request = match &self.signer {
            Signer::Secrets(secrets) => attempt.request(&*secrets.get().await, &fixed_headers),
            Signer::Format(format) => attempt.request_in(&**format, &fixed_headers),
            Signer::Unsigned => Ok(attempt.unsigned(&fixed_headers)),
        };
        let request = request.map_err(|error| Failure::Unreadable(chain(&error)))?;

        let sent = match &self.carrier {
            Carrier::Pool(transport) => transport.round_trip(request).await,
            Carrier::Private(transport) => transport.round_trip(request).await,
        };
        let (head, body) = match sent {
            Ok(response) => response.into_parts(),
            Err(error) if !error.has_sent_bytes() => return Err(Failure::Unreachable(chain(&error))),
            Err(error) if error.is_timeout() => return Err(Failure::TimedOut(chain(&error))),
            Err(error) => return Err(Failure::Lost(chain(&error))),
        };

        match Limited::new(body, self.response_max).collect().await {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
            Err(error) => {
                let reason = format!("cannot read the response body: {}", chain(&*error));
                Err(Failure::Unreadable(reason))
            }
        }
    }

    /// Time since the endpoint was set up.
    pub(crate) fn age(&self) -> Duration {
        self.began.elapsed()
    }

    /// [`age`](Self::age) in milliseconds.
    pub(crate) fn now_ms(&self) -> u64 {
        self.age().as_millis().try_into().unwrap_or(u64::MAX)
    }
}
