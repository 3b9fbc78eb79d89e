//! The fencing tokens of logins and rooms.

use std::fmt;

/// Defines a type of tokens.
macro_rules! token {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        // As bytes, so that it is small where it is optional.
        pub struct $name([u8; 16]);

        impl $name {
            /// The token with this counter of an owner in a view.
            #[must_use]
            pub const fn new(view: u64, counter: u64) -> Self {
                Self((((view as u128) << 64) | counter as u128).to_be_bytes())
            }

            /// The token in 16 bytes, which sort like the tokens.
            #[must_use]
            pub const fn to_bytes(self) -> [u8; 16] {
                self.0
            }

            /// The token of these bytes.
            #[must_use]
            pub const fn from_bytes(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }

            /// Number of the view in which it was given.
            #[must_use]
            pub const fn view(self) -> u64 {
                let [a, b, c, d, e, f, g, h, ..] = self.0;
                u64::from_be_bytes([a, b, c, d, e, f, g, h])
            }

            /// The least token that is greater.
            pub(crate) const fn next(self) -> Self {
                Self(u128::from_be_bytes(self.0).saturating_add(1).to_be_bytes())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", u128::from_be_bytes(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self)
            }
        }
    };
}

token! {
    /// The fencing token of a login: greater than that of every earlier login of the same user.
    ///
    /// A database that keeps the greatest token refuses what a replaced session still writes: `UPDATE .. WHERE login_token <= $1`. As text it is 32
    /// hexadecimal digits, which sort like the tokens.
    LoginToken
}

token! {
    /// The fencing token of a room: greater than that of every earlier room with the same key.
    ///
    /// After a network split there may be two rooms with one key for a moment. A database that keeps the greatest token refuses what the earlier
    /// room still writes: `UPDATE .. WHERE room_token <= $1`. As text it is 32 hexadecimal digits, which sort like the tokens.
    RoomToken
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_sort_by_view_and_counter_also_as_text_and_as_bytes() {
        let tokens = [(1, u64::MAX), (2, 0), (2, 255), (2, 256), (300, 1)];
        let tokens = tokens.map(|(view, counter)| RoomToken::new(view, counter));
        assert!(tokens.is_sorted() && tokens.map(RoomToken::to_bytes).is_sorted());
        assert!(tokens.map(|token| token.to_string()).is_sorted());
        assert_eq!(tokens[2].next(), tokens[3]);
        assert_eq!(tokens[1].to_string(), "00000000000000020000000000000000");
        assert_eq!(tokens.map(RoomToken::view), [1, 2, 2, 2, 300]);
    }
}
