//! Tests the parsers of DRBD's state and settings with recorded output of its tools. The rule DR-02
//! lists the settings without which a failover could lose acknowledged writes.

use super::{events, state};
use crate::drbd::{
    ConfiguredResource, DiskState::*, ResourceState, check_version, risky_running_settings,
    unsafe_running_settings,
};
use cman_ipc::copies::CopyLink::*;

const GUIDE_SETTINGS: &str = include_str!("../samples/dump-xml-guide.txt");
const COMMON_SETTINGS: &str = include_str!("../samples/dump-xml-common.txt");
const UNSAFE_SETTINGS: &str = include_str!("../samples/dump-xml-unsafe.txt");
const RUNNING_SETTINGS: &str = include_str!("../samples/show.txt");

fn problems(xml: &str) -> Vec<String> {
    ConfiguredResource::parse(xml, "r0").unwrap().problems
}

#[test]
fn each_recorded_state_is_read() {
    // Each tuple is: whether the node is primary, its disk, the link, and the disk of its peer.
    for (output, expected) in [
        (events!("connected-primary"), (true, UpToDate, Connected, UpToDate)),
        (events!("connected-secondary"), (false, UpToDate, Connected, UpToDate)),
        (events!("frozen"), (true, UpToDate, Connecting, Unknown)),
        (events!("secondary-peer-lost"), (false, UpToDate, Connecting, Unknown)),
        (events!("consistent-after-boot"), (false, Consistent, Connecting, Unknown)),
        (events!("mark-after-boot"), (false, UpToDate, Connecting, Outdated)),
        (events!("outdated"), (false, Outdated, StandAlone, Unknown)),
        (events!("split-brain-n1"), (true, UpToDate, StandAlone, Outdated)),
        (events!("sync-source"), (true, UpToDate, Connected, Inconsistent)),
        (events!("sync-target"), (false, Inconsistent, Connected, UpToDate)),
        (events!("diskless-primary"), (true, Missing, Connected, UpToDate)),
        (events!("peer-diskless"), (true, UpToDate, Connected, Missing)),
    ] {
        let ResourceState { is_primary, disk, link, peer_disk, minor, .. } = state(output);
        assert_eq!((is_primary, disk, link, peer_disk), expected, "{output}");
        assert_eq!(minor, Some(0));
    }
    assert_eq!(ResourceState::parse(events!("down")), Ok(None));
}

#[test]
fn only_the_target_of_a_resynchronization_has_a_percentage() {
    // 3,584 of 65,496 KiB are out of sync.
    assert_eq!(state(events!("sync-target")).synced_percent, Some(94));
    assert_eq!(state(events!("sync-source")).synced_percent, None);
    let empty = events!("sync-target").replace("size:65496", "size:0");
    assert_eq!(state(&empty).synced_percent, None);
}

#[test]
fn output_that_is_cut_short_or_unknown_is_an_error() {
    let complete = events!("connected-primary");
    let unknown_disk = complete.replace(" disk:UpToDate", " disk:Dubious");
    let unknown_role = complete.replace("role:Primary", "role:Unknown");
    for output in ["", complete.trim_end_matches("exists -\n"), &unknown_disk, &unknown_role] {
        assert!(ResourceState::parse(output).is_err(), "{output}");
    }
}

/// The resource r0 in the sample relies on the section `common` for its settings (DR-02).
#[test]
fn settings_are_inherited_from_the_common_section() {
    // This is the only setting that the sample lacks.
    let suspend = "add `on-no-data-accessible suspend-io;` to the section `options` in /tmp/c";
    assert_eq!(problems(COMMON_SETTINGS), [suspend]);
    // Both nodes use the minor device number 0.
    assert_eq!(ConfiguredResource::parse(COMMON_SETTINGS, "r0").unwrap().minors, [0, 0]);

    // An unsafe value is inherited too.
    let inherits_protocol_a = COMMON_SETTINGS.replace(r#"value="C""#, r#"value="A""#);
    assert_eq!(
        problems(&inherits_protocol_a),
        ["add `protocol C;` to the section `net` in /tmp/c", suspend]
    );

    // The resource's own setting overrides the inherited one.
    let own_protocol = r#"<section name="net"><option name="protocol" value="C"/></section>"#;
    let overruled =
        inherits_protocol_a.replace("</resource>", &format!("{own_protocol}</resource>"));
    assert_eq!(problems(&overruled), [suspend]);

    let missing = ConfiguredResource::parse(COMMON_SETTINGS, "r1").unwrap_err();
    assert_eq!(missing, "/etc/drbd.d does not define the resource r1 for this node");
}

/// The operator should be able to copy each correction into the file (DR-02).
#[test]
fn each_unsafe_setting_comes_with_the_line_to_write() {
    let expected = [
        "change `protocol A;` to `protocol C;`",
        "add `fencing resource-and-stonith;` to the section `disk`",
        "add `fence-peer \"cman-services fence-peer\";` to the section `handlers`",
        "change `on-io-error pass_on;` to `on-io-error detach;`",
        "change `allow-two-primaries yes;` to `allow-two-primaries no;`",
        "change `after-sb-0pri discard-zero-changes;` to `after-sb-0pri disconnect;`",
        "change `after-sb-1pri discard-secondary;` to `after-sb-1pri disconnect;`",
        "change `after-sb-2pri call-pri-lost-after-sb;` to `after-sb-2pri disconnect;`",
        "leave only one `volume`",
    ];
    assert_eq!(
        problems(UNSAFE_SETTINGS),
        expected.map(|line| format!("{line} in /tmp/unsafe.conf"))
    );
}

/// The exit status of the fence-peer handler tells DRBD whether it may write without its peer
/// (DR-02).
#[test]
fn a_handler_is_accepted_only_if_cman_decides_its_exit_status() {
    let accepts =
        |handler| problems(&GUIDE_SETTINGS.replace("cman-services fence-peer", handler)).is_empty();
    assert!(accepts("cman-services fence-peer"));
    assert!(accepts("/usr/sbin/cman-services --run-dir /run/other fence-peer"));
    assert!(!accepts("/usr/lib/drbd/crm-fence-peer.sh"));
    assert!(!accepts("cman-services"));
    assert!(!accepts("cman-services fence-peer; exit 4 # fence-peer"));
}

/// The kernel keeps its settings until somebody runs `drbdadm adjust` (DR-02).
#[test]
fn a_corrected_file_is_not_enough_while_the_kernel_has_the_old_setting() {
    // The sample itself has one unsafe setting, `on-no-data-accessible io-error`.
    let safe = RUNNING_SETTINGS.replace("\tio-error;", "\tsuspend-io;");
    assert_eq!(unsafe_running_settings(&safe, "r0"), [""; 0]);

    let unfenced = safe.replace("resource-and-stonith", "dont-care");
    assert_eq!(
        unsafe_running_settings(&unfenced, "r0"),
        ["DRBD is running with `fencing dont-care;` instead of `fencing resource-and-stonith;`; \
          correct its file if necessary, and run `drbdadm adjust r0`"]
    );
}

/// With `ko-count 0`, a hanging standby blocks all writes. With a long `ping-int`, DRBD notices a
/// dead peer too late (DR-02).
#[test]
fn a_setting_that_makes_a_fault_worse_is_unsafe_only_if_it_risks_data() {
    // In the sample, `ko-count` is 7, and `ping-int` is 1 s.
    assert_eq!(risky_running_settings(RUNNING_SETTINGS), [""; 0]);
    let without_limit = RUNNING_SETTINGS.replace("\t7; # default", "\t0;");
    assert!(risky_running_settings(&without_limit).concat().contains("`ko-count 0;`"));

    let safe = RUNNING_SETTINGS.replace("\tio-error;", "\tsuspend-io;");
    let with_ping = |interval| {
        unsafe_running_settings(&safe.replace("\t1; # seconds", interval), "r0").concat()
    };
    assert_eq!(with_ping("\t10;"), "", "that is the default of `ping-int`");
    assert!(with_ping("\t20;").contains("needs 21 s to notice a dead peer"));
}

/// cman supports only the driver of DRBD 8.4, which works with the tools of version 9 (DR-02).
#[test]
fn only_the_version_of_the_driver_counts() {
    let with_driver = |code| {
        check_version(&format!(
            "DRBD_KERNEL_VERSION_CODE=0x{code}\nDRBDADM_VERSION_CODE=0x091600\n"
        ))
    };
    // The code has one hexadecimal byte for each part of the version, so this is 8.4.11.
    assert_eq!(with_driver("08040b"), Ok(()));
    assert_eq!(with_driver("000000"), Ok(()), "no driver is loaded yet");
    assert!(with_driver("090208").unwrap_err().contains("has DRBD 9.2.8, but cman supports only"));
}
