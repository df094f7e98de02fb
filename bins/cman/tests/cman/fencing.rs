//! Tests `cman fence` without a daemon.
//!
//! The fence agent `fence_power` is the script `tests/agent.sh`. It logs each call as one line: its
//! name, the number of its arguments, the action (`usual` if none was given), and its options. The
//! option `fail=ACTION` makes it fail, and `say=TEXT` makes it print that text.

use crate::support::{Machine, Ran, file};
use std::{
    fs,
    io::Write,
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
    process::Stdio,
};

/// Returns a temporary directory with the agent, and with a configuration of three nodes.
fn machine() -> Machine {
    let machine = Machine::new().configured();
    let agent = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/agent.sh");
    symlink(agent, file(&machine, "fence_power")).unwrap();
    machine
}

/// Runs `cman fence add` with these arguments, and tells the agent where to log.
fn add(machine: &Machine, line: &str) -> Ran {
    machine.cman(&format!("fence add {line} log={}", file(machine, "log").display()))
}

fn agent_log(machine: &Machine) -> String {
    fs::read_to_string(file(machine, "log")).unwrap_or_default()
}

#[test]
fn a_new_method_is_tested_and_fences_nothing() {
    let machine = machine();

    let added = add(&machine, "n2 fence_power ip=a");
    let expected = "n2: power-n2 (fence_power): on\nThe fence devices of n2 work.\n";
    assert_eq!((added.code, added.out.as_str()), (Some(0), expected), "{}", added.err);
    assert_eq!(agent_log(&machine), "fence_power 0 status ip=a nodename=n2\n");

    // Adding the same method again changes nothing, but tests it again.
    let again = add(&machine, "n2 fence_power ip=a --json").json();
    assert_eq!((&again["changed"], &again["works"]), (&false.into(), &true.into()));

    assert_eq!(machine.cman("fence test").done(), expected);
    assert!(machine.cman("fence test n1").failed(1).contains("n1 cannot be fenced"));
    assert!(machine.cman("fence pacemaker").done().starts_with("pcs stonith create"));
}

#[test]
fn a_method_that_fails_its_test_is_not_stored() {
    let machine = machine();
    let failed = add(&machine, "n2 fence_power fail=status say=unreachable");
    assert_eq!(
        (failed.code, failed.out.as_str()),
        (Some(1), "n2: power-n2 (fence_power): failed\n")
    );
    assert!(failed.err.contains("unreachable") && failed.err.contains("Nothing was changed"));
    assert!(!machine.config().contains("fence_power"), "{}", machine.config());

    assert_eq!(add(&machine, "n2 fence_power").code, Some(0));
    assert!(!machine.config().contains("fail="), "{}", machine.config());
}

#[test]
fn an_invalid_method_is_not_added() {
    let machine = machine();
    let before = machine.config();
    for (line, words) in [
        ("n2 fence_nothing", "neither a fence device"),
        ("n9 fence_power", "there is no node n9"),
        ("n2 fence_power ip", "expected NAME=VALUE"),
        ("n2 fence_power password=-", "no value for password"),
    ] {
        assert!(add(&machine, line).failed(1).contains(words), "{line}");
        assert_eq!(machine.config(), before, "{line}");
    }
}

#[test]
fn a_password_is_the_first_line_of_a_pipe_that_stays_open() {
    let machine = machine();
    let mut command = machine.cman_command("fence add n1 fence_power password=- log=log");
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    let mut pipe = child.stdin.take().unwrap();
    pipe.write_all(b"hush\nlogin: admin\n").unwrap();

    assert!(child.wait().unwrap().success());
    assert!(machine.config().contains("password=\"hush\""), "{}", machine.config());
}

#[test]
fn a_shared_device_gets_its_password_from_standard_input_and_never_shows_it() {
    let machine = machine();
    machine.write("secret", "se cr<et\n");
    let line = "fence add n1 fence_power --name pdu password=- port=1 log=log";
    let secret = fs::File::open(file(&machine, "secret")).unwrap();
    let output = machine.cman_command(line).stdin(secret).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    // A second node uses the same device, and its agent gets the same password.
    assert_eq!(machine.cman("fence add n2 pdu port=2").code, Some(0));
    assert!(agent_log(&machine).ends_with("password=se cr<et port=2 nodename=n2\n"));

    let expected = "Automatic fencing is on.\n\
                    n1: method pdu: pdu (fence_power password=*** log=log port=1)\n\
                    n2: method pdu: pdu (fence_power password=*** log=log port=2)\n\
                    n3: no method\n";
    assert_eq!(machine.cman("fence list").done(), expected);
    let listed = machine.cman("fence list --json").json();
    assert_eq!(listed["nodes"][1]["methods"][0]["devices"][0]["options"]["password"], "***");

    // The device disappears with the last method that uses it.
    for node in ["n1", "n2"] {
        assert!(machine.cman(&format!("fence remove {node}")).failed(1).contains("--yes"));
        assert_eq!(machine.cman(&format!("fence remove {node} pdu -y")).code, Some(0));
    }
    assert!(!machine.config().contains("pdu"), "{}", machine.config());
}

#[test]
fn a_node_is_fenced_only_after_a_yes() {
    let machine = machine();
    add(&machine, "n2 fence_power");
    let tested = agent_log(&machine);

    assert!(machine.cman("fence now n2 --dry-run").done().contains("fence_power"));
    assert!(machine.cman("fence now 2").failed(1).contains("powers n2 off"));
    assert!(machine.cman("fence confirm n2").failed(1).contains("--yes"));
    assert_eq!(agent_log(&machine), tested);

    assert_eq!(machine.cman("fence now n2 --yes --json").json()["done"], true);
    assert!(agent_log(&machine).ends_with("fence_power 0 usual nodename=n2\n"));
}

#[test]
fn a_password_in_a_file_reaches_only_the_agent() {
    let machine = machine();
    let line = format!("n2 fence_power options_file={}", file(&machine, "options").display());
    assert!(add(&machine, &line).err.contains("cannot be read on this node"));
    machine.write("options", "");
    assert_eq!(add(&machine, &line).code, Some(0));

    // No error repeats the password, whether the file is wrong or the agent prints it.
    for (text, words) in
        [("hush", "on line 1"), ("action=on", "belongs in"), ("say=hush\nfail=status", "***")]
    {
        machine.write("options", text);
        let ran = machine.cman("fence test");
        assert!(ran.err.contains(words) && !ran.err.contains("hush"), "{text}: {}", ran.err);
    }

    // A file that others can read causes a warning.
    machine.write("options", "say=1\nfail=status");
    let path = file(&machine, "options");
    for (mode, is_exposed) in [(0o644, true), (0o600, false)] {
        fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
        let printed = machine.cman("fence test").err;
        assert_eq!(printed.contains("has mode 0644"), is_exposed, "{printed}");
        assert!(!printed.contains("***"), "{printed}");
    }

    // Comments, empty lines and spaces are ignored, and the agent gets the password.
    machine.write("options", "# BMC\n\npassword = hu=sh\r\n");
    machine.cman("fence test").done();
    assert!(agent_log(&machine).ends_with("status password=hu=sh nodename=n2\n"));
}
