//! Validates a web application's settings without calling it.

use crate::http_services::headers::FixedHeaders;
use crate::http_services::secret::SecretSource;
use crate::http_services::url::{self, Url};
use crate::http_services::{HttpService, Login, SetupError, transport};

impl HttpService {
    /// Reads the files and validates the URL, just as startup does.
    ///
    /// # Errors
    ///
    /// Returns the [`SetupError`] that would prevent calling the application.
    pub fn check(&self) -> Result<(), SetupError> {
        self.parse_url()?;
        FixedHeaders::of(self).read()?;
        SecretSource::of(self)?.read()?;
        transport::tls(self).map(drop)
    }

    /// The names in `concurrent` and `idempotent` that can never match a call, such as a full route.
    pub fn unmatched_methods(&self) -> impl Iterator<Item = &str> {
        let names = self.concurrent.iter().chain(&self.idempotent).map(String::as_str);
        names.filter(|name| !url::is_method(name))
    }

    pub(crate) fn parse_url(&self) -> Result<Url, SetupError> {
        Url::parse(&self.url)
    }
}

impl Login {
    /// Reads the files and validates the URL, just as startup does.
    ///
    /// # Errors
    ///
    /// Returns the [`SetupError`] that would prevent calling the application.
    pub fn check(&self) -> Result<(), SetupError> {
        self.endpoint().check()
    }
}
