//! Rewrites the HTTP/1 response heads that Go accepts and hyper rejects. Pure.
//!
//! It works in place, buffers nothing, and never touches a body. hyper still validates and parses the result.
//! hyper's own options for malformed names would frame bodies differently from Go: one obeys
//! `Content-Length : 5`, and the other skips an invalid `Content-Length` line instead of rejecting it.

/// Replaces a byte of a field name, so that the name is valid but has no meaning.
const MASK: u8 = b'~';

const TRANSFER_ENCODING: &[u8] = b"transfer-encoding";

/// Position in a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum At {
    Protocol,
    Major,
    Minor,
    /// After the first space of the status line.
    Gap,
    Code,
    Reason,
    LineStart,
    /// After this many bytes of `Transfer-Encoding` in an HTTP/1.0 response, where the field is void.
    Encoding(usize),
    Name,
    Value,
    #[default]
    Body,
}

/// Rewrites one response head. The default value is a no-op.
#[derive(Debug, Default)]
pub(super) struct LenientHead {
    at: At,
    major: u8,
    is_http10: bool,
    code: u16,
}

impl LenientHead {
    /// Expects the first byte of a response.
    pub(super) fn start() -> Self {
        Self { at: At::Protocol, ..Self::default() }
    }

    /// Rewrites the next received bytes, and returns how many of them remain.
    pub(super) fn rewrite(&mut self, bytes: &mut [u8]) -> usize {
        let mut next = 0;
        let mut len = bytes.len();
        while let Some(rest) = bytes.get_mut(next..len) {
            let skipped = match self.at {
                At::Body => None,
                At::Name => rest.iter().position(|byte| matches!(byte, b':' | b' ')),
                At::Value => rest.iter().position(|byte| *byte == b'\n'),
                At::Gap if rest.starts_with(b" ") => {
                    let spaces = rest.iter().take_while(|byte| **byte == b' ').count();
                    rest.copy_within(spaces.., 0);
                    len -= spaces;
                    continue;
                }
                _ => Some(0),
            };

            let Some(skipped) = skipped else { break };
            let Some(byte) = rest.get_mut(skipped) else { break };
            (self.at, *byte) = self.step(*byte);
            next += skipped + 1;
        }
        len
    }

    /// Returns the position after a byte, and the byte's replacement.
    fn step(&mut self, byte: u8) -> (At, u8) {
        match (self.at, byte) {
            (At::Protocol, b'/') => (At::Major, byte),
            (At::Major, b'0'..=b'9') => {
                self.major = byte;
                (At::Minor, b'1')
            }
            (At::Minor, b'0'..=b'9') => {
                self.is_http10 = (self.major, byte) < (b'1', b'1');
                (At::Minor, if self.is_http10 { b'0' } else { b'1' })
            }
            (At::Minor, b' ') => (At::Gap, byte),
            (At::Gap | At::Code, b'0'..=b'9') => {
                self.code = self.code.saturating_mul(10).saturating_add(u16::from(byte - b'0'));
                (At::Code, byte)
            }
            (At::Code | At::Reason | At::Value, b'\n') => (At::LineStart, byte),
            (At::Gap | At::Code, _) | (At::Reason, b'\r' | b'\t') => (At::Reason, byte),
            (At::Reason, _) if byte.is_ascii_control() => (At::Reason, b' '),
            (At::LineStart, b'\r') => (At::LineStart, byte),
            (At::LineStart, b'\n') => {
                let is_informational = matches!(std::mem::take(&mut self.code), 100 | 102..=199);
                (if is_informational { At::Protocol } else { At::Body }, byte)
            }
            (At::LineStart, b' ' | b'\t') | (At::Name | At::Encoding(_), b':') => (At::Value, byte),
            (At::LineStart, b'T' | b't') if self.is_http10 => (At::Encoding(1), byte),
            (At::Name | At::Encoding(_), b' ') => (At::Name, MASK),
            (At::Encoding(len), _) if TRANSFER_ENCODING.get(len) == Some(&byte.to_ascii_lowercase()) => {
                if len + 1 == TRANSFER_ENCODING.len() {
                    (At::Name, MASK)
                } else {
                    (At::Encoding(len + 1), byte)
                }
            }
            (At::LineStart | At::Encoding(_), _) => (At::Name, byte),
            (at, _) => (at, byte),
        }
    }
}
