//! Services in the configuration, without a daemon.

use crate::support::Machine;

fn machine() -> Machine {
    let machine = Machine::new().configured();
    let added = machine.cman("service add web --address 10.0.0.9");
    assert_eq!(added.code, Some(0), "{}", added.err);
    machine
}

#[test]
fn a_wrong_option_is_named_without_xml() {
    let machine = machine();
    let before = machine.config();
    for (line, words) in [
        ("service set web", "No setting is given"),
        ("service set wbe --failback", "There is no service wbe"),
        ("service set web --failback", "without `--nodes`"),
        ("service set web --check a --unset check", "both given and unset"),
        ("service set web --unset address", "neither"),
        ("service set web --check a --check-interval 2h", "--check-interval: error"),
        ("service set web --unit cman-test --stop-time 9", "--fencing off"),
        ("service add b --address 10.0.0.8 --check-grace 9", "without `--check`"),
        ("service add b --address 10.0.0.8/24", "--address: error"),
        ("node add n4 --votes 70000", "--votes"),
    ] {
        let printed = machine.cman(line).failed(1);
        assert!(printed.contains(words) && !printed.contains("/>"), "{line}: {printed}");
        assert_eq!(machine.config(), before, "{line}");
    }
}
