//! Fencing tokens for logins and rooms.

use std::fmt;

use dunlin_ids::NodeId;

/// A counter's low bits come from its owner's random ID. Nodes that disagree about the members can own one
/// key in the same view, and equal tokens wouldn't fence each other.
const OWNER_BITS: u32 = 24;
const OWNER_MASK: u128 = (1 << OWNER_BITS) - 1;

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

            /// The next token of `owner` in `view`, which is greater than this one.
            pub(crate) fn next(self, view: u64, owner: NodeId) -> Self {
                let previous = u128::from_be_bytes(self.max(Self::new(view, 0)).0);
                let next = (previous | OWNER_MASK).saturating_add(1);
                Self((next | (u128::from(owner.0) & OWNER_MASK)).to_be_bytes())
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

impl RoomToken {
    /// The counter without its owner's bits.
    pub(crate) const fn number(self) -> u64 {
        u128::from_be_bytes(self.0) as u64 >> OWNER_BITS
    }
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
        assert_eq!(tokens[1].to_string(), "00000000000000020000000000000000");
        assert_eq!(tokens.map(RoomToken::view), [1, 2, 2, 2, 300]);
    }

    #[test]
    fn two_owners_in_one_view_never_issue_the_same_token() {
        let tokens_of = |owner| {
            let next = move |token: &RoomToken| Some(token.next(7, NodeId(owner)));
            std::iter::successors(Some(RoomToken::new(0, 0)), next).skip(1).take(5).collect::<Vec<_>>()
        };
        let one = tokens_of(1);
        let other = tokens_of(u64::MAX);

        assert!(one.is_sorted_by(|earlier, later| earlier < later));
        assert!(one.iter().all(|token| token.view() == 7 && !other.contains(token)));
        assert!(other[4].next(7, NodeId(1)) > other[4], "after a token of the other owner");
    }
}
