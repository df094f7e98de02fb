//! A compact encoding for lists of order records.
//!
//! Nodes send their messages in *units*, which each sender numbers from 1. All nodes deliver the
//! units in the order of their cluster-wide *sequence numbers*. An [`OrderRecord`] links the two
//! numberings, as in "units 4 and 5 of sender 0 have the sequence numbers 7 and 8".
//!
//! When the membership changes, a node may have to report hundreds of thousands of records in one
//! frame. But a record usually continues where the earlier ones end, so most numbers can be
//! omitted. A record is encoded as up to four [`Varint`]s:
//!
//! 1. The sender, shifted left, with two flags that say whether 3 and 4 are present.
//! 2. The number of units.
//! 3. The first sequence number, unless it follows the last one of the previous record.
//! 4. The number of the first unit, unless it follows the previous unit of the same sender.

use crate::{
    error::WireError,
    field::{Field, Varint, write_count},
    frame::{OrderRecord, Run},
    reader::Reader,
};
use std::collections::BTreeMap;

/// The greatest number of records that a receiver accepts in one list.
const RECORDS_MAX: usize = 1 << 19;

/// The shortest record has one byte for the sender with the flags, and one for the count.
const RECORD_SIZE_MIN: usize = 2;

// The layout of the first number of a record.
const HAS_SEQUENCE: u64 = 1;
const HAS_FIRST_UNIT: u64 = 2;
const SENDER_SHIFT: u32 = 2;

const MALFORMED: WireError = WireError::Value("an order record");

impl Field<'_> for Vec<OrderRecord> {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        write_count(self.len(), out);

        let mut expected = Expected::default();
        for record in self {
            let OrderRecord { first, run: Run { sender, from, count } } = *record;
            let has_sequence = first != expected.sequence;
            let has_first_unit = from != expected.unit(sender);

            let mut head = u64::from(sender) << SENDER_SHIFT;
            if has_sequence {
                head |= HAS_SEQUENCE;
            }
            if has_first_unit {
                head |= HAS_FIRST_UNIT;
            }

            Varint(head).write(out);
            Varint(count.into()).write(out);
            if has_sequence {
                Varint(first).write(out);
            }
            if has_first_unit {
                Varint(from).write(out);
            }
            expected.advance(record);
        }
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let record_count = input.count("order records", RECORDS_MAX, RECORD_SIZE_MIN)?;

        let mut expected = Expected::default();
        let mut records = Self::with_capacity(record_count);
        for _ in 0..record_count {
            let Varint(head) = Varint::read(input)?;
            let sender = u16::try_from(head >> SENDER_SHIFT).map_err(|_| MALFORMED)?;
            let has_sequence = head & HAS_SEQUENCE != 0;
            let has_first_unit = head & HAS_FIRST_UNIT != 0;

            let count = u32::try_from(Varint::read(input)?.0).map_err(|_| MALFORMED)?;
            let first = read_or_expected(input, has_sequence, expected.sequence)?;
            let from = read_or_expected(input, has_first_unit, expected.unit(sender))?;

            let record = OrderRecord { first, run: Run { sender, from, count } };
            expected.advance(&record);
            records.push(record);
        }
        Ok(records)
    }
}

/// Reads a number if it is present, and otherwise returns `expected`.
fn read_or_expected(
    input: &mut Reader<'_>,
    is_present: bool,
    expected: u64,
) -> Result<u64, WireError> {
    if !is_present {
        return Ok(expected);
    }

    // A number that can be omitted must be omitted, so that each list has only one encoding.
    let Varint(value) = Varint::read(input)?;
    if value == expected { Err(MALFORMED) } else { Ok(value) }
}

/// The numbers that the next record has if it continues the earlier ones.
#[derive(Default)]
struct Expected {
    sequence: u64,
    /// The next unit of each sender that has appeared in the list.
    units: BTreeMap<u16, u64>,
}

impl Expected {
    fn unit(&self, sender: u16) -> u64 {
        self.units.get(&sender).copied().unwrap_or(1)
    }

    fn advance(&mut self, record: &OrderRecord) {
        let OrderRecord { first, run: Run { sender, from, count } } = *record;
        // The sequence number 0 marks units that never got one. Such records come last in a list,
        // so the next record is expected to have 0 as well.
        self.sequence = if first == 0 { 0 } else { first.wrapping_add(count.into()) };
        self.units.insert(sender, from.wrapping_add(count.into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(first: u64, sender: u16, from: u64, count: u32) -> OrderRecord {
        OrderRecord { first, run: Run { sender, from, count } }
    }

    fn written(records: &Vec<OrderRecord>) -> Vec<u8> {
        let mut bytes = Vec::new();
        records.write(&mut bytes);
        bytes
    }

    fn read(bytes: &[u8]) -> Result<Vec<OrderRecord>, WireError> {
        let mut input = Reader::new(bytes);
        let records = Vec::<OrderRecord>::read(&mut input)?;
        input.finish().map(|()| records)
    }

    #[test]
    fn numbers_that_continue_earlier_records_are_omitted() {
        // The arguments are the first sequence number, the sender, the first unit and the count.
        let records = vec![
            record(7, 0, 4, 2),
            record(9, 1, 1, 1),
            record(10, 0, 6, 200),
            record(212, 1, 3, 1),
            record(0, 1, 4, 2),
            record(0, 300, 1, 1),
        ];
        let bytes = written(&records);
        let expected: [u8; 24] = [
            0, 0, 0, 6, // number of records
            3, 2, 7, 4, // sender 0 with both flags, 2 units, sequence number 7, from unit 4
            4, 1, // sender 1 without flags, 1 unit
            0, 0xc8, 1, // sender 0 without flags, 200 units
            7, 1, 0xd4, 1, 3, // sender 1 with both flags, after two gaps
            5, 2, 0, // sender 1, 2 units, and the sequence number changes to 0
            0xb0, 9, 1, // sender 300, 1 unit, and the sequence number stays 0
        ];
        assert_eq!(bytes, expected);
        assert_eq!(read(&bytes), Ok(records));
    }

    /// The records of all partitions that merge must fit into one frame. At the 22 bytes of a
    /// fixed-width encoding, they would not.
    #[test]
    fn a_list_without_gaps_takes_less_than_three_bytes_a_record() {
        // Three senders alternate, so each unit needs a record of its own.
        let nth_record = |n: u64| record(n + 1, u16::try_from(n % 3).unwrap(), n / 3 + 1, 1);
        let records: Vec<OrderRecord> = (0..65_536).map(nth_record).collect();

        assert!(written(&records).len() < 3 * records.len());
    }

    #[test]
    fn redundant_and_oversized_numbers_are_refused() {
        // Each case is a list of one record, so it begins with the count `0, 0, 0, 1`.
        let cases: [(&str, &[u8]); 7] = [
            ("sequence number that could be omitted", &[0, 0, 0, 1, 1, 1, 0]),
            ("unit that could be omitted", &[0, 0, 0, 1, 2, 1, 1]),
            ("number with a byte too many", &[0, 0, 0, 1, 0x80, 0, 1]),
            (
                "number above 64 bits",
                &[0, 0, 0, 1, 1, 1, 255, 255, 255, 255, 255, 255, 255, 255, 255, 2],
            ),
            (
                "number without end",
                &[0, 0, 0, 1, 1, 1, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255],
            ),
            ("sender above 16 bits", &[0, 0, 0, 1, 0x80, 0x80, 0x10, 1]),
            ("count above 32 bits", &[0, 0, 0, 1, 0, 0x80, 0x80, 0x80, 0x80, 0x10]),
        ];
        for (what, bytes) in cases {
            assert!(matches!(read(bytes), Err(WireError::Value(_))), "{what}");
        }

        // The list claims two records, but only three bytes follow.
        assert_eq!(read(&[0, 0, 0, 2, 0, 1, 0]), Err(WireError::TooMany("order records")));
    }
}
