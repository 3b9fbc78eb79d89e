//! Reads a Pusher app's secrets from its settings, its secret file, or Laravel's `.env` file.

use dunlin_files::{EnvFile, FileError, SecretFault, read_text, trimmed};

use super::Pusher;
use super::signature::Secrets;
use crate::http_services::SetupError;

/// Laravel's variables, each with the one that holds the previous secret during a rotation.
const VARIABLES: [[&str; 2]; 2] = [
    ["REVERB_APP_SECRET", "REVERB_APP_SECRET_PREVIOUS"],
    ["PUSHER_APP_SECRET", "PUSHER_APP_SECRET_PREVIOUS"],
];

pub(super) fn read(settings: &Pusher) -> Result<Secrets, SetupError> {
    let path = &settings.secret_file;
    let texts = if let Some(value) = &settings.secret {
        let texts: Vec<_> = value.expose().split([',', '\n']).map(trimmed).map(str::to_owned).collect();
        if texts.iter().any(String::is_empty) {
            return Err(SetupError::EmptyPusherSecret);
        }
        texts
    } else if path.as_os_str().is_empty() {
        return Err(SetupError::NoPusherSecret);
    } else {
        let text = read_text(path).map_err(SetupError::PusherSecretFile)?;
        secrets_in(&text).map_err(|fault| SetupError::PusherSecretFile(FileError::new(path, fault.into())))?
    };

    let (first, others) = texts.split_first().ok_or(SetupError::NoPusherSecret)?;
    let mut secrets = Secrets::new(first);
    for other in others {
        secrets.add(other);
    }
    Ok(secrets)
}

/// Extracts a file's secrets, one per line. For a `.env` file, returns the first of [`VARIABLES`] that is
/// set, plus its `_PREVIOUS` counterpart.
fn secrets_in(text: &str) -> Result<Vec<String>, SecretFault> {
    let Some(file) = EnvFile::parse(text) else {
        return dunlin_files::secrets_in(text, VARIABLES[0][0]);
    };

    for [current, previous] in VARIABLES {
        if let Some(current) = secret_of(&file, current)? {
            return Ok([current].into_iter().chain(secret_of(&file, previous)?).collect());
        }
    }
    Err(SecretFault::Unset { variable: VARIABLES[0][0] })
}

/// Reads a variable, unless it has one of Laravel's words for no value, or defers to Pusher's variable.
fn secret_of(file: &EnvFile<'_>, variable: &'static str) -> Result<Option<String>, SecretFault> {
    let is_unset = file.value(variable).is_some_and(|value| {
        let word = value.trim_matches(['(', ')']).to_lowercase();
        ["", "null", "empty", "true", "false"].contains(&&*word) || value == "${PUSHER_APP_SECRET}"
    });
    if is_unset { Ok(None) } else { Ok(file.secret(variable)?.map(str::to_owned)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_env_file_can_name_a_previous_secret_but_only_beside_the_current_one() {
        assert_eq!(
            secrets_in("REVERB_APP_SECRET_PREVIOUS=old\nREVERB_APP_SECRET=new").unwrap(),
            ["new", "old"]
        );
        assert_eq!(secrets_in("REVERB_APP_SECRET_PREVIOUS=null\nREVERB_APP_SECRET=new").unwrap(), ["new"]);
        assert!(secrets_in("REVERB_APP_SECRET_PREVIOUS=old").is_err());
    }

    #[test]
    fn a_secret_reads_the_same_however_its_file_was_written() {
        for text in [
            "AGK=",
            " AGK=\r\n\r\n",
            "# production\n'AGK='",
            "export PUSHER_APP_SECRET = \"AGK=\" # production",
            "REVERB_APP_SECRET=old\nREVERB_APP_SECRET=AGK= # production\nPUSHER_APP_SECRET=app-secret",
            "REVERB_APP_SECRET=\"${PUSHER_APP_SECRET}\"\nPUSHER_APP_SECRET=AGK=",
            "PORT=80\nS3_KEY=\"-----BEGIN\n-----END\"\nFACEBOOK_APP_SECRET=other\nREVERB_APP_SECRET=AGK=",
        ] {
            assert_eq!(secrets_in(text).unwrap(), ["AGK="], "{text}");
        }
        let other = secrets_in("REVERB_APP_SECRET=${OTHER}\nPUSHER_APP_SECRET=AGK=");
        assert_eq!(other, Err(SecretFault::Reference), "the app has another secret");
        assert_eq!(secrets_in("one\ntwo\n").unwrap(), ["one", "two"]);
        for text in [
            "",
            "PORT=80",
            "# REVERB_APP_SECRET=old",
            "REVERB_APP_KEY=public\nPUSHER_APP_SECRET=",
            "REVERB_APP_SECRET=null\nPUSHER_APP_SECRET=$SECRET",
        ] {
            assert!(secrets_in(text).is_err(), "{text}");
        }
    }
}
