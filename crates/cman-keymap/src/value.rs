//! The values in the key map. As in corosync's `cmap`, a value is a C type together with the bytes
//! that represent it in memory.

use crate::KeyError;

/// The longest value in bytes.
pub const VALUE_SIZE_MAX: usize = 16_384;

/// The types of values, with their numbers in the C interface.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum Kind {
    /// `int8_t`
    Int8 = 1,
    /// `uint8_t`
    Uint8 = 2,
    /// `int16_t`
    Int16 = 3,
    /// `uint16_t`
    Uint16 = 4,
    /// `int32_t`
    Int32 = 5,
    /// `uint32_t`
    Uint32 = 6,
    /// `int64_t`
    Int64 = 7,
    /// `uint64_t`
    Uint64 = 8,
    /// `float`
    Float = 9,
    /// `double`
    Double = 10,
    /// A NUL-terminated string.
    Text = 11,
    /// Any bytes.
    Binary = 12,
}

impl Kind {
    const ALL: [Self; 12] = [
        Self::Int8,
        Self::Uint8,
        Self::Int16,
        Self::Uint16,
        Self::Int32,
        Self::Uint32,
        Self::Int64,
        Self::Uint64,
        Self::Float,
        Self::Double,
        Self::Text,
        Self::Binary,
    ];

    /// Its number in the C interface.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The size of a value of this type in bytes, or `None` if the size varies.
    #[must_use]
    pub const fn size(self) -> Option<usize> {
        match self {
            Self::Int8 | Self::Uint8 => Some(1),
            Self::Int16 | Self::Uint16 => Some(2),
            Self::Int32 | Self::Uint32 | Self::Float => Some(4),
            Self::Int64 | Self::Uint64 | Self::Double => Some(8),
            Self::Text | Self::Binary => None,
        }
    }

    const fn is_integer(self) -> bool {
        !matches!(self, Self::Float | Self::Double | Self::Text | Self::Binary)
    }
}

/// A value. Its bytes are the memory of the C value on this machine.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Value {
    kind: Kind,
    bytes: Vec<u8>,
}

impl Value {
    /// Builds a value from the number of its [`Kind`] and from its bytes. A text is cut at its
    /// first NUL byte, and gets one if it has none.
    ///
    /// # Errors
    /// [`KeyError::BadValue`] if there is no such type, or the bytes do not fit it.
    pub fn new(kind: u8, mut bytes: Vec<u8>) -> Result<Self, KeyError> {
        let kind = Kind::ALL.into_iter().find(|known| known.number() == kind);
        let kind = kind.ok_or(KeyError::BadValue)?;
        if kind == Kind::Text {
            bytes.truncate(bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len()));
            bytes.push(0);
        }

        let fits = kind.size().is_none_or(|size| size == bytes.len());
        // The zero at the end of a text does not count.
        let size_max = VALUE_SIZE_MAX + usize::from(kind == Kind::Text);
        if fits && bytes.len() <= size_max {
            Ok(Self { kind, bytes })
        } else {
            Err(KeyError::BadValue)
        }
    }

    #[must_use]
    pub const fn kind(&self) -> Kind {
        self.kind
    }

    /// The bytes of the value. A text includes its terminating NUL.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The value of an unsigned integer of any size.
    #[must_use]
    pub fn as_number(&self) -> Option<u64> {
        match (self.kind, self.bytes.as_slice()) {
            (Kind::Uint8, [value]) => Some((*value).into()),
            (Kind::Uint16, &[a, b]) => Some(u16::from_ne_bytes([a, b]).into()),
            (Kind::Uint32, &[a, b, c, d]) => Some(u32::from_ne_bytes([a, b, c, d]).into()),
            (Kind::Uint64, bytes) => Some(u64::from_ne_bytes(bytes.try_into().ok()?)),
            _ => None,
        }
    }

    /// Adds a number to an integer. The result wraps around.
    ///
    /// # Errors
    /// [`KeyError::BadValue`] if the value is no integer.
    pub fn add(&self, number: i8) -> Result<Self, KeyError> {
        if !self.kind.is_integer() {
            return Err(KeyError::BadValue);
        }
        // In two's complement, wrapping addition is the same for signed and unsigned integers, so
        // only the size matters.
        let bytes = match *self.bytes.as_slice() {
            [a] => vec![a.wrapping_add_signed(number)],
            [a, b] => {
                let sum = u16::from_ne_bytes([a, b]).wrapping_add_signed(number.into());
                sum.to_ne_bytes().to_vec()
            }
            [a, b, c, d] => {
                let sum = u32::from_ne_bytes([a, b, c, d]).wrapping_add_signed(number.into());
                sum.to_ne_bytes().to_vec()
            }
            [a, b, c, d, e, f, g, h] => {
                let value = u64::from_ne_bytes([a, b, c, d, e, f, g, h]);
                value.wrapping_add_signed(number.into()).to_ne_bytes().to_vec()
            }
            _ => return Err(KeyError::BadValue),
        };
        Ok(Self { kind: self.kind, bytes })
    }
}

impl From<u8> for Value {
    fn from(value: u8) -> Self {
        Self { kind: Kind::Uint8, bytes: vec![value] }
    }
}

impl From<u32> for Value {
    fn from(value: u32) -> Self {
        Self { kind: Kind::Uint32, bytes: value.to_ne_bytes().to_vec() }
    }
}

impl From<i32> for Value {
    fn from(value: i32) -> Self {
        Self { kind: Kind::Int32, bytes: value.to_ne_bytes().to_vec() }
    }
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self { kind: Kind::Uint64, bytes: value.to_ne_bytes().to_vec() }
    }
}

/// A text. It ends before its first zero byte, and has at most [`VALUE_SIZE_MAX`] bytes.
impl From<&str> for Value {
    fn from(text: &str) -> Self {
        let text = text.bytes().take_while(|byte| *byte != 0).take(VALUE_SIZE_MAX);
        Self { kind: Kind::Text, bytes: text.chain([0]).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(kind: Kind, bytes: &[u8]) -> Result<Value, KeyError> {
        Value::new(kind.number(), bytes.to_vec())
    }

    #[test]
    fn numbers_have_the_size_of_their_type() {
        assert_eq!(value(Kind::Uint32, &[0; 4]), Ok(Value::from(0_u32)));
        for (kind, size) in
            [(Kind::Uint32, 3), (Kind::Uint32, 5), (Kind::Uint8, 0), (Kind::Double, 4)]
        {
            assert_eq!(value(kind, &vec![0; size]), Err(KeyError::BadValue), "{kind:?} {size}");
        }
    }

    #[test]
    fn unknown_types_are_refused() {
        for number in [0, 13] {
            assert_eq!(Value::new(number, vec![0]), Err(KeyError::BadValue), "{number}");
        }
    }

    /// The numbers are part of the C interface.
    #[test]
    fn types_have_the_numbers_of_corosync() {
        let kinds =
            [Kind::Uint8, Kind::Uint16, Kind::Uint32, Kind::Double, Kind::Text, Kind::Binary];
        assert_eq!(kinds.map(Kind::number), [2, 4, 6, 10, 11, 12]);
    }

    #[test]
    fn texts_end_at_their_first_zero() {
        let text = |bytes: &[u8]| value(Kind::Text, bytes).unwrap();
        assert_eq!(text(b"ab").bytes(), b"ab\0");
        assert_eq!(text(b"ab\0cd").bytes(), b"ab\0");
        assert_eq!(text(b"").bytes(), b"\0");
        assert_eq!(Value::from("ab\0cd"), text(b"ab"));
    }

    #[test]
    fn values_have_a_largest_size() {
        for kind in [Kind::Binary, Kind::Text] {
            assert!(value(kind, &[7; VALUE_SIZE_MAX]).is_ok());
            assert_eq!(value(kind, &[7; VALUE_SIZE_MAX + 1]), Err(KeyError::BadValue));
        }
    }

    #[test]
    fn integers_wrap_around() {
        assert_eq!(Value::from(0_u8).add(-1), Ok(Value::from(255_u8)));
        assert_eq!(Value::from(u32::MAX).add(1), Ok(Value::from(0_u32)));
        let uint16 = |number: u16| value(Kind::Uint16, &number.to_ne_bytes());
        assert_eq!(uint16(255).unwrap().add(1), uint16(256));
        assert_eq!(Value::from(u64::MAX).add(1), Ok(Value::from(0_u64)));
        assert_eq!(Value::from("7").add(1), Err(KeyError::BadValue));
    }
}
