//! Lists the commands whose output is stored in the snapshots, which are text files with everything
//! that cman prints in a typical state of a cluster. A test makes sure that no new read-only
//! command is forgotten.

/// The command lines of each snapshot.
pub(super) const READ_ONLY: &[&str] = &[
    "cman status",
    "cman check",
    "cman why",
    "cman why n1",
    "cman why n2",
    "cman why web",
    "cman log",
    "cman links",
    "cman groups",
    "cman wait --quorum --timeout 1",
    "cman wait --fenced --timeout 1",
    "cman service list",
    "cman service show web",
    "cman service rebalance --dry-run",
    "cman lock list",
    "cman node list",
    "cman node show",
    "cman fence list",
    "cman fence test",
    "cman witness status",
    "cman config show",
    "cman config get /cluster/@name",
    "cman config diff /etc/cluster/cluster.conf",
    "cman config check",
    "cman config explain",
    "cman config tolerate",
    "cman config level",
    "cman config export",
    "cman version",
    "cman metrics",
    "cman_tool status",
    "cman_tool nodes",
    "cman_tool services",
    "ccs_tool lsnode",
    "ccs_tool lsfence",
];

/// The commands of `cman` that change the cluster or write a file.
const CHANGING: &str = "init, join, invite, start, stop, backup, restore, reset, report, debug, \
    run, alert set, alert test, alert remove, service add, service set, service restart, \
    service move, service test, service stop, service start, service clear, service remove, \
    node add, node confirm-off, node replace, node remove, node drain, node resume, node kill, \
    maintenance begin, maintenance end, config edit, config apply, config import, fence add, \
    service unblock, fence watchdog, fence remove, fence now, fence confirm, fence unfence, \
    fence pacemaker, \
    witness add, witness keys, witness remove, witness take, quorum expect, quorum votes, \
    key create, key rotate";

/// The commands of `cman` that only other programs run.
const FOR_PROGRAMS: &str = "notify, lock ctdb, fence automatic, completions";

#[test]
fn each_command_is_in_the_snapshots_or_changes_something() {
    // A test of `cman` makes sure that the manual has a heading for each command.
    let manual = include_str!("../../../../../docs/manual/cman.8.md");
    let mut commands: Vec<_> =
        manual.lines().filter_map(|line| line.strip_prefix("### ")).collect();
    assert!(commands.contains(&"node show"), "the manual has another layout: {commands:?}");

    commands.retain(|command| {
        let is_exempt =
            CHANGING.split(", ").chain(FOR_PROGRAMS.split(", ")).any(|other| other == *command);
        let beginning = format!("cman {command} ");
        !is_exempt && !READ_ONLY.iter().any(|line| format!("{line} ").starts_with(&beginning))
    });
    assert!(commands.is_empty(), "add {commands:?} to READ_ONLY or to CHANGING in {}", file!());
}
