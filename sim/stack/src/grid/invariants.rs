//! The invariants of `docs/design/008-moving-sessions.md`, checked for one client once the cluster is at
//! rest.

use dunlin::{Claims, Session};
use serde_json::{Value, json};

use super::history::Event;
use super::secrets::VALIDATED;

/// Describes the first violation.
pub(crate) type Verdict = Result<(), String>;

/// A call runs once, and never as a user who had logged out or whom a later call logged in. Only a guest's
/// forwarded call may see a later login, if a fault has made the gate give up on it.
pub(crate) fn check_users(events: &[Event]) -> Verdict {
    let mut calls = Vec::new();
    for event in events {
        let Event::Ran { session, call, user } = *event else { continue };
        if calls.contains(&call) {
            return Err(format!("call {call} ran twice"));
        }
        calls.push(call);

        let sent_after = events.iter().take_while(|event| **event != Event::Called(call));
        let earlier = sent_after.filter_map(|event| match *event {
            Event::Switched { session: of, call: switch, has_user } if of == session => {
                Some((switch, has_user))
            }
            _ => None,
        });
        let (switch, has_user) = earlier.max().unwrap_or((0, true));
        // A switch that has failed, or is still running, may have logged the user out.
        let may_have_switched =
            || events.iter().any(|event| matches!(event, Event::Switching(other) if *other > switch));

        match user {
            Some(user) if user > call && !events.contains(&Event::ForwardedAsGuest(call)) => {
                return Err(format!("call {call} ran as the later user {user}"));
            }
            Some(user) if user < switch => {
                return Err(format!("call {call} ran as the logged-out user {user}"));
            }
            None if has_user && !may_have_switched() => {
                return Err(format!("call {call} ran without user {switch}"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Each call runs as the user whom the call's latest predecessor has logged in, on whichever nodes the two
/// run. This holds unless a fault makes the gate give up on a call.
pub(super) fn check_order(events: &[Event]) -> Verdict {
    for event in events {
        let Event::Ran { session, call, user } = *event else { continue };
        let earlier = events.iter().filter_map(|event| match *event {
            Event::Switching(switch) if switch < call => Some(switch),
            _ => None,
        });
        let expected = match earlier.max() {
            None => Some(0),
            Some(switch) => {
                let has_switched =
                    |has_user| events.contains(&Event::Switched { session, call: switch, has_user });
                // The client may have discarded that call.
                if !has_switched(true) && !has_switched(false) {
                    continue;
                }
                if has_switched(true) { Some(switch) } else { None }
            }
        };

        if user != expected {
            return Err(format!("call {call} ran out of order, as user {user:?} instead of {expected:?}"));
        }
    }
    Ok(())
}

/// Nothing that a login was granted outlasts it: no secret arrives later, and no call sees its value.
pub(crate) fn check_grants(events: &[Event]) -> Verdict {
    for (at, event) in events.iter().enumerate() {
        match *event {
            Event::Secret(login) if events[..at].contains(&Event::Farewell(login)) => {
                return Err(format!("a secret of user {} arrived after that user's logout", login.user));
            }
            Event::Inherited(login) => {
                return Err(format!("a value of user {} has outlasted that user's logout", login.user));
            }
            _ => {}
        }
    }
    Ok(())
}

/// A session has the value and the group of one validation at most, and no copy has another one's group.
fn check_validations(original: &Session, copies: &[(&str, Session)]) -> Verdict {
    let values: Vec<_> =
        original.shared_values().into_keys().filter(|name| name.starts_with(VALIDATED)).collect();
    if values.len() > 1 {
        return Err(format!("the session has the values of several validations: {values:?}"));
    }

    let groups = copies.iter().flat_map(|(_, copy)| copy.named_groups()).map(|group| group.name().to_owned());
    match groups.filter(|name| name.starts_with(VALIDATED)).find(|name| !values.contains(name)) {
        Some(name) => Err(format!("the group {name} has outlasted its validation")),
        None => Ok(()),
    }
}

/// The client has proved its login since the last recheck, wherever its session was at that time.
pub(super) fn check_rechecks(events: &[Event]) -> Verdict {
    match events.iter().rfind(|event| matches!(event, Event::Rechecking | Event::Validating)) {
        Some(Event::Rechecking) => Err("the session has escaped a recheck".to_owned()),
        _ => Ok(()),
    }
}

/// One gate holds the session, all copies equal that gate's, and no overwritten value has returned.
pub(crate) fn check_copies(events: &[Event], copies: &[(&str, Session)]) -> Verdict {
    let holders: Vec<_> = copies.iter().filter(|(_, copy)| !copy.is_remote()).collect();
    let [(gate, original)] = holders[..] else {
        return Err(format!("{} gates hold the session", holders.len()));
    };
    let expected = state_of(original);
    if let Some((node, copy)) = copies.iter().find(|(_, copy)| state_of(copy) != expected) {
        return Err(format!(
            "the copies differ: {node} has {}, but the gate {gate} has {expected}",
            state_of(copy)
        ));
    }
    check_validations(original, copies)?;

    // A write can be lost with its link, but only if the client is notified, or the call that made it fails.
    for event in events.iter().rev() {
        if matches!(event, Event::Notice(_)) {
            break;
        }
        if let Event::Overwritten { old, call } = *event
            && !call.is_some_and(|call| has_failed(events, call))
            && original.shared("role") == Some(old)
        {
            return Err(format!("the overwritten value `{old}` has returned"));
        }
    }
    Ok(())
}

fn has_failed(events: &[Event], call: u64) -> bool {
    events.iter().any(|event| matches!(event, Event::CallFailed(failed, _) if *failed == call))
}

fn state_of(session: &Session) -> Value {
    json!({
        "uid": session.uid().as_deref(),
        "token": session.login_token().map(|token| format!("{token:?}")),
        "claims": session.get::<Claims>(),
        "values": session.shared_values(),
        "is_detached": session.is_detached(),
    })
}

/// An accepted push arrives once and in order. Otherwise a notice precedes the next one, or arrives at last.
pub(crate) fn check_pushes(events: &[Event]) -> Verdict {
    for (sent_at, event) in events.iter().enumerate() {
        let Event::Sent(push) = *event else { continue };
        let mut arrivals = (0..events.len()).filter(|at| events[*at] == Event::Received(push));
        let next_at = events.iter().position(|event| matches!(event, Event::Received(next) if *next > push));
        let next_at = next_at.unwrap_or(events.len());

        let (fault, noticeable_at) = match (arrivals.next(), arrivals.next()) {
            (_, Some(again_at)) => ("arrived twice", again_at),
            _ if events.contains(&Event::Failed(push)) => continue,
            // A push ends with its user.
            (None, _) if events[sent_at..next_at.max(sent_at)].iter().any(is_switch) => continue,
            (None, _) => ("was lost", next_at),
            (Some(at), _) if at > next_at => ("was overtaken", next_at),
            _ => continue,
        };

        // A notice covers only what was sent before the client's next call reached its server.
        let notices =
            events[..noticeable_at].iter().filter(|event| matches!(event, Event::Notice(_))).count();
        let is_handled = |event: &Event| matches!(event, Event::Rejoined(handled) if *handled >= notices);
        if notices == 0 || events[..sent_at].iter().any(is_handled) {
            return Err(format!("push {push} {fault} without a notice"));
        }
    }
    Ok(())
}

/// A call to a new zone runs there. The previous zone's hook finishes before the next zone is entered, and
/// before a leave is confirmed. A failure or a notice excuses the zones that the client had set out for by
/// then.
pub(super) fn check_trips(events: &[Event]) -> Verdict {
    let is_excused =
        |trip| events.iter().skip_while(|event| **event != Event::Departed(trip)).any(is_disturbance);

    let mut zone = None;
    for (at, event) in events.iter().enumerate() {
        match *event {
            Event::Responded { trip, ran_in } if ran_in != trip && !is_excused(ran_in) => {
                return Err(format!("the answer of trip {trip} ran in the zone of trip {ran_in}"));
            }
            Event::Responded { ran_in, .. } => zone = Some(ran_in),
            Event::LeaveConfirmed | Event::Entering(_) => {
                if let Some(trip) = zone.take()
                    && !events[..at].contains(&Event::LeaveHookFinished(trip))
                    && !is_excused(trip)
                {
                    return Err(format!("the client left the zone of trip {trip} before its leave hook"));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

const fn is_switch(event: &Event) -> bool {
    matches!(event, Event::Switching(_))
}

const fn is_disturbance(event: &Event) -> bool {
    matches!(event, Event::Notice(_) | Event::Failed(_) | Event::CallFailed(..) | Event::TripFailed(_))
}

/// The client received no notice, and no operation failed.
pub(super) fn check_undisturbed(events: &[Event]) -> Verdict {
    match events.iter().find(|event| is_disturbance(event)) {
        Some(event) => Err(format!("no link was down, but the client was disturbed: {event:?}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use dunlin::SessionId;

    use super::Event::{Called, ForwardedAsGuest, Notice, Ran, Received, Rejoined, Sent, Switched};
    use super::*;
    use crate::grid::secrets::Login;

    #[test]
    fn only_a_call_forwarded_as_a_guest_may_see_a_later_login() {
        let session = SessionId::of(1);
        let check = |forwarded, user| {
            let logout = Switched { session, call: 1, has_user: false };
            check_users(&[logout, Called(2), ForwardedAsGuest(forwarded), Ran { session, call: 2, user }])
        };
        assert_eq!(check(2, None), Ok(()));
        assert_eq!(check(2, Some(4)), Ok(()));
        assert_eq!(check(3, Some(4)), Err("call 2 ran as the later user 4".to_owned()));
        assert_eq!(check(2, Some(0)), Err("call 2 ran as the logged-out user 0".to_owned()));
    }

    #[test]
    fn a_call_runs_as_the_user_of_the_login_ahead_of_it() {
        let session = SessionId::of(1);
        let check = |user| {
            let login = Switched { session, call: 1, has_user: true };
            check_order(&[Event::Switching(1), Called(2), Ran { session, call: 2, user }, login])
        };
        assert_eq!(check(Some(1)), Ok(()));
        assert!([None, Some(0), Some(3)].into_iter().all(|user| check(user).is_err()));
    }

    #[test]
    fn a_secret_may_precede_its_farewell_or_follow_another_one() {
        let [ann, bob] = [1, 2].map(|user| Login { session: 1, user });
        assert_eq!(check_grants(&[Event::Secret(ann), Event::Farewell(ann), Event::Secret(bob)]), Ok(()));
        assert!(check_grants(&[Event::Farewell(ann), Event::Secret(ann)]).is_err());
        assert!(check_grants(&[Event::Inherited(ann)]).is_err());
    }

    #[test]
    fn a_notice_excuses_a_loss_only_before_the_next_push_and_until_the_client_has_rejoined() {
        let notice = || Notice(String::new());
        assert_eq!(check_pushes(&[Sent(1), Sent(2), notice(), Rejoined(1), Received(2)]), Ok(()));
        assert_eq!(check_pushes(&[notice(), Sent(1), Rejoined(1)]), Ok(()));
        assert!(check_pushes(&[Sent(1), Sent(2), Received(2), notice()]).is_err());
        assert!(check_pushes(&[notice(), Rejoined(1), Sent(1)]).is_err());
        assert!(check_pushes(&[Sent(1), Received(1), Received(1)]).is_err());
        assert!(check_pushes(&[Sent(1), Sent(2), Received(2), Received(1)]).is_err());
    }
}
