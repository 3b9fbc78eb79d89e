//! Secrets shared between a gate and a web application, and request signing per [Standard
//! Webhooks](https://www.standardwebhooks.com).

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::alphabet::STANDARD as ALPHABET;
use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use dunlin_files::{EnvFile, FileError, Reason, read_text, secret_lines, secrets_in, trimmed};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};

use crate::http_services::{HttpService, SetupError};
use crate::values::Secret;

/// The prefix of every secret.
const PREFIX: &str = "whsec_";
/// The variable that holds the secrets in a `.env` file.
const VARIABLE: &str = "DUNLIN_SECRET";
/// The secret lengths that the specification allows, in bytes.
const LEN_MIN: usize = 24;
const LEN_MAX: usize = 64;
/// Maximum secrets per file. Rotation needs two.
const SECRETS_MAX: usize = 8;
/// Padding is optional: some tools leave it out.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &ALPHABET,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Length of a generated secret, in bytes.
const LEN: usize = 32;

/// Generates a secret from the operating system's random source.
///
/// # Errors
///
/// Fails if the random source is unavailable.
pub fn new_secret() -> io::Result<String> {
    let mut bytes = [0; LEN];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| io::Error::other("the system's random number generator failed"))?;
    Ok(format!("{PREFIX}{}", STANDARD.encode(bytes)))
}

/// An error loading secrets. It never contains any part of a secret.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The file cannot be read, or doesn't clearly state a secret.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file has too many secrets.
    #[error("expected 1 to {SECRETS_MAX} secrets in {}, one per line, found {count}", path.display())]
    Count {
        /// The file.
        path: PathBuf,
        /// The number of secrets found.
        count: usize,
    },
    /// A line is not a secret.
    #[error(
        "line {line} of {} is not a secret: expected {PREFIX} and base64 of {LEN_MIN} to {LEN_MAX} bytes",
        path.display()
    )]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The line number, starting at 1.
        line: usize,
    },
    /// A `.env` file's variable is not a list of secrets, or the file lists secrets in another way.
    #[error(
        "expected one line {VARIABLE}={PREFIX}… in the .env file {}; during a rotation, separate the secrets \
         with a comma",
        path.display()
    )]
    Variable {
        /// The file.
        path: PathBuf,
    },
    /// The value of [`HttpService::secret`](crate::HttpService::secret) is not a list of secrets.
    #[error(
        "expected 1 to {SECRETS_MAX} secrets, each {PREFIX} and base64 of {LEN_MIN} to {LEN_MAX} bytes; `dunlin secret` creates one"
    )]
    Value,
}

/// The source of a web application's secrets.
#[derive(Debug, Clone)]
pub(crate) enum SecretSource {
    File(PathBuf),
    Value(Secret),
}

impl SecretSource {
    pub(crate) fn of(settings: &HttpService) -> Result<Self, SetupError> {
        match &settings.secret {
            Some(secret) => Ok(Self::Value(secret.clone())),
            None if settings.secret_file.as_os_str().is_empty() => Err(SetupError::NoSecret),
            None => Ok(Self::File(settings.secret_file.clone())),
        }
    }

    pub(crate) fn read(&self) -> Result<Secrets, SecretError> {
        match self {
            Self::File(path) => Secrets::read(path),
            Self::Value(text) => Secrets::parse(text.expose()),
        }
    }

    /// The files to watch for changes.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        match self {
            Self::File(path) => vec![path.clone()],
            Self::Value(_) => Vec::new(),
        }
    }
}

/// One web application's secrets. Each request is signed with all of them, so the application only needs to
/// know one. To rotate without downtime, list both the old and the new secret.
pub(crate) struct Secrets(Vec<hmac::Key>);

impl Secrets {
    /// Reads a file with one secret per line, or a `.env` file.
    fn read(path: &Path) -> Result<Self, SecretError> {
        // The path appears in errors.
        if path.to_string_lossy().split('=').any(|part| key_of(part).is_some()) {
            return Err(FileError::new(Path::new("a file"), Reason::TextAsPath).into());
        }
        let text = read_text(path)?;
        let secrets = secrets_in(&text, VARIABLE).map_err(|fault| FileError::new(path, fault.into()))?;
        if EnvFile::parse(&text).is_some() {
            // A list whose lines have names would silently lose all but one of its secrets.
            let is_list =
                secret_lines(&text).count() > 1 && secret_lines(&text).all(|(_, line)| line.contains(PREFIX));
            return match Self::parse(&secrets.concat()) {
                Ok(keys) if !is_list => Ok(keys),
                _ => Err(SecretError::Variable { path: path.to_owned() }),
            };
        }

        let mut keys = Vec::new();
        for ((line, _), secret) in secret_lines(&text).zip(&secrets) {
            keys.push(key_of(secret).ok_or_else(|| SecretError::Malformed { path: path.to_owned(), line })?);
        }
        if keys.len() > SECRETS_MAX {
            return Err(SecretError::Count { path: path.to_owned(), count: keys.len() });
        }
        Ok(Self(keys))
    }

    fn parse(text: &str) -> Result<Self, SecretError> {
        let secrets = text.split([',', '\n']).map(str::trim).filter(|secret| !secret.is_empty());
        let keys = secrets.map(key_of).collect::<Option<Vec<_>>>();
        match keys {
            Some(keys) if (1..=SECRETS_MAX).contains(&keys.len()) => Ok(Self(keys)),
            _ => Err(SecretError::Value),
        }
    }

    /// Signs `text`, which is `ID.TIMESTAMP.`, and the body with each secret. Appends the `webhook-signature`
    /// header value to `text`.
    pub(crate) fn sign(&self, text: &mut String, body: &[u8]) {
        let signed = text.len();
        for key in &self.0 {
            let mut context = hmac::Context::with_key(key);
            context.update(text.as_bytes().get(..signed).unwrap_or_default());
            context.update(body);
            text.push_str(if text.len() == signed { "v1," } else { " v1," });
            STANDARD.encode_string(context.sign(), text);
        }
    }
}

impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secrets").field("count", &self.0.len()).finish()
    }
}

fn key_of(secret: &str) -> Option<hmac::Key> {
    let bytes = BASE64.decode(trimmed(secret).strip_prefix(PREFIX)?).ok()?;
    if (LEN_MIN..=LEN_MAX).contains(&bytes.len()) {
        Some(hmac::Key::new(hmac::HMAC_SHA256, &bytes))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Secrets, SecretError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("secret");
        std::fs::write(&path, text).unwrap();
        Secrets::read(&path)
    }

    /// The example from the specification.
    const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
    const SIGNATURE: &str = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";

    fn sign(secrets: &Secrets) -> String {
        let mut text = "msg_p5jXN8AQM9LWM0D4loKWxJek.1614265330.".to_owned();
        let signed = text.len();
        secrets.sign(&mut text, br#"{"test": 2432232314}"#);
        text.split_off(signed)
    }

    #[test]
    fn signature_is_that_of_the_specifications_example() {
        assert_eq!(sign(&read(SECRET).unwrap()), SIGNATURE);
    }

    #[test]
    fn secret_reads_the_same_however_the_file_was_saved() {
        for text in [
            format!("{SECRET}\n"),
            format!("\u{feff}{SECRET}\r\n"),
            format!("# of the chat\n\n  {SECRET}  \n"),
            format!("DUNLIN_SECRET={SECRET}\n"),
            format!("export DUNLIN_SECRET='{SECRET}'\n"),
            format!("PORT=80\nSTRIPE_SECRET=whsec_other\nDUNLIN_SECRET=\"{SECRET}\" # chat\n"),
            format!("\"{SECRET}\""),
        ] {
            assert_eq!(sign(&read(&text).unwrap()), SIGNATURE, "{text:?}");
        }
    }

    #[test]
    fn request_is_signed_by_the_old_and_the_new_secret_during_a_rotation() {
        let other = "whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8";
        let signatures = sign(&read(&format!("{other}\n{SECRET}\n")).unwrap());
        let (first, second) = signatures.split_once(' ').unwrap();
        assert!(first.starts_with("v1,") && first != second);
        assert_eq!(second, SIGNATURE);
        assert_eq!(sign(&read(&format!("DUNLIN_SECRET={other},{SECRET}")).unwrap()), signatures);
        for name in ["", "DUNLIN_SECRET=", "OLD_SECRET="] {
            let error = read(&format!("DUNLIN_SECRET={other}\n{name}{SECRET}")).unwrap_err();
            assert!(matches!(error, SecretError::Variable { .. }), "{name}: {error}");
        }
    }

    #[test]
    fn new_secrets_can_be_read_and_differ() {
        let secrets = [new_secret().unwrap(), new_secret().unwrap()];
        assert_ne!(secrets[0], secrets[1]);
        assert_ne!(sign(&read(&secrets[0]).unwrap()), sign(&read(&secrets[1]).unwrap()));
    }

    #[test]
    fn secret_in_place_of_its_path_is_not_repeated() {
        let error = Secrets::read(Path::new(SECRET)).unwrap_err();
        assert!(!format!("{error} {error:?}").contains("MfKQ"), "{error}");
    }

    #[test]
    fn malformed_secret_is_named_by_its_line_and_not_repeated() {
        for text in [
            "\nhunter2\n",
            "\nwhsec_hunter2\n",
            "\nwhsec_aHVudGVyMg==\n",
            "\nmy whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
        ] {
            let error = read(text).unwrap_err();
            assert!(matches!(error, SecretError::Malformed { line: 2, .. }), "{text:?}: {error}");
            let shown = format!("{error} {error:?}");
            assert!(!shown.contains("hunter2") && !shown.contains("aHVudGVy"), "{shown}");
        }
        assert!(matches!(read("# none yet\n"), Err(SecretError::File(_))));
    }
}
