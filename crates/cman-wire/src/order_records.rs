//! The encoding of order records. A view change may have to report a full repair buffer.
//! Most fields of a record follow from earlier records in the list and are omitted.

use crate::{
    error::WireError,
    field::{Field, Varint, write_count},
    frame::{OrderRecord, Run},
    reader::Reader,
};
use std::collections::BTreeMap;

/// Most order records in one list. The size of a frame bounds them before this does.
const RECORDS_MAX: usize = 1 << 19;

/// Least bytes of a record: the sender with the two flags, and the count.
const RECORD_SIZE_MIN: usize = 2;

/// Flags beside the sender: whether the sequence number and the first unit are present.
const HAS_SEQUENCE: u64 = 1;
const HAS_FIRST_UNIT: u64 = 2;
const SENDER_SHIFT: u32 = 2;

impl Field<'_> for Vec<OrderRecord> {
    const SIZE_MIN: usize = 4;

    fn write(&self, out: &mut Vec<u8>) {
        write_count(self.len(), out);
        let mut expected = Expected::default();
        for record in self {
            let OrderRecord { first, run: Run { sender, from, count } } = *record;
            let sequence = (first != expected.sequence).then_some((HAS_SEQUENCE, first));
            let unit = (from != expected.unit(sender)).then_some((HAS_FIRST_UNIT, from));
            let present = [sequence, unit].into_iter().flatten();
            let bits = present.clone().map(|(bit, _)| bit).sum::<u64>();
            Varint((u64::from(sender) << SENDER_SHIFT) | bits).write(out);
            Varint(count.into()).write(out);
            present.for_each(|(_, number)| Varint(number).write(out));
            expected.pass(record);
        }
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let count = input.count("order records", RECORDS_MAX, RECORD_SIZE_MIN)?;
        let mut expected = Expected::default();
        let mut records = Self::with_capacity(count);
        for _ in 0..count {
            let Varint(head) = Varint::read(input)?;
            let read_or = |input: &mut Reader<'_>, bit, expected| {
                if head & bit == 0 {
                    return Ok(expected);
                }
                // Values that follow from earlier records must be omitted, so that a list has one
                // encoding.
                let Varint(value) = Varint::read(input)?;
                (value != expected).then_some(value).ok_or(MALFORMED)
            };
            let sender = u16::try_from(head >> SENDER_SHIFT).map_err(|_| MALFORMED)?;
            let count = u32::try_from(Varint::read(input)?.0).map_err(|_| MALFORMED)?;
            let first = read_or(input, HAS_SEQUENCE, expected.sequence)?;
            let from = read_or(input, HAS_FIRST_UNIT, expected.unit(sender))?;
            let record = OrderRecord { first, run: Run { sender, from, count } };
            expected.pass(&record);
            records.push(record);
        }
        Ok(records)
    }
}

const MALFORMED: WireError = WireError::Value("an order record");

/// The values of the next record if it continues the earlier ones.
#[derive(Default)]
struct Expected {
    sequence: u64,
    units: BTreeMap<u16, u64>,
}

impl Expected {
    fn unit(&self, sender: u16) -> u64 {
        self.units.get(&sender).copied().unwrap_or(1)
    }

    fn pass(&mut self, record: &OrderRecord) {
        let OrderRecord { first, run: Run { sender, from, count } } = *record;
        // Runs without a sequence number are followed only by others without one.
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
    fn what_follows_is_left_out() {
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
            3, 2, 7, 4, // sender 0, with sequence number and unit
            4, 1, // sender 1, everything follows
            0, 0xc8, 1, // sender 0 again, 200 units
            7, 1, 0xd4, 1, 3, // behind gaps
            5, 2, 0, // no sequence number
            0xb0, 9, 1, // the same
        ];
        assert_eq!(bytes, expected);
        assert_eq!(read(&bytes), Ok(records));
    }

    /// with all 22 bytes, the plan of a merge would not fit into a frame.
    #[test]
    fn a_full_repair_buffer_takes_three_bytes_a_record() {
        let units = |at: u64| record(at + 1, u16::try_from(at % 3).unwrap(), at / 3 + 1, 1);
        let records: Vec<OrderRecord> = (0..1 << 16).map(units).collect();
        assert!(written(&records).len() < 3 << 16);
    }

    #[test]
    fn a_list_is_written_in_one_way() {
        let cases: [(&str, &[u8]); 7] = [
            ("sequence that follows", &[0, 0, 0, 1, 1, 1, 0]),
            ("unit that follows", &[0, 0, 0, 1, 2, 1, 1]),
            ("number with a byte too many", &[0, 0, 0, 1, 0x80, 0, 1]),
            (
                "number above 64 bits",
                &[0, 0, 0, 1, 1, 1, 255, 255, 255, 255, 255, 255, 255, 255, 255, 2],
            ),
            (
                "number without end",
                &[0, 0, 0, 1, 1, 1, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255],
            ),
            ("no such sender", &[0, 0, 0, 1, 0x80, 0x80, 0x10, 1]),
            ("too many units", &[0, 0, 0, 1, 0, 0x80, 0x80, 0x80, 0x80, 0x10]),
        ];
        for (what, bytes) in cases {
            assert!(matches!(read(bytes), Err(WireError::Value(_))), "{what}");
        }
        assert_eq!(read(&[0, 0, 0, 2, 0, 1, 0]), Err(WireError::TooMany("order records")));
    }
}
