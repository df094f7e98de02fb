//! A tag-length-value encoding, for messages to which later releases may add values.
//!
//! Each value is preceded by its tag (1 byte) and its length (4 bytes), and the tags are in
//! ascending order. A receiver skips the tags that it does not know. The layout of a value must
//! never change, so additional data needs a new tag.

use crate::{
    error::WireError,
    field::{Field, read_all, write_count},
    reader::Reader,
};

/// Appends a value with its tag. The caller writes the tags in ascending order.
pub fn write_tagged<'a>(tag: u8, value: &impl Field<'a>, out: &mut Vec<u8>) {
    let mut bytes = Vec::new();
    value.write(&mut bytes);
    out.push(tag);
    write_count(bytes.len(), out);
    out.append(&mut bytes);
}

/// The tagged values at the end of a received message.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tagged<'a>(Vec<(u8, &'a [u8])>);

impl<'a> Tagged<'a> {
    /// Splits the rest of the input into values. Fails if a value is truncated, or if the tags are
    /// not in strictly ascending order.
    pub fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let mut values: Vec<(u8, &[u8])> = Vec::new();
        while !input.rest().is_empty() {
            let (tag, bytes) = <(u8, &[u8])>::read(input)?;
            if values.last().is_some_and(|(last, _)| *last >= tag) {
                return Err(WireError::Unsorted("tags"));
            }
            values.push((tag, bytes));
        }
        Ok(Self(values))
    }

    /// Decodes the value with this tag, or returns `None` if the sender has not written one.
    pub fn get<T: Field<'a>>(&self, tag: u8) -> Result<Option<T>, WireError> {
        let found = self.0.iter().find(|(found, _)| *found == tag);
        found.map(|(_, bytes)| read_all(bytes)).transpose()
    }

    /// Decodes a value that every release writes, so that its absence is an error.
    pub fn required<T: Field<'a>>(&self, tag: u8) -> Result<T, WireError> {
        self.get(tag)?.ok_or(WireError::Truncated)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Result<Tagged<'_>, WireError> {
        Tagged::read(&mut Reader::new(bytes))
    }

    #[test]
    fn known_values_are_found_between_unknown_ones() {
        let mut bytes = Vec::new();
        write_tagged(1, &7_u8, &mut bytes);
        write_tagged(2, &0x0102_u16, &mut bytes);
        write_tagged(255, &true, &mut bytes);
        assert_eq!(bytes, b"\x01\0\0\0\x01\x07\x02\0\0\0\x02\x01\x02\xff\0\0\0\x01\x01");

        let values = read(&bytes).unwrap();
        assert_eq!(values.required(2), Ok(0x0102_u16));
        assert_eq!(values.get::<u8>(3), Ok(None));
        assert_eq!(values.required::<u8>(3), Err(WireError::Truncated));
        // The value of tag 2 has two bytes, so reading a `u8` leaves one over.
        assert_eq!(values.get::<u8>(2), Err(WireError::Trailing));
    }

    #[test]
    fn truncated_and_repeated_values_are_refused() {
        let without_length = &b"\x01"[..];
        let one_byte_short = b"\x01\0\0\0\x02a";
        let same_tag_twice = b"\x01\0\0\0\0\x01\0\0\0\0";

        for bad in [without_length, one_byte_short, same_tag_twice] {
            assert!(read(bad).is_err(), "{bad:?}");
        }
    }
}
