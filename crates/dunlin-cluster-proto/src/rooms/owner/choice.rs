//! Host selection for rooms.

use std::sync::Arc;

use dunlin_ids::NodeId;

use super::Owner;
use crate::directory::mix;
use crate::rooms::message::Hosted;
use crate::rooms::{RoomDirectory, RoomKey};

/// Whether a host takes rooms, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Space {
    Free,
    Full,
    Blocked,
}

impl Space {
    const fn of(load: u32) -> Self {
        match load {
            RoomDirectory::LOAD_BLOCKED => Self::Blocked,
            RoomDirectory::LOAD_FULL.. => Self::Full,
            _ => Self::Free,
        }
    }
}

impl Owner {
    /// Selects the host for a new room.
    pub(super) fn choose(&mut self, service: &Arc<str>, avoided: Option<NodeId>) -> Option<NodeId> {
        less_loaded(self.loads(service, avoided), self.random())
    }

    /// The token counter varies this with each choice.
    fn random(&self) -> u64 {
        mix(self.newest.number())
    }

    /// Selects a further host after `full` has rejected an opening's retry, or `None` on the first attempt.
    ///
    /// Loads don't show a service's room limit, so any host that doesn't report being full may have space.
    pub(super) fn choose_untried(&mut self, key: &RoomKey, full: NodeId) -> Option<NodeId> {
        let mut hosts = self.loads(&key.service, Some(full));
        let tried = &self.entry(key)?.opening.as_ref()?.tried;
        if tried.is_empty() {
            return None;
        }

        hosts.retain(|(host, load)| !tried.contains(host) && Space::of(*load) == Space::Free);
        hosts.into_iter().min_by_key(|(_, load)| *load).map(|(host, _)| host)
    }

    /// Selects a host to create a room instead of `own`. Hosting on the creator's node saves a hop per call,
    /// so that node may carry a tenth more load than another.
    pub(in crate::rooms) fn choose_creator(&mut self, key: &RoomKey, own: NodeId) -> Option<NodeId> {
        let loads = self.loads(&key.service, None);
        let own_load = loads.iter().find(|(host, _)| *host == own).map(|(_, load)| *load);
        // The key is random.
        let other = less_loaded(loads, mix(key.partition().number().into()))?;
        let load = self.load(&key.service, other);
        let is_less_loaded = own_load.is_none_or(|own_load| own_load > load.saturating_add(load / 10));
        if is_less_loaded { Some(other) } else { None }
    }

    /// Selects a room's next host, using the preferred one if it can take the room.
    pub(super) fn choose_next(
        &mut self,
        key: &RoomKey,
        host: NodeId,
        preferred_host: Option<NodeId>,
    ) -> Option<NodeId> {
        if let Some(next) = preferred_host
            && self.best_takers(&key.service, Some(host)).contains(&next)
            && Space::of(self.load(&key.service, next)) == Space::Free
        {
            return Some(next);
        }

        let tried = self.entry(key).and_then(|entry| entry.tried);
        next_host(self.loads(&key.service, Some(host)), tried, self.random())
    }

    pub(super) fn handle_load(&mut self, host: NodeId, hosted: &Hosted) {
        let rooms = self.rooms_of(host);
        let data = &mut self.tenure.reporters.get_mut(host).data;
        if hosted.is_measurement() || data.load != hosted.load {
            data.load = hosted.load;
            data.measured_rooms = rooms;
        }
        data.arriving = 0;
    }

    fn loads(&mut self, service: &Arc<str>, avoided: Option<NodeId>) -> Vec<(NodeId, u32)> {
        self.best_takers(service, avoided).into_iter().map(|host| (host, self.load(service, host))).collect()
    }

    /// A host's busy time plus its room count for the service in this node's partitions, so that idle rooms
    /// count too.
    fn load(&mut self, service: &Arc<str>, host: NodeId) -> u32 {
        let rooms = self.counts.get(&(service.clone(), host)).copied().unwrap_or_default();
        let unmeasured = self.unmeasured_load(host);
        let data = &self.tenure.reporters.get_mut(host).data;
        data.load.saturating_add(unmeasured).saturating_add(data.arriving).saturating_add(rooms)
    }

    /// Estimates what a host's newest rooms add to its reported load, which is up to a second old. Otherwise,
    /// most of a burst would go to one host.
    fn unmeasured_load(&mut self, host: NodeId) -> u32 {
        let mut total_load = 0;
        let mut total_rooms = 0;
        for (_, data) in
            self.tenure.reporters.data().filter(|(_, data)| Space::of(data.load) != Space::Blocked)
        {
            total_load += u64::from(data.load % RoomDirectory::LOAD_FULL);
            total_rooms += u64::from(data.measured_rooms);
        }
        let Some(room_load @ 1..) = total_load.checked_div(total_rooms) else { return 0 };

        let rooms = self.rooms_of(host);
        let data = &self.tenure.reporters.get_mut(host).data;
        let added = rooms.saturating_add(data.arriving).saturating_sub(data.measured_rooms);
        // An estimate must not make a host count as full.
        room_load.saturating_mul(added.into()).min(u64::from(RoomDirectory::LOAD_FULL / 2)) as u32
    }

    fn rooms_of(&self, host: NodeId) -> u32 {
        self.counts.iter().filter(|((_, other), _)| *other == host).map(|(_, count)| count).sum()
    }
}

/// Picks a moving room's next host. `tried` is the choice for the room's previous attempt, which has failed.
///
/// The first choice is the least loaded host. In a deployment, that is the new node, so rooms don't move to
/// an old one that stops next. But that host may reject the room every time, so retries vary.
fn next_host(mut hosts: Vec<(NodeId, u32)>, tried: Option<NodeId>, random: u64) -> Option<NodeId> {
    let &(least, least_load) = hosts.iter().min_by_key(|(host, load)| (*load, mix(random ^ host.0)))?;
    if tried.is_none() {
        return Some(least);
    }

    hosts.retain(|&(host, load)| Some(host) != tried && Space::of(load) == Space::of(least_load));
    less_loaded(hosts, random).or(Some(least))
}

/// Picks the less loaded of two random hosts, among those with the most space.
fn less_loaded(mut hosts: Vec<(NodeId, u32)>, random: u64) -> Option<NodeId> {
    let best = hosts.iter().map(|&(_, load)| Space::of(load)).min()?;
    hosts.retain(|&(_, load)| Space::of(load) == best);

    let pick = |random: u64| {
        let place = random.checked_rem(hosts.len() as u64)?;
        hosts.get(usize::try_from(place).ok()?).copied()
    };
    let (one, one_load) = pick(random)?;
    let (other, other_load) = pick(mix(random))?;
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
    fn a_full_host_gets_rooms_only_if_no_other_has_more_space() {
        const FULL: u32 = RoomDirectory::LOAD_FULL;

        assert_eq!(rooms_of_first(FULL + 100, 9_000), 0);
        assert_eq!(rooms_of_first(FULL + 9_000, BLOCKED), 1_000);
        assert!((200..300).contains(&rooms_of_first(FULL + 4_000, FULL + 1_000)));
    }

    #[test]
    fn equal_hosts_share_a_burst_although_their_last_loads_differ() {
        let mut owner = Owner::new(NodeId(1));
        let service = Arc::<str>::from("Pond");
        let hosts = [NodeId(1), NodeId(2)];
        for (host, load) in hosts.into_iter().zip([400, 500]) {
            owner.counts.insert((service.clone(), host), 5);
            owner.handle_load(host, &Hosted { load, ..Hosted::default() });
        }

        for number in 0..80 {
            let loads = hosts.map(|host| (host, owner.load(&service, host)));
            let host = less_loaded(loads.to_vec(), mix(number)).unwrap();
            *owner.counts.get_mut(&(service.clone(), host)).unwrap() += 1;
        }
        assert!((42..=48).contains(&owner.rooms_of(NodeId(1))), "{:?}", owner.counts);
    }

    /// The hosts that 100 moving rooms go to.
    fn next_hosts(loads: &[u32], tried: Option<u64>) -> Vec<u64> {
        let hosts: Vec<_> = (1..).map(NodeId).zip(loads.iter().copied()).collect();
        let choose = |number| next_host(hosts.clone(), tried.map(NodeId), mix(number)).unwrap().0;
        Vec::from_iter((0..100).map(choose).collect::<std::collections::BTreeSet<_>>())
    }

    #[test]
    fn a_moving_room_goes_to_the_least_loaded_host_and_equal_hosts_share_the_rooms() {
        assert_eq!(next_hosts(&[500, 0, 400], None), [2]);
        assert_eq!(next_hosts(&[500, 7, 7], None), [2, 3]);
    }

    #[test]
    fn a_failed_move_is_retried_on_any_other_host_that_has_as_much_space() {
        assert_eq!(next_hosts(&[500, 0, 400], Some(2)), [1, 3]);
        assert_eq!(next_hosts(&[RoomDirectory::LOAD_FULL, 0, BLOCKED], Some(2)), [2]);
        assert_eq!(next_hosts(&[BLOCKED], Some(1)), [1]);
    }

    #[test]
    fn blocked_hosts_share_the_rooms_if_there_is_no_other() {
        assert!((400..600).contains(&rooms_of_first(BLOCKED, BLOCKED)));
    }
}
