//! Fuzzes the parsers for the output of storage tools: those of DRBD, and those that query the SCSI
//! reservations of a disk array.

use crate::samples;
use cman_commands::reservation_output::{parse_keys, parse_reservation};
use cman_service::drbd::{self, ConfiguredResource, ResourceState};

/// The name of the DRBD resource in the samples.
const RESOURCE: &str = "r0";
const WARNING: &str = "warning: the device is slow\n";

/// Checks that no output causes a panic, and that a warning before an array's answer does not
/// change how that answer is parsed.
pub fn check(bytes: &[u8]) {
    let output = String::from_utf8_lossy(bytes);
    if let Ok(Some(state)) = ResourceState::parse(&output) {
        assert!(state.synced_percent.is_none_or(|percent| percent <= 100), "{state:?}");
    }
    let _resource = ConfiguredResource::parse(&output, RESOURCE);
    let _unsafe = drbd::unsafe_running_settings(&output, RESOURCE);
    let _risky = drbd::risky_running_settings(&output);
    let _version = drbd::check_version(&output);

    let after_warning = format!("{WARNING}{output}");
    assert_eq!(parse_keys(&after_warning), parse_keys(&output));
    assert_eq!(parse_reservation(&after_warning), parse_reservation(&output));
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = samples::in_directory("crates/cman-service/src/drbd/samples");
    seeds.extend(samples::texts(&[
        "DRBD_KERNEL_VERSION=9.2.12\nDRBDADM_VERSION=9.22.0\n",
        "  PR generation=0x6, 2 registered reservation keys follow:\n    0x1\n    0xab\n",
        "  PR generation=0x6, Reservation follows:\n  type: Write Exclusive, registrants only\n",
    ]));
    seeds
}
