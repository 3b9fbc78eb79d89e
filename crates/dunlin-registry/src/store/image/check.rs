//! [`ImageCheck`]: verifies an image as it arrives, without building the store.
//!
//! Invariants: buffers at most one record plus one received chunk; a record's length is checked before
//! waiting for its bytes.

use bytes::BytesMut;
use dunlin_rafthost::image::{Decoder, PREFIX_LEN, Position};
use dunlin_rafthttp::GroupId;
use prost::Message as _;

use super::{Content, ImageError, Record};
use crate::store::{Member, Revision};

/// Maximum number of members in an image: far more than any group has.
const MEMBERS_MAX: usize = 4_096;

/// Summary of an image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImageSummary {
    /// Last applied index.
    pub applied: u64,
    /// Revision of the last change.
    pub revision: Revision,
    /// Number of keys.
    pub keys: u64,
    /// Length in bytes.
    pub len: u64,
    /// Identity of the group, if it is recorded.
    pub group: Option<GroupId>,
    /// Members of the Raft group.
    pub members: Vec<Member>,
}

/// Verifies an image incrementally.
///
/// ```
/// use dunlin_registry::store::{ImageCheck, Store};
///
/// let image = Store::new().image();
/// let mut check = ImageCheck::default();
/// for chunk in image.chunks() {
///     check.handle_bytes(&chunk)?;
/// }
/// assert_eq!(check.finish()?.keys, 0);
/// # Ok::<(), dunlin_registry::store::ImageError>(())
/// ```
#[derive(Debug, Clone, Default)]
pub struct ImageCheck {
    /// Received bytes of the next record.
    unread: BytesMut,
    decoder: Decoder,
    summary: ImageSummary,
}

impl ImageCheck {
    /// Checks the next bytes.
    ///
    /// # Errors
    ///
    /// [`ImageError`] for the first problem found. Don't pass in more bytes after an error.
    pub fn handle_bytes(&mut self, bytes: &[u8]) -> Result<(), ImageError> {
        self.summary.len += bytes.len() as u64;
        self.unread.extend_from_slice(bytes);
        while let Some((prefix, record)) = self.next_record()? {
            self.check_record(prefix, &record)?;
        }
        Ok(())
    }

    /// Checks that the image is complete, and returns its summary.
    ///
    /// # Errors
    ///
    /// [`ImageError::CutShort`] when the image is incomplete.
    pub fn finish(&self) -> Result<&ImageSummary, ImageError> {
        if self.decoder.is_over() && self.unread.is_empty() {
            return Ok(&self.summary);
        }
        Err(self.decoder.cut_short())
    }

    /// Takes the next record and its length prefix, if it has fully arrived.
    fn next_record(&mut self) -> Result<Option<([u8; PREFIX_LEN], BytesMut)>, ImageError> {
        if self.decoder.is_over() && !self.unread.is_empty() {
            return Err(ImageError::Trailing);
        }
        let Some(&prefix) = self.unread.first_chunk::<PREFIX_LEN>() else { return Ok(None) };
        let len = PREFIX_LEN + self.decoder.record_len(prefix)?;
        if self.unread.len() < len {
            return Ok(None);
        }
        let record = self.unread.split_to(len).split_off(PREFIX_LEN);
        Ok(Some((prefix, record)))
    }

    fn check_record(&mut self, prefix: [u8; PREFIX_LEN], record: &[u8]) -> Result<(), ImageError> {
        if self.decoder.handle_record(prefix, record)? {
            let content = Record::decode(record).ok().and_then(|record| record.content);
            let content = content.ok_or_else(|| self.decoder.invalid())?;
            self.summary.keys += u64::from(matches!(content, Content::Key(_)));
            return Ok(());
        }

        let roster = self.decoder.roster();
        if roster.members().nth(MEMBERS_MAX).is_some() {
            return Err(self.decoder.invalid());
        }
        if self.decoder.is_over() {
            let Position { applied, revision } = self.decoder.position();
            let members = roster.members().cloned().collect();
            self.summary = ImageSummary { applied, revision, group: roster.group(), members, ..self.summary };
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::{Command, Operation, Put, Roster, Store};
    use super::*;

    fn image() -> (Store, Vec<u8>) {
        let mut store = Store::new();
        for n in 1..=40_u64 {
            let put = Put { key: n.to_string().into(), value: vec![7; 300].into(), lease: 0 };
            let operation = Some(Operation::Put(put));
            store.apply(n, &Command { client: n, sequence: 1, operation, ..Command::default() }).unwrap();
        }
        store.roster =
            Roster::of_new_group(GroupId::new(7).unwrap(), &[Member { id: 5, ..Member::default() }]);
        let bytes = store.image().chunks().flatten().collect();
        (store, bytes)
    }

    fn check(pieces: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Result<ImageSummary, ImageError> {
        let mut check = ImageCheck::default();
        pieces.into_iter().try_for_each(|piece| check.handle_bytes(piece.as_ref()))?;
        check.finish().cloned()
    }

    #[test]
    fn an_image_is_complete_however_it_is_split() {
        let (store, bytes) = image();
        for piece_len in [1, 3, 500, bytes.len()] {
            let summary = check(bytes.chunks(piece_len)).unwrap();
            let found = (summary.applied, summary.revision, summary.keys, summary.members.len());
            assert_eq!(found, (40, 40, 40, 1));
            assert_eq!((summary.len, store.applied()), (bytes.len() as u64, 40));
        }
    }

    #[test]
    fn truncated_changed_and_extended_images_are_rejected() {
        let (_, bytes) = image();
        for len in [0, 3, 100, bytes.len() - 1] {
            assert!(matches!(check([&bytes[..len]]), Err(ImageError::CutShort { .. })), "{len}");
        }
        for place in (0..bytes.len()).step_by(97) {
            let mut changed = bytes.clone();
            changed[place] ^= 4;
            assert!(check([changed]).is_err(), "byte {place}");
        }
        assert!(matches!(check([&bytes[..], b"x"]), Err(ImageError::Trailing)));
    }

    #[test]
    fn a_record_over_the_limit_is_rejected_by_its_length() {
        let rejected = check([b"This is a letter"]).unwrap_err();
        assert!(matches!(rejected, ImageError::RecordTooLong { position: 0, .. }), "{rejected:?}");
    }
}
