//! The choice of a host for a room.

use dunlin_ids::NodeId;

use crate::placement::mix;
use crate::rooms::RoomDirectory;

/// Selects one of two random hosts: the one with less load. A blocked host is selected only if all are blocked.
pub(super) fn less_loaded(mut hosts: Vec<(NodeId, u32)>, random: u64) -> Option<NodeId> {
    let works = |&(_, load): &(NodeId, u32)| load != RoomDirectory::LOAD_BLOCKED;
    if hosts.iter().any(works) {
        hosts.retain(works);
    }
    let pick = |random: u64| {
        let place = random.checked_rem(hosts.len() as u64)?;
        hosts.get(usize::try_from(place).ok()?).copied()
    };
    let ((one, one_load), (other, other_load)) = (pick(random)?, pick(mix(random))?);
    Some(if one_load <= other_load { one } else { other })
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCKED: u32 = RoomDirectory::LOAD_BLOCKED;

    /// How many of 1,000 rooms the first of two hosts gets.
    fn rooms_of_first(load: u32, other_load: u32) -> usize {
        let choose = |number| less_loaded(vec![(NodeId(1), load), (NodeId(2), other_load)], mix(number));
        (0..1_000).filter(|&number| choose(number).unwrap() == NodeId(1)).count()
    }

    #[test]
    fn a_busy_host_gets_fewer_rooms_and_a_blocked_one_none() {
        assert!((200..300).contains(&rooms_of_first(900, 100)));
        assert_eq!(rooms_of_first(BLOCKED, 900), 0);
    }

    #[test]
    fn blocked_hosts_share_the_rooms_if_there_is_no_other() {
        assert!((400..600).contains(&rooms_of_first(BLOCKED, BLOCKED)));
    }
}
