//! The credentials used for requests. The password never appears in logs, errors or debug output.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dunlin_files::{FileError, Reason, Renewed, SecretFault, is_reference, read_text};

use crate::error::EtcdError;
use crate::messages::AuthenticateRequest;

/// Name and password of a user.
#[derive(Clone)]
pub(crate) struct User {
    name: String,
    password: Password,
}

#[derive(Clone)]
enum Password {
    Given(String),
    File(Renewed<String>),
}

impl User {
    pub(crate) const fn new(name: String, password: String) -> Self {
        Self { name, password: Password::Given(password) }
    }

    /// A user whose password is in a file, which is checked for changes at each login.
    ///
    /// # Errors
    ///
    /// See [`read_password`].
    pub(crate) fn with_file(name: String, path: PathBuf) -> Result<Self, EtcdError> {
        let paths = vec![path.clone()];
        let password =
            Renewed::read("password for etcd", paths, Duration::ZERO, move || read_password(&path))?;
        Ok(Self { name, password: Password::File(password) })
    }

    /// Builds a login request.
    pub(crate) async fn login(&self) -> AuthenticateRequest {
        let password = match &self.password {
            Password::Given(password) => password.clone(),
            Password::File(password) => String::clone(&*password.get().await),
        };
        AuthenticateRequest { name: self.name.clone(), password }
    }
}

/// Reads a password from a file. Trailing newlines and blank lines are stripped, but spaces on the password's
/// line are preserved.
///
/// # Errors
///
/// [`EtcdError::File`] when the file cannot be read, is not text, is empty, or refers to a vault.
pub fn read_password(path: &Path) -> Result<String, EtcdError> {
    let text = read_text(path)?;
    let (password, rest) = text.split_at(text.trim_end().len());
    let spaces = rest.split(['\r', '\n']).next().unwrap_or_default();
    let password = format!("{password}{spaces}");
    if password.is_empty() {
        return Err(FileError::new(path, Reason::Empty).into());
    }
    if is_reference(&password) {
        return Err(FileError::new(path, SecretFault::Reference.into()).into());
    }
    Ok(password)
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn a_login_uses_the_current_password_of_the_file_and_no_output_contains_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        fs::write(&path, "secret one\n").unwrap();
        let user = User::with_file("game".to_owned(), path.clone()).unwrap();
        assert_eq!(user.login().await.password, "secret one");
        fs::write(&path, "secret two\r\n").unwrap();
        assert_eq!(user.login().await.password, "secret two");
        assert!(!format!("{user:?}{:?}", user.login().await).contains("secret"));
        fs::write(&path, "\n").unwrap();
        assert_eq!(user.login().await.password, "secret two", "an empty file has no password");
        assert!(User::with_file("game".to_owned(), path).is_err());
    }

    #[test]
    fn line_ends_and_blank_lines_after_a_password_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        for (text, password) in [
            ("two words", "two words"),
            ("\u{feff}two words\r\n", "two words"),
            ("two words\n\n   \n", "two words"),
            ("two words  \n", "two words  "),
        ] {
            fs::write(&path, text).unwrap();
            assert_eq!(read_password(&path).unwrap(), password, "{text:?}");
        }
    }
}
