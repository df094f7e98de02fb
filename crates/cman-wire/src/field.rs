//! The encoding of values as bytes. Numbers are big endian and have a fixed width, and a list
//! begins with the number of its items.
//!
//! This module implements [`Field`] for the standard types. Other types declare their layout with
//! [`record!`](crate::record) or [`choice!`](crate::choice), which generate both the encoder and
//! the decoder.
//!
//! The `#[inline]` attributes matter: without them, a client's message costs a third more processor
//! time.

use crate::{error::WireError, reader::Reader};
use bytes::Bytes;
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

/// A value that can be encoded and decoded. `'a` is the lifetime of the received bytes, from which
/// a decoded value may borrow.
pub trait Field<'a>: Sized {
    /// The size of the shortest encoding. It lets the decoder refuse a list whose items cannot all
    /// fit into the remaining bytes, before it allocates memory for them.
    const SIZE_MIN: usize;
    /// Appends the encoded value to `out`.
    fn write(&self, out: &mut Vec<u8>);
    /// Decodes a value from the front of `input`, and consumes its bytes.
    fn read(input: &mut Reader<'a>) -> Result<Self, WireError>;
}

/// Decodes a value, and fails if any bytes are left over.
pub fn read_all<'a, T: Field<'a>>(bytes: &'a [u8]) -> Result<T, WireError> {
    let mut input = Reader::new(bytes);
    let value = T::read(&mut input)?;
    input.finish().map(|()| value)
}

/// A value that can be part of a list, or the value of a map.
pub trait Item<'a>: Field<'a> {
    /// What a list of this type is called in an error.
    const LIST: &'static str;
    /// The greatest number of items that a receiver accepts in one list (R-188).
    const COUNT_MAX: usize;

    /// Whether the order of the items is valid. Types whose lists must be sorted override this.
    fn in_order(_items: &[Self]) -> bool {
        true
    }
}

/// Implements [`Field`] for a struct. The fields are encoded one after the other, in the order in
/// which they are listed. An optional closure validates each decoded value.
///
/// ```text
/// record!(Epoch(u64));
/// record!(Range { first: u32, last: u32 }, |range| range.first <= range.last);
/// ```
#[macro_export]
macro_rules! record {
    ($type:ident($kind:ty)) => {
        $crate::record!(@ $type { 0: $kind });
    };
    ($type:ty { $($field:ident: $kind:ty),+ $(,)? } $(, $valid:expr)?) => {
        $crate::record!(@ $type { $($field: $kind),+ } $(, $valid)?);
    };
    // The internal rule to which both forms above expand.
    (@ $type:ty { $($field:tt: $kind:ty),+ } $(, $valid:expr)?) => {
        impl<'a> $crate::field::Field<'a> for $type {
            const SIZE_MIN: usize = 0 $(+ <$kind as $crate::field::Field<'a>>::SIZE_MIN)+;

            #[inline]
            fn write(&self, out: &mut Vec<u8>) {
                $(<$kind as $crate::field::Field<'a>>::write(&self.$field, out);)+
            }

            #[inline]
            fn read(
                input: &mut $crate::reader::Reader<'a>,
            ) -> Result<Self, $crate::error::WireError> {
                let value = Self { $($field: <$kind as $crate::field::Field<'a>>::read(input)?),+ };
                $(
                    let valid: fn(&Self) -> bool = $valid;
                    if !valid(&value) {
                        return Err($crate::error::WireError::Value(stringify!($type)));
                    }
                )?
                Ok(value)
            }
        }
    };
}

/// Implements [`Field`] for an enum. The number of the variant is encoded in one byte, and its
/// fields follow in the order in which they are listed. An unknown number is an error, unless
/// `else` names a variant that holds such numbers.
///
/// ```text
/// choice!(Target { 0 = Anywhere, 1 = Node(node), 2 = Port { node, port } });
/// choice!(Reason { 0 = Joined, 1 = Left } else Other);
/// ```
#[macro_export]
macro_rules! choice {
    // Two internal rules give the result for an unknown number, without and with `else`.
    (@unknown $type:ty, $number:ident) => {
        Err($crate::error::WireError::Value(stringify!($type)))
    };
    (@unknown $type:ty, $number:ident, $other:ident) => {
        Ok(Self::$other($number))
    };
    ($type:ty { $(
        $number:literal = $variant:ident $(($($item:ident),+))? $({ $($field:ident),+ })?
    ),+ $(,)? } $(else $other:ident)?) => {
        impl<'a> $crate::field::Field<'a> for $type {
            const SIZE_MIN: usize = 1;

            #[inline]
            fn write(&self, out: &mut Vec<u8>) {
                match self {$(
                    Self::$variant $(($($item),+))? $({ $($field),+ })? => {
                        out.push($number);
                        $($($crate::field::Field::write($item, out);)+)?
                        $($($crate::field::Field::write($field, out);)+)?
                    }
                )+ $(Self::$other(number) => out.push(*number),)?}
            }

            #[inline]
            fn read(
                input: &mut $crate::reader::Reader<'a>,
            ) -> Result<Self, $crate::error::WireError> {
                match input.byte()? {
                    $($number => {
                        $($(let $item = $crate::field::Field::read(input)?;)+)?
                        $($(let $field = $crate::field::Field::read(input)?;)+)?
                        Ok(Self::$variant $(($($item),+))? $({ $($field),+ })?)
                    })+
                    _number => $crate::choice!(@unknown $type, _number $(, $other)?),
                }
            }
        }
    };
}

macro_rules! number {
    ($($type:ident)+) => {$(
        impl Field<'_> for $type {
            const SIZE_MIN: usize = size_of::<$type>();

            #[inline]
            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_be_bytes());
            }

            #[inline]
            fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
                input.array().map($type::from_be_bytes)
            }
        }
    )+};
}

number!(u8 u16 u32 u64);

/// A number of variable length (LEB128). Each byte holds seven bits, the lowest first, and the top
/// bit is set in all bytes but the last. Only the shortest encoding of a number is accepted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Varint(pub u64);

impl Field<'_> for Varint {
    const SIZE_MIN: usize = 1;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        let mut number = self.0;
        loop {
            let [low, ..] = number.to_le_bytes();
            number >>= 7;
            if number == 0 {
                return out.push(low & 0x7f);
            }
            out.push(low | 0x80);
        }
    }

    #[inline]
    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let mut number = 0_u64;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = input.byte()?;
            let bits = u64::from(byte & 0x7f);
            let overflows = (bits << shift) >> shift != bits;
            // A last byte of zero adds nothing, so a shorter encoding exists.
            let is_superfluous = byte == 0 && shift > 0;
            if overflows || is_superfluous {
                // Both cases end in the error below.
                break;
            }

            number |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(Self(number));
            }
        }
        Err(WireError::Value("a number of seven bits per byte"))
    }
}

impl Field<'_> for bool {
    const SIZE_MIN: usize = 1;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    #[inline]
    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        match input.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(WireError::Value("a flag")),
        }
    }
}

impl<'a, T: Field<'a>> Field<'a> for Option<T> {
    const SIZE_MIN: usize = 1;

    fn write(&self, out: &mut Vec<u8>) {
        self.is_some().write(out);
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        if bool::read(input)? { T::read(input).map(Some) } else { Ok(None) }
    }
}

impl<'a, T: Field<'a>> Field<'a> for Box<T> {
    const SIZE_MIN: usize = T::SIZE_MIN;

    fn write(&self, out: &mut Vec<u8>) {
        (**self).write(out);
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        T::read(input).map(Self::new)
    }
}

/// Encoded like `T`. It lets a message borrow a value for sending, and own it when received.
impl<'a, T: Field<'a> + Clone> Field<'a> for Cow<'a, T> {
    const SIZE_MIN: usize = T::SIZE_MIN;

    fn write(&self, out: &mut Vec<u8>) {
        (**self).write(out);
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        T::read(input).map(Self::Owned)
    }
}

/// Writes the length of a list. A length above `u32::MAX` saturates, and the receiver then refuses
/// the list as too long.
pub(crate) fn write_count(count: usize, out: &mut Vec<u8>) {
    u32::try_from(count).unwrap_or(u32::MAX).write(out);
}

fn write_items<'a, T: Item<'a>>(items: &[T], out: &mut Vec<u8>) {
    debug_assert!(T::in_order(items), "receivers would refuse these {}", T::LIST);
    write_count(items.len(), out);
    for item in items {
        item.write(out);
    }
}

impl<'a, T: Item<'a>> Field<'a> for Vec<T> {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        write_items(self, out);
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let count = input.count(T::LIST, T::COUNT_MAX, T::SIZE_MIN)?;
        let mut items = Self::with_capacity(count);
        for _ in 0..count {
            items.push(T::read(input)?);
        }
        if T::in_order(&items) { Ok(items) } else { Err(WireError::Unsorted(T::LIST)) }
    }
}

/// Encoded like `Vec<T>`. It lets a message borrow a list for sending, and own it when received.
impl<'a, T: Item<'a> + Clone> Field<'a> for Cow<'a, [T]> {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        write_items(self, out);
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        Vec::read(input).map(Self::Owned)
    }
}

/// Encoded as a list in strictly ascending order.
impl<'a, T: Item<'a> + Ord> Field<'a> for BTreeSet<T> {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        write_count(self.len(), out);
        for item in self {
            item.write(out);
        }
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let items = Vec::<T>::read(input)?;
        if !items.is_sorted_by(|a, b| a < b) {
            return Err(WireError::Unsorted(T::LIST));
        }
        Ok(items.into_iter().collect())
    }
}

/// Encoded as a list of keys in strictly ascending order, each followed by its value.
impl<'a, K: Field<'a> + Ord, V: Item<'a>> Field<'a> for BTreeMap<K, V> {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        write_count(self.len(), out);
        for (key, value) in self {
            key.write(out);
            value.write(out);
        }
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let count = input.count(V::LIST, V::COUNT_MAX, K::SIZE_MIN + V::SIZE_MIN)?;
        let mut map = Self::new();
        for _ in 0..count {
            let key = K::read(input)?;
            if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return Err(WireError::Unsorted(V::LIST));
            }
            map.insert(key, V::read(input)?);
        }
        Ok(map)
    }
}

/// Implements [`Field`] for a tuple, given a type parameter and the index of each element.
macro_rules! tuple {
    ($($kind:ident $at:tt),+) => {
        impl<'a, $($kind: Field<'a>),+> Field<'a> for ($($kind),+) {
            const SIZE_MIN: usize = 0 $(+ $kind::SIZE_MIN)+;

            fn write(&self, out: &mut Vec<u8>) {
                $(self.$at.write(out);)+
            }

            fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
                Ok(($($kind::read(input)?),+))
            }
        }
    };
}

tuple!(A 0, B 1);
tuple!(A 0, B 1, C 2);

impl<const N: usize> Field<'_> for [u8; N] {
    const SIZE_MIN: usize = N;

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        input.array()
    }
}

impl<'a> Field<'a> for &'a [u8] {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        write_count(self.len(), out);
        out.extend_from_slice(self);
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let count = input.count("bytes", usize::MAX, u8::SIZE_MIN)?;
        input.take(count)
    }
}

impl Field<'_> for Bytes {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        (&**self).write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        <&[u8]>::read(input).map(Self::copy_from_slice)
    }
}

impl Field<'_> for String {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        self.as_bytes().write(out);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let text = str::from_utf8(<&[u8]>::read(input)?);
        text.map(Self::from).map_err(|_| WireError::Value("a text"))
    }
}

/// All remaining bytes of a message. They are encoded without a length, so this must be the last
/// field.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Rest<'a>(pub &'a [u8]);

impl<'a> Field<'a> for Rest<'a> {
    const SIZE_MIN: usize = 0;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.0);
    }

    #[inline]
    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        input.take(input.rest().len()).map(Self)
    }
}

/// A name of at most 255 bytes, encoded with a one-byte length in front.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Name<'a>(pub &'a [u8]);

impl<'a> Field<'a> for Name<'a> {
    const SIZE_MIN: usize = 1;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        out.push(u8::try_from(self.0.len()).unwrap_or(u8::MAX));
        out.extend_from_slice(self.0);
    }

    #[inline]
    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let size = input.byte()?;
        input.take(size.into()).map(Self)
    }
}
