//! Tests what the commands say about watchdogs without a running cluster: whether a watchdog counts
//! as fencing (FR-21), and which timeout fits the tolerance.
//!
//! The watchdog of a virtual machine is paused together with the machine. So it does not count,
//! except if all services with fencing keep their data on DRBD, where a lost primary cannot write.
//!
//! The machine that runs the tests may or may not be virtual, so each test puts a stand-in for
//! `systemd-detect-virt` into the `PATH`.

use crate::support::{Machine, file};
use std::os::unix::fs::symlink;

const DOES_NOT_COUNT: &str = "the watchdog does not count as fencing for n1, n2, n3";

const WATCHDOG: &str = "<method name='guard'><device name='guard'/></method>";

/// A configuration whose three nodes all have these fence methods.
fn configuration(methods: &str) -> String {
    let node = |id| {
        format!("<clusternode name='n{id}' nodeid='{id}'><fence>{methods}</fence></clusternode>")
    };
    format!(
        "<cluster name='alpha' config_version='1' tolerance='5000'>\
         <clusternodes>{}</clusternodes><fence_daemon automatic='1'/><guard/>\
         <fencedevices><fencedevice name='guard' agent='fence_cman'/></fencedevices></cluster>",
        [1, 2, 3].map(node).concat()
    )
}

/// `detector` stands in for `systemd-detect-virt`, which succeeds in a virtual machine.
fn machine(detector: &str, methods: &str) -> Machine {
    let machine = Machine::new();
    symlink(detector, file(&machine, "systemd-detect-virt")).unwrap();
    machine.write("cluster.conf", &configuration(methods));
    machine
}

fn virtual_machine(methods: &str) -> Machine {
    machine("/bin/true", methods)
}

fn physical_machine(methods: &str) -> Machine {
    machine("/bin/false", methods)
}

/// The messages of a command that must succeed.
#[track_caller]
fn messages(machine: &Machine, line: &str) -> String {
    let ran = machine.cman(line);
    assert_eq!(ran.code, Some(0), "{line}: {}", ran.err);
    ran.err
}

#[test]
fn the_watchdog_of_a_virtual_machine_counts_only_for_replicated_data() {
    let explain = |machine: &Machine| machine.cman("config explain cluster.conf").done();
    assert!(!explain(&physical_machine(WATCHDOG)).contains(DOES_NOT_COUNT));

    let machine = virtual_machine(WATCHDOG);
    assert!(explain(&machine).contains(DOES_NOT_COUNT));
    messages(&machine, "service add db --drbd r0 --mount /dev/drbd0:/srv/db --nodes n1,n2");
    assert!(!explain(&machine).contains(DOES_NOT_COUNT));
    messages(&machine, "service add files --mount /dev/sdb:/srv/files");
    assert!(explain(&machine).contains(DOES_NOT_COUNT));
}

/// The *tolerance* is the longest interruption that must have no effect. The watchdog's
/// timeout grows with it, up to a limit, which makes failover slower.
#[test]
fn a_new_tolerance_prints_its_watchdog_timeout_and_the_cost() {
    let machine = physical_machine(WATCHDOG);
    let printed = messages(&machine, "config tolerate 10s");
    // The timeout is the tolerance plus 1 s, which is 6 s more than the default timeout of 5 s.
    // A failover takes about 11 s to detect the loss, about 3 s for the stop of programs and for
    // margins, and the 11 s of the timeout.
    for words in ["is now 11 s", "6 s slower", "waits for the watchdog takes about 25 s"] {
        assert!(printed.contains(words), "{words}: {printed}");
    }
    assert!(!printed.contains("may be reset"), "{printed}");

    // 30 s is the longest timeout. The message ends with "but it cannot be set any higher".
    let printed = messages(&machine, "config tolerate 1m");
    assert!(printed.contains("30 s does not cover a pause of 60 s, but it cannot be"), "{printed}");
}

/// A timeout that the operator has set does not follow the tolerance, so `cman` says how to raise
/// it.
#[test]
fn a_chosen_watchdog_timeout_that_is_too_short_is_named() {
    let machine = physical_machine(WATCHDOG);
    machine.write("cluster.conf", &machine.config().replace("<guard/>", "<guard timeout='8'/>"));
    let printed = messages(&machine, "config tolerate 10s");
    assert!(printed.contains("run `cman fence watchdog --watchdog-timeout 11s`"), "{printed}");
    assert!(machine.config().contains("timeout='8'"));
}
