//! Tests `fence_node --dry-run` and `--status`, which change nothing.
//!
//! `Machine::new` takes the fence methods of the node n2, and a line `NAME AGENT ATTRIBUTES` for
//! each device. The agents are fakes that log their calls. By default `power` reboots, `fabric`
//! only switches off, and `mute` has no metadata. The attribute `answer` is the agent's exit status
//! when it is asked for the state: 0 means on, 2 off, and 1 an error.

use crate::support::Machine;

const TWO_METHODS: &str = "<fence><method name=\"power\">\
    <device name=\"a\" port=\"2\" delay=\"5\"/><device name=\"b\" port=\"2\"/></method>\
    <method name=\"disk\"><device name=\"c\"/></method></fence>\
    <unfence><device name=\"c\"/></unfence>";

#[test]
fn a_dry_run_shows_the_steps_and_no_password() {
    let machine = Machine::new(TWO_METHODS, "a power\nb power\nc fabric");
    let text = machine.run("--dry-run n2").done();
    let wanted = "method power:
  after 5 s: DIR/power (device a, action off) log=DIR/log passwd=*** port=2
  DIR/power (device b, action off) log=DIR/log passwd=*** port=2
  DIR/power (device a, action on) log=DIR/log passwd=*** port=2
  DIR/power (device b, action on) log=DIR/log passwd=*** port=2
method disk:
  DIR/fabric (device c) log=DIR/log passwd=***
";
    assert_eq!(text, wanted);

    let text = machine.run("-n --unfence n2").done();
    assert_eq!(text, "  DIR/fabric (device c, action on) log=DIR/log passwd=***\n");

    let json = machine.run("-n n2 --json").json();
    assert_eq!((&json["done"], &json["dry_run"]), (&false.into(), &true.into()));
    assert_eq!(json["steps"][0]["delay"], 5);
    assert_eq!(json["steps"].as_array().unwrap().len(), 5);
    assert_eq!(machine.agent_calls(), Vec::<String>::new());
}

#[test]
fn devices_tell_the_state_of_the_node() {
    let machine = Machine::new(TWO_METHODS, "a power\nb power answer=\"2\"\nc fabric");
    let ran = machine.run("--status n2");
    assert_eq!(ran.err, "");
    let wanted = "power: a (DIR/power): on\npower: b (DIR/power): off\ndisk: c (DIR/fabric): on\n";
    assert_eq!(ran.done(), wanted);
    assert_eq!(machine.actions(), ["power status", "power status", "fabric status"]);

    let json = machine.run("--status n2 --json").json();
    assert_eq!(json["steps"][1]["state"], "off");
}

#[test]
fn a_device_that_does_not_answer_is_an_error() {
    let machine =
        Machine::new(TWO_METHODS, "a power answer=\"1\" say=\"no route\"\nb power\nc fabric");
    let ran = machine.run("--status n2");
    assert_eq!(ran.code, Some(1));
    assert!(ran.err.contains("no route") && ran.err.contains("Not all fence devices"), "{ran:?}");
    assert!(ran.out.contains("power: b (DIR/power): on"), "{ran:?}");
}

/// An agent that ignores the action would fence the node.
#[test]
fn an_agent_that_does_not_describe_itself_is_not_asked() {
    let machine = Machine::new(TWO_METHODS, "a mute\nb power\nc fabric");
    let ran = machine.run("--status n2");
    assert_eq!(ran.code, Some(1));
    assert!(ran.err.contains("mute (device a) is not asked"), "{ran:?}");
    assert_eq!(machine.actions(), ["power status", "fabric status"]);
}
