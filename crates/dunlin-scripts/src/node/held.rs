//! [`HeldMessages`]: a room's *quiet* messages, which wait for its next job. That is usually its tick.
//!
//! Their handlers only change the state, so no client could see their effect earlier. `js/node/quiet.js`
//! finds out which these are. They travel as one job, so the process wakes and enters the room only once.

use super::limits::HELD_PAYLOAD_LEN_MAX;
use super::wire::{Job, Kind};

/// The start of a JSON list, with the index, slot, time and payload of each message.
#[derive(Default)]
pub(super) struct HeldMessages(Vec<u8>);

impl HeldMessages {
    /// Whether a job can be held. `quiet` has a bit for each quiet message.
    pub(super) fn accepts(job: &Job<'_>, quiet: u32) -> bool {
        let is_quiet = job.kind == Kind::Message && quiet.unbounded_shr(job.number) & 1 == 1;
        // Decoding tagged bytes can fail, which must not affect other messages. An escape could hide the tag.
        let may_have_bytes = || job.payload.iter().any(|byte| matches!(byte, b'$' | b'\\'));
        is_quiet && job.payload.len() <= HELD_PAYLOAD_LEN_MAX && !may_have_bytes()
    }

    /// The job's payload must be valid JSON.
    pub(super) fn push(&mut self, job: &Job<'_>) {
        let list = &mut self.0;
        list.push(if list.is_empty() { b'[' } else { b',' });
        for number in [job.number.into(), job.slot, job.time.map_or(-1, u64::cast_signed)] {
            serde_json::to_writer(&mut *list, &number).expect("a vector can grow");
            list.push(b',');
        }
        list.extend_from_slice(job.payload);
    }

    /// Passes all messages to `send` as one job, if there are any.
    pub(super) fn release(&mut self, send: impl FnOnce(&Job<'_>)) {
        if self.0.is_empty() {
            return;
        }

        self.0.push(b']');
        send(&Job { payload: &self.0, ..Job::new(Kind::Held) });
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(number: u32, payload: &str) -> Job<'_> {
        Job { number, slot: 7, payload: payload.as_bytes(), ..Job::new(Kind::Message) }
    }

    #[test]
    fn only_small_quiet_messages_without_bytes_are_held() {
        let long = "1".repeat(HELD_PAYLOAD_LEN_MAX + 1);
        assert!(HeldMessages::accepts(&message(1, "{}"), 0b10));

        for job in [
            message(0, "{}"),
            message(33, "{}"),
            message(1, &long),
            message(1, r#"{"$bytes":"!"}"#),
            message(1, r#"{"\u0024bytes":"!"}"#),
            Job { number: 1, ..Job::new(Kind::Leaving) },
        ] {
            assert!(!HeldMessages::accepts(&job, 0b10));
        }
    }

    #[test]
    fn held_messages_leave_once_as_one_job_in_their_order() {
        let mut held = HeldMessages::default();
        held.push(&Job { time: Some(40), ..message(1, r#"{"x":1}"#) });
        held.push(&message(0, "null"));

        let mut payloads = Vec::new();
        for _ in 0..2 {
            held.release(|job| payloads.push(job.payload.to_vec()));
        }
        assert_eq!(payloads, [br#"[1,7,40,{"x":1},0,7,-1,null]"#]);
    }
}
