//! The route dictionary: 16-bit codes for route names.
//!
//! The server sends it in its handshake. After that, both sides may send the code instead of the name.
//! Invariant: each name has one code and each code one name.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::limits::ROUTE_LEN_MAX;

#[cfg(test)]
mod tests;

/// An immutable map between route names and codes, in both directions.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RouteDictionary {
    /// Sorted by name.
    by_route: Vec<(Box<str>, u16)>,
    /// Codes with their index in `by_route`, sorted by code.
    by_code: Vec<(u16, u32)>,
}

/// Why pairs of names and codes are not a valid dictionary.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DictionaryError {
    /// A name occurs twice.
    #[error("route {route:?} has the codes {first} and {second}")]
    DuplicateRoute {
        /// The name.
        route: String,
        /// Its smaller code.
        first: u16,
        /// Its larger code.
        second: u16,
    },
    /// A code occurs twice.
    #[error("routes {first:?} and {second:?} have the same code {code}")]
    DuplicateCode {
        /// The code.
        code: u16,
        /// The first name in alphabetical order.
        first: String,
        /// The second name.
        second: String,
    },
    /// A name is empty, or only white space.
    #[error("code {code} has an empty route")]
    EmptyRoute {
        /// The code.
        code: u16,
    },
    /// A name is too long for a message.
    #[error("route {route:?} of {} bytes is over the limit of {ROUTE_LEN_MAX}", route.len())]
    RouteTooLong {
        /// The name.
        route: String,
    },
    /// A name has the code 0. JavaScript clients treat it as a missing code.
    #[error("route {route:?} has the code 0, which is reserved")]
    ZeroCode {
        /// The name.
        route: String,
    },
}

impl RouteDictionary {
    /// Builds a dictionary. White space around names is removed.
    ///
    /// # Errors
    ///
    /// [`DictionaryError`] for the first invalid pair.
    pub fn from_pairs(pairs: impl IntoIterator<Item = (String, u16)>) -> Result<Self, DictionaryError> {
        let mut by_route = Vec::new();
        for (route, code) in pairs {
            by_route.push((Self::check(route.trim(), code)?, code));
        }

        by_route.sort_unstable();
        for ((first_route, first), (route, second)) in by_route.iter().zip(by_route.iter().skip(1)) {
            if first_route == route {
                return Err(DictionaryError::DuplicateRoute {
                    route: route.to_string(),
                    first: *first,
                    second: *second,
                });
            }
        }

        let dictionary = Self::from_sorted(by_route);
        let codes = dictionary.by_code.iter();
        for ((code, first), (next, second)) in codes.clone().zip(codes.skip(1)) {
            if code == next {
                return Err(DictionaryError::DuplicateCode {
                    code: *code,
                    first: dictionary.route_at(*first).unwrap_or_default().to_owned(),
                    second: dictionary.route_at(*second).unwrap_or_default().to_owned(),
                });
            }
        }
        Ok(dictionary)
    }

    /// Builds a dictionary from a server's handshake. Invalid names are skipped, and if several share a code,
    /// the first wins.
    pub(crate) fn from_peer(pairs: &BTreeMap<String, u16>) -> Self {
        let mut codes = std::collections::BTreeSet::new();
        let by_route = pairs
            .iter()
            .filter(|(route, code)| route.len() <= ROUTE_LEN_MAX && codes.insert(**code))
            .map(|(route, code)| (route.as_str().into(), *code))
            .collect();
        Self::from_sorted(by_route)
    }

    /// The code of a route name.
    #[must_use]
    pub fn code(&self, route: &str) -> Option<u16> {
        let found = self.by_route.binary_search_by(|(name, _)| (**name).cmp(route));
        self.by_route.get(found.ok()?).map(|(_, code)| *code)
    }

    /// The route name of a code.
    #[must_use]
    pub fn route(&self, code: u16) -> Option<&str> {
        let found = self.by_code.binary_search_by_key(&code, |(code, _)| *code);
        let (_, index) = self.by_code.get(found.ok()?)?;
        self.route_at(*index)
    }

    /// A hash that lets a client recognize its cached dictionary.
    #[must_use]
    pub fn version(&self) -> String {
        STANDARD.encode(self.digest())
    }

    /// A shorter hash that nodes use to compare their dictionaries.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = self.digest();
        u64::from_be_bytes([a, b, c, d, e, f, g, h])
    }

    fn digest(&self) -> [u8; 20] {
        let mut sha1 = sha1_smol::Sha1::new();
        for (route, code) in self.iter() {
            // The length separates the names.
            sha1.update(
                &[route.len().to_be_bytes().as_slice(), route.as_bytes(), &code.to_be_bytes()].concat(),
            );
        }
        sha1.digest().bytes()
    }

    /// All pairs, sorted by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, u16)> {
        self.by_route.iter().map(|(route, code)| (&**route, *code))
    }

    /// Number of pairs.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_route.len()
    }

    /// Whether the dictionary is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_route.is_empty()
    }

    fn check(route: &str, code: u16) -> Result<Box<str>, DictionaryError> {
        if route.is_empty() {
            return Err(DictionaryError::EmptyRoute { code });
        }
        let own_route = || route.to_owned();
        if route.len() > ROUTE_LEN_MAX {
            return Err(DictionaryError::RouteTooLong { route: own_route() });
        }
        if code == 0 {
            return Err(DictionaryError::ZeroCode { route: own_route() });
        }
        Ok(route.into())
    }

    fn from_sorted(by_route: Vec<(Box<str>, u16)>) -> Self {
        let mut by_code: Vec<_> = by_route.iter().zip(0..).map(|((_, code), at)| (*code, at)).collect();
        by_code.sort_unstable();
        Self { by_route, by_code }
    }

    fn route_at(&self, index: u32) -> Option<&str> {
        let index = usize::try_from(index).ok()?;
        self.by_route.get(index).map(|(route, _)| &**route)
    }
}
