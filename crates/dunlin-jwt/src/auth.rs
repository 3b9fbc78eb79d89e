//! The JWT validator: verifies a handshake's token, and binds the session to the token's user.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use dunlin::{Admission, Admitted, Claims, HandshakeRequest, Session};
use futures_util::future::BoxFuture;
use serde_json::{Map, Value};

use crate::algorithm::Algorithm;
use crate::builder::Builder;
use crate::claim::RequiredClaim;
use crate::error::KeyError;
use crate::refused::Refused;
use crate::signature;
use crate::source::KeySource;
use crate::validity::Validity;

/// Maximum token length in bytes. Typical tokens are a few hundred, or a few thousand with many claims.
pub(crate) const TOKEN_LEN_MAX: usize = 16 * 1024;

/// Authenticates clients with JSON Web Tokens from your issuer.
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
    rules: Rules,
    keys: KeySource,
}

pub(crate) struct Rules {
    pub(crate) algorithms: Vec<Algorithm>,
    pub(crate) validity: Validity,
    pub(crate) claims: Vec<RequiredClaim>,
    /// The path to the token within the handshake's `user` field.
    pub(crate) token_at: Vec<String>,
    pub(crate) uid_claim: String,
    pub(crate) ends_sessions: bool,
}

impl JwtAuth {
    pub(crate) fn new(rules: Rules, keys: KeySource) -> Self {
        Self(Arc::new(Inner { rules, keys }))
    }

    /// Accepts tokens signed with the keys in a file or folder, using the defaults: the algorithm must be
    /// RS256, ES256 or EdDSA, and `exp` and `sub` are required.
    ///
    /// # Errors
    ///
    /// Same as [`Builder::build`].
    pub fn from_file(path: impl Into<PathBuf>) -> Result<Self, KeyError> {
        Self::builder(path).build()
    }

    /// Starts configuring a validator. `path` is a key set (JWKS), a PEM file of public keys, or a folder
    /// with one `NAME.pem` per key, where `NAME` is the key ID (`kid`). Files are reloaded when they change.
    ///
    /// To rotate keys, add the new key, start signing with it once all servers have it, and remove the old
    /// key after its last token has expired.
    ///
    /// `path` can also be the `https://` URL of such a file. The keys are refetched when their `max-age`
    /// expires, and when a token names an unknown key. If fetches fail, the previous keys stay in use for a
    /// day.
    pub fn builder(path: impl Into<PathBuf>) -> Builder {
        Builder::new(path.into())
    }

    /// Starts configuring a validator with a shared secret of at least 32 bytes. It defaults to HS256.
    pub fn with_secret(secret: impl Into<String>) -> Builder {
        Builder::with_secret(secret.into())
    }

    /// Returns a validator for `App::validate`. It binds the session to the token's user, and stores the
    /// [`Claims`] in it. A client without a valid token is rejected with code 401 and the reason, or with 503
    /// if its key can't be fetched right now.
    pub fn validator(
        &self,
    ) -> impl Fn(Session, HandshakeRequest) -> BoxFuture<'static, Admission> + Send + Sync + use<> {
        let auth = self.clone();
        move |session, handshake| {
            let auth = auth.clone();
            Box::pin(async move { auth.admit(&session, &handshake).await })
        }
    }

    /// Authenticates one handshake like [`validator`](Self::validator). Use it in your own validator, for
    /// example to also admit guests.
    ///
    /// ```
    /// use dunlin::{Admitted, App};
    /// use dunlin_jwt::JwtAuth;
    ///
    /// fn app(jwt: JwtAuth) -> App {
    ///     App::new().validate(move |session, handshake| {
    ///         let jwt = jwt.clone();
    ///         async move {
    ///             if handshake.user["token"].is_null() {
    ///                 return Ok(Admitted::new()); // a guest: routes that take `Uid` reject it
    ///             }
    ///             jwt.admit(&session, &handshake).await
    ///         }
    ///     })
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// The [`Refusal`](dunlin::Refusal) to send to the client.
    ///
    /// # Cancel safety
    ///
    /// If you drop the future early, the session may already be bound.
    pub async fn admit(&self, session: &Session, handshake: &HandshakeRequest) -> Admission {
        self.0.keys.check_files().await;
        let claims = match self.verify(handshake) {
            Err(Refused::UnknownKey | Refused::KeyUnavailable) => {
                self.0.keys.fetch_again().await?;
                self.verify(handshake)
            }
            verified => verified,
        }?;
        let uid = self.uid(&claims)?;
        session.check_token_age(&uid, &claims)?;
        session.bind(uid).await?;
        if let Some(time) = self.session_end(&claims) {
            session.expires_at(time)?;
        }
        session.set(claims);
        Ok(Admitted::new())
    }

    /// Verifies a handshake's token against the cached keys, without reloading them or binding a session.
    ///
    /// # Errors
    ///
    /// [`Refused`] explains why the token was rejected.
    pub fn verify(&self, handshake: &HandshakeRequest) -> Result<Claims, Refused> {
        let names = &self.0.rules.token_at;
        let token = names.iter().try_fold(&handshake.user, |value, name| value.get(name));
        let token =
            token.and_then(Value::as_str).filter(|token| !token.is_empty()).ok_or(Refused::Missing)?;
        if token.len() > TOKEN_LEN_MAX {
            return Err(Refused::TooLong);
        }

        let header = jsonwebtoken::decode_header(token).map_err(|_| Refused::Invalid)?;
        let (message, signature) = token.rsplit_once('.').ok_or(Refused::Invalid)?;
        // A verifier must understand every critical extension (RFC 7515, 4.1.11), and we support none.
        // That includes unencoded payloads (RFC 7797).
        if header.crit.is_some() || !matches!(header.extras.get::<bool>("b64"), Ok(None | Some(true))) {
            return Err(Refused::Invalid);
        }

        let keys = self.0.keys.latest().ok_or(Refused::KeyUnavailable)?;
        let mut rejected = Refused::UnknownKey;
        for key in keys.find(header.kid.as_deref()) {
            if !key.algorithms.contains(&header.alg) {
                if rejected == Refused::UnknownKey {
                    rejected = Refused::Algorithm;
                }
                continue;
            }

            if signature::is_valid(signature, message.as_bytes(), &key.key, header.alg) {
                return self.check_claims(message);
            }
            // Another key with the same ID may have signed the token.
            rejected = Refused::Invalid;
        }
        Err(rejected)
    }

    /// Reads and checks the claims in the signed part of a token.
    fn check_claims(&self, message: &str) -> Result<Claims, Refused> {
        let (_header, payload) = message.split_once('.').ok_or(Refused::Invalid)?;
        let payload = URL_SAFE_NO_PAD.decode(payload).map_err(|_| Refused::Invalid)?;
        // An issuer that truncates a name can leave half of a surrogate pair.
        let claims: Map<String, Value> = dunlin_wire::parse_json(&payload).map_err(|_| Refused::Invalid)?;

        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.0.rules.validity.check(&claims, now.as_secs())?;
        for claim in &self.0.rules.claims {
            claim.check(&claims)?;
        }
        Ok(Claims::from(claims))
    }

    /// Reloads the key files now. This also happens automatically when a client connects after they have
    /// changed. It doesn't affect keys from a URL.
    ///
    /// # Errors
    ///
    /// [`KeyError`] if the files are unusable. Logins fail with 503 until they are fixed.
    pub fn reload(&self) -> Result<(), KeyError> {
        self.0.keys.reload(&self.0.rules.algorithms)
    }

    /// When the session must close. A time beyond the clock's range means never.
    fn session_end(&self, claims: &Claims) -> Option<SystemTime> {
        let Rules { ends_sessions, validity, .. } = &self.0.rules;
        if !ends_sessions {
            return None;
        }

        let secs = claims.get("exp").and_then(Value::as_f64)?;
        let after_1970 = Duration::try_from_secs_f64(secs).ok()?;
        UNIX_EPOCH.checked_add(after_1970)?.checked_add(Duration::from_secs(validity.leeway_secs))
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

/// Omits the keys.
impl fmt::Debug for JwtAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JwtAuth")
            .field("keys", &self.0.keys)
            .field("algorithms", &self.0.rules.algorithms)
            .finish_non_exhaustive()
    }
}
