//! How log lines show a member's ID.

use std::fmt;

use crate::core::MemberId;

/// Shows an ID as its operator knows it: a small one in decimal, as it was configured, and a hash in
/// hexadecimal, as etcd's tools do.
pub(crate) struct Logged(pub(crate) MemberId);

impl fmt::Display for Logged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match u32::try_from(self.0.0) {
            Ok(small) => small.fmt(f),
            Err(_) => self.0.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_hash_is_hexadecimal() {
        assert_eq!(Logged(MemberId(16)).to_string(), "16");
        assert_eq!(Logged(MemberId(0x8e9e_05c5_2164_694d)).to_string(), "8e9e05c52164694d");
    }
}
