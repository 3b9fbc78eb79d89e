//! Claims and identities in the store's log entries and images.

use dunlin_rafthttp::GroupId;
use dunlin_rafthttp::raftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, Entry};
use prost::Message as _;

use crate::apply_entry;
use crate::store::{Claim, Command, Directory, Member, Store};

fn change(store: &mut Store, change_type: ConfChangeType, id: u64, context: Vec<u8>) {
    let changes = vec![ConfChangeSingle { change_type: change_type.into(), node_id: id }];
    let change = ConfChangeV2 { changes, context: context.into(), ..ConfChangeV2::default() };
    store.apply_change(store.applied() + 1, &change).unwrap();
}

fn group_of(ids: &[u64]) -> Store {
    let mut store = Store::new();
    for id in ids {
        let member = Member { id: *id, ..Member::default() };
        change(&mut store, ConfChangeType::AddNode, *id, member.encode_to_vec());
    }
    store
}

fn claim(group: u64, directories: &[(u64, u64)]) -> Claim {
    let directory = |&(member, token)| Directory { member, token, place: 0 };
    Claim { group, directories: directories.iter().map(directory).collect() }
}

#[test]
fn a_claim_changes_no_revision_and_is_ignored_by_older_versions() {
    let mut store = group_of(&[1]);
    let (data, before) = (claim(7, &[(1, 11)]).to_entry(5), store.applied());
    let old = Command::decode(data.clone()).unwrap();
    assert_eq!((old.client, old.request, old.operation), (0, 5, None));
    apply_entry(&mut store, &Entry { index: before + 1, data, ..Entry::default() }).unwrap();
    assert_eq!((store.revision(), store.applied(), store.group()), (0, before + 1, GroupId::new(7)));
}

#[test]
fn an_image_contains_identities_and_is_unchanged_without_them() {
    let mut store = group_of(&[1, 2]);
    let bytes = |store: &Store| store.image().chunks().flatten().collect::<Vec<u8>>();
    let without = bytes(&store);
    store.claim(&claim(0, &[]));
    assert_eq!(bytes(&store), without);
    store.claim(&claim(7, &[(2, 22)]));
    let read = Store::from_image(&mut &bytes(&store)[..]).unwrap();
    assert_eq!((read.group(), read.directory(2).token, read.directory(1).token), (store.group(), 22, 0));
    assert_eq!(bytes(&read), bytes(&store));
}

#[test]
fn a_record_of_acknowledgments_is_a_command_without_an_operation() {
    // Field 16 says that member 1 has acknowledged entry 9.
    let record = [0x82, 0x01, 4, 0x08, 1, 0x10, 9];
    assert_eq!(Command::decode(&record[..]).unwrap(), Command::default());
}
