//! The promises about outages. Each function returns the first violation of one promise in a history.

use std::time::Duration;

use super::cells::{Fault, NODES, Outage, Scope, VICTIM, Variant};
use super::history::{Caller, History};
use super::traffic::SAVED;

/// The outage that a lease survives: two thirds of the default `lease_ttl`.
const LEASE: Duration = Duration::from_millis(3_300);
/// `lease_ttl` + 2 s.
pub(super) const DETECTION: Duration = Duration::from_secs(7);
/// A node that keeps its lease is replaced only once it's unfit, which takes up to 10 s.
const UNFIT_DETECTION: Duration = Duration::from_secs(11);
/// From a kill until a saved room continues.
const TAKEOVER: Duration = Duration::from_secs(2);

pub(super) fn check(cell: &Outage, history: &History, rooms: &[String]) -> Vec<String> {
    let mut found = vec![
        unnoticed_copy(history),
        early_removal(cell, history),
        wrong_readiness(cell, history),
        unserved_newcomer(cell, history),
        lost_save(history),
        disturbed_survivor(cell, history),
    ];
    for room in rooms {
        found.extend([lost_state(cell, history, room), late_takeover(cell, history, room)]);
    }
    for member in 0..history.member_count {
        found.extend([unnotified_member(history, member), stranded_member(cell, history, member)]);
    }
    found.into_iter().flatten().collect()
}

fn unnoticed_copy(history: &History) -> Option<String> {
    let mut runs = history.runs.iter().enumerate();
    let (number, run) =
        runs.find(|(number, run)| !run.may_be_superseded && history.is_superseded(*number))?;
    Some(format!("a superseded copy of {} handled run {number} without may_be_superseded", run.room))
}

fn early_removal(cell: &Outage, history: &History) -> Option<String> {
    let node = history.removers.iter().find(|node| cell.loses_registry(**node))?;
    Some(format!("{} removed a node early, although it had just lost the registry", NODES[*node]))
}

fn wrong_readiness(cell: &Outage, history: &History) -> Option<String> {
    history.readiness.iter().find_map(|(at, ready)| {
        let elapsed = at.checked_sub(history.fault_at)?;
        NODES[..cell.node_count].iter().enumerate().find_map(|(node, name)| {
            if ready[node] {
                if !cell.isolates(node) || !(DETECTION..cell.time_of(node)).contains(&elapsed) {
                    return None;
                }
                Some(format!("{name} is still ready {elapsed:?} after it was cut off"))
            } else if cell.stops(node) || history.dead.contains(&node) {
                None
            } else if cell.scope == Scope::Registry {
                Some(format!("{name} isn't ready at {at:?}, although it has no fault of its own"))
            } else if cell.cuts_off(node) && !cell.isolates(node) {
                Some(format!("{name} isn't ready at {at:?}, although it may be the last node"))
            } else {
                None
            }
        })
    })
}

/// A member whose gate hosts its room needs neither the registry nor another node.
fn disturbed_survivor(cell: &Outage, history: &History) -> Option<String> {
    if cell.scope != Scope::Registry || cell.variant == Variant::Stop {
        return None;
    }
    let mut survivors = history.local_members.iter().filter(|(_, node)| !history.dead.contains(node));
    survivors.find_map(|(member, node)| {
        let mut calls = history.calls.iter().filter(|call| call.caller == Caller::Member(*member));
        let error = calls.find_map(|call| call.result.as_ref().err())?;
        Some(format!("{} failed member {member} of its own room: {error}", NODES[*node]))
    })
}

fn unserved_newcomer(cell: &Outage, history: &History) -> Option<String> {
    let detection = if cell.loses_registry(VICTIM) { DETECTION } else { UNFIT_DETECTION };
    let began = history.fault_at;
    let returned = history.fault_at + cell.time_of(VICTIM);
    // While the registry is down, the keys of a stopped or dead node get no new owner.
    let has_owners =
        (cell.scope, cell.variant) != (Scope::Registry, Variant::Stop) && history.dead.is_empty();

    history.calls.iter().find_map(|call| {
        let (Caller::Newcomer { gate }, Err(error)) = (call.caller, &call.result) else { return None };
        let is_detected =
            call.began >= began + detection && (call.ended < returned || cell.fault == Fault::Kill);
        let is_over = call.began >= began + cell.time + DETECTION;
        let stayed_ready = history.readiness.iter().find(|(at, _)| *at >= call.ended)?.1[gate];
        // A node that may be the last one stays ready, although it can serve only what it has.
        let is_alone = cell.cuts_off(gate) && !cell.isolates(gate);
        let must_serve = stayed_ready && (is_over || (is_detected && has_owners && !is_alone));
        if !must_serve {
            return None;
        }
        Some(format!("{} was ready at {:?}, but failed a newcomer: {error}", NODES[gate], call.began))
    })
}

fn lost_save(history: &History) -> Option<String> {
    history.saves.iter().find_map(|saved| {
        let room = &history.runs[*saved].room;
        let last = history.runs_of(room).into_iter().rfind(|run| !history.is_superseded(*run))?;
        if history.builds_on(last, *saved) {
            return None;
        }
        Some(format!("{room} lost the confirmed save of run {saved}"))
    })
}

fn lost_state(cell: &Outage, history: &History, room: &str) -> Option<String> {
    let runs = history.runs_of(room);
    let host = history.runs[*runs.iter().rfind(|run| history.runs[**run].at <= history.fault_at)?].host;
    let reason = match (cell.scope, cell.fault) {
        _ if history.dead.contains(&host) => return None,
        _ if cell.node_count == 1 => "no other node could replace it",
        (Scope::Registry, _) => "its host had no fault of its own",
        (Scope::Node, Fault::Freeze) if cell.stops(host) => {
            "its host's stop had only one frozen node to outlast"
        }
        _ if cell.stops(host) => return None,
        // Neither end of the only link is more at fault, so either may be the one that gives way.
        (Scope::Links, _) if cell.node_count == 2 && history.became_unready(host) => return None,
        (Scope::Links, _) if cell.node_count == 2 => "its host stayed ready",
        _ if cell.time_of(host).is_zero() => "its host had no fault",
        (_, fault) if fault == Fault::Kill || room.starts_with(SAVED) => return None,
        (_, Fault::Disk) => "it doesn't need the store",
        _ if cell.time_of(host) <= LEASE => "its host returned within its lease",
        _ => return None,
    };

    let pair = runs.windows(2).find(|pair| history.runs[pair[1]].previous != Some(pair[0]))?;
    Some(format!("{room} of {} lost its state before run {}, although {reason}", NODES[host], pair[1]))
}

fn late_takeover(cell: &Outage, history: &History, room: &str) -> Option<String> {
    if (cell.fault, cell.variant) != (Fault::Kill, Variant::Plain) || !room.starts_with(SAVED) {
        return None;
    }
    // Only a room with members is called often enough to tell.
    let mut responses = (0..history.member_count).flat_map(|member| history.responses(member));
    responses.find(|(_, run)| history.runs[*run].room == room)?;
    let next = history.runs.iter().find(|run| run.room == room && run.at > history.fault_at)?;
    let pause = next.at - history.fault_at;
    if pause > TAKEOVER { Some(format!("{room} continued only {pause:?} after the kill")) } else { None }
}

fn unnotified_member(history: &History, member: usize) -> Option<String> {
    history.responses(member).windows(2).find_map(|pair| {
        let (first, earlier) = pair[0];
        let (second, run) = pair[1];
        let between = first.began..=second.ended;
        let is_notified =
            history.notices.iter().any(|(at, notified)| *notified == member && between.contains(at));
        if is_notified || history.builds_on(run, earlier) {
            return None;
        }
        Some(format!("member {member} lost run {earlier} without a notice"))
    })
}

/// A node that is cut off can't forward calls, so a response from another host shows that a member has moved.
fn stranded_member(cell: &Outage, history: &History, member: usize) -> Option<String> {
    if cell.scope != Scope::Node || !cell.isolates(VICTIM) || cell.time < 3 * DETECTION {
        return None;
    }
    let window = history.fault_at + DETECTION..history.fault_at + 3 * DETECTION;
    let responses = history.responses(member);
    let has_moved =
        responses.iter().any(|(call, run)| window.contains(&call.ended) && history.runs[*run].host != VICTIM);
    if has_moved {
        return None;
    }
    Some(format!("member {member} didn't reach a healthy node while the fault lasted"))
}

#[cfg(test)]
mod tests {
    use dunlin::RoomToken;

    use super::*;
    use crate::outages::history::{Call, Run};

    /// No planted bug causes these violations.
    #[test]
    fn a_second_copy_an_early_removal_and_unserved_clients_are_found() {
        let (at, name) = (DETECTION, "outage/log/node/silence/plain/30000ms");
        let cell = Outage::all().into_iter().find(|cell| cell.to_string() == name).unwrap();
        let run =
            |token| Run { at, room: String::new(), host: 0, token, previous: None, may_be_superseded: false };
        let history = History {
            member_count: 1,
            runs: vec![run(RoomToken::new(2, 0)), run(RoomToken::new(1, 0))],
            calls: vec![Call {
                caller: Caller::Newcomer { gate: 1 },
                began: at,
                ended: at,
                result: Err("503".into()),
            }],
            readiness: vec![(at, [false, true, true])],
            removers: vec![VICTIM],
            ..History::default()
        };
        let found = check(&cell, &history, &[]).join("\n");
        for symptom in ["superseded copy", "removed a node early", "failed a newcomer", "didn't reach"] {
            assert!(found.contains(symptom), "{symptom} is missing from {found}");
        }
    }
}
