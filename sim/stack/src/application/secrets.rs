//! Texts that only one user, or one side, may receive, and their detection in the raw bytes of a connection.

use std::collections::BTreeSet;

/// The start of each secret. One character for its owner follows. No proper prefix of it is also a suffix.
const MARK: &str = "hidden:";

/// The owner of a letter to the current user of the kiosk.
pub(crate) const LOGGED_IN: char = 'i';

/// The owner of a letter to a user who has logged out of the kiosk.
pub(crate) const LOGGED_OUT: char = 'o';

/// The owner of the hand of a user.
pub(crate) fn hand_of(user: usize) -> char {
    char::from(b'0' + u8::try_from(user).expect("a run has few users"))
}

/// The owner of the plans of a user's side.
pub(crate) const fn side_of(user: usize) -> char {
    if user.is_multiple_of(2) { 'A' } else { 'B' }
}

/// A secret. A patch contains all of it, because no secret is the beginning of another one.
pub(crate) fn secret(owner: char, number: u64) -> String {
    format!("{MARK}{owner}{number}.")
}

/// Finds secrets in a stream of bytes. The gates of the simulation compress nothing.
#[derive(Default)]
pub(crate) struct Scanner {
    /// Length of the part of the mark with which the stream ends.
    matched: usize,
    found: BTreeSet<char>,
}

impl Scanner {
    /// Returns the owners whose first secret is in these bytes.
    pub(crate) fn scan(&mut self, bytes: &[u8]) -> Vec<char> {
        let mark = MARK.as_bytes();
        let mut owners = Vec::new();
        for &byte in bytes {
            if self.matched == mark.len() && self.found.insert(byte.into()) {
                owners.push(byte.into());
            }
            let is_next = self.matched < mark.len() && mark[self.matched] == byte;
            self.matched = if is_next { self.matched + 1 } else { usize::from(byte == mark[0]) };
        }
        owners
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_found_in_any_split_of_the_stream() {
        let stream = format!("hid{}hh{}{}", secret('A', 1), secret('3', 2), secret('A', 3));
        for len in 1..=stream.len() {
            let mut scanner = Scanner::default();
            let owners: Vec<_> =
                stream.as_bytes().chunks(len).flat_map(|bytes| scanner.scan(bytes)).collect();
            assert_eq!(owners, ['A', '3']);
        }
    }
}
