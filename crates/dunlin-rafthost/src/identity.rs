//! The `identity` file, which records the member and group that a voter's directory belongs to.
//!
//! It is written before the log is created, and ignored by versions that predate identities. It is a text
//! file with one name-value pair per line, and unknown names are ignored. A directory without it is either
//! unused or was written by one of those older versions.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use dunlin_rafthttp::{GroupId, MemberId};

use crate::log::create_dir_durably;

/// Name of the file.
const FILE_NAME: &str = "identity";

/// Format version that this version reads and writes.
const FORMAT: u32 = 1;

/// Read limit. The file only holds a few numbers and URLs.
const FILE_LEN_MAX: u64 = 64 * 1024;

const HEADER: &str = "# Identity of this voter's directory, written by dunlin. Do not edit it, and do not copy it to another voter.\n";

/// Identity of a voter's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DirectoryIdentity {
    /// ID of the member whose log is in the directory.
    pub member: MemberId,
    /// ID of the voter in the configuration. It differs from `member` if the member has replaced a lost one.
    pub place: u64,
    /// Random number that identifies the directory; never 0.
    pub token: u64,
    /// How the directory was initialized.
    pub origin: Origin,
    /// Identity of the group, once the voter knows it.
    pub group: Option<GroupId>,
    /// The group's last known voters, as IDs with one URL each.
    pub voters: Vec<(u64, String)>,
}

/// How a voter's directory was initialized.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// As a founding member of a new group.
    NewGroup,
    /// By joining a running group.
    Joined,
    /// By a version that did not write identities.
    Earlier,
}

impl Origin {
    const ALL: [Self; 3] = [Self::NewGroup, Self::Joined, Self::Earlier];

    const fn name(self) -> &'static str {
        match self {
            Self::NewGroup => "new-group",
            Self::Joined => "joined",
            Self::Earlier => "earlier-version",
        }
    }
}

/// Why the `identity` file could not be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// The file cannot be read.
    #[error("cannot read {path}", path = path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The file cannot be written.
    #[error("cannot write {path}", path = path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A line is missing or malformed.
    #[error("{path} has no valid `{name}` line", path = path.display())]
    Line {
        /// The file.
        path: PathBuf,
        /// The name on the line.
        name: &'static str,
    },
    /// A newer version wrote the file in an unsupported format.
    #[error("{path} has format {format}; this version reads format {FORMAT}", path = path.display())]
    Format {
        /// The file.
        path: PathBuf,
        /// Its format.
        format: u32,
    },
}

impl DirectoryIdentity {
    /// Creates a directory identity for a member that isn't replacing another. `token` must be random and
    /// nonzero.
    #[must_use]
    pub const fn new(member: MemberId, token: u64, origin: Origin) -> Self {
        Self { member, place: member.0, token, origin, group: None, voters: Vec::new() }
    }

    /// Reads the identity of a voter's directory; `None` if the file does not exist.
    ///
    /// # Errors
    ///
    /// [`IdentityError`].
    pub fn read(dir: &Path) -> Result<Option<Self>, IdentityError> {
        let path = dir.join(FILE_NAME);
        let mut text = String::new();
        let read = File::open(&path).and_then(|file| file.take(FILE_LEN_MAX).read_to_string(&mut text));
        match read {
            Ok(_) => Self::parse(&text, &path).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(IdentityError::Read { path, source }),
        }
    }

    /// Writes the identity to a voter's directory, creating the directory if needed. The file is durable when
    /// this returns. A crash leaves either the old or the new contents.
    ///
    /// # Errors
    ///
    /// [`IdentityError::Write`].
    pub fn write(&self, dir: &Path) -> Result<(), IdentityError> {
        let path = dir.join(FILE_NAME);
        let write = || {
            create_dir_durably(dir)?;
            let unfinished = path.with_extension("new");
            let mut file = File::create(&unfinished)?;
            file.write_all(self.to_text().as_bytes())?;
            file.sync_all()?;
            fs::rename(&unfinished, &path)?;
            File::open(dir)?.sync_all()
        };
        write().map_err(|source| IdentityError::Write { path: path.clone(), source })
    }

    fn to_text(&self) -> String {
        let Self { member, place, token, origin, group, voters } = self;
        let mut text = format!(
            "{HEADER}format {FORMAT}\nmember {}\nplace {place}\ndirectory {token:016x}\norigin {}\n",
            member.0,
            origin.name()
        );
        // Writing to a string can't fail.
        if let Some(group) = group {
            writeln!(text, "group {group}").ok();
        }
        for (id, url) in voters {
            writeln!(text, "voter {id} {url}").ok();
        }
        text
    }

    fn parse(text: &str, path: &Path) -> Result<Self, IdentityError> {
        let values = |name: &'static str| {
            text.lines().filter_map(move |line| line.split_once(' ').filter(|(known, _)| *known == name))
        };
        let value = |name: &'static str| values(name).next().map(|(_, value)| value.trim());
        let invalid = |name| IdentityError::Line { path: path.to_owned(), name };

        let format = value("format").and_then(|value| value.parse().ok()).ok_or_else(|| invalid("format"))?;
        if format != FORMAT {
            return Err(IdentityError::Format { path: path.to_owned(), format });
        }

        let decimal = |name| value(name).and_then(|value| value.parse().ok()).ok_or_else(|| invalid(name));
        let token = value("directory").and_then(|value| u64::from_str_radix(value, 16).ok());
        let group = value("group").map(|value| value.parse().map_err(|_| invalid("group"))).transpose()?;
        let origin =
            value("origin").and_then(|name| Origin::ALL.into_iter().find(|origin| origin.name() == name));

        let voter = |value: &str| {
            let (id, url) = value.split_once(' ')?;
            Some((id.parse().ok()?, url.trim().to_owned()))
        };
        let voters = values("voter").map(|(_, value)| voter(value).ok_or_else(|| invalid("voter")));

        Ok(Self {
            member: MemberId(decimal("member")?),
            place: decimal("place")?,
            token: token.filter(|token| *token != 0).ok_or_else(|| invalid("directory"))?,
            origin: origin.ok_or_else(|| invalid("origin"))?,
            group,
            voters: voters.collect::<Result<_, _>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_survives_a_round_trip_and_additional_lines_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let nested = dir.path().join("voter-3");
        assert_eq!(DirectoryIdentity::read(&nested).unwrap(), None);
        let mut identity = DirectoryIdentity::new(MemberId(12), 0xabc, Origin::Joined);
        identity.write(&nested).unwrap();
        assert_eq!(DirectoryIdentity::read(&nested).unwrap(), Some(identity.clone()));
        identity.place = 3;
        identity.group = GroupId::new(7);
        identity.voters = vec![(3, "http://a:1".into()), (12, "http://b:1".into())];
        identity.write(&nested).unwrap();
        let path = nested.join(FILE_NAME);
        let text = fs::read_to_string(&path).unwrap() + "colour green\n";
        fs::write(path, text).unwrap();
        assert_eq!(DirectoryIdentity::read(&nested).unwrap(), Some(identity));
    }

    #[test]
    fn a_damaged_file_or_one_of_a_newer_format_is_rejected_with_its_path() {
        let dir = tempfile::tempdir().unwrap();
        let read = |text: &str| {
            fs::write(dir.path().join(FILE_NAME), text).unwrap();
            DirectoryIdentity::read(dir.path()).unwrap_err().to_string()
        };
        let whole = DirectoryIdentity::new(MemberId(1), 5, Origin::Earlier).to_text();
        let path = dir.path().join(FILE_NAME).display().to_string();
        for name in ["format", "member", "place", "directory", "origin"] {
            let without: String = whole
                .lines()
                .filter(|line| !line.starts_with(name))
                .map(|line| format!("{line}\n"))
                .collect();
            assert_eq!(read(&without), format!("{path} has no valid `{name}` line"));
        }
        assert!(read(&whole.replace("0000000000000005", "0")).ends_with("`directory` line"));
        assert!(read(&whole.replace("format 1", "format 2")).contains("has format 2"));
    }
}
