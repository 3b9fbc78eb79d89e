//! Splits a PEM file into sections (RFC 7468). Text between sections is ignored, as is whitespace within
//! them.

use rustls_pki_types::pem::{PemObject, SectionKind};

use crate::error::Reason;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// The label of an encrypted private key.
pub(crate) const ENCRYPTED_KEY: &str = "ENCRYPTED PRIVATE KEY";

/// The prefix of a PEM file that has itself been base64-encoded.
const BEGIN_IN_BASE64: &str = "LS0tLS1CRUdJTi";

/// One section of a PEM file.
#[derive(Clone)]
pub struct Section {
    label: String,
    line: usize,
    /// The base64 text, without whitespace.
    body: String,
}

impl Section {
    /// Returns the label, such as `PUBLIC KEY`.
    #[must_use]
    pub fn label(&self) -> &str {
        &self.label
    }

    /// Formats the section as a standalone PEM file.
    #[must_use]
    pub fn to_pem(&self) -> String {
        let Self { label, body, .. } = self;
        format!("{BEGIN}{label}{DASHES}\n{body}\n-----END {label}{DASHES}\n")
    }

    /// Decodes the section's kind and content. Returns `None` for kinds that TLS doesn't use.
    fn decode(&self) -> Result<Option<(SectionKind, Vec<u8>)>, Reason> {
        match <(SectionKind, Vec<u8>)>::pem_slice_iter(self.to_pem().as_bytes()).next().transpose() {
            Ok(decoded) => Ok(decoded),
            // The parser's error may quote the text.
            Err(_) => Err(Reason::Base64 { line: self.line }),
        }
    }

    /// Describes the section without quoting the file.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match &*self.label {
            "CERTIFICATE" => "a certificate",
            ENCRYPTED_KEY => "an encrypted private key",
            "OPENSSH PRIVATE KEY" => "an OpenSSH private key",
            "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => "a certificate request",
            label if label.ends_with("PRIVATE KEY") => "a private key",
            label if label.ends_with("PUBLIC KEY") => "a public key",
            _ => "another kind of PEM section",
        }
    }
}

/// Omits the content, which may be a private key.
impl std::fmt::Debug for Section {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Section").field("line", &self.line).finish_non_exhaustive()
    }
}

/// Returns all sections of a PEM file, in order.
///
/// # Errors
///
/// Returns a [`Reason`] if a section is malformed, or the text is a PEM file in another encoding. Text with
/// no sections yields an empty list.
pub fn sections(text: &str) -> Result<Vec<Section>, Reason> {
    if text.trim().is_empty() {
        return Err(Reason::Empty);
    }
    if text.trim_start().starts_with(BEGIN_IN_BASE64) {
        return Err(Reason::Base64OfPem);
    }

    let mut sections = Vec::new();
    let mut line = 1;
    let mut counted = 0;
    let mut begins = text.match_indices(BEGIN).map(|(at, _)| at).filter(|at| is_begin(text, *at)).peekable();
    while let Some(begin) = begins.next() {
        line += text.get(counted..begin).unwrap_or_default().matches('\n').count();
        counted = begin;
        // Stop at the next `BEGIN` marker, so that an unterminated section can't swallow the one after it.
        let end = begins.peek().copied().unwrap_or(text.len());
        sections.push(section(text.get(begin + BEGIN.len()..end).unwrap_or_default(), line)?);
    }
    Ok(sections)
}

/// Whether a `BEGIN` marker counts. It must start a line or directly follow another section, which happens
/// when `cat` joins files without a trailing newline. Any other marker is commented out.
fn is_begin(text: &str, at: usize) -> bool {
    let before = text.get(..at).unwrap_or_default().trim_end_matches([' ', '\t']);
    before.is_empty() || before.ends_with(['\n', '\r', '-'])
}

/// Parses a section from text that starts with its label.
fn section(part: &str, line: usize) -> Result<Section, Reason> {
    let unfinished = Reason::Unfinished { line };
    let Some((label, rest)) = part.split_once(DASHES) else { return Err(unfinished) };
    if rest.starts_with("\\n") || rest.starts_with("\\r") {
        return Err(Reason::EscapedLineEnds { line });
    }
    let Some((body, _)) = rest.split_once(&format!("-----END {label}{DASHES}")) else {
        return Err(unfinished);
    };
    // The legacy format has headers before the base64 (RFC 1421).
    let label = if body.contains("Proc-Type: 4,ENCRYPTED") { ENCRYPTED_KEY } else { label };
    Ok(Section { label: label.to_owned(), line, body: body.split_whitespace().collect() })
}

/// Parses all objects of type `T` in a PEM file, which must contain at least one. `expected` names the type.
pub(crate) fn objects<T: PemObject>(text: &str, expected: &'static str) -> Result<Vec<T>, Reason> {
    let sections = sections(text)?;
    if sections.is_empty() && text.contains(char::REPLACEMENT_CHARACTER) {
        return Err(Reason::NotPem);
    }

    let mut objects = Vec::new();
    for section in &sections {
        objects.extend(section.decode()?.and_then(|(kind, der)| T::from_pem(kind, der)));
    }
    if objects.is_empty() {
        let found = sections.first().map_or("no PEM section", Section::kind);
        return Err(Reason::Missing { expected, found });
    }
    Ok(objects)
}

#[cfg(test)]
mod tests;
