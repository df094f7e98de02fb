//! `libsam`: supervises a program and starts it again when it fails.
//!
//! `sam_register()` forks. The program goes on in the child; the parent stays in the function as
//! its *supervisor*, until the program ends for good.
//!
//! | module | content |
//! |---|---|
//! | `entry` | the exported functions |
//! | `program` | the side of the program |
//! | `heartbeats` | heartbeats that the library sends for the program |
//! | `supervisor` | the side of the supervisor |
//! | `channel` | the messages between them |
//! | `settings` | what both have a copy of |
//! | `cluster` | quorum, and the keys that describe the program |

mod channel;
mod cluster;
mod entry;
mod heartbeats;
mod program;
mod settings;
mod supervisor;

use std::{ffi::c_int, time::Duration};

/// `SAM_RECOVERY_POLICY_QUIT`
const POLICY_QUIT: c_int = 0x01;
/// `SAM_RECOVERY_POLICY_RESTART`
const POLICY_RESTART: c_int = 0x02;
/// `SAM_RECOVERY_POLICY_QUORUM`
const POLICY_QUORUM: c_int = 0x08;
/// `SAM_RECOVERY_POLICY_CMAP`
const POLICY_CMAP: c_int = 0x10;

/// How a program is supervised.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Policy {
    /// How often the program must show that it works; `None` if it need not.
    interval: Option<Duration>,
    /// Whether it is started again when it fails.
    restarts: bool,
    /// Whether it runs only while this node has quorum.
    needs_quorum: bool,
    /// Whether its state is written to the key map.
    writes_keys: bool,
}

impl Policy {
    /// `None` if the flags make no sense.
    fn new(interval_ms: c_int, flags: c_int) -> Option<Self> {
        let restarts = match flags & !(POLICY_QUORUM | POLICY_CMAP) {
            POLICY_QUIT => false,
            POLICY_RESTART => true,
            _ => return None,
        };
        let interval = Duration::from_millis(u64::try_from(interval_ms).ok()?);
        Some(Self {
            interval: Some(interval).filter(|interval| !interval.is_zero()),
            restarts,
            needs_quorum: flags & POLICY_QUORUM != 0,
            writes_keys: flags & POLICY_CMAP != 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_has_one_action_and_known_flags() {
        let policy = Policy::new(0, POLICY_RESTART | POLICY_CMAP).unwrap();
        assert_eq!((policy.interval, policy.restarts), (None, true));
        assert_eq!((policy.needs_quorum, policy.writes_keys), (false, true));
        for wrong in [0, 3, 4, 8, 0x21, -1] {
            assert_eq!(Policy::new(100, wrong), None, "{wrong}");
        }
        assert_eq!(Policy::new(-1, POLICY_QUIT), None);
    }
}
