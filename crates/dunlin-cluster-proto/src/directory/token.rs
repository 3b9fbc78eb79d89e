//! Fencing tokens for logins and rooms.

use std::fmt;

/// Defines a token type.
macro_rules! token {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        // Stored as bytes to keep an `Option` of it small.
        pub struct $name([u8; 16]);

        impl $name {
            /// Creates a token from a view and an owner's counter.
            #[must_use]
            pub const fn new(view: u64, counter: u64) -> Self {
                Self((((view as u128) << 64) | counter as u128).to_be_bytes())
            }

            /// Encodes the token as 16 bytes that sort in token order.
            #[must_use]
            pub const fn to_bytes(self) -> [u8; 16] {
                self.0
            }

            /// Decodes a token from its bytes.
            #[must_use]
            pub const fn from_bytes(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }

            /// The view in which the token was issued.
            #[must_use]
            pub const fn view(self) -> u64 {
                let [a, b, c, d, e, f, g, h, ..] = self.0;
                u64::from_be_bytes([a, b, c, d, e, f, g, h])
            }

            /// The smallest token greater than this one.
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
    /// A login's fencing token, which is greater than that of any previous login by the same user.
    ///
    /// A database that stores the greatest token can reject late writes from a replaced session:
    /// `UPDATE .. WHERE login_token <= $1`. The text form is 32 hexadecimal digits and sorts in token order.
    LoginToken
}

token! {
    /// A room's fencing token, which is greater than that of any previous room with the same key.
    ///
    /// After a network partition, two rooms may briefly share a key. A database that stores the greatest
    /// token can reject late writes from the older room: `UPDATE .. WHERE room_token <= $1`. The text form is
    /// 32 hexadecimal digits and sorts in token order.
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
