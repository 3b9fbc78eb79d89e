//! Serializes and deserializes one service's rooms in the formats of `serializer/exact.rs`, and migrates
//! rooms from older versions of its type.
//!
//! Invariants: a room is stored only if it can be read back. A room from a newer version is never read.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::OnceLock;

use bytes::Bytes;
use dunlin_files::chain;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::packed::PackedRoom;
use super::samples::Declared;
use super::strikes::Strike;
use crate::context::contain;
use crate::error::{Error, Result};
use crate::room::large::{without_stalling, write_value};
use crate::room::limits::{STATE_DEPTH_MAX, STATE_LEN_MAX};
use crate::serializer::exact::{self, DEPTH_MAX, Document, ExactError, Format, Part, Unread, ignored_fields};
use crate::serializer::outline::outline;
use crate::serializer::shape::{self, Finding, Shape};
use crate::service::AnyValue;

/// Stack space per nesting level, enough for large types in a debug build. Unused stack costs no memory.
const STACK_PER_LEVEL: usize = 32 << 10;

/// The version that a finished room claims, so that releases without `lingers` cannot revive it.
const FINISHED_VERSION: u32 = u32::MAX;

/// A room's value as an older version of your program wrote it. It is passed to the `migrate` function of
/// `#[service(room, version = 2, migrate = ..)]`.
///
/// ```
/// use dunlin::{EarlierRoom, Msg, Result, service};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Deserialize)]
/// struct FirstFarm { apples: u32 }
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Farm { baskets: Vec<u32> }
///
/// #[service(room, saved = "10s", version = 2, migrate = Self::migrate)]
/// impl Farm {
///     fn migrate(earlier: EarlierRoom<'_>) -> Result<Self> {
///         let FirstFarm { apples } = earlier.read()?;
///         Ok(Self { baskets: vec![apples] })
///     }
///
///     #[request(enter)]
///     async fn enter(&mut self, Msg(_farm): Msg<String>) -> Result<Vec<u32>> {
///         Ok(self.baskets.clone())
///     }
/// }
/// ```
#[doc(alias = "OlderRoom", alias = "Migration")]
#[derive(Clone, Copy)]
pub struct EarlierRoom<'a> {
    version: u32,
    value: Document<'a>,
    unread: &'a RefCell<Unread>,
}

impl EarlierRoom<'_> {
    /// Returns the version that wrote the value, or 1 if the service didn't declare one.
    #[must_use]
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Deserializes the value. `T` is the room's type in that version.
    ///
    /// # Errors
    ///
    /// Code 500 if the value doesn't match `T`. The error's cause names the field.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T> {
        let value = self.value.read(&mut self.unread.borrow_mut());
        value.map_err(|error| Error::internal("the value does not match its type").with_cause(error))
    }
}

impl fmt::Debug for EarlierRoom<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EarlierRoom").field("version", &self.version).finish_non_exhaustive()
    }
}

/// The version of a service's type, with the function that migrates older ones.
pub(in crate::room) struct Version {
    pub(in crate::room) number: u32,
    pub(in crate::room) migrate: Migrate,
}

pub(in crate::room) type Migrate = Box<dyn Fn(EarlierRoom<'_>) -> Result<AnyValue> + Send + Sync>;

/// An older version in which rooms are still written, so that the previous release can read them.
pub(in crate::room) struct Downgrade {
    number: u32,
    write: WriteOlder,
}

type WriteOlder = Box<dyn Fn(&AnyValue, Format, usize) -> CodecResult<String> + Send + Sync>;

impl Downgrade {
    pub(in crate::room) fn new<S: 'static, T: Serialize + 'static>(
        number: u32,
        convert: fn(&S) -> Result<T>,
    ) -> Self {
        let write: WriteOlder = Box::new(move |value: &AnyValue, format: Format, depth_max: usize| {
            let older = convert(value.get::<S>())
                .map_err(|error| CodecError::Downgrade { written: number, cause: chain(&error) })?;
            write_value(&older, format, depth_max).map_err(CodecError::Value)
        });
        Self { number: number.max(1), write }
    }
}

/// Why the `read` function of [`RoomMount::codec_with`](crate::service::RoomMount::codec_with) runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadPurpose {
    /// The room loads or arrives, and will run.
    Run,
    /// A joining node checks its release against a sample. Only an error matters: the value is never used.
    Check,
}

/// Converts between a room's value and the separate type in which it is written.
struct Conversion {
    version: u32,
    write: WriteOlder,
    read: Box<dyn Fn(AnyValue, u32, ReadPurpose) -> Result<AnyValue> + Send + Sync>,
}

#[derive(Debug, thiserror::Error)]
pub(in crate::room) enum CodecError {
    #[error(transparent)]
    Value(#[from] ExactError),
    #[error("it is {0} bytes, over the limit of {STATE_LEN_MAX}")]
    TooLong(usize),
    #[error("its type cannot deserialize its own output: {0}")]
    Unreadable(ExactError),
    #[error(
        "it has version {stored} of its type, and this program has version {own}; to return to older code, give \
         it a `version` above {stored} and a `migrate` that converts the room back"
    )]
    LaterVersion { stored: u32, own: u32 },
    #[error("its conversion from version {stored} has failed: {cause}")]
    Migration { stored: u32, cause: String },
    #[error("its conversion to version {written} has failed: {cause}")]
    Downgrade { written: u32, cause: String },
    #[error("its scheduled call to `{route}` cannot run: {cause}")]
    Call { route: String, cause: String },
    #[error("{0}")]
    Conversion(String),
    #[error(transparent)]
    Strike(Strike),
    #[error(
        "its type lacks the stored fields `{}`, which would be lost; for a renamed field add `#[serde(alias)]`, \
         and to remove one give the service a higher `version`",
        .0.join("`, `")
    )]
    UnknownFields(Vec<String>),
    #[error("it is ephemeral")]
    Ephemeral,
    #[error("its value panicked")]
    Panicked,
    #[error("cannot start a thread for its deeply nested value: {0}")]
    NoThread(std::io::Error),
}

impl CodecError {
    fn of_read(error: &Error) -> Self {
        match error.cause().and_then(|cause| cause.downcast_ref::<Strike>()) {
            Some(strike) => Self::Strike(strike.clone()),
            None => Self::Conversion(chain(error)),
        }
    }
}

type CodecResult<T> = std::result::Result<T, CodecError>;

pub(in crate::room) struct Codec {
    write: fn(&AnyValue, Format, usize) -> Result<String, ExactError>,
    read: fn(Document<'_>, &mut Unread) -> Result<AnyValue, ExactError>,
    outline: fn(&AnyValue) -> u64,
    probe: fn(&[usize]) -> Option<Finding>,
    shape: OnceLock<Shape>,
    /// `None` for version 1.
    version: Option<Version>,
    downgrade: Option<Downgrade>,
    /// If set, `read` returns the written type, and `version` and `downgrade` are `None`.
    conversion: Option<Conversion>,
    /// The names that a conversion can write, if it has declared them.
    pub(in crate::room) names: Option<BTreeSet<String>>,
    /// Whether the written type can read all that it writes, so that no save has to prove it.
    pub(in crate::room) is_always_readable: bool,
}

impl Codec {
    pub(in crate::room) fn of<S: Serialize + DeserializeOwned + Send + 'static>() -> Self {
        Self {
            write: |value, format, depth_max| write_value(value.get::<S>(), format, depth_max),
            read: |value, unread| value.read::<S>(unread).map(AnyValue::new),
            outline: |value| outline(value.get::<S>()),
            probe: shape::probe::<S>,
            shape: OnceLock::new(),
            version: None,
            downgrade: None,
            conversion: None,
            names: None,
            is_always_readable: false,
        }
    }

    /// A codec for an `S` that is written as a `T`.
    pub(in crate::room) fn through<S: Send + 'static, T: Serialize + DeserializeOwned + Send + 'static>(
        version: u32,
        write: impl Fn(&S) -> Result<T> + Send + Sync + 'static,
        read: impl Fn(T, u32, ReadPurpose) -> Result<S> + Send + Sync + 'static,
    ) -> Self {
        let conversion = Conversion {
            version: version.max(1),
            write: Box::new(move |value, format, depth_max| {
                let written = write(value.get()).map_err(|error| CodecError::Conversion(chain(&error)))?;
                Ok(write_value(&written, format, depth_max)?)
            }),
            read: Box::new(move |written, version, purpose| {
                read(written.into_inner(), version, purpose).map(AnyValue::new)
            }),
        };
        Self { conversion: Some(conversion), ..Self::of::<T>() }
    }

    /// Sets the type's version. A downgrade applies only if its version is older.
    pub(in crate::room) fn set_version(&mut self, version: Option<Version>, downgrade: Option<Downgrade>) {
        if self.conversion.is_some() {
            return;
        }
        self.version = version;
        self.downgrade = downgrade.filter(|downgrade| downgrade.number < self.newest_version());
    }

    /// Whether the value has a conversion, so that reading does more than deserialize, and may block.
    pub(in crate::room) const fn is_converted(&self) -> bool {
        self.conversion.is_some()
    }

    /// The newest version that this codec reads.
    pub(in crate::room) fn newest_version(&self) -> u32 {
        let converted = self.conversion.as_ref().map(|conversion| conversion.version);
        self.version.as_ref().map(|version| version.number).or(converted).unwrap_or(1)
    }

    pub(in crate::room) fn written_version(&self) -> u32 {
        self.downgrade.as_ref().map_or_else(|| self.newest_version(), |downgrade| downgrade.number)
    }

    fn shape(&self) -> &Shape {
        let probe = |path: &[usize]| {
            let mut finding = None;
            contain("exploring a room's type", || finding = (self.probe)(path));
            finding
        };
        self.shape.get_or_init(|| Shape::explore(&probe))
    }

    /// Declares what this release can read. A conversion that has declared no names only has its samples.
    pub(in crate::room) fn readable(&self) -> Option<Declared> {
        let (names, shape) = if self.conversion.is_none() {
            (self.names.clone().unwrap_or_default(), self.shape().clone())
        } else {
            (self.names.clone()?, Shape::default())
        };
        Some(Declared { version: self.newest_version(), names, shape })
    }

    /// Declares what this release can write. The type of a downgrade has no known shape.
    pub(in crate::room) fn writable(&self) -> Option<Declared> {
        if self.downgrade.is_none() { self.readable() } else { None }
    }

    /// Serializes a room. `value` isn't modified; it is `&mut` because it may cross threads and isn't `Sync`.
    pub(in crate::room) fn write(
        &self,
        mut room: PackedRoom<()>,
        value: &mut AnyValue,
    ) -> CodecResult<Bytes> {
        let version = self.written_version();
        room.version = if version > 1 { Some(version) } else { None };

        let written = with_enough_stack(move |depth_max| {
            let write = |format| self.write_checked(&room, value, format, depth_max);
            if room.needs_format_2() {
                return write(Format::Tagged);
            }
            match write(Format::Plain) {
                Err(CodecError::Value(_) | CodecError::Unreadable(_)) => write(Format::Tagged),
                // `migrate` reads a downgraded value back, so an unreadable one fails with this error.
                Err(CodecError::Migration { .. }) => write(Format::Tagged),
                written => written,
            }
        });
        written.map(Bytes::from)
    }

    /// Like [`write`](Self::write), but saves the time of reading the result back. The type may be unable to
    /// read it, so use it only for a node that reads it while this one still has the room.
    pub(in crate::room) fn write_unchecked(
        &self,
        room: PackedRoom<()>,
        value: &mut AnyValue,
    ) -> CodecResult<Bytes> {
        if self.written_version() == 1 && !room.needs_format_2() {
            let mut written = None;
            contain("writing a room", || {
                written = self.write_as(&room, value, Format::Plain, DEPTH_MAX).ok();
            });
            if let Some(state) = written {
                return Ok(state.into());
            }
        }
        self.write(room, value)
    }

    fn write_checked(
        &self,
        room: &PackedRoom<()>,
        value: &AnyValue,
        format: Format,
        depth_max: usize,
    ) -> CodecResult<String> {
        let state = self.write_as(room, value, format, depth_max)?;
        if self.is_always_readable {
            return Ok(state);
        }

        match without_stalling(state.len(), || self.read_within(state.as_bytes(), depth_max).map(drop)) {
            Ok(()) => Ok(state),
            Err(CodecError::Value(error @ ExactError::Invalid(_))) => Err(CodecError::Unreadable(error)),
            Err(error) => Err(error),
        }
    }

    fn write_as(
        &self,
        room: &PackedRoom<()>,
        value: &AnyValue,
        format: Format,
        depth_max: usize,
    ) -> CodecResult<String> {
        let value = match (&self.conversion, &self.downgrade) {
            (Some(Conversion { write, .. }), _) | (_, Some(Downgrade { write, .. })) => {
                write(value, format, depth_max)?
            }
            (None, None) => (self.write)(value, format, depth_max)?,
        };

        // The value is the first field. Splicing it in avoids compiling the other fields once per room type.
        let others = exact::write_as(room, format, depth_max)?;
        let (before, after) = others.split_once("null").expect("the room has a placeholder for its value");
        let state = without_stalling(value.len(), move || [before, &value, after].concat());
        if state.len() > STATE_LEN_MAX {
            return Err(CodecError::TooLong(state.len()));
        }
        Ok(state)
    }

    /// Returns a hash that shows an addition to a value without a conversion.
    pub(in crate::room) fn outline(&self, value: &AnyValue) -> Option<u64> {
        assert!(!self.is_converted(), "only the written type has an outline");
        let mut outline = None;
        contain("writing a room", || outline = Some((self.outline)(value)));
        outline
    }

    /// Fails if running a room that was just read would drop fields that another release has stored.
    pub(in crate::room) fn check_unread(
        &self,
        room: &mut PackedRoom<AnyValue>,
        unread: &Unread,
    ) -> CodecResult<()> {
        // A migration drops fields on purpose, and under releases 0.1.x so did their removal from the type.
        let is_migrated = room.version.unwrap_or(1) < self.newest_version();
        if unread.unknown.is_empty() || is_migrated || room.identity.is_none() || self.conversion.is_some() {
            return Ok(());
        }

        // The type's own output also has unknown fields if it uses `skip_deserializing`.
        let value = &mut room.value;
        let write_only = with_enough_stack(move |depth_max| {
            let text = (self.write)(value, Format::Tagged, depth_max)?;
            let mut unread = Unread::default();
            (self.read)(Document::of_field(&text, Format::Tagged, depth_max), &mut unread)?;
            Ok(unread.unknown)
        })?;

        let lost: Vec<_> = unread.unknown.difference(&write_only).cloned().collect();
        if lost.is_empty() { Ok(()) } else { Err(CodecError::UnknownFields(lost)) }
    }

    /// Deserializes a room. Also returns the stored fields that its type couldn't read.
    pub(in crate::room) fn read(
        &self,
        state: &[u8],
        purpose: ReadPurpose,
    ) -> CodecResult<(PackedRoom<AnyValue>, Unread)> {
        let read = |depth_max| {
            let (mut room, mut unread) = self.read_within(state, depth_max)?;
            unread.unknown.extend(self.find_ignored(state, &room, depth_max).unwrap_or_default());
            if let Some(conversion) = self.conversion.as_ref()
                && room.finished.is_none()
            {
                room.value = (conversion.read)(room.value, room.version.unwrap_or(1), purpose)
                    .map_err(|error| CodecError::of_read(&error))?;
            }
            Ok((room, unread))
        };
        without_stalling(state.len(), || with_enough_stack(read))
    }

    /// Returns the fields of `state` that the buffered parts of the type have dropped while reading `room`.
    fn find_ignored(
        &self,
        state: &[u8],
        room: &PackedRoom<AnyValue>,
        depth_max: usize,
    ) -> Option<BTreeSet<String>> {
        let is_own_type = self.conversion.is_none() && room.version.unwrap_or(1) == self.newest_version();
        if !is_own_type || room.finished.is_some() || !self.shape().has_buffered_part() {
            return None;
        }

        let document = Document::new(state, depth_max).ok()?;
        let stored = document.part(document.read::<PackedRoom<Part<'_>>>(&mut Unread::default()).ok()?.value);
        let write = |value: &AnyValue| (self.write)(value, stored.format, depth_max).ok();
        let rewrite = |text: &str| {
            let document = Document::of_field(text, stored.format, depth_max);
            write(&(self.read)(document, &mut Unread::default()).ok()?)
        };
        Some(ignored_fields(stored.text, &write(&room.value)?, &rewrite))
    }

    fn read_within(&self, state: &[u8], depth_max: usize) -> CodecResult<(PackedRoom<AnyValue>, Unread)> {
        let document = Document::new(state, depth_max)?;
        let room: PackedRoom<Part<'_>> = document.read(&mut Unread::default())?;

        if let Some(original) = room.exact.as_deref().map(str::as_bytes)
            && exact::is_tagged(original)
            && !exact::is_tagged(state)
        {
            return self.read_within(original, depth_max);
        }
        if room.finished.is_some() {
            return Ok((room.with_value(AnyValue::new(())), Unread::default()));
        }

        let value = document.part(room.value);
        let unread = RefCell::new(Unread::default());
        let stored = room.version.unwrap_or(1);
        let own = self.newest_version();
        let value = match (stored.cmp(&own), &self.version) {
            (Ordering::Greater, _) => return Err(CodecError::LaterVersion { stored, own }),
            (Ordering::Less, Some(version)) => {
                // Check the depth first: an error from `migrate` would hide that the value needs a larger
                // stack.
                if let Err(error @ ExactError::TooDeep(_)) = value.read::<Value>(&mut Unread::default()) {
                    return Err(error.into());
                }
                let value = (version.migrate)(EarlierRoom { version: stored, value, unread: &unread });
                value.map_err(|error| CodecError::Migration { stored, cause: chain(&error) })?
            }
            _ => (self.read)(value, &mut unread.borrow_mut())?,
        };

        Ok((room.with_value(value), unread.into_inner()))
    }
}

/// Returns a hash of a written room that ignores its clocks.
pub(in crate::room) fn digest(state: &[u8]) -> Option<u64> {
    without_stalling(state.len(), || {
        let document = Document::new(state, DEPTH_MAX).ok()?;
        let room: PackedRoom<Part<'_>> = document.read(&mut Unread::default()).ok()?;
        let value = room.value.0;
        let others =
            exact::write_as(&room.with_value(()).without_clocks(), Format::Tagged, DEPTH_MAX).ok()?;

        let mut hasher = DefaultHasher::new();
        (value, others).hash(&mut hasher);
        Some(hasher.finish())
    })
}

/// Returns whether a written room has a member with this user, or `None` if it can't be read.
pub(in crate::room) fn has_member(state: &[u8], user: &str) -> Option<bool> {
    without_stalling(state.len(), || {
        let document = Document::new(state, DEPTH_MAX).ok()?;
        let room: PackedRoom<Part<'_>> = document.read(&mut Unread::default()).ok()?;
        Some(room.members.iter().any(|member| member.uid.as_deref() == Some(user)))
    })
}

/// Writes a finished room, which has no value.
pub(in crate::room) fn write_finished(mut room: PackedRoom<()>) -> CodecResult<Bytes> {
    room.version = Some(FINISHED_VERSION);
    let state = exact::write_as(&room, Format::Tagged, DEPTH_MAX)?;
    if state.len() > STATE_LEN_MAX { Err(CodecError::TooLong(state.len())) } else { Ok(state.into()) }
}

/// Calls `work` with the maximum depth that this thread's stack allows. If the value is deeper, retries on a
/// thread with a larger stack.
fn with_enough_stack<T: Send>(mut work: impl FnMut(usize) -> CodecResult<T> + Send) -> CodecResult<T> {
    let mut contained = |depth_max| {
        let mut outcome = Err(CodecError::Panicked);
        contain("writing or reading a room", || outcome = work(depth_max));
        outcome
    };
    match contained(DEPTH_MAX) {
        Err(CodecError::Value(ExactError::TooDeep(_))) => std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(STATE_DEPTH_MAX * STACK_PER_LEVEL);
            let thread =
                thread.spawn_scoped(scope, || contained(STATE_DEPTH_MAX)).map_err(CodecError::NoThread)?;
            thread.join().unwrap_or(Err(CodecError::Panicked))
        }),
        outcome => outcome,
    }
}
