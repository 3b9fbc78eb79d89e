//! The validator's builder: where the keys come from, and what tokens must contain.

use std::path::PathBuf;
use std::time::Duration;

use crate::algorithm::Algorithm;
use crate::auth::{JwtAuth, Rules};
use crate::claim::RequiredClaim;
use crate::error::KeyError;
use crate::source::{KeySource, Location};
use crate::url::is_url;
use crate::validity::Validity;

/// Configures a [`JwtAuth`]. Finish with [`build`](Self::build).
#[derive(Debug, Clone)]
#[must_use]
pub struct Builder {
    location: Location,
    algorithms: Vec<Algorithm>,
    claims: Vec<RequiredClaim>,
    issuers: Vec<String>,
    audiences: Vec<String>,
    leeway: Duration,
    token_at: Vec<String>,
    uid_claim: String,
    ends_sessions: bool,
}

impl Builder {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self {
            location: Location { path, secret: None, authority: None, allows_plain_http: false },
            algorithms: Algorithm::DEFAULT.to_vec(),
            claims: Vec::new(),
            issuers: Vec::new(),
            audiences: Vec::new(),
            leeway: Duration::from_secs(10),
            token_at: vec!["token".to_owned()],
            uid_claim: "sub".to_owned(),
            ends_sessions: true,
        }
    }

    pub(crate) fn with_secret(secret: String) -> Self {
        // This placeholder path appears in error messages.
        let mut builder = Self::new("the settings".into()).algorithms([Algorithm::Hs256]);
        builder.location.secret = Some(secret);
        builder
    }

    /// Trusts the certificate authorities in this PEM file for the key URL, in addition to the public ones.
    #[doc(alias = "ca_file")]
    pub fn authority(mut self, path: impl Into<PathBuf>) -> Self {
        self.location.authority = Some(path.into());
        self
    }

    /// Allows an `http://` key URL on another machine. An attacker who can tamper with that traffic can log
    /// in as any user.
    pub fn allow_plain_http(mut self) -> Self {
        self.location.allows_plain_http = true;
        self
    }

    /// Sets the accepted algorithms. The default is RS256, ES256 and EdDSA. A token is rejected if it uses
    /// another algorithm, or one that doesn't match its key's type.
    pub fn algorithms(mut self, algorithms: impl IntoIterator<Item = Algorithm>) -> Self {
        self.algorithms = algorithms.into_iter().collect();
        self
    }

    /// Requires this issuer (`iss`). Call it again to accept several. Keys at a URL need at least one.
    pub fn issuer(mut self, issuer: impl Into<String>) -> Self {
        self.issuers.push(issuer.into());
        self
    }

    /// Requires this audience (`aud`). Call it again to accept several. If you set none, tokens that have an
    /// audience are rejected.
    pub fn audience(mut self, audience: impl Into<String>) -> Self {
        self.audiences.push(audience.into());
        self
    }

    /// Requires a claim, such as `client_id` or `azp`, to have one of these values. Numbers and booleans are
    /// compared as text. For an array, or the words in `scope` and `scp`, one element must match. Call it
    /// again to require more claims.
    pub fn claim(
        mut self,
        name: impl Into<String>,
        values: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        self.claims
            .push(RequiredClaim { name: name.into(), values: values.into_iter().map(Into::into).collect() });
        self
    }

    /// Sets the allowed clock skew. The default is 10 s.
    pub fn leeway(mut self, leeway: Duration) -> Self {
        self.leeway = leeway;
        self
    }

    /// Sets the dot-separated path to the token in the handshake's `user` field. The default is `token`.
    pub fn token_at(mut self, place: &str) -> Self {
        self.token_at = place.split('.').map(str::to_owned).collect();
        self
    }

    /// Sets the claim that contains the user ID, as a string or an integer. The default is `sub`.
    pub fn uid_claim(mut self, claim: impl Into<String>) -> Self {
        self.uid_claim = claim.into();
        self
    }

    /// Lets sessions outlive their tokens, for clients that can't renew their login. By default, a session
    /// [expires](dunlin::Session::expires_at) with its token, unless the client calls `$login.refresh` first.
    pub fn keeps_sessions(mut self) -> Self {
        self.ends_sessions = false;
        self
    }

    /// Validates the key files or the URL like [`build`](Self::build), but sends no request.
    ///
    /// # Errors
    ///
    /// The [`KeyError`] that `build` would return for them.
    pub fn check(&self) -> Result<(), KeyError> {
        self.location.check(&self.algorithms)?;
        self.check_issuers()
    }

    fn check_issuers(&self) -> Result<(), KeyError> {
        if self.issuers.is_empty() && is_url(&self.location.path) { Err(KeyError::NoIssuer) } else { Ok(()) }
    }

    /// Loads the keys and builds the validator. For a URL, it spawns a task on the current tokio runtime, and
    /// returns without waiting for the keys.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if there is no usable key or URL, or a URL lacks an issuer or a runtime to fetch from it.
    pub fn build(self) -> Result<JwtAuth, KeyError> {
        self.check_issuers()?;

        let Self {
            location,
            algorithms,
            issuers,
            audiences,
            leeway,
            claims,
            token_at,
            uid_claim,
            ends_sessions,
            ..
        } = self;
        let validity = Validity { issuers, audiences, leeway_secs: leeway.as_secs() };
        let keys = KeySource::open(location, &algorithms)?;
        Ok(JwtAuth::new(Rules { algorithms, validity, claims, token_at, uid_claim, ends_sessions }, keys))
    }
}
