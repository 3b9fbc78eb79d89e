//! The configuration of a validator: where its keys are, and what it requires of tokens.

use std::path::PathBuf;
use std::time::Duration;

use jsonwebtoken::Validation;

use crate::algorithm::Algorithm;
use crate::auth::{JwtAuth, Rules};
use crate::claim::RequiredClaim;
use crate::error::KeyError;
use crate::source::{KeySource, Location};

/// Configures a [`JwtAuth`]; ends with [`build`](Self::build).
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
            ends_sessions: false,
        }
    }

    pub(crate) fn with_secret(secret: String) -> Self {
        // Errors show the path.
        let mut builder = Self::new("the settings".into()).algorithms([Algorithm::Hs256]);
        builder.location.secret = Some(secret);
        builder
    }

    /// Trusts the authorities of this PEM file for the URL of the keys, besides the public ones.
    pub fn authority(mut self, path: impl Into<PathBuf>) -> Self {
        self.location.authority = Some(path.into());
        self
    }

    /// Allows an `http://` URL of another machine. An attacker who can change that traffic can log in as any user.
    pub fn allow_plain_http(mut self) -> Self {
        self.location.allows_plain_http = true;
        self
    }

    /// Accepted algorithms. Default: RS256, ES256 and EdDSA. A token with another algorithm is refused, and so is a token
    /// whose algorithm does not fit the type of its key.
    pub fn algorithms(mut self, algorithms: impl IntoIterator<Item = Algorithm>) -> Self {
        self.algorithms = algorithms.into_iter().collect();
        self
    }

    /// The required issuer (`iss`). With several calls, any of them is accepted. Default: any issuer whose key is known.
    pub fn issuer(mut self, issuer: impl Into<String>) -> Self {
        self.issuers.push(issuer.into());
        self
    }

    /// The required audience (`aud`). With several calls, any of them is accepted. Without one, tokens that have an audience are refused.
    pub fn audience(mut self, audience: impl Into<String>) -> Self {
        self.audiences.push(audience.into());
        self
    }

    /// Requires a claim with one of these values, such as `client_id` or `azp`. Numbers and booleans are compared as text. Of a list, and of the words
    /// in `scope` and `scp`, one has to match. With several calls, all of the claims are required.
    pub fn claim(
        mut self,
        name: impl Into<String>,
        values: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        self.claims
            .push(RequiredClaim { name: name.into(), values: values.into_iter().map(Into::into).collect() });
        self
    }

    /// The accepted difference between clocks. Default 10 s.
    pub fn leeway(mut self, leeway: Duration) -> Self {
        self.leeway = leeway;
        self
    }

    /// The path of the token in the field `user` of the handshake, with dots between names. Default `token`.
    pub fn token_at(mut self, place: &str) -> Self {
        self.token_at = place.split('.').map(str::to_owned).collect();
        self
    }

    /// The claim that has the uid, a string or an integer. Default `sub`.
    pub fn uid_claim(mut self, claim: impl Into<String>) -> Self {
        self.uid_claim = claim.into();
        self
    }

    /// Ends sessions when their tokens expire, as [`dunlin::Session::expires_at`] does. Clients can renew their login before, with the route `$login.refresh`.
    /// By default a session may outlive its token.
    pub fn ends_sessions(mut self) -> Self {
        self.ends_sessions = true;
        self
    }

    /// Reads the files and checks the URL like [`build`](Self::build), without a request.
    ///
    /// # Errors
    ///
    /// [`KeyError`] with which `build` would fail.
    pub fn check(&self) -> Result<(), KeyError> {
        self.location.check(&self.algorithms)
    }

    /// Reads the keys of a file or folder. For a URL it starts a task on the current tokio runtime, and does not wait for the keys.
    ///
    /// # Errors
    ///
    /// [`KeyError`] unless there is a usable key or URL.
    pub fn build(self) -> Result<JwtAuth, KeyError> {
        let mut required = vec!["exp"];
        let leeway = self.leeway.as_secs();
        let mut validation = Validation { validate_nbf: true, leeway, ..Validation::default() };
        if !self.issuers.is_empty() {
            validation.set_issuer(&self.issuers);
            required.push("iss");
        }
        if !self.audiences.is_empty() {
            validation.set_audience(&self.audiences);
            required.push("aud");
        }
        validation.set_required_spec_claims(&required);
        let Self { location, algorithms, claims, token_at, uid_claim, ends_sessions, .. } = self;
        let keys = KeySource::open(location, &algorithms)?;
        Ok(JwtAuth::new(Rules { algorithms, validation, claims, token_at, uid_claim, ends_sessions }, keys))
    }
}
