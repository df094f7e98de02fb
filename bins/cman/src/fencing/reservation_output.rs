//! What `sg_persist` and `mpathpersist` print about the SCSI reservation of a disk.

/// Who may write to a disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reservation {
    /// There is no reservation, so every machine may write.
    Missing,
    /// The machines that have a key may write.
    ForRegistrants,
    /// Another program has reserved the disk with a type under which a key gives no access.
    OtherType,
}

/// The part of a tool's output that is the array's answer. Warnings and the name of the disk's
/// vendor can come before it.
fn answer_in(printed: &str) -> Option<&str> {
    printed.split_once("PR generation=").map(|(_, answer)| answer)
}

/// The keys that are registered with the disk, or `None` if the output has no valid answer.
pub fn parse_keys(printed: &str) -> Option<Vec<u64>> {
    let lines = answer_in(printed)?.lines().skip(1);
    let keys = lines.filter_map(|line| line.trim().strip_prefix("0x"));
    keys.map(|digits| u64::from_str_radix(digits, 16).ok()).collect()
}

/// The reservation of the disk, or `None` if the output has no valid answer.
pub fn parse_reservation(printed: &str) -> Option<Reservation> {
    let answer = answer_in(printed)?;
    if answer.contains("NO reservation") {
        return Some(Reservation::Missing);
    }

    // The names of the four suitable types end with "registrants only" or "all registrants".
    let (_, type_name) = answer.split_once(" type")?;
    if type_name.contains("registrants") {
        Some(Reservation::ForRegistrants)
    } else {
        Some(Reservation::OtherType)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_are_read_from_the_output_of_both_tools() {
        let two =
            "  PR generation=0x6, \t2 registered reservation keys follow:\n    0x1\n    0xab\n";
        assert_eq!(parse_keys(two), Some(vec![1, 0xab]));
        let none = "  LIO-ORG   db   4.0\n  Peripheral device type: disk\n  \
                    PR generation=0x0, there are NO registered reservation keys\n";
        assert_eq!(parse_keys(none), Some(Vec::new()));
        assert_eq!(parse_keys("Persistent Reserve IN command failed\n"), None);
    }

    #[test]
    fn the_reservation_is_read_from_the_output_of_both_tools() {
        let held = "  Peripheral device type: disk\n  PR generation=0x6, Reservation follows:\n";
        for (rest, expected) in [
            (
                "   Key = 0x1\n  scope = LU_SCOPE, type = Write Exclusive, registrants only\n",
                Some(Reservation::ForRegistrants),
            ),
            (
                "    Key=0x0\n    scope: LU_SCOPE,  type: Exclusive Access, all registrants\n",
                Some(Reservation::ForRegistrants),
            ),
            (
                "    Key=0x9\n    scope: LU_SCOPE,  type: Write Exclusive\n",
                Some(Reservation::OtherType),
            ),
            ("", None),
        ] {
            assert_eq!(parse_reservation(&format!("{held}{rest}")), expected, "{rest}");
        }
        let missing = "  PR generation=0x6, there is NO reservation held \n";
        assert_eq!(parse_reservation(missing), Some(Reservation::Missing));
    }
}
