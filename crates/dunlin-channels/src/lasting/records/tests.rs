//! A removal with a `*` keeps its meaning in every order of repeats, loads, saves and crashes.

use super::*;

/// The first namespace sorts before `literal=` and the second after it, so their records load in both orders.
const NAMESPACES: [&str; 2] = ["doc", "room"];
const NOW_US: u64 = 100;

/// A store that keeps the greatest span of each key, and lists the keys in order.
#[derive(Clone, Default)]
struct Store(BTreeMap<Removal, Span>);

impl Store {
    fn put(&mut self, key: Removal, span: Span) {
        let known = self.0.entry(key).or_insert(span);
        *known = span.max(*known);
    }

    /// What 0.1.5 stored for a literal removal.
    fn with_pair(name: &Removal, span: Span) -> Self {
        Self(BTreeMap::from([(name.clone(), span), (name.tagged(Scope::Literal), span)]))
    }

    /// What 0.1.4 stored for a wildcard.
    fn with_plain(name: &Removal, span: Span) -> Self {
        Self(BTreeMap::from([(name.clone(), span)]))
    }

    /// What 0.1.6 stored for a literal removal.
    fn with_marked_pair(name: &Removal, span: Span) -> Self {
        let mut store = Self::with_pair(name, span);
        store.put(copy_mark(name), span);
        store
    }

    /// A literal removal in each stored format.
    fn literal_formats(name: &Removal, span: Span) -> [Self; 3] {
        [Self::with_pair(name, span), Self::with_marked_pair(name, span), Self::with_literal(name, span)]
    }

    /// What this release stores for a literal removal.
    fn with_literal(name: &Removal, span: Span) -> Self {
        let mut store = Self::default();
        let mut records = store.start();
        records.handle_removal(name, Scope::Literal, span, NOW_US);
        store.save(&mut records, usize::MAX);
        store
    }

    /// Reads the first `count` rows, one per page.
    fn read(&self, records: &mut Records, count: usize) {
        for (key, &Span { from_us, until_us }) in self.0.iter().take(count) {
            let Removal { channel, uid } = key.clone();
            records.handle_stored(vec![StoredRemoval { channel, uid, from_us, until_us }], NOW_US);
        }
    }

    fn load(&self, records: &mut Records) {
        self.read(records, usize::MAX);
        records.handle_loaded();
    }

    fn start(&self) -> Records {
        let mut records = Records::new(true);
        self.load(&mut records);
        records
    }

    /// Saves the first `count` unsaved rows.
    fn save(&mut self, records: &mut Records, count: usize) {
        let mut page = records.unsaved_page();
        page.truncate(count);
        for (key, span) in page.iter().cloned().map(split_stored) {
            self.put(key, span);
        }
        records.handle_saved(page);
    }

    /// Starts a node that applies a removal after it has read `count` rows, and then loads all of them.
    fn start_with_removal(&self, name: &Removal, scope: Scope, count: usize) -> Records {
        let mut records = Records::new(true);
        self.read(&mut records, count);
        records.handle_removal(name, scope, span(20), NOW_US);
        self.load(&mut records);
        records
    }
}

const fn span(from_us: u64) -> Span {
    Span { from_us, until_us: from_us + 1_000 }
}

fn names() -> [Removal; 2] {
    NAMESPACES.map(|namespace| Removal::new(&format!("{namespace}:notes/*"), "ann"))
}

/// Whether the records can deny more than the one channel, which they must deny in any case.
fn is_wildcard(records: &Records, name: &Removal) -> bool {
    assert!(records.is_removed(name, |_| true));
    let other = Removal::new(&name.channel.replace('*', "a"), &name.uid);
    records.is_removed(&other, |_| true)
}

#[test]
fn a_literal_removal_stays_literal_if_repeated_at_any_point_of_the_load() {
    for name in names() {
        for first in Store::literal_formats(&name, span(10)) {
            for read_count in 0..=first.0.len() {
                let mut store = first.clone();
                let mut records = store.start_with_removal(&name, Scope::Literal, read_count);
                assert!(!is_wildcard(&records, &name), "{} after {read_count} rows", name.channel);

                store.save(&mut records, usize::MAX);
                assert!(!is_wildcard(&store.start(), &name));
                assert_eq!(store.0[&name.tagged(Scope::Literal)], span(20));
            }
        }
    }
}

#[test]
fn a_save_after_a_failed_load_leaves_a_stored_pair_literal() {
    for name in names() {
        let mut store = Store::with_pair(&name, span(10));
        let mut records = Records::new(true);
        // The other node hasn't loaded either, so it lists only the literal record.
        records.handle_listed(&name.tagged(Scope::Literal), span(20), NOW_US);
        store.save(&mut records, usize::MAX);
        assert!(!is_wildcard(&store.start(), &name));

        store.load(&mut records);
        store.save(&mut records, usize::MAX);
        assert_eq!(store.0[&name.tagged(Scope::Literal)], span(20));
        assert!(!is_wildcard(&store.start(), &name));
    }
}

#[test]
fn a_crash_between_any_two_rows_leaves_a_repeated_removal_literal() {
    for name in names() {
        for first in Store::literal_formats(&name, span(10)) {
            for saved_count in 0..=3 {
                let mut store = first.clone();
                let mut records = store.start();
                records.handle_removal(&name, Scope::Literal, span(20), NOW_US);
                store.save(&mut records, saved_count);

                assert!(!is_wildcard(&store.start(), &name), "{} after {saved_count} rows", name.channel);
            }
        }
    }
}

#[test]
fn a_marked_pair_stays_literal_if_0_1_5_renewed_one_or_both_of_its_records() {
    for name in names() {
        let mut store = Store::with_marked_pair(&name, span(10));
        store.put(name.tagged(Scope::Literal), span(20));
        assert!(!is_wildcard(&store.start(), &name));

        store.put(name.clone(), span(20));
        assert!(!is_wildcard(&store.start(), &name));
    }
}

#[test]
fn a_listed_pair_stays_literal_if_repeated_between_its_records() {
    for name in names() {
        let mut listed = Store::with_pair(&name, span(10)).0.into_iter();
        let mut records = Records::new(false);

        let (key, first_span) = listed.next().unwrap();
        records.handle_listed(&key, first_span, NOW_US);
        records.handle_removal(&name, Scope::Literal, span(20), NOW_US);
        let (key, second_span) = listed.next().unwrap();
        records.handle_listed(&key, second_span, NOW_US);

        assert!(!is_wildcard(&records, &name), "{}", name.channel);
    }
}

#[test]
fn a_wildcard_of_0_1_4_outlives_later_literal_removals() {
    for name in names() {
        let alone = Store::with_plain(&name, span(10));
        let mut before_literal = alone.clone();
        before_literal.put(name.tagged(Scope::Literal), span(15));
        let mut after_literal = Store::with_marked_pair(&name, span(5));
        after_literal.put(name.clone(), span(10));

        for first in [alone, before_literal, after_literal] {
            for read_count in 0..=first.0.len() {
                let mut store = first.clone();
                let mut records = store.start_with_removal(&name, Scope::Literal, read_count);
                assert!(is_wildcard(&records, &name));

                store.save(&mut records, usize::MAX);
                assert!(is_wildcard(&store.start(), &name));
                assert_eq!(store.0[&name], span(10));
            }
        }
    }
}

#[test]
fn a_wildcard_that_follows_a_literal_removal_is_a_wildcard_from_its_first_row() {
    for name in names() {
        for saved_count in 1..=2 {
            let mut store = Store::with_marked_pair(&name, span(10));
            let mut records = store.start_with_removal(&name, Scope::Wildcard, 0);
            store.save(&mut records, saved_count);

            assert!(is_wildcard(&store.start(), &name));
        }
    }
}

#[test]
fn repeats_keep_a_wildcard_and_add_no_records() {
    for name in names() {
        for (scope, count) in [(Scope::Literal, 1), (Scope::Wildcard, 2)] {
            let mut store = Store::default();
            for from_us in 1..=5 {
                let mut records = Records::new(true);
                records.handle_removal(&name, scope, span(from_us), NOW_US);
                store.load(&mut records);
                store.save(&mut records, usize::MAX);
            }

            assert_eq!(store.0.len(), count);
            assert_eq!(is_wildcard(&store.start(), &name), scope == Scope::Wildcard);
        }
    }
}
