//! The promises to a plain client, checked against its events. Each function returns the first violation.

/// What a plain client sees. A *trip* is one attempt to enter a room, and is numbered within its connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Event {
    Connected,
    /// The connection closed because its gate shut down or died.
    GateEnded,
    /// The connection closed for any other reason.
    Disconnected(String),
    Unreadable(String),
    Departed {
        trip: u64,
        room: String,
    },
    /// The reply to a trip's welcome ran in this room, or failed.
    Responded {
        trip: u64,
        ran_in: Result<String, String>,
    },
    /// The trip's entering call succeeded.
    Arrived {
        trip: u64,
        room: String,
    },
    TripFailed {
        room: String,
        error: String,
    },
    /// The gate runs `App::on_client_loss`, which enters these rooms again.
    Recovering {
        rooms: Vec<String>,
    },
    ReceivedInRoom {
        roll_call: u64,
        room: String,
        ran_in: Result<String, String>,
    },
    ReceivedInGroup {
        roll_call: u64,
    },
}

pub(super) fn check_readable(events: &[Event]) -> Result<(), String> {
    match events.iter().find(|event| matches!(event, Event::Unreadable(_))) {
        Some(event) => Err(format!("received a push that it can't read: {event:?}")),
        None => Ok(()),
    }
}

/// If an entering call succeeds, the reply to its welcome runs in no other room.
pub(super) fn check_responses(events: &[Event]) -> Result<(), String> {
    for connection in connections(events) {
        for (at, event) in connection.iter().enumerate() {
            if let Event::Responded { trip, ran_in: Ok(ran_in) } = event
                && let Some(room) = destination(connection, *trip)
                && ran_in != room
                && !may_be_seated_late(&connection[..at], ran_in)
            {
                return Err(format!("its answer to {room} ran in another room: {ran_in}"));
            }
        }
    }
    Ok(())
}

/// The client keeps its connection while its gate runs, loses nothing, and reaches each room that it enters.
pub(super) fn check_undisturbed(events: &[Event]) -> Result<(), String> {
    for connection in connections(events) {
        let is_disturbance = |event: &&Event| match event {
            Event::Disconnected(_) | Event::Recovering { .. } => true,
            Event::Responded { trip, ran_in: Err(_) } => destination(connection, *trip).is_some(),
            _ => false,
        };
        if let Some(event) = connection.iter().find(is_disturbance) {
            return Err(format!("noticed a harmless fault: {event:?}"));
        }
    }
    Ok(())
}

/// The client hears its group and its room, but no other room, and its calls reach that room.
pub(super) fn check_roll_call(events: &[Event], number: u64, has_group: bool) -> Result<(), String> {
    let connection = connections(events).next_back().unwrap_or_default();
    let is_step = |event: &&Event| {
        matches!(
            event,
            Event::Departed { .. } | Event::Arrived { .. } | Event::GateEnded | Event::Disconnected(_)
        )
    };
    let Some(Event::Arrived { room: entered, .. }) = connection.iter().rfind(is_step) else {
        return Err(format!("can't enter a room at rest: {:?}", events.last()));
    };

    let mut has_seat = false;
    for event in connection {
        if let Event::ReceivedInRoom { roll_call, room, ran_in } = event
            && *roll_call == number
        {
            if ran_in.as_ref() != Ok(room) {
                return Err(format!("hears {room} at rest, but its answer has the result {ran_in:?}"));
            }
            has_seat |= room == entered || may_be_seated_late(connection, room);
        }
    }

    if !has_seat {
        return Err(format!("is connected without its seat in {entered}"));
    }
    if has_group && !connection.contains(&Event::ReceivedInGroup { roll_call: number }) {
        return Err("is connected without its group".to_owned());
    }
    Ok(())
}

fn connections(events: &[Event]) -> impl DoubleEndedIterator<Item = &[Event]> {
    events.split(|event| *event == Event::Connected)
}

/// Returns a trip's room, if the trip succeeded.
fn destination(connection: &[Event], number: u64) -> Option<&String> {
    connection.iter().find_map(|event| match event {
        Event::Arrived { trip, room } if *trip == number => Some(room),
        _ => None,
    })
}

/// Whether the game itself may take the client to a room at any time: a trip that the client has given up can
/// still succeed, and the hook doesn't know of later trips.
fn may_be_seated_late(connection: &[Event], key: &str) -> bool {
    connection.iter().any(|event| match event {
        Event::TripFailed { room, .. } => room == key,
        Event::Recovering { rooms } => rooms.iter().any(|room| room == key),
        _ => false,
    })
}
