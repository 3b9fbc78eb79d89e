//! A minimal DER reader. It supports one-byte tags and definite lengths, which is all that certificates use.

/// Element tags.
pub(crate) mod tag {
    pub(crate) const INTEGER: u8 = 0x02;
    pub(crate) const BIT_STRING: u8 = 0x03;
    pub(crate) const OBJECT_ID: u8 = 0x06;
    pub(crate) const UTC_TIME: u8 = 0x17;
    pub(crate) const GENERALIZED_TIME: u8 = 0x18;
    pub(crate) const SEQUENCE: u8 = 0x30;
    pub(crate) const SET: u8 = 0x31;
    /// A certificate's optional version field.
    pub(crate) const CONTEXT_0: u8 = 0xa0;
}

/// One element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Element<'a> {
    /// The type, one of [`tag`].
    pub(crate) tag: u8,
    /// The value, which for a sequence is the elements in it.
    pub(crate) content: &'a [u8],
    /// The full encoding, including the tag and length, which is what signatures cover.
    pub(crate) encoding: &'a [u8],
}

/// Reads consecutive elements. Every method returns `None` at the end of the input or on a malformed element.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    /// Reads the next element.
    pub(crate) fn element(&mut self) -> Option<Element<'a>> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let (len, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            // Long form: the low bits say how many length bytes follow.
            0x81..=0x84 => {
                let (bytes, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                (bytes.iter().fold(0, |len, byte| len << 8 | usize::from(*byte)), rest)
            }
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(len)?;
        let encoding = self.0.get(..self.0.len() - rest.len())?;
        self.0 = rest;
        Some(Element { tag, content, encoding })
    }

    /// Reads the next element, which must have `tag`, and returns its content.
    pub(crate) fn content(&mut self, tag: u8) -> Option<&'a [u8]> {
        let element = self.element()?;
        if element.tag == tag { Some(element.content) } else { None }
    }

    /// Reads a sequence, and returns a reader for its elements.
    pub(crate) fn sequence(&mut self) -> Option<Self> {
        self.content(tag::SEQUENCE).map(Self)
    }

    /// Reads a bit string, and returns its bytes.
    pub(crate) fn bits(&mut self) -> Option<&'a [u8]> {
        // The first byte is the number of unused bits in the last one.
        self.content(tag::BIT_STRING)?.strip_prefix(&[0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_read_one_after_another_with_short_and_long_lengths() {
        let long = [&[tag::INTEGER, 0x82, 0x01, 0x00][..], &[7; 256]].concat();
        let bytes = [&[tag::SEQUENCE, 3, tag::INTEGER, 1, 5][..], &long].concat();
        let mut reader = Reader(&bytes);
        assert_eq!(reader.sequence().unwrap().content(tag::INTEGER), Some(&[5][..]));
        let element = reader.element().unwrap();
        assert_eq!((element.content, element.encoding), (&[7; 256][..], &*long));
        assert_eq!(reader.element(), None, "the end");
    }

    #[test]
    fn an_element_that_is_longer_than_its_input_or_of_no_definite_length_is_rejected() {
        for bytes in [
            &[tag::INTEGER][..],
            &[2, 2, 0],
            &[2, 0x80, 0, 0],
            &[2, 0x84, 255, 255, 255, 255, 0],
            &[2, 0x82, 1],
        ] {
            assert_eq!(Reader(bytes).element(), None, "{bytes:?}");
        }
    }
}
