//! Decides which of a user's sessions in a room a newer session replaces. Knows nothing of sessions, rooms or
//! clocks.
//!
//! | the member has | it is replaced |
//! |---|---|
//! | an older login of the same class | always |
//! | a newer login of the same class | never, and the entering session is rejected |
//! | a login of another class | if the room is full |
//! | no login to compare | if its client is absent, or the room is full |
//!
//! A full room even replaces a member that seems present, because a dead connection looks alive until it
//! misses its heartbeats. A room that a matchmaker has offered counts as full, so that a user takes one seat.

use tokio::time::Instant;

use crate::session::SessionLogin;

/// A member with the same user as the entering session.
#[derive(Debug, Clone)]
pub(in crate::room) struct Predecessor<M> {
    pub(in crate::room) member: M,
    pub(in crate::room) login: Option<SessionLogin>,
    /// Whether its session is closed or detached, or its gate has no link.
    pub(in crate::room) is_absent: bool,
    pub(in crate::room) connected_at: Instant,
}

/// A member has a newer login than the entering session.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::room) struct Outdated;

/// Returns the members that must leave before a session with `login` enters. `is_full` means that the room
/// has no seat for it otherwise.
pub(in crate::room) fn replaced<M>(
    login: Option<&SessionLogin>,
    members: Vec<Predecessor<M>>,
    is_full: bool,
) -> Result<Vec<M>, Outdated> {
    let mut replaced = Vec::new();
    let mut others = Vec::new();
    for earlier in members {
        match (login, &earlier.login) {
            (Some(own), Some(other)) if own.class != other.class => others.push(earlier),
            (Some(own), Some(other)) if other.is_after(own) => return Err(Outdated),
            (Some(_), Some(_)) => replaced.push(earlier.member),
            _ if earlier.is_absent => replaced.push(earlier.member),
            _ => others.push(earlier),
        }
    }

    if is_full && replaced.is_empty() {
        let oldest = others.into_iter().min_by_key(|other| (!other.is_absent, other.connected_at));
        replaced.extend(oldest.map(|oldest| oldest.member));
    }
    Ok(replaced)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use dunlin_cluster_proto::logins::LoginToken;

    use super::*;

    fn login(class: &str, number: u64) -> SessionLogin {
        SessionLogin { token: Some(LoginToken::new(1, number)), class: class.into(), since_us: 10 - number }
    }

    /// Members with greater numbers have connected later.
    fn member(number: u64, login: Option<SessionLogin>, is_absent: bool) -> Predecessor<u64> {
        let connected_at = Instant::now() + Duration::from_secs(60 * number);
        Predecessor { member: number, login, is_absent, connected_at }
    }

    #[test]
    fn a_login_replaces_the_earlier_one_of_its_class_and_is_rejected_for_a_later_one() {
        let members = vec![member(1, Some(login("phone", 1)), true), member(2, Some(login("web", 2)), false)];
        for is_full in [false, true] {
            assert_eq!(replaced(Some(&login("web", 3)), members.clone(), is_full), Ok(vec![2]));
            assert_eq!(replaced(Some(&login("web", 1)), members.clone(), is_full), Err(Outdated));
        }
        assert_eq!(replaced(Some(&login("game", 3)), members.clone(), false), Ok(vec![]));
        assert_eq!(replaced(Some(&login("game", 3)), members, true), Ok(vec![1]));
    }

    #[test]
    fn a_login_without_a_token_is_ordered_by_its_time() {
        let undecided = |since_us| SessionLogin { token: None, since_us, ..login("web", 0) };
        for other in [undecided(5), login("web", 5)] {
            let members = vec![member(1, Some(other), false)];
            assert_eq!(replaced(Some(&undecided(6)), members.clone(), false), Ok(vec![1]));
            assert_eq!(replaced(Some(&undecided(4)), members, false), Err(Outdated));
        }
    }

    #[test]
    fn without_logins_absent_members_are_replaced_and_in_a_full_room_the_oldest() {
        let tabs = vec![member(2, None, false), member(1, None, false)];
        assert_eq!(replaced(None, tabs.clone(), false), Ok(vec![]));
        assert_eq!(replaced(None, tabs, true), Ok(vec![1]));
        for is_full in [false, true] {
            let members = vec![member(1, None, false), member(2, None, true)];
            assert_eq!(replaced(None, members, is_full), Ok(vec![2]));
        }
    }
}
