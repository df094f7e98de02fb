//! Tests the errors of `fence_node` for wrong usage, and for configurations that cannot be used.
//!
//! `Machine::new` takes the fence methods of the node n2, and a line `NAME AGENT ATTRIBUTES` for
//! each device. The configuration also has the nodes `n1` and `2`.

use crate::support::Machine;
use std::fs;

#[test]
fn errors_say_what_to_do() {
    let machine = Machine::new("", "a power");
    for (line, wanted) in [
        ("", "No node is named"),
        ("n9", "It is not clear which node n9 is.\nName one of n1, n2, 2."),
        ("n2", "n2 cannot be fenced: the configuration has no method for it.\nAdd a `fence`"),
        ("n2 n1", "unexpected argument 'n1'"),
        ("--status --unfence n2", "cannot be used with"),
        ("--timeout 0 n2", "0 is not in 1..=86400"),
        ("--config /nowhere n2", "Cannot read /nowhere: No such file"),
    ] {
        let error = machine.run(line).failed();
        assert!(error.starts_with("fence_node: ") && error.contains(wanted), "{line}: {error}");
    }

    let ran = machine.run("--json n9");
    assert_eq!((ran.code, ran.err.as_str()), (Some(1), ""));
    assert_eq!(ran.json()["error"], "It is not clear which node n9 is.");
}

#[test]
fn a_configuration_with_errors_is_explained_without_its_secrets() {
    let machine = Machine::new("", "a power port=\"&\"");
    let error = machine.run("n2").failed();
    assert!(error.contains("error[CM0004]") && error.contains("passwd=\"****\""), "{error}");

    fs::write(machine.dir.path().join("cluster.conf"), "").unwrap();
    assert!(machine.run("n2").failed().contains("CM0001"));
}

#[test]
fn a_missing_agent_is_named() {
    let node = "<fence><method name=\"1\"><device name=\"a\"/></method></fence>";
    let error = Machine::new(node, "a fence_nobody").run("n2").failed();
    assert!(error.contains("DIR/fence_nobody (device a) failed"), "{error}");
    assert!(error.contains("there is no such program.\n"), "{error}");
    assert!(error.contains("on Debian: fence-agents"), "{error}");

    let ran = Machine::new(node, "a fence_nobody").run("--dry-run n2");
    assert!(ran.err.contains("There is no agent DIR/fence_nobody: install"), "{}", ran.err);
}
