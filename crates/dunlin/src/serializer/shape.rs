//! [`Shape`]: the fields and variants that a type can deserialize, whether or not any value has them yet.
//! Nodes of different versions exchange shapes. `shape/probe.rs` learns them from the type's `Deserialize`.
//!
//! Invariant: what a probe can't see is left out, so two shapes only differ where their types do.

mod probe;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::probe::Finding;

/// Far more types than a room has. Further ones are left out.
const TYPES_MAX: usize = 4_096;

/// A graph of types, whose first one is the root. Their Rust names don't count, because no value has them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Shape(Vec<Type>);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Type {
    kind: Kind,
    /// The index of each part's type, or `None` for a scalar.
    parts: BTreeMap<String, Option<usize>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Struct,
    Enum,
    /// A sequence or a tuple.
    List,
    Map,
    /// It takes any value and looks at it later, as with serde's `tag`, `untagged` and `flatten`. Its parts
    /// are the variants that a tag can name.
    Buffered,
    /// A newer node has a kind that this version doesn't know.
    #[serde(other)]
    Unknown,
}

/// Returns what `T` expects at the end of a path of part numbers, unless that is a scalar.
pub(crate) fn probe<T: DeserializeOwned>(path: &[usize]) -> Option<Finding> {
    probe::run::<T>(path)
}

impl Shape {
    /// Explores a type with its [`probe`].
    pub(crate) fn explore(probe: &dyn Fn(&[usize]) -> Option<Finding>) -> Self {
        let mut types: Vec<Type> = Vec::new();
        let mut index_by_visitor = BTreeMap::new();
        let mut unexplored = VecDeque::from([(Vec::new(), None::<(usize, String)>)]);

        while let Some((path, owner)) = unexplored.pop_front()
            && types.len() < TYPES_MAX
        {
            let Some(Finding { visitor, kind, names }) = probe(&path) else { continue };
            let known = visitor.and_then(|visitor| index_by_visitor.get(visitor).copied());
            let index = known.unwrap_or(types.len());
            if let Some((owner, name)) = owner {
                types[owner].parts.insert(name, Some(index));
            }
            if known.is_some() {
                continue;
            }

            index_by_visitor.extend(visitor.map(|visitor| (visitor, index)));
            types.push(Type { kind, parts: names.iter().map(|name| (name.clone(), None)).collect() });
            for (number, name) in names.into_iter().enumerate() {
                unexplored.push_back(([&path[..], &[number]].concat(), Some((index, name))));
            }
        }
        Self(types)
    }

    /// Whether some part of the type can drop a field without its deserializer noticing.
    pub(crate) fn has_buffered_part(&self) -> bool {
        self.0.iter().any(|part| part.kind == Kind::Buffered)
    }

    /// Returns the path of a field or variant that `other` has and this shape lacks.
    pub(crate) fn first_missing(&self, other: &Self) -> Option<String> {
        let mut compared = BTreeSet::new();
        let mut pairs = VecDeque::from([(0, 0, String::new())]);

        while let Some((own_index, other_index, path)) = pairs.pop_front() {
            let Some((own, theirs)) = self.0.get(own_index).zip(other.0.get(other_index)) else { continue };
            if !own.is_comparable_to(theirs) || !compared.insert((own_index, other_index)) {
                continue;
            }

            for (name, their_part) in &theirs.parts {
                let path = own.kind.extend_path(&path, name);
                match (own.parts.get(name), their_part) {
                    (Some(Some(own_part)), Some(their_part)) => {
                        pairs.push_back((*own_part, *their_part, path));
                    }
                    (None, _) if own.kind.has_names() => return Some(path),
                    _ => {}
                }
            }
        }
        None
    }
}

impl Type {
    /// A type of another kind may still read the same values, which only samples can show.
    fn is_comparable_to(&self, other: &Self) -> bool {
        let takes_anything = self.kind == Kind::Buffered && self.parts.is_empty();
        self.kind == other.kind && !takes_anything
    }
}

impl Kind {
    const fn has_names(self) -> bool {
        matches!(self, Self::Struct | Self::Enum | Self::Buffered)
    }

    fn extend_path(self, path: &str, name: &str) -> String {
        match self {
            Self::Struct if path.is_empty() => name.to_owned(),
            Self::Struct => format!("{path}.{name}"),
            Self::Enum | Self::Buffered => format!("{path}::{name}"),
            Self::List | Self::Map | Self::Unknown => format!("{path}[]"),
        }
    }
}

#[cfg(test)]
#[expect(dead_code, reason = "only the types' shapes are used")]
mod tests {
    use std::collections::HashMap;

    use super::*;

    fn shape<T: DeserializeOwned>() -> Shape {
        let sent = serde_json::to_string(&Shape::explore(&probe::<T>)).unwrap();
        serde_json::from_str(&sent).unwrap()
    }

    /// Returns what a rollback from `New` to `Old` would lack.
    fn missing<Old: DeserializeOwned, New: DeserializeOwned>() -> Option<String> {
        assert_eq!(shape::<New>().first_missing(&shape::<Old>()), None, "an addition is compatible");
        shape::<Old>().first_missing(&shape::<New>())
    }

    #[derive(Deserialize, PartialEq, Eq, Hash)]
    enum Item {
        Sword,
    }

    #[derive(Deserialize, PartialEq, Eq, Hash)]
    enum NewItem {
        Sword,
        Bow,
    }

    #[derive(Deserialize)]
    struct Holder<T> {
        address: std::net::SocketAddr,
        held: T,
    }

    #[derive(Deserialize)]
    enum Move<T> {
        Pass,
        Take(T),
        Trade(u32, String, Vec<u8>, Option<Box<Self>>, Box<Self>, T),
    }

    #[derive(Deserialize)]
    enum Phase<T> {
        Waiting { since: u64 },
        Playing { prize: T },
    }

    #[derive(Deserialize)]
    struct Tree<T> {
        children: Vec<Self>,
        leaf: Option<T>,
    }

    #[test]
    fn a_new_variant_is_found_wherever_its_enum_is() {
        macro_rules! assert_found {
            ($type:ty, $path:literal) => {{
                type With<T> = $type;
                assert_eq!(missing::<With<Item>, With<NewItem>>().as_deref(), Some($path));
            }};
        }
        assert_found!(Holder<T>, "held::Bow");
        assert_found!(Holder<HashMap<u32, Vec<Option<Box<T>>>>>, "held[][]::Bow");
        assert_found!(Holder<HashMap<T, u32>>, "held[]::Bow");
        assert_found!(Holder<(Move<u8>, Tree<u8>, char, f32, T)>, "held[]::Bow");
        assert_found!(Holder<Move<T>>, "held::Take::Bow");
        assert_found!(Holder<Phase<T>>, "held::Playing.prize::Bow");
        assert_found!(Tree<Tree<T>>, "leaf.leaf::Bow");
    }

    #[test]
    fn a_new_field_is_found() {
        #[derive(Deserialize)]
        struct Old {
            coins: u32,
        }
        #[derive(Deserialize)]
        struct New {
            coins: u32,
            gems: Option<u32>,
        }
        assert_eq!(missing::<Holder<Old>, Holder<New>>().as_deref(), Some("held.gems"));
    }

    #[test]
    fn a_new_tag_is_found() {
        #[derive(Deserialize)]
        #[serde(tag = "type")]
        enum OldSpell {
            Fire { power: u32 },
        }
        #[derive(Deserialize)]
        #[serde(tag = "type")]
        enum NewSpell {
            Fire { power: u32 },
            Frost,
        }
        assert_eq!(missing::<Holder<OldSpell>, Holder<NewSpell>>().as_deref(), Some("held::Frost"));
        assert_eq!(missing::<Holder<serde_json::Value>, Holder<NewSpell>>(), None);
    }

    #[test]
    fn an_alias_keeps_a_name_and_a_type_may_be_renamed_or_wrapped() {
        #[derive(Deserialize)]
        struct Renamed {
            address: String,
            #[serde(alias = "held")]
            kept: Wrapper,
        }
        #[derive(Deserialize)]
        struct Wrapper(Option<Item>);

        assert_eq!(missing::<Holder<Item>, Renamed>().as_deref(), Some("kept"));
    }

    #[test]
    fn a_type_that_only_wraps_itself_has_an_end() {
        #[derive(Deserialize)]
        struct Link(Option<Box<Self>>);

        assert_eq!(shape::<Holder<Link>>().0.len(), 1);
    }

    #[test]
    fn only_a_type_that_buffers_values_has_a_buffered_part() {
        #[derive(Deserialize)]
        struct Flat {
            #[serde(flatten)]
            inner: Holder<u8>,
        }

        assert!(shape::<Vec<Flat>>().has_buffered_part());
        assert!(!shape::<Holder<HashMap<String, Move<Item>>>>().has_buffered_part());
    }
}
