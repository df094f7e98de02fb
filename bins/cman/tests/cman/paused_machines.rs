//! Tests the warning that a watchdog cannot fence a paused virtual machine, and the messages about
//! the watchdog's timeout.
//!
//! With watchdog fencing, the others assume that a silent machine has reset itself after a timeout.
//! But the watchdog of a paused virtual machine is paused too, so the machine can resume later and
//! write to a disk that another node has taken over. `cman` warns if a configuration has that risk.
//! The *guard* in the configuration is the program that feeds the watchdog.
//!
//! The machine that runs the tests may or may not be virtual, so each test puts a stand-in for
//! `systemd-detect-virt` into the `PATH`.

use crate::support::{Machine, file};
use std::os::unix::fs::symlink;

const WARNING: &str = "warning: a pause of a virtual machine can destroy";
const FALLBACK: &str = "cman falls back on the watchdog";

const WATCHDOG: &str = "<method name='guard'><device name='guard'/></method>";
const HYPERVISOR: &str = "<method name='virsh'><device name='virsh'/></method>";

/// A configuration whose three nodes all have these fence methods.
fn configuration(methods: &str) -> String {
    let node = |id| {
        format!("<clusternode name='n{id}' nodeid='{id}'><fence>{methods}</fence></clusternode>")
    };
    format!(
        "<cluster name='alpha' config_version='1' tolerance='5000'>\
         <clusternodes>{}</clusternodes><fence_daemon automatic='1'/><guard/>\
         <fencedevices><fencedevice name='guard' agent='fence_cman'/>\
         <fencedevice name='virsh' agent='fence_virsh'/></fencedevices></cluster>",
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
fn a_change_warns_only_if_it_exposes_more_data() {
    let machine = virtual_machine(WATCHDOG);
    for (line, warns) in [
        ("service add ip --address 10.0.0.9", false),
        ("service add web --unit nginx --fencing off", false),
        ("service set web --fencing on", true),
        ("service add db --mount /dev/sdb:/srv/db --nodes n1", false),
        ("service set db --nodes n1,n2", true),
        ("service set db --mount /dev/sdb:/srv/db --mount /dev/sdc:/srv/log", true),
        ("service set db --failback", false),
        ("service add mirror --drbd r0 --mount /dev/drbd0:/srv/mirror --nodes n1,n2", false),
        ("service add mixed --drbd r1 --mount /dev/sdd:/srv/mixed --nodes n1,n2", true),
        ("config tolerate 10s", false),
        ("node add n4 --votes-only", false),
    ] {
        let printed = messages(&machine, line);
        assert_eq!(printed.contains(WARNING), warns, "{line}: {printed}");
    }
}

#[test]
fn the_warning_names_the_data_the_node_and_the_remedies() {
    let machine = virtual_machine(&format!("{HYPERVISOR}{WATCHDOG}"));
    assert!(!messages(&machine, "service add db --mount /dev/sdb:/srv/db").contains(WARNING));

    let printed = messages(&machine, "fence remove n2 virsh --yes");
    for words in [
        "any shared data of db",
        "the fencing of n2 relies",
        "fence_virsh",
        "SCSI reservations",
        "\"Paused virtual machines\" in cman-watchdog(7)",
    ] {
        assert!(printed.contains(words), "{words}: {printed}");
    }
}

#[test]
fn a_file_that_puts_the_watchdog_first_causes_the_warning() {
    let machine = virtual_machine(&format!("{HYPERVISOR}{WATCHDOG}"));
    machine.write("new.conf", &configuration(&format!("{WATCHDOG}{HYPERVISOR}")));
    for line in ["config apply new.conf --dry-run", "config apply new.conf"] {
        assert!(messages(&machine, line).contains("destroy any data on a shared disk"), "{line}");
    }

    let with_program = machine.config().replace("<guard/>", "<guard programs='mysqld'/>");
    machine.write("new.conf", &with_program);
    let applied = machine.cman("config apply new.conf --json").json();
    assert!(applied["messages"].to_string().contains("any shared data of mysqld"), "{applied}");
}

#[test]
fn explain_warns_only_if_the_watchdog_alone_is_the_first_method() {
    let both_devices = "<method><device name='virsh'/><device name='guard'/></method>";
    for (methods, warns, names_fallback) in [
        (WATCHDOG, true, false),
        (&format!("{WATCHDOG}{HYPERVISOR}"), true, false),
        (&format!("{HYPERVISOR}{WATCHDOG}"), false, true),
        (HYPERVISOR, false, false),
        (both_devices, false, false),
    ] {
        let text = virtual_machine(methods).cman("config explain cluster.conf").done();
        assert_eq!(text.contains(WARNING), warns, "{methods}: {text}");
        assert_eq!(text.contains(FALLBACK), names_fallback, "{methods}: {text}");
    }
}

#[test]
fn explain_says_that_data_on_drbd_is_safe() {
    let machine = virtual_machine(WATCHDOG);
    messages(&machine, "service add db --drbd r0 --mount /dev/drbd0:/srv/db --nodes n1,n2");
    let text = machine.cman("config explain cluster.conf").done();
    assert!(text.contains("The data of db is safe") && !text.contains(WARNING), "{text}");
}

#[test]
fn a_physical_machine_gets_no_warning_and_the_same_json() {
    let machines = [physical_machine(WATCHDOG), virtual_machine(WATCHDOG)];
    let added = machines.each_ref().map(|machine| messages(machine, "service add db --unit db"));
    assert_eq!(added.map(|printed| printed.contains(WARNING)), [false, true]);

    let [of_physical_machine, of_virtual_machine] = machines
        .each_ref()
        .map(|machine| machine.cman("config explain cluster.conf --json").done());
    assert_eq!(of_physical_machine, of_virtual_machine);
    assert!(!machines[0].cman("config explain cluster.conf").done().contains("virtual"));
}

/// The *tolerance* is the longest interruption that must have no effect. The watchdog's
/// timeout grows with it, up to a limit, which makes failover slower.
#[test]
fn a_new_tolerance_prints_its_watchdog_timeout_and_the_cost() {
    let machine = physical_machine(WATCHDOG);
    let printed = messages(&machine, "config tolerate 10s");
    for words in ["is now 11 s", "6 s slower", "waits for the watchdog takes about 25 s"] {
        assert!(printed.contains(words), "{words}: {printed}");
    }
    assert!(!printed.contains("may be reset"), "{printed}");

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
