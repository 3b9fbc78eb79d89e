//! The group identity header in requests and responses, and detection of duplicate member IDs.
//!
//! A group's members share a [`ClusterId`](super::ClusterId), but most other groups use the same one, so
//! `X-Dunlin-Group` tells them apart. A member that doesn't know its group's identity omits the header and is
//! accepted. That applies to other implementations, and to any group whose first leader hasn't recorded an
//! identity yet.

use http::HeaderMap;
use http::header::HeaderName;

use super::GroupId;

/// The header that identifies the sender's group.
pub(crate) const GROUP: HeaderName = HeaderName::from_static("x-dunlin-group");

/// The response body for a member of another group, without the trailing newline.
pub(crate) const GROUP_MISMATCH_BODY: &str = "group identity mismatch";

/// The two ends of a connection belong to different groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the peer is a member of group {remote}, this node of group {local}")]
pub(crate) struct OtherGroup {
    pub(crate) local: GroupId,
    pub(crate) remote: GroupId,
}

/// Checks that the headers are from a member of this group, if both sides know their group.
pub(crate) fn check_group(local: Option<GroupId>, headers: &HeaderMap) -> Result<(), OtherGroup> {
    let Some(local) = local else { return Ok(()) };
    let text = headers.get(GROUP).and_then(|value| value.to_str().ok());
    match text.and_then(|text| text.parse().ok()) {
        Some(remote) if remote != local => Err(OtherGroup { local, remote }),
        Some(_) | None => Ok(()),
    }
}

/// The URLs advertised under one member ID, most recent first.
#[derive(Debug, Default)]
pub(crate) struct Announced([String; 2]);

impl Announced {
    /// Records a request's URLs. If two senders are alternating, returns the other one's URLs. A member that
    /// has moved changes its URLs once, whereas two members sharing an ID keep flipping them.
    pub(crate) fn handle(&mut self, urls: &str) -> Option<&str> {
        let Self([last, before]) = self;
        if last == urls {
            return None;
        }
        let takes_turns = before == urls;
        *before = std::mem::replace(last, urls.to_owned());
        if takes_turns && !before.is_empty() { Some(before) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(group: &str) -> HeaderMap {
        HeaderMap::from_iter([(GROUP, group.parse().unwrap())])
    }

    #[test]
    fn known_group_ids_must_be_equal_and_an_unknown_one_is_accepted() {
        let (one, two) = (GroupId::new(1).unwrap(), GroupId::new(2).unwrap());
        assert_eq!(check_group(Some(one), &headers(&one.to_string())), Ok(()));
        assert_eq!(
            check_group(Some(one), &headers(&two.to_string())),
            Err(OtherGroup { local: one, remote: two })
        );
        assert_eq!(check_group(None, &headers(&two.to_string())), Ok(()));
        for silent in [HeaderMap::new(), headers(""), headers("0"), headers("none")] {
            assert_eq!(check_group(Some(one), &silent), Ok(()), "{silent:?}");
        }
    }

    #[test]
    fn alternating_urls_reveal_two_senders_and_a_single_change_does_not() {
        let mut announced = Announced::default();
        for urls in ["http://a:1", "http://a:1", "http://b:1", "http://b:1"] {
            assert_eq!(announced.handle(urls), None);
        }
        assert_eq!(announced.handle("http://a:1"), Some("http://b:1"));
        assert_eq!(announced.handle("http://b:1"), Some("http://a:1"));
    }
}
