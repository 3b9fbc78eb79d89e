//! Tests of the conversion. They need no cluster.

use dunlin_registry::store::{Txn, TxnOperation};

use super::*;

fn names() -> KeyMapping {
    KeyMapping::under("/dunlin/".into()).unwrap()
}

fn range(range: &KeyRange) -> (String, String) {
    let (start, end) = names().range(range);
    let text = |bytes: Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    (text(start), text(end))
}

#[test]
fn ranges_stay_within_the_prefix() {
    let pair = |start: &str, end: &str| (start.to_owned(), end.to_owned());
    assert_eq!(range(&KeyRange::key("a")), pair("/dunlin/a", ""));
    assert_eq!(range(&KeyRange::all()), pair("/dunlin/\0", "/dunlin0"));
    assert_eq!(range(&KeyRange::prefix("a/")), pair("/dunlin/a/", "/dunlin/a0"));
    assert_eq!(range(&KeyRange::between("a", "b")), pair("/dunlin/a", "/dunlin/b"));
    assert_eq!(range(&KeyRange::between("a", "")), pair("/dunlin/a", "/dunlin0"));
    // An empty range becomes a read of the prefix alone, which is never a key.
    for nothing in [KeyRange::key(""), KeyRange::between("b", "a"), KeyRange::between("b", "b")] {
        assert_eq!(range(&nothing), pair("/dunlin/", ""), "{nothing:?}");
    }
    let highest = KeyMapping::under(Bytes::from_static(b"\xff\xff")).unwrap();
    assert_eq!(highest.range(&KeyRange::all()).1, ABOVE_ALL);
    assert!(KeyMapping::under(Bytes::new()).is_none());
}

#[test]
fn keys_lose_the_prefix_and_a_key_without_it_is_an_error() {
    let entry = |key: &'static str| names().entry(KeyValue { key: key.into(), ..KeyValue::default() });
    assert_eq!(entry("/dunlin/a").unwrap().key, "a");
    assert_eq!(entry("/other/a"), Err(RegistryError::NoAnswer));
}

#[test]
fn steps_without_an_operation_keep_their_positions() {
    let nothing = TxnOperation { step: None };
    let put = TxnStep::Put(Put { key: "a".into(), ..Put::default() }).into();
    let txn = Txn { then: vec![nothing.clone(), put, nothing], ..Txn::default() };
    assert_eq!(names().txn(&txn).success.len(), 1);
    let response = ResponseOp { response: Some(ResponseStep::Put(Default::default())) };
    let header = Some(ResponseHeader { revision: 7 });
    let done = TxnResponse { header, succeeded: true, responses: vec![response] };
    let reply = names().txn_response(&txn, done).unwrap();
    let seen: Vec<_> = reply.steps.into_iter().map(|step| (step.revision, step.answer)).collect();
    assert_eq!(seen, [(7, None), (7, Some(Answer::Put(false))), (7, None)]);
    let empty = TxnResponse { succeeded: true, ..TxnResponse::default() };
    assert_eq!(names().txn_response(&txn, empty), Err(RegistryError::NoAnswer));
}

#[test]
fn a_transaction_without_operations_reads_something_so_that_it_is_linearizable() {
    let sent = names().txn(&Txn::default());
    assert!(matches!(
        sent.success.first().and_then(|step| step.request.as_ref()),
        Some(RequestStep::Range(read)) if !read.serializable
    ));
    let done =
        TxnResponse { succeeded: true, responses: vec![ResponseOp::default()], ..TxnResponse::default() };
    assert_eq!(
        names().txn_response(&Txn::default(), done).unwrap(),
        TxnAnswer { has_held: true, steps: vec![] }
    );
}

#[test]
fn large_numbers_are_limited_and_leases_have_whole_seconds() {
    assert_eq!((signed(u64::MAX), signed(7), unsigned(-1)), (i64::MAX, 7, 0));
    assert_eq!([1_000, 1_001, 1_999, 2_000].map(ttl_s), [1, 2, 2, 2]);
    assert_eq!([0, 5, u64::MAX].map(within), [10_000, 5, 10_000]);
}
