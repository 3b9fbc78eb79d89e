//! The PROXY protocol, versions 1 and 2: a header before the first byte of a connection, in which a proxy
//! sends the client's address.
//!
//! [`ProxyDecoder::wanted_len`] limits each read, so that no byte after the header is read. The binary
//! version 2 is decoded here, and the text line of version 1 in `proxy/line.rs`.
//!
//! Invariants: every length is checked against [`PROXY_HEADER_LEN_MAX`] before buffering; an invalid byte is
//! rejected as soon as it arrives; the decoder never reads past the header.

mod line;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

/// Maximum length of a header. Addresses take at most 216 bytes. The rest is for type-length-value fields of
/// proxies, which are ignored; the longest of them is a client's certificate.
pub const PROXY_HEADER_LEN_MAX: usize = 4096;

/// Length of signature, command, address family and length.
const HEAD_LEN: usize = 16;
const SIGNATURE: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";

/// Origin of the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProxyHeader {
    /// The proxy itself, for a health check, or a client whose address the proxy does not know.
    Own,
    /// A client with this address.
    Client(SocketAddr),
}

/// Why a header is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProxyError {
    /// The stream does not start with a header.
    #[error("missing PROXY protocol header")]
    NoHeader,
    /// A version 1 line is malformed or longer than 107 bytes.
    #[error("malformed PROXY protocol header, version 1")]
    Line,
    /// The version or command is unknown, or the connection is not TCP.
    #[error(
        "unsupported PROXY protocol header: version and command {head:#04x}, address family {family:#04x}"
    )]
    Unknown {
        /// Byte with version and command.
        head: u8,
        /// Byte with address family and transport protocol.
        family: u8,
    },
    /// The length exceeds [`PROXY_HEADER_LEN_MAX`], or is too short for the addresses.
    #[error("invalid length {len} in a PROXY protocol header")]
    Length {
        /// Length field of the header.
        len: u16,
    },
}

/// Decodes one header.
#[derive(Debug, Clone, Default)]
pub struct ProxyDecoder {
    bytes: Vec<u8>,
}

impl ProxyDecoder {
    /// Creates a decoder for a new connection.
    #[must_use]
    pub const fn new() -> Self {
        Self { bytes: Vec::new() }
    }

    /// How many more bytes are known to belong to the header; at least one until the header is complete.
    #[must_use]
    pub fn wanted_len(&self) -> usize {
        let len = self.bytes.len();
        match self.whole_len() {
            Some(whole_len) => whole_len - len,
            // A line's end is only known at its last byte, and the shortest line is shorter than the fixed
            // part of version 2.
            None if len < line::LEN_MIN => line::LEN_MIN - len,
            None if self.is_line() => 1,
            None => HEAD_LEN - len,
        }
    }

    /// Whether this is a version 1 header.
    fn is_line(&self) -> bool {
        self.bytes.first() == line::SIGNATURE.first()
    }

    /// Consumes bytes from the front of `input`. Returns the header when it is complete. Bytes after it
    /// remain in `input`.
    ///
    /// # Errors
    ///
    /// [`ProxyError`] if the header is invalid. The decoder cannot be used after that.
    pub fn decode(&mut self, input: &mut &[u8]) -> Result<Option<ProxyHeader>, ProxyError> {
        loop {
            let (taken, rest) = input.split_at(self.wanted_len().min(input.len()));
            self.bytes.extend_from_slice(taken);
            *input = rest;
            self.check()?;
            match self.whole_len() {
                Some(len) if self.bytes.len() == len => return self.header().map(Some),
                // The new bytes may show that the header is longer.
                _ if !input.is_empty() => {}
                _ => return Ok(None),
            }
        }
    }

    /// Length of the whole header, if it is known already.
    fn whole_len(&self) -> Option<usize> {
        if self.is_line() {
            return if self.bytes.ends_with(b"\r\n") { Some(self.bytes.len()) } else { None };
        }
        Some(HEAD_LEN + usize::from(self.message_len()?))
    }

    fn message_len(&self) -> Option<u16> {
        let len = self.bytes.get(HEAD_LEN - 2..HEAD_LEN)?;
        Some(u16::from_be_bytes(len.try_into().ok()?))
    }

    /// Returns an error if the bytes so far cannot become a valid header.
    fn check(&self) -> Result<(), ProxyError> {
        let signature = if self.is_line() { line::SIGNATURE } else { SIGNATURE };
        let begun = self.bytes.len().min(signature.len());
        if self.bytes.get(..begun) != signature.get(..begun) {
            return Err(ProxyError::NoHeader);
        }

        if self.is_line() {
            let is_too_long = self.bytes.len() >= line::LEN_MAX && self.whole_len().is_none();
            return if is_too_long { Err(ProxyError::Line) } else { Ok(()) };
        }

        let Some(len) = self.message_len() else { return Ok(()) };
        let too_long = HEAD_LEN + usize::from(len) > PROXY_HEADER_LEN_MAX;
        let (head, family) = self.kind();
        let addresses_len = match (head, family) {
            // Either the proxy's own connection, with any family, or a client whose address is unknown.
            (0x20, _) | (0x21, 0x00) => 0,
            (0x21, 0x11) => 12,
            (0x21, 0x21) => 36,
            (0x21, 0x31) => 216,
            _ => return Err(ProxyError::Unknown { head, family }),
        };
        if too_long || len < addresses_len { Err(ProxyError::Length { len }) } else { Ok(()) }
    }

    fn kind(&self) -> (u8, u8) {
        let byte = |at: usize| self.bytes.get(at).copied().unwrap_or_default();
        (byte(SIGNATURE.len()), byte(SIGNATURE.len() + 1))
    }

    fn header(&self) -> Result<ProxyHeader, ProxyError> {
        if self.is_line() {
            return line::parse(&self.bytes).ok_or(ProxyError::Line);
        }
        let addresses = self.bytes.get(HEAD_LEN..).unwrap_or_default();
        let client = match self.kind() {
            (0x21, 0x11) => client(addresses, 4, |ip: [u8; 4]| Ipv4Addr::from(ip).into()),
            (0x21, 0x21) => client(addresses, 16, |ip: [u8; 16]| Ipv6Addr::from(ip).into()),
            _ => return Ok(ProxyHeader::Own),
        };
        client
            .map(ProxyHeader::Client)
            .ok_or(ProxyError::Length { len: self.message_len().unwrap_or_default() })
    }
}

/// The client's address. The fields are: source IP, destination IP, source port, destination port.
fn client<const LEN: usize>(
    addresses: &[u8],
    ip_len: usize,
    ip: impl Fn([u8; LEN]) -> std::net::IpAddr,
) -> Option<SocketAddr> {
    let port = addresses.get(2 * ip_len..2 * ip_len + 2)?.try_into().ok()?;
    Some(SocketAddr::new(ip(addresses.get(..ip_len)?.try_into().ok()?), u16::from_be_bytes(port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An encoded header with these addresses.
    fn header(head: u8, family: u8, body: &[u8]) -> Vec<u8> {
        let mut bytes = SIGNATURE.to_vec();
        bytes.extend([head, family]);
        bytes.extend(u16::try_from(body.len()).unwrap().to_be_bytes());
        bytes.extend(body);
        bytes
    }

    const V4: [u8; 12] = [203, 0, 113, 7, 10, 0, 0, 1, 0xab, 0xcd, 0x0c, 0xb2];

    fn decode(bytes: &[u8]) -> Result<Option<ProxyHeader>, ProxyError> {
        ProxyDecoder::new().decode(&mut &*bytes)
    }

    #[test]
    fn client_has_the_address_in_the_header() {
        let v4 = ProxyHeader::Client("203.0.113.7:43981".parse().unwrap());
        assert_eq!(decode(&header(0x21, 0x11, &V4)), Ok(Some(v4)));
        let mut v6 = [0; 36];
        v6[..4].copy_from_slice(&[0x20, 0x01, 0x0d, 0xb8]);
        v6[15] = 1;
        v6[32..34].copy_from_slice(&443_u16.to_be_bytes());
        let client = ProxyHeader::Client("[2001:db8::1]:443".parse().unwrap());
        assert_eq!(decode(&header(0x21, 0x21, &v6)), Ok(Some(client)));
    }

    #[test]
    fn fields_after_the_addresses_are_ignored_and_later_bytes_are_not_consumed() {
        let mut body = V4.to_vec();
        body.extend([0x05, 0, 3, 1, 2, 3]);
        let mut bytes = header(0x21, 0x11, &body);
        bytes.extend(b"GET / HTTP/1.1");
        let mut input = &*bytes;
        assert!(ProxyDecoder::new().decode(&mut input).unwrap().is_some());
        assert_eq!(input, b"GET / HTTP/1.1");
    }

    #[test]
    fn connections_of_the_proxy_and_of_unknown_clients_have_no_address() {
        for bytes in [
            header(0x20, 0, &[]),
            header(0x20, 0x11, &V4),
            header(0x21, 0, &[]),
            header(0x21, 0x31, &[0; 216]),
        ] {
            assert_eq!(decode(&bytes), Ok(Some(ProxyHeader::Own)));
        }
    }

    #[test]
    fn invalid_header_is_rejected_at_its_first_wrong_byte() {
        for wrong in [&b"G"[..], b"POST / HTTP/1.1", b"\x16\x03\x01", b"\x01\x00\x00\x02{}", b"\r\n\r\n\0\rX"]
        {
            assert_eq!(decode(wrong), Err(ProxyError::NoHeader), "{wrong:?}");
        }
        for (head, family) in [(0x11, 0x11), (0x22, 0x11), (0x21, 0x12), (0x21, 0x41), (0x31, 0x11)] {
            assert_eq!(decode(&header(head, family, &V4)), Err(ProxyError::Unknown { head, family }));
        }
        assert_eq!(decode(&header(0x21, 0x11, &V4[..11])), Err(ProxyError::Length { len: 11 }));
        assert_eq!(decode(&header(0x21, 0x21, &V4)), Err(ProxyError::Length { len: 12 }));
    }

    #[test]
    fn line_of_version_1_has_the_client_and_later_bytes_are_not_consumed() {
        let client = |addr: &str| ProxyHeader::Client(addr.parse().unwrap());
        for (line, expected) in [
            ("PROXY TCP4 203.0.113.7 10.0.0.1 43981 3250", client("203.0.113.7:43981")),
            ("PROXY TCP6 2001:db8::1 ::1 443 3250", client("[2001:db8::1]:443")),
            ("PROXY UNKNOWN", ProxyHeader::Own),
            ("PROXY UNKNOWN ffff::1 ::1 65535 65535", ProxyHeader::Own),
        ] {
            let bytes = format!("{line}\r\n\x01\0\0\x02{{}}").into_bytes();
            let mut input = &*bytes;
            assert_eq!(ProxyDecoder::new().decode(&mut input), Ok(Some(expected)), "{line}");
            assert_eq!(input, b"\x01\0\0\x02{}", "{line}");
            // Simulate a socket whose reads are limited by `wanted_len`.
            let (mut decoder, mut taken) = (ProxyDecoder::new(), 0);
            let header = loop {
                let wanted = decoder.wanted_len();
                let header = decoder.decode(&mut &bytes[taken..taken + wanted]).unwrap();
                taken += wanted;
                if let Some(header) = header {
                    break header;
                }
            };
            assert_eq!((header, taken), (expected, line.len() + 2), "{line}");
        }
    }

    #[test]
    fn a_malformed_line_of_version_1_is_rejected() {
        for line in [
            "PROXY TCP4 203.0.113.7 10.0.0.1 43981",
            "PROXY TCP4 203.0.113.7 10.0.0.1 43981 3250 1",
            "PROXY TCP4 2001:db8::1 ::1 443 3250",
            "PROXY TCP6 203.0.113.7 10.0.0.1 43981 3250",
            "PROXY TCP4 203.0.113.7 10.0.0.1 65536 3250",
            "PROXY UDP4 203.0.113.7 10.0.0.1 43981 3250",
            "PROXY  TCP4 203.0.113.7 10.0.0.1 43981 3250",
        ] {
            assert_eq!(decode(format!("{line}\r\n").as_bytes()), Err(ProxyError::Line), "{line}");
        }
        let endless = format!("PROXY UNKNOWN {}", "x".repeat(100));
        assert_eq!(decode(endless.as_bytes()), Err(ProxyError::Line));
        assert_eq!(decode(&endless.as_bytes()[..100]), Ok(None));
    }

    #[test]
    fn length_over_the_limit_is_rejected_before_anything_is_allocated() {
        let longest = header(0x21, 0x11, &[0; PROXY_HEADER_LEN_MAX - HEAD_LEN]);
        assert!(decode(&longest).unwrap().is_some());
        let longer = header(0x21, 0x11, &[0; PROXY_HEADER_LEN_MAX - HEAD_LEN + 1]);
        let mut decoder = ProxyDecoder::new();
        assert_eq!(decoder.decode(&mut &longer[..HEAD_LEN]), Err(ProxyError::Length { len: 4081 }));
        assert!(decoder.bytes.capacity() <= 64);
    }
}
