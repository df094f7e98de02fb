//! How values look as bytes: big endian, fixed width, lists with a count in front. Each type
//! declares its layout once, with [`record!`](crate::record) or [`choice!`](crate::choice).
//!
//! Fields are inlined: without that, a message of a client costs a third more processor time.

use crate::{error::WireError, reader::Reader};
use bytes::Bytes;
use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

/// A value that can be encoded. `'a` is the lifetime of the received bytes, from which it may
/// borrow.
pub trait Field<'a>: Sized {
    /// The least number of bytes that it takes.
    const SIZE_MIN: usize;
    /// Appends the value.
    fn write(&self, out: &mut Vec<u8>);
    /// Reads the value from the front of received bytes.
    ///
    /// # Errors
    /// The bytes are not such a value.
    fn read(input: &mut Reader<'a>) -> Result<Self, WireError>;
}

/// Reads a value that takes up all of the bytes.
///
/// # Errors
/// The bytes are not such a value, or some are left over.
pub fn read_all<'a, T: Field<'a>>(bytes: &'a [u8]) -> Result<T, WireError> {
    let mut input = Reader::new(bytes);
    let value = T::read(&mut input)?;
    input.finish().map(|()| value)
}

/// A value that can be part of a list, or the value of a map.
pub trait Item<'a>: Field<'a> {
    /// What the list is called in an error.
    const LIST: &'static str;
    /// Most items in one list.
    const COUNT_MAX: usize;

    /// Whether the items are in an order that this kind of list may have.
    fn in_order(_items: &[Self]) -> bool {
        true
    }
}

/// Declares the layout of a struct: its fields one after the other, in the order given here. A
/// condition can follow, which received values must satisfy.
#[macro_export]
macro_rules! record {
    ($type:ident($kind:ty)) => {
        $crate::record!(@ $type { 0: $kind });
    };
    ($type:ty { $($field:ident: $kind:ty),+ $(,)? } $(, $valid:expr)?) => {
        $crate::record!(@ $type { $($field: $kind),+ } $(, $valid)?);
    };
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

/// Declares the layout of an enum: the number of the variant in one byte, then its fields in the
/// order given here. An unknown number is an error, unless `else Variant` follows: that variant
/// then holds the number.
#[macro_export]
macro_rules! choice {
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

/// A number with seven bits in each byte, the lowest first. The top bit is set in all bytes but the
/// last. Encodings with superfluous bytes are refused.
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
            if (bits << shift) >> shift != bits || (byte == 0 && shift > 0) {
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

/// A value that the writer borrows.
impl<'a, T: Field<'a> + Clone> Field<'a> for Cow<'a, T> {
    const SIZE_MIN: usize = T::SIZE_MIN;

    fn write(&self, out: &mut Vec<u8>) {
        (**self).write(out);
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        T::read(input).map(Self::Owned)
    }
}

/// A count that does not fit stands for more than any limit, so the reader refuses it.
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

/// A list that the writer borrows.
impl<'a, T: Item<'a> + Clone> Field<'a> for Cow<'a, [T]> {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        write_items(self, out);
    }

    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        Vec::read(input).map(Self::Owned)
    }
}

/// A list in ascending order.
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
        let in_order = items.is_sorted_by(|a, b| a < b);
        in_order.then(|| items.into_iter().collect()).ok_or(WireError::Unsorted(T::LIST))
    }
}

/// A list of keys, ascending, each followed by its value.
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
        let mut map = Self::new();
        for _ in 0..input.count(V::LIST, V::COUNT_MAX, K::SIZE_MIN + V::SIZE_MIN)? {
            let key = K::read(input)?;
            if map.last_key_value().is_some_and(|(last, _)| *last >= key) {
                return Err(WireError::Unsorted(V::LIST));
            }
            map.insert(key, V::read(input)?);
        }
        Ok(map)
    }
}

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
        let count = input.count("bytes", usize::MAX, 1)?;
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

/// Bytes up to the end of what was received.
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

/// The bytes of a name, after their number in one byte.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Name<'a>(pub &'a [u8]);

impl<'a> Field<'a> for Name<'a> {
    const SIZE_MIN: usize = 1;

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        // No name has more than 255 bytes.
        out.push(u8::try_from(self.0.len()).unwrap_or(u8::MAX));
        out.extend_from_slice(self.0);
    }

    #[inline]
    fn read(input: &mut Reader<'a>) -> Result<Self, WireError> {
        let size = input.byte()?;
        input.take(size.into()).map(Self)
    }
}
