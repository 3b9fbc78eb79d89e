//! The headers that an application adds to its pages.

use flate2::Crc;
use percent_encoding::percent_decode_str;

/// These describe the bytes of one response or its connection, so a fixed value would corrupt it.
const RESERVED: [&str; 12] = [
    "accept-ranges",
    "connection",
    "content-encoding",
    "content-length",
    "content-range",
    "content-type",
    "date",
    "etag",
    "keep-alive",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

#[derive(Debug, Default)]
pub(super) struct HeaderRules {
    /// The longest prefix comes first. Among equal ones, the latest does.
    rules: Vec<Rule>,
    /// The name of the first invalid header, and what is wrong with it.
    pub(super) mistake: Option<(String, &'static str)>,
}

#[derive(Debug)]
struct Rule {
    /// Percent-decoded.
    prefix: Vec<u8>,
    name: String,
    value: String,
}

/// The headers that apply to one path.
pub(super) struct Headers<'a>(Vec<&'a Rule>);

impl HeaderRules {
    pub(super) fn add(&mut self, prefix: &str, name: &str, value: &str) {
        // A long value may span several lines.
        let value = value.lines().map(str::trim).collect::<Vec<_>>().join(" ").trim().to_owned();
        if let Some(problem) = problem(prefix, name, &value) {
            self.mistake.get_or_insert_with(|| (name.to_owned(), problem));
            return;
        }

        let prefix: Vec<u8> = percent_decode_str(prefix).collect();
        let index = self.rules.partition_point(|rule| rule.prefix.len() > prefix.len());
        self.rules.insert(index, Rule { prefix, name: name.to_owned(), value });
    }

    pub(super) fn for_path(&self, path: &str) -> Headers<'_> {
        let path: Vec<u8> = percent_decode_str(path).collect();
        let mut headers = Headers(Vec::new());
        for rule in self.rules.iter().filter(|rule| path.starts_with(&rule.prefix)) {
            if !headers.contains(&rule.name) {
                headers.0.push(rule);
            }
        }
        headers
    }
}

impl Headers<'_> {
    pub(super) const NONE: Self = Self(Vec::new());

    pub(super) fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|rule| rule.name.eq_ignore_ascii_case(name))
    }

    /// Omits those with an empty value, which only cancel another rule.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|rule| (&*rule.name, &*rule.value)).filter(|(_, value)| !value.is_empty())
    }

    /// Returns a checksum of the names, if there are any.
    pub(super) fn checksum(&self) -> Option<u32> {
        let mut checksum = Crc::new();
        for (name, _) in self.iter() {
            checksum.update(name.as_bytes());
        }
        if checksum.amount() > 0 { Some(checksum.sum()) } else { None }
    }
}

fn problem(prefix: &str, name: &str, value: &str) -> Option<&'static str> {
    let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    if !prefix.starts_with('/') {
        Some("its path must start with a slash")
    } else if name.is_empty() || !name.bytes().all(is_token) {
        Some("a name can't be empty, or contain spaces or colons")
    } else if RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(name)) {
        Some("dunlin sets it for each file")
    } else if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
        Some("its value contains a control character")
    } else {
        None
    }
}
