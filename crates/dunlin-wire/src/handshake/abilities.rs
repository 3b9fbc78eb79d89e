//! Capabilities of a client, derived from its handshake.

use super::ClientSys;

/// The client supports the error flag of responses.
pub const CAP_ERROR: &str = "err/1";

/// The client decompresses zlib payloads.
pub const CAP_ZLIB: &str = "zlib/1";

/// The client can read all UTF-8 characters.
pub const CAP_UTF8: &str = "utf8/1";

/// The client reconnects when a stopping server sends it away: after a delay, and to another address if it
/// has one.
pub const CAP_AWAY: &str = "away/1";

/// The client can resume its session over a new connection, see [`crate::resume`].
pub const CAP_RESUME: &str = "resume/1";

/// The client is notified of its login's remaining lifetime; see [`crate::login`]. This is not part of
/// [`ClientAbilities`], which gates of all versions compare when a session moves.
pub const CAP_RENEW: &str = "renew/1";

/// Family of a client library.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ClientKind {
    /// nano, or a client that cannot be recognized.
    Nano,
    /// pomelo: it sends versions of its dictionary or descriptors.
    Pomelo,
    /// pitaya: it sends the version of its library.
    Pitaya,
    /// dunlin: it sends capabilities, or a type that begins with `dunlin`.
    Dunlin,
}

impl ClientKind {
    /// Recognizes the family of a client.
    #[must_use]
    pub fn of(sys: &ClientSys) -> Self {
        let is_named_dunlin = |kind: &String| kind.starts_with("dunlin");
        if !sys.caps.is_empty() || sys.kind.as_ref().is_some_and(is_named_dunlin) {
            Self::Dunlin
        } else if sys.lib_version.is_some() {
            Self::Pitaya
        } else if sys.proto_version.is_some() || sys.dict_version.is_some() {
            Self::Pomelo
        } else {
            Self::Nano
        }
    }
}

impl From<&ClientSys> for ClientKind {
    fn from(sys: &ClientSys) -> Self {
        Self::of(sys)
    }
}

const DICTIONARY: u8 = 1;
const COMPRESSED_BODY: u8 = 1 << 1;
const ERROR_FLAG: u8 = 1 << 2;
const ASCII_TEXT: u8 = 1 << 3;
const AWAY: u8 = 1 << 4;

/// A client's capabilities, packed into one byte. The default matches a client that declares none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClientAbilities(u8);

impl ClientAbilities {
    /// Capabilities of a client that sends none.
    pub(crate) const PLAIN: Self = Self(DICTIONARY | ASCII_TEXT);

    /// Capabilities of a session whose packets a protocol adapter translates. No handshake produces this set.
    #[doc(hidden)] // Hidden because only the gate's protocol adapters skip the handshake.
    pub const ADAPTER: Self = Self(ERROR_FLAG);

    /// The capabilities as bits, for other nodes of the server.
    #[must_use]
    pub const fn to_bits(self) -> u8 {
        self.0
    }

    /// The inverse of [`Self::to_bits`].
    #[must_use]
    pub const fn from_bits(bits: u8) -> Self {
        Self(bits)
    }

    /// Whether routes may be sent as codes. pitaya clients do not support that.
    #[must_use]
    pub const fn takes_dictionary(self) -> bool {
        self.0 & DICTIONARY != 0
    }

    /// Whether payloads may be compressed.
    #[must_use]
    pub const fn takes_compressed_body(self) -> bool {
        self.0 & COMPRESSED_BODY != 0
    }

    /// Whether a response may have the error flag. Other clients would treat the error as a result.
    #[must_use]
    pub const fn takes_error_flag(self) -> bool {
        self.0 & ERROR_FLAG != 0
    }

    /// Whether the client reconnects after a kick with the field `away_ms`. Other clients would treat it as a
    /// normal kick.
    #[must_use]
    pub const fn takes_away(self) -> bool {
        self.0 & AWAY != 0
    }

    /// Whether JSON must pass through [`crate::escape_non_bmp`], because the client cannot read 4-byte UTF-8.
    #[must_use]
    pub const fn needs_ascii_text(self) -> bool {
        self.0 & ASCII_TEXT != 0
    }
}

impl Default for ClientAbilities {
    fn default() -> Self {
        Self::PLAIN
    }
}

impl From<&ClientSys> for ClientAbilities {
    fn from(sys: &ClientSys) -> Self {
        let is_pitaya = ClientKind::of(sys) == ClientKind::Pitaya;
        let has = |cap: &str| sys.caps.iter().any(|known| known == cap);
        let bit = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
        Self(
            bit(!is_pitaya, DICTIONARY)
                | bit(is_pitaya || has(CAP_ZLIB), COMPRESSED_BODY)
                | bit(is_pitaya || has(CAP_ERROR), ERROR_FLAG)
                | bit(!is_pitaya && !has(CAP_UTF8), ASCII_TEXT)
                | bit(has(CAP_AWAY), AWAY),
        )
    }
}
