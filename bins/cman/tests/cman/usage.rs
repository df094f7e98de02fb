//! Tests the names under which `cman` can be started, its help, and its errors without a daemon.
//!
//! `cman` also imitates the *classic* tools of the original cman, such as `cman_tool`. A `Machine`
//! is a temporary directory in which the program runs.

use crate::support::{Machine, assert_text, file};
use std::{os::unix::fs::symlink, process::Command};

#[test]
fn the_name_of_the_process_selects_the_command_line() {
    let machine = Machine::new();
    let version = |name: &str, program| {
        symlink(program, file(&machine, name)).unwrap();
        let output = Command::new(file(&machine, name)).arg("-V").output().unwrap();
        String::from_utf8(output.stdout).unwrap().split(' ').next().unwrap().to_owned()
    };

    for name in ["cman", "cman_tool", "ccs_tool", "ccs_config_validate", "fence_node"] {
        assert_eq!(version(name, env!("CARGO_BIN_EXE_cman")), name);
    }

    // Under an unknown name, the program that the link points to decides.
    assert_eq!(version("copy", env!("CARGO_BIN_EXE_fence_node")), "fence_node");
}

#[test]
fn the_help_is_grouped_and_has_examples() {
    let machine = Machine::new();
    let help = machine.cman("--help").done();
    assert_text("cman-help.txt", &help);
    assert_eq!(machine.cman("help").done(), help);

    // Without arguments, the help is printed as an error.
    let mut bare = machine.command_of(env!("CARGO_BIN_EXE_cman").as_ref(), "");
    let bare = bare.env_clear().output().unwrap();
    assert_eq!((bare.status.code(), String::from_utf8(bare.stderr).unwrap()), (Some(1), help));

    assert!(machine.cman("help fence add").done().contains("  cman fence add n2 pdu port=2"));
    assert!(machine.cman("completions bash").done().contains("watchdog"));
}

#[test]
fn wrong_usage_exits_with_1() {
    let machine = Machine::new();
    for line in ["nodes", "join", "init a", "node remove", "quorum expect few", "debug all most"] {
        assert!(machine.cman(line).failed(1).starts_with("cman: "), "{line}");
        let ran = machine.cman(&format!("{line} --json"));
        assert!(ran.code == Some(1) && ran.json()["error"].is_string(), "{line}");
    }
    assert!(machine.cman("fence").failed(1).contains("watchdog"));
}

#[test]
fn advice_names_no_classic_command() {
    let machine = Machine::new();
    for line in ["status", "log -f", "node list", "stop", "key rotate", "invite n4", "join hello"] {
        for line in [line.to_owned(), format!("{line} --json")] {
            let ran = machine.cman(&line);
            let printed = ran.out + &ran.err;
            assert_eq!(ran.code, Some(1), "{line}");
            assert!(printed.contains("`cman ") && !printed.contains("_tool"), "{line}: {printed}");
        }
    }
    assert!(machine.cman("start").failed(1).contains("`cman init`"));
}

/// No case names a node that this machine could be: an `init` that works starts a daemon, and so
/// belongs in a network namespace.
#[test]
fn an_init_that_cannot_work_leaves_no_files() {
    let machine = Machine::new();
    for (line, words) in [
        ("alpha n1 n2 --name n3", "This machine, n3, is not among the nodes"),
        ("alpha n1 n1", "not make a valid cluster"),
        ("alpha n1 n2 n3 --two-node", "not make a valid cluster"),
        ("alpha n1 n2 --votes-only n3", "--votes-only names n3"),
    ] {
        let printed = machine.cman(&format!("init {line} --keyfile key")).failed(1);
        assert!(printed.contains(words), "{line}: {printed}");
        assert_eq!(machine.dir.path().read_dir().unwrap().count(), 0, "{line}");
    }

    let printed = machine.configured().cman("init beta n1").failed(1);
    assert!(printed.contains("already has a configuration"), "{printed}");
}

#[test]
fn natural_guesses_lead_to_the_right_command() {
    let machine = Machine::new();
    for (guess, command) in [
        ("alert show", "`cman config show`"),
        ("node standby n1", "`cman node drain NODE`"),
        ("service status web", "`cman service show NAME`"),
    ] {
        assert!(machine.cman(guess).failed(1).contains(command), "{guess}");
    }
}

#[test]
fn a_repeated_option_of_a_service_names_the_alternative() {
    let machine = Machine::new();
    for (options, alternative) in [
        ("--check-port 25 --check-port 143", "Test further ports in a command"),
        ("--check a --check b", "--check 'FIRST && SECOND'"),
        ("--ready a --ready b", "--ready 'FIRST && SECOND'"),
        ("--interface eth0 --interface eth1", "@eth1"),
    ] {
        for verb in ["add", "set"] {
            let printed = machine.cman(&format!("service {verb} mail {options}")).failed(1);
            assert!(printed.contains(alternative), "{printed}");
        }
    }
}

#[test]
fn the_options_of_a_service_have_headings() {
    let help = Machine::new().cman("service add --help").done();
    for first in ["Addresses:\n      --address ", "Readiness check:\n      --ready "] {
        assert!(help.contains(first), "{help}");
    }
}
