//! Tests the help of `cman_tool`, its errors for wrong usage, and its errors without a daemon.
//!
//! The tool imitates the `cman_tool` of 2009, and calls its subcommands *verbs*. A `Machine` is a
//! temporary directory, which the tool uses as the run directory with the daemon's sockets.

use crate::support::{Machine, Process, assert_text, file};
use serde_json::json;
use std::{os::unix::net::UnixListener, path::Path};

#[test]
fn wrong_usage_exits_with_1() {
    let machine = Machine::new();
    for line in [
        "",
        "frobnicate",
        "status --frobnicate",
        "wait -t soon",
        "nodes -F color",
        "leave quickly",
        "kill",
        "expected",
        "expected -e few",
        "votes -n n1",
        "status extra",
    ] {
        let ran = machine.run(line);
        assert_eq!((ran.code, ran.out.as_str()), (Some(1), ""), "{line}");
        assert!(ran.err.starts_with("cman_tool: "), "{line}: {}", ran.err);
    }
}

#[test]
fn a_failure_to_write_to_stderr_does_not_change_the_exit_status() {
    let machine = Machine::new();
    let full = || std::fs::File::options().write(true).open("/dev/full").unwrap();
    let status = machine.command("status").stderr(full()).status().unwrap();
    assert_eq!(status.code(), Some(1));
    let status = machine.command("keygen -k key").stderr(full()).status().unwrap();
    assert_eq!(status.code(), Some(0));
}

#[test]
fn control_characters_in_arguments_are_escaped() {
    let machine = Machine::new();
    let printed = machine.run("status --run-dir \u{1b}[31mred").failed(1);
    assert!(printed.contains("\\u{1b}[31mred/cman.sock"), "{printed}");
}

#[test]
fn wrong_usage_is_reported_as_json() {
    let ran = Machine::new().run("nodes -F color --json");
    assert_eq!((ran.code, ran.err.as_str()), (Some(1), ""));
    let error = ran.json()["error"].as_str().unwrap().to_owned();
    assert!(error.starts_with("invalid value 'color'"), "{error}");
}

#[test]
fn help_and_version_succeed() {
    let machine = Machine::new();
    assert_text("help.txt", &machine.run("--help").done());
    assert_eq!(machine.run("-V").done(), concat!("cman_tool ", env!("CARGO_PKG_VERSION"), "\n"));
    assert_eq!(machine.run("help").done(), machine.run("--help").done());

    let verbs = "join leave kill expected votes wait status nodes events report keygen";
    for verb in verbs.split(' ') {
        let usage = format!("Usage: cman_tool {verb}");
        assert!(machine.run(&format!("{verb} -h")).done().contains(&usage), "{verb}");
        assert!(machine.run(&format!("help {verb}")).done().contains(&usage), "help {verb}");
    }
}

#[test]
fn the_command_line_of_2009_is_understood() {
    let machine = Machine::new();
    assert_eq!(machine.run("-?").done(), machine.run("--help").done());
    assert_eq!(machine.run("join -?").done(), machine.run("join -h").done());

    // Options may come before the verb, and may be repeated.
    let without_daemon = machine.run("version -r 1").failed(1);
    assert_eq!(machine.run("-r 1 version").failed(1), without_daemon);
    assert_eq!(machine.run("-r 7 -r 1 version").failed(1), without_daemon);
    let waiting = machine.run("wait -t 1").failed(1);
    assert_eq!(machine.run("wait -w -w -t 5 -t 1").failed(1), waiting);

    assert_eq!(
        machine.run("join -n a -n b").failed(1),
        "cman_tool: A node has one name, and uses one network.\n\
         Give -n once, with the name that cluster.conf has for this node.\n"
    );
}

#[test]
fn an_empty_environment_variable_is_accepted() {
    let machine = Machine::new();
    let output = machine.command("keygen -k key").env("CMAN_RUN_DIR", "").output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn help_ignores_other_options() {
    let machine = Machine::new();
    let help = machine.run("help").done();
    for line in ["--run-dir X help", "--json help", "help --json", "--run-dir=X help"] {
        assert_eq!(machine.run(line).done(), help, "{line}");
    }

    let join = machine.run("help join").done();
    for line in ["--run-dir X help join", "help --run-dir X join", "--json help join -w"] {
        assert_eq!(machine.run(line).done(), join, "{line}");
    }
}

#[test]
fn a_missing_verb_points_to_the_help() {
    let machine = Machine::new();
    let printed = "cman_tool: There is no verb.\n`cman_tool help` shows all verbs.\n";
    assert_eq!(machine.run("--run-dir X").failed(1), printed);
    let ran = machine.run("--json");
    assert_eq!((ran.code, ran.err.as_str()), (Some(1), ""));
    assert_eq!(ran.json()["error"], "There is no verb.");
}

#[test]
fn an_unknown_verb_gets_a_suggestion_if_one_is_similar() {
    let machine = Machine::new();
    assert_eq!(
        machine.run("stats -l").failed(1),
        "cman_tool: There is no verb `stats`.\n\
         Did you mean `status`? `cman_tool help` shows all verbs.\n"
    );

    for line in ["frobnicate", "help frobnicate"] {
        assert_eq!(
            machine.run(line).failed(1),
            "cman_tool: There is no verb `frobnicate`.\n`cman_tool help` shows all verbs.\n"
        );
    }

    let reply_json = machine.run("jion --json").json();
    assert_eq!(reply_json["error"], "There is no verb `jion`.");
    assert!(
        reply_json["advice"].as_str().unwrap().starts_with("Did you mean `join`?"),
        "{reply_json}"
    );
}

#[test]
fn every_verb_explains_how_to_start_a_daemon() {
    let machine = Machine::new();
    for line in ["status", "nodes", "services", "version", "wait", "events", "leave", "kill -n n1"]
    {
        let printed = machine.run(line).failed(1);
        let socket = if matches!(line, "leave" | "kill -n n1") { "admin" } else { "cman" };
        assert_eq!(
            printed,
            format!(
                "cman_tool: The cluster daemon is not running: there is no RUN_DIR/{socket}.sock.\n\
                 Start it with `cman_tool join` or `systemctl start cman`; if it uses another run \
                 directory, name that with --run-dir.\n"
            ),
            "{line}"
        );

        let ran = machine.run(&format!("{line} --json"));
        assert_eq!((ran.code, ran.err.as_str()), (Some(1), ""), "{line}");
        let error = &ran.json()["error"];
        let expected =
            format!("The cluster daemon is not running: there is no RUN_DIR/{socket}.sock.");
        assert_eq!(*error, json!(expected), "{line}");
    }
}

/// `pcs`, the management tool of Pacemaker, compares the whole output with this text.
#[test]
fn without_a_daemon_in_the_default_directory_programs_get_the_original_text() {
    if Path::new("/run/cman/cman.sock").exists() {
        return;
    }
    for line in ["status", "nodes -F id,type,votes,name"] {
        let output = Machine::new().command(line).env("CMAN_RUN_DIR", "").output().unwrap();
        let printed = String::from_utf8(output.stderr).unwrap();
        assert_eq!(printed, "cman_tool: Cannot open connection to cman, is it running ?\n");
        assert_eq!((output.status.code(), output.stdout), (Some(1), Vec::new()));
    }
}

#[test]
fn running_daemon_is_not_reported_as_ended() {
    let machine = Machine::new();
    let process = Process::start(&machine);
    let pid = process.pid();
    let expected = |socket: &str| {
        format!(
            "cman_tool: The cluster daemon, process {pid}, does not listen on \
             RUN_DIR/{socket}.sock: it is starting or ending, or its socket was removed.\n\
             Try again in a moment; if that does not help, end it with `kill {pid}` and start it \
             again.\n"
        )
    };

    assert_eq!(machine.run("status").failed(1), expected("cman"));
    assert_eq!(machine.run("join").failed(1), expected("cman"));
    assert_eq!(machine.run("leave").failed(1), expected("admin"));

    // The daemon does not listen any more, but its socket still exists.
    drop(UnixListener::bind(file(&machine, "cman.sock")).unwrap());
    assert_eq!(machine.run("status").failed(1), expected("cman"));

    // Only when the process is gone is the daemon reported as not running.
    drop(process);
    let printed = machine.run("status").failed(1);
    assert!(
        printed.starts_with("cman_tool: The cluster daemon is not running: it left "),
        "{printed}"
    );
}

#[test]
fn the_run_directory_is_moved_by_option_and_environment() {
    let machine = Machine::new();
    let printed = machine.run("status --run-dir /nowhere").failed(1);
    assert!(printed.contains("/nowhere/cman.sock"), "{printed}");
    let printed = machine.run("--run-dir /nowhere status").failed(1);
    assert!(printed.contains("/nowhere/cman.sock"), "{printed}");
}
