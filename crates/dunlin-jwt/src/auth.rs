//! The validator: verifies the token of a handshake and binds the session to the user that it names.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dunlin::{Admission, Admitted, Claims, HandshakeRequest, Session};
use dunlin_files::Renewed;
use futures_util::future::BoxFuture;
use jsonwebtoken::Validation;
use jsonwebtoken::errors::ErrorKind;
use serde_json::{Map, Value};

use crate::algorithm::Algorithm;
use crate::keys::{KeyError, KeySet};
use crate::refused::Refused;

/// The longest accepted token in bytes. Usual tokens have a few hundred bytes, or a few thousand with many claims.
const TOKEN_LEN_MAX: usize = 16 * 1024;
/// The minimum time between two checks for changed keys. A check happens when a client connects.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Authenticates clients with the tokens of an issuer.
///
/// ```no_run
/// use dunlin::App;
/// use dunlin_jwt::{Algorithm, JwtAuth};
///
/// # fn main() -> Result<(), dunlin_jwt::KeyError> {
/// let jwt = JwtAuth::builder("/etc/dunlin/keys.json")
///     .algorithms([Algorithm::Es256])
///     .issuer("https://login.example")
///     .audience("game")
///     .build()?;
/// let app = App::new().validate(jwt.validator());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct JwtAuth(Arc<Inner>);

struct Inner {
    path: PathBuf,
    rules: Rules,
    keys: Renewed<KeySet>,
}

/// Requirements of tokens.
struct Rules {
    algorithms: Vec<Algorithm>,
    validation: Validation,
    /// The path of the token in the handshake's `user`.
    token_at: Vec<String>,
    uid_claim: String,
    ends_sessions: bool,
}

/// Configures a [`JwtAuth`]; ends with [`build`](Self::build).
#[derive(Debug, Clone)]
#[must_use]
pub struct Builder {
    path: PathBuf,
    algorithms: Vec<Algorithm>,
    issuers: Vec<String>,
    audiences: Vec<String>,
    leeway: Duration,
    token_at: Vec<String>,
    uid_claim: String,
    ends_sessions: bool,
}

impl Builder {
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

    /// Ends sessions when their tokens expire, as [`Session::expires_at`] does. Clients can renew their login before, with the route `$login.refresh`.
    /// By default a session may outlive its token.
    pub fn ends_sessions(mut self) -> Self {
        self.ends_sessions = true;
        self
    }

    /// Reads the keys.
    ///
    /// # Errors
    ///
    /// [`KeyError`] unless there is a usable key.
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
        let Self { path, algorithms, token_at, uid_claim, ends_sessions, .. } = self;
        let read = {
            let (path, algorithms) = (path.clone(), algorithms.clone());
            move || read(&path, &algorithms)
        };
        let keys = Renewed::read("keys for tokens", vec![path.clone()], CHECK_INTERVAL, read)?;
        let rules = Rules { algorithms, validation, token_at, uid_claim, ends_sessions };
        Ok(JwtAuth(Arc::new(Inner { path, rules, keys })))
    }
}

impl JwtAuth {
    /// Accepts tokens that are signed with the keys of a file or folder, with the defaults: RS256, ES256 and EdDSA; `exp` and `sub` are required.
    ///
    /// # Errors
    ///
    /// See [`Builder::build`].
    pub fn from_file(path: impl Into<PathBuf>) -> Result<Self, KeyError> {
        Self::builder(path).build()
    }

    /// Configures the validation with the keys of a file or folder: a key set (JWKS), public keys in PEM, or a folder with a file
    /// `NAME.pem` for each key, where NAME is the key ID in tokens (`kid`). Changed files are read again. To rotate keys, add the new
    /// key, sign with it once all servers have it, and remove the old key when its last token has expired.
    pub fn builder(path: impl Into<PathBuf>) -> Builder {
        Builder {
            path: path.into(),
            algorithms: Algorithm::DEFAULT.to_vec(),
            issuers: Vec::new(),
            audiences: Vec::new(),
            leeway: Duration::from_secs(10),
            token_at: vec!["token".to_owned()],
            uid_claim: "sub".to_owned(),
            ends_sessions: false,
        }
    }

    /// A validator for `App::validate`. A client without a valid token is refused with code 401 and the reason; the session of any other
    /// client is bound to its user and has the [`Claims`].
    pub fn validator(
        &self,
    ) -> impl Fn(Session, HandshakeRequest) -> BoxFuture<'static, Admission> + Send + Sync + use<> {
        let auth = self.clone();
        move |session, handshake| {
            let auth = auth.clone();
            Box::pin(async move { auth.admit(&session, &handshake).await })
        }
    }

    /// Does the same for a handshake, for use in your own validator, such as one that also admits guests.
    ///
    /// # Errors
    ///
    /// The [`Refusal`](dunlin::Refusal) for the client.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped early, the session may already be bound.
    pub async fn admit(&self, session: &Session, handshake: &HandshakeRequest) -> Admission {
        self.0.keys.get().await;
        let claims = self.verify(handshake)?;
        let uid = self.uid(&claims)?;
        session.bind(uid).await?;
        if let Some(time) = self.session_end(&claims) {
            session.expires_at(time)?;
        }
        session.set(claims);
        Ok(Admitted::new())
    }

    /// Verifies the token of a handshake with the keys that were last read.
    ///
    /// # Errors
    ///
    /// [`Refused`].
    pub fn verify(&self, handshake: &HandshakeRequest) -> Result<Claims, Refused> {
        let names = &self.0.rules.token_at;
        let token = names.iter().try_fold(&handshake.user, |value, name| value.get(name));
        let token =
            token.and_then(Value::as_str).filter(|token| !token.is_empty()).ok_or(Refused::Missing)?;
        if token.len() > TOKEN_LEN_MAX {
            return Err(Refused::Invalid);
        }
        let header = jsonwebtoken::decode_header(token).map_err(|error| Refused::of(&error))?;
        // Critical extensions must be supported (RFC 7515, 4.1.11), and this server supports none.
        if header.crit.is_some() {
            return Err(Refused::Invalid);
        }
        let keys = self.0.keys.latest();
        let mut refused = Refused::UnknownKey;
        for key in keys.find(header.kid.as_deref()) {
            if !key.algorithms.contains(&header.alg) {
                if refused == Refused::UnknownKey {
                    refused = Refused::Algorithm;
                }
                continue;
            }
            let mut validation = self.0.rules.validation.clone();
            validation.algorithms.clone_from(&key.algorithms);
            match jsonwebtoken::decode::<Map<String, Value>>(token, &key.key, &validation) {
                Ok(token) => return Ok(Claims::from(token.claims)),
                // Another key with this name may have signed the token.
                Err(error) if *error.kind() == ErrorKind::InvalidSignature => refused = Refused::Invalid,
                Err(error) => return Err(Refused::of(&error)),
            }
        }
        Err(refused)
    }

    /// Reads the keys now. This also happens when a client connects after the files have changed.
    ///
    /// # Errors
    ///
    /// [`KeyError`]; the old keys are then kept.
    pub fn reload(&self) -> Result<(), KeyError> {
        let Inner { path, rules, keys } = &*self.0;
        keys.read_again(|| read(path, &rules.algorithms))
    }

    /// The time when the session has to end. A time beyond the range of the clock means never.
    fn session_end(&self, claims: &Claims) -> Option<SystemTime> {
        let Rules { ends_sessions, validation, .. } = &self.0.rules;
        let secs = claims.get("exp").filter(|_| *ends_sessions).and_then(Value::as_f64)?;
        let after_1970 = Duration::try_from_secs_f64(secs).ok()?;
        UNIX_EPOCH.checked_add(after_1970)?.checked_add(Duration::from_secs(validation.leeway))
    }

    fn uid(&self, claims: &Claims) -> Result<String, Refused> {
        let claim = &self.0.rules.uid_claim;
        match claims.get(claim) {
            Some(Value::String(uid)) if !uid.is_empty() => Ok(uid.clone()),
            Some(Value::Number(uid)) if uid.is_i64() || uid.is_u64() => Ok(uid.to_string()),
            _ => Err(Refused::Claim { claim: claim.clone() }),
        }
    }
}

fn read(path: &Path, algorithms: &[Algorithm]) -> Result<KeySet, KeyError> {
    let known: Vec<_> = algorithms.iter().map(|algorithm| algorithm.known()).collect();
    KeySet::read(path, &known)
}

/// Shows no keys.
impl fmt::Debug for JwtAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JwtAuth")
            .field("path", &self.0.path)
            .field("algorithms", &self.0.rules.algorithms)
            .finish_non_exhaustive()
    }
}
