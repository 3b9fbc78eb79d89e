//! Applies the parts of a push to a state. The old state is left intact, and the new one shares all unchanged
//! values with it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::format::{is_small, key, op, tag, unzigzag};
use super::limits::{DEPTH_MAX, REPEATED_NAME_LEN_MAX, STATE_SIZE_MAX};
use super::reader::{PushError, Reader};
use super::state::{Entry, Node, State};

/// Applies `parts`, the bytes after a push's head. Without `old`, they are a snapshot.
pub(super) fn apply(old: Option<&State>, parts: &[u8]) -> Result<State, PushError> {
    let mut state = old.cloned().unwrap_or_default();
    let mut decoder = Decoder { reader: Reader::new(parts), names: Vec::new(), size: state.size, depth: 0 };
    let mut seen = BTreeSet::new();
    while !decoder.reader.rest().is_empty() {
        let name = decoder.reader.text()?;
        if !seen.insert(name) {
            return Err(PushError::Duplicate);
        }

        decoder.names.clear();
        let Op { skip: 0, is_last: true, code } = decoder.op()? else {
            return Err(PushError::Mismatch);
        };
        let part = match state.parts.get(name) {
            Some(part) => decoder.change(code, part)?,
            None if old.is_none() && code == op::SET => {
                decoder.grow(name.len())?;
                decoder.value()?
            }
            None => return Err(PushError::Mismatch),
        };
        Arc::make_mut(&mut state.parts).insert(name.into(), part);
    }

    state.size = decoder.size;
    Ok(state)
}

struct Op {
    skip: u64,
    is_last: bool,
    code: u8,
}

struct Decoder<'a> {
    reader: Reader<'a>,
    /// The names that the current part has interned, by index.
    names: Vec<Arc<str>>,
    /// The state's size after the ops so far.
    size: usize,
    /// Number of containers around the current value.
    depth: usize,
}

impl Decoder<'_> {
    fn op(&mut self) -> Result<Op, PushError> {
        let uint = self.reader.uint()?;
        let [low, ..] = uint.to_le_bytes();
        Ok(Op { skip: uint >> op::SKIP_SHIFT, is_last: low & op::LAST != 0, code: low & op::CODE_MASK })
    }

    fn grow(&mut self, size: usize) -> Result<(), PushError> {
        self.size += size;
        if self.size > STATE_SIZE_MAX { Err(PushError::TooLarge) } else { Ok(()) }
    }

    fn change(&mut self, code: u8, old: &Node) -> Result<Node, PushError> {
        match (code, old) {
            (op::SET | op::SET_F32 | op::SET_F64, _) => {
                self.size -= old.size();
                match code {
                    op::SET_F32 => self.value_of(tag::F32),
                    op::SET_F64 => self.value_of(tag::F64),
                    _ => self.value(),
                }
            }
            (op::EDIT, Node::List(children)) => self.edit(children).map(Node::List),
            (op::EDIT, Node::Object(entries)) => self.edit(entries).map(Node::Object),
            (op::ADD, Node::Int(old)) if is_small(*old) => {
                let sum = old + unzigzag(self.reader.uint()?);
                if is_small(sum) { Ok(Node::Int(sum)) } else { Err(PushError::IntegerRange) }
            }
            (op::APPEND, Node::Text(old)) => {
                let tail = self.reader.text()?;
                self.grow(tail.len())?;
                Ok(Node::Text([old, tail].concat().into()))
            }
            _ => Err(PushError::Mismatch),
        }
    }

    fn edit<C: Child>(&mut self, mut old: &[C]) -> Result<Arc<[C]>, PushError> {
        self.depth += 1;
        let mut new = Vec::with_capacity(old.len());
        let mut has_inserted = false;

        loop {
            let Op { skip, is_last, code } = self.op()?;
            let skipped = usize::try_from(skip).ok().and_then(|skip| old.split_off(..skip));
            new.extend_from_slice(skipped.ok_or(PushError::Mismatch)?);

            if code == op::INSERT {
                new.push(C::read(self)?);
                has_inserted = true;
            } else {
                let child = old.split_off_first().ok_or(PushError::Mismatch)?;
                match code {
                    op::REMOVE => self.size -= child.size(),
                    _ => new.push(child.changed(self, code)?),
                }
            }
            if is_last {
                break;
            }
        }

        new.extend_from_slice(old);
        if has_inserted {
            C::check(&new)?;
        }
        self.depth -= 1;
        Ok(new.into())
    }

    fn value(&mut self) -> Result<Node, PushError> {
        let [tag] = self.reader.array()?;
        self.value_of(tag)
    }

    fn value_of(&mut self, tag: u8) -> Result<Node, PushError> {
        self.grow(1)?;
        Ok(match tag {
            tag::NULL => Node::Null,
            tag::FALSE | tag::TRUE => Node::Bool(tag == tag::TRUE),
            tag::INT => Node::Int(unzigzag(self.reader.wide_uint()?)),
            tag::UINT => Node::Uint(self.reader.wide_uint()?),
            tag::F32 => Node::F32(u32::from_le_bytes(self.reader.array()?)),
            tag::F64 => Node::F64(u64::from_le_bytes(self.reader.array()?)),
            tag::TEXT => {
                let text = self.reader.text()?;
                self.grow(text.len())?;
                Node::Text(text.into())
            }
            tag::LIST => Node::List(self.children()?),
            tag::OBJECT => Node::Object(self.children()?),
            _ => return Err(PushError::UnknownType(tag)),
        })
    }

    /// Doesn't preallocate from the count, so memory only grows with the children that are actually present.
    fn children<C: Child>(&mut self) -> Result<Arc<[C]>, PushError> {
        if self.depth == DEPTH_MAX {
            return Err(PushError::TooDeep);
        }
        self.depth += 1;
        let children = (0..self.reader.uint()?).map(|_| C::read(self)).collect::<Result<Vec<C>, _>>()?;
        C::check(&children)?;
        self.depth -= 1;
        Ok(children.into())
    }

    fn key(&mut self) -> Result<Arc<str>, PushError> {
        let uint = self.reader.uint()?;
        let number = uint / key::KINDS;
        let key: Arc<str> = match uint % key::KINDS {
            key::NEW_NAME => {
                let name = Arc::from(self.reader.text_of(number)?);
                self.names.push(Arc::clone(&name));
                name
            }
            key::KNOWN_NAME => match usize::try_from(number).ok().and_then(|number| self.names.get(number)) {
                Some(name) if name.len() <= REPEATED_NAME_LEN_MAX => Arc::clone(name),
                Some(_) => return Err(PushError::LongNameRepeated),
                None => return Err(PushError::InvalidKey),
            },
            key::INTEGER => number.to_string().into(),
            _ => return Err(PushError::InvalidKey),
        };

        self.grow(key.len())?;
        Ok(key)
    }
}

/// An element of a list or an entry of an object.
trait Child: Clone {
    fn read(decoder: &mut Decoder<'_>) -> Result<Self, PushError>;
    fn changed(&self, decoder: &mut Decoder<'_>, code: u8) -> Result<Self, PushError>;
    fn size(&self) -> usize;
    /// Validates a container's children after an insertion.
    fn check(children: &[Self]) -> Result<(), PushError>;
}

impl Child for Node {
    fn read(decoder: &mut Decoder<'_>) -> Result<Self, PushError> {
        decoder.value()
    }

    fn changed(&self, decoder: &mut Decoder<'_>, code: u8) -> Result<Self, PushError> {
        decoder.change(code, self)
    }

    fn size(&self) -> usize {
        Self::size(self)
    }

    fn check(_: &[Self]) -> Result<(), PushError> {
        Ok(())
    }
}

impl Child for Entry {
    fn read(decoder: &mut Decoder<'_>) -> Result<Self, PushError> {
        Ok((decoder.key()?, decoder.value()?))
    }

    fn changed(&self, decoder: &mut Decoder<'_>, code: u8) -> Result<Self, PushError> {
        Ok((Arc::clone(&self.0), decoder.change(code, &self.1)?))
    }

    fn size(&self) -> usize {
        self.0.len() + self.1.size()
    }

    fn check(entries: &[Self]) -> Result<(), PushError> {
        let mut keys: Vec<&str> = entries.iter().map(|(key, _)| &**key).collect();
        keys.sort_unstable();
        if keys.is_sorted_by(|a, b| a != b) { Ok(()) } else { Err(PushError::Duplicate) }
    }
}
