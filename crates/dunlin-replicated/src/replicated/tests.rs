//! Applies entries without a group: retries, the time, and snapshots.

use dunlin_rafthost::entry::Effect;
use dunlin_rafthttp::raftpb;
use prost::Message as _;
use serde::{Deserialize, Serialize};

use super::*;

/// Appends each command with its time in microseconds, and returns everything so far.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct Journal(Vec<(String, u64)>);

impl StateMachine for Journal {
    type Command = String;
    type Output = Self;

    fn apply(&mut self, line: String, entry: Entry) -> Self {
        assert_ne!(line, "panic", "as requested");
        let time_us = entry.time.duration_since(UNIX_EPOCH).unwrap().as_micros();
        self.0.push((line, time_us.try_into().unwrap()));
        self.clone()
    }
}

fn envelope((client, sequence): (u64, u64), line: &str, time_us: u64) -> Envelope {
    Envelope { client, sequence, time_us, ..Proposed::new(&line.to_owned(), || true).unwrap().envelope() }
}

fn apply(machine: &mut Replicated<Journal>, envelope: &Envelope) -> Result<Outcome<Journal>, ApplyError> {
    let data = envelope.encode_to_vec().into();
    let entry = raftpb::Entry { index: machine.applied() + 1, data, ..raftpb::Entry::default() };
    match ReadEntry::read(&entry)?.apply(machine)? {
        Effect::Command(outcome) => Ok(outcome),
        other => panic!("{other:?}"),
    }
}

fn image_of(machine: &Replicated<Journal>) -> Vec<u8> {
    let mut bytes = Vec::new();
    machine.clone().image().unwrap().write(&mut bytes).unwrap();
    bytes
}

fn reloaded(machine: &Replicated<Journal>) -> Replicated<Journal> {
    load(&image_of(machine)).unwrap()
}

fn load(mut image: &[u8]) -> Result<Replicated<Journal>, ImageError> {
    Replicated::open(Path::new(""), Some(&mut image))
}

#[test]
fn a_retry_gets_the_first_output_also_after_a_snapshot() {
    let mut machine = Replicated::default();
    let first = apply(&mut machine, &envelope((7, 1), "a", 0)).unwrap();
    apply(&mut machine, &envelope((8, 1), "b", 0)).unwrap();

    for mut machine in [reloaded(&machine), machine] {
        assert_eq!(apply(&mut machine, &envelope((7, 1), "a", 0)).unwrap(), first);
        assert_eq!(apply(&mut machine, &envelope((7, 3), "c", 0)).unwrap(), Outcome::Gap(1));
        assert_eq!(apply(&mut machine, &envelope((9, 2), "d", 0)).unwrap(), Outcome::Forgotten);
        assert_eq!(machine.state().0.len(), 2);
    }
}

#[test]
fn a_large_output_reaches_its_proposer_but_not_a_retry() {
    let mut machine = Replicated::default();
    let large = envelope((7, 1), &"x".repeat(REMEMBERED_RESPONSE_LEN_MAX), 0);
    assert!(matches!(apply(&mut machine, &large).unwrap(), Outcome::Output(_)));
    assert_eq!(apply(&mut machine, &large).unwrap(), Outcome::NoOutput);
    assert_eq!(machine.state().0.len(), 1);
}

#[test]
fn the_time_never_goes_back_also_after_a_snapshot() {
    let mut machine = Replicated::default();
    apply(&mut machine, &envelope((7, 1), "a", 50)).unwrap();
    let mut machine = reloaded(&machine);
    apply(&mut machine, &envelope((7, 2), "b", 20)).unwrap();
    apply(&mut machine, &envelope((7, 3), "c", 60)).unwrap();
    assert_eq!(machine.state().0.iter().map(|(_, time)| *time).collect::<Vec<_>>(), [50, 50, 60]);
}

#[test]
fn a_newer_format_and_a_panic_fail_with_their_index() {
    let mut machine = Replicated::default();
    let newer = Envelope { format: Some(5), ..envelope((7, 1), "a", 0) };
    let rejected = apply(&mut machine, &newer).unwrap_err().to_string();
    assert!(rejected.contains("entry 1: ") && rejected.contains("it has format 5"), "{rejected}");
    let failed = apply(&mut machine, &envelope((7, 1), "panic", 0)).unwrap_err().to_string();
    assert!(failed.contains("panicked in entry 1") && failed.contains("as requested"), "{failed}");
}

#[test]
fn a_state_larger_than_a_record_survives_and_any_damage_is_found() {
    let mut machine = Replicated::default();
    apply(&mut machine, &envelope((7, 1), &"x".repeat(3 << 20), 5)).unwrap();
    assert_eq!(reloaded(&machine).state(), machine.state());

    let mut machine = Replicated::default();
    apply(&mut machine, &envelope((7, 1), "a", 5)).unwrap();
    let image = image_of(&machine);
    assert_eq!(Replicated::<Journal>::check_image(&mut &image[..]).unwrap(), 1);
    for place in 0..image.len() {
        let mut changed = image.clone();
        changed[place] ^= 4;
        for damaged in [&changed[..], &image[..place]] {
            assert!(load(damaged).is_err(), "byte {place}");
            assert!(Replicated::<Journal>::check_image(&mut { damaged }).is_err(), "byte {place}");
        }
    }
}

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<char> = text.chars().filter(char::is_ascii_hexdigit).collect();
    digits.chunks(2).map(|pair| u8::from_str_radix(&String::from_iter(pair), 16).unwrap()).collect()
}

/// Every later version must read these bytes. Never change them.
#[test]
fn format_1_of_entries_and_snapshots_is_read() {
    let entry = unhex("0807 1001 490900000000000000 5202a161 713200000000000000");
    let snapshot = unhex(
        "06000000 0a0408011001 \
         09000000 413200000000000000 \
         0f000000 4a0d08071001180122059192a16132 \
         07000000 52059192a16132 \
         10000000 3a0e0904000000000000001581654d6b",
    );
    let first = Envelope { request: 9, ..envelope((7, 1), "a", 50) };
    assert_eq!(first.encode_to_vec(), entry);

    let mut machine = Replicated::default();
    let output = apply(&mut machine, &Envelope::decode(&entry[..]).unwrap()).unwrap();
    let mut loaded = load(&snapshot).unwrap();
    assert_eq!(
        (loaded.applied(), loaded.ledger.time_us, &loaded.state().0),
        (1, 50, &vec![("a".to_owned(), 50)])
    );
    assert_eq!(apply(&mut loaded, &first).unwrap(), output);
}

/// Every later version must read these bytes. Never change them.
#[test]
fn format_2_of_entries_and_snapshots_is_read() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Blob(Vec<u8>);

    impl StateMachine for Blob {
        type Command = Vec<u8>;
        type Output = ();

        fn apply(&mut self, bytes: Vec<u8>, _: Entry) {
            self.0.extend(bytes);
        }
    }

    let announcement = unhex("1a0b 0801 110500000000000000 490900000000000000");
    let command = unhex("0807 1001 490900000000000000 5204c402c8c9 5802 62080600000000000000");
    let snapshot = unhex(
        "06000000 0a0408011002 \
         2d000000 410000000000000000 5a22 0802 11ec13e5ddb080cb68 220b0801110500000000000000 2a080600000000000000 \
         0b000000 4a090807100118022201c0 \
         06000000 5204c402c8c9 \
         10000000 3a0e09040000000000000015ec86121d",
    );

    let mut machine = Replicated::<Blob>::default();
    for (index, data) in (1..).zip([announcement, command]) {
        let entry = raftpb::Entry { index, data: data.into(), ..raftpb::Entry::default() };
        ReadEntry::read(&entry).unwrap().apply(&mut machine).unwrap();
    }
    let loaded = Replicated::<Blob>::open(Path::new(""), Some(&mut &snapshot[..])).unwrap();
    for machine in [machine, loaded] {
        assert_eq!(machine.state().0, [200, 201]);
        assert_eq!(**machine.versions(), Versions { builds: [(1, 5)].into(), accepted: [6].into() });
    }
}

#[test]
fn a_clone_that_changes_while_it_is_written_is_no_snapshot() {
    /// Encodes differently each time, as a state does that later commands reach through an `Arc`.
    #[derive(Clone, Default, Deserialize)]
    #[serde(from = "u64")]
    struct Shared(Arc<AtomicU64>);

    impl From<u64> for Shared {
        fn from(count: u64) -> Self {
            Self(Arc::new(count.into()))
        }
    }

    impl Serialize for Shared {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_u64(self.0.fetch_add(1, Ordering::Relaxed))
        }
    }

    impl StateMachine for Shared {
        type Command = ();
        type Output = ();

        fn apply(&mut self, (): (), _: Entry) {}
    }

    let image = Replicated::<Shared>::default().image().unwrap();
    let mut written = Vec::new();
    image.write(&mut written).unwrap();
    assert!(image.verify(&mut &written[..]).unwrap_err().to_string().contains("its clone has changed"));
}

#[test]
fn a_state_that_is_slow_to_clone_is_cloned_only_once() {
    static CLONES: AtomicU64 = AtomicU64::new(0);

    #[derive(Default, Serialize, Deserialize)]
    struct Slow(String);

    impl Clone for Slow {
        fn clone(&self) -> Self {
            CLONES.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(Duration::from_millis(3));
            Self(self.0.clone())
        }
    }

    impl StateMachine for Slow {
        type Command = String;
        type Output = ();

        fn apply(&mut self, text: String, _: Entry) {
            self.0 += &text;
        }
    }

    let mut machine = Replicated::<Slow>::default();
    let append = |machine: &mut Replicated<Slow>| {
        let data = envelope((0, 0), &"x".repeat(300_000), 0).encode_to_vec().into();
        let entry = raftpb::Entry { index: machine.applied() + 1, data, ..raftpb::Entry::default() };
        ReadEntry::read(&entry).unwrap().apply(machine).unwrap();
    };
    for round in 0..3 {
        append(&mut machine);
        let image = machine.image().unwrap();
        append(&mut machine);
        assert!(machine.image().is_none(), "its twin is in use");
        assert_eq!(image.encoded_len().unwrap() / 300_000, 2 * round + 1);
    }
    assert_eq!((machine.state().0.len(), CLONES.load(Ordering::Relaxed)), (1_800_000, 1));
}
