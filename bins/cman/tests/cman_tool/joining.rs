//! Tests how `cman_tool join` starts the daemon `cmand`, and what it reports if that fails.
//!
//! The tool looks for `cmand` next to itself, and then in the `PATH`. So each test copies the tool
//! into a temporary directory, and puts a shell script there in place of the daemon.

use crate::{
    replies::{daemon, healthy},
    support::{Machine, Ran, file},
};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

/// Puts the tool into the machine's directory, and `script` next to it as `cmand`. Returns the path
/// of the tool.
fn install(machine: &Machine, script: &str) -> PathBuf {
    let tool = file(machine, "cman_tool");
    fs::hard_link(env!("CARGO_BIN_EXE_cman_tool"), &tool)
        .or_else(|_| fs::copy(env!("CARGO_BIN_EXE_cman_tool"), &tool).map(drop))
        .unwrap();
    let program = file(machine, "cmand");
    fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    tool
}

fn join(machine: &Machine, script: &str, line: &str) -> Ran {
    let tool = install(machine, script);
    let output = machine.command_of(&tool, line).env("PATH", "/usr/bin:/bin").output().unwrap();
    Ran::new(output, machine.dir.path())
}

/// A script for a successful start. It writes its arguments to a file, and exits when the daemon's
/// socket exists, as the real program does when it has detached.
const SUCCESSFUL_START: &str = r#"echo "$@" > arguments
while ! [ -S cman.sock ]; do sleep 0.02; done"#;

/// Starts the fake daemon once [`SUCCESSFUL_START`] has written its arguments, and returns them.
fn start_after_script(machine: &mut Machine) -> String {
    let arguments_file = file(machine, "arguments");
    let give_up = Instant::now() + Duration::from_secs(20);
    while fs::read_to_string(&arguments_file).unwrap_or_default().is_empty() {
        assert!(Instant::now() < give_up, "nobody started the daemon");
        thread::sleep(Duration::from_millis(5));
    }
    machine.start_daemon(daemon(healthy()));
    let arguments = fs::read_to_string(arguments_file).unwrap();
    arguments.replace(machine.dir.path().to_str().unwrap(), "RUN_DIR")
}

/// Runs the tool through a successful start. Returns its result, and the arguments of the daemon.
fn join_and_start(line: &str) -> (Ran, String) {
    let mut machine = Machine::new();
    let tool = install(&machine, SUCCESSFUL_START);
    let mut command = machine.command_of(&tool, line);
    command.env("PATH", "/usr/bin:/bin");
    let joining = thread::spawn(move || command.output().unwrap());
    let arguments = start_after_script(&mut machine);
    (Ran::new(joining.join().unwrap(), machine.dir.path()), arguments)
}

#[test]
fn daemon_beside_the_tool_receives_all_options() {
    let (ran, arguments) =
        join_and_start("join -w -t 20 --config c.conf --state-dir /var/s --keyfile k --name n1");
    assert_eq!(ran.done(), "");
    assert_eq!(
        arguments,
        "--tied --run-dir RUN_DIR --config c.conf --state-dir /var/s --keyfile k --name n1\n"
    );
}

#[test]
fn omitted_options_are_left_to_the_daemon() {
    let (ran, arguments) = join_and_start("-t 20 -q join --json");
    assert_eq!(ran.done(), "{\"done\":true,\"text\":\"This node is a member and quorate.\"}\n");
    assert_eq!(arguments, "--tied --run-dir RUN_DIR\n");
}

#[test]
fn a_daemon_that_runs_already_is_named() {
    let machine = Machine::with_daemon(daemon(healthy()));
    let printed = join(&machine, "touch started", "join -w").failed(1);
    assert_eq!(
        printed,
        "cman_tool: The cluster daemon is already running in RUN_DIR, as process 4711.\n\
         `cman_tool status` shows its state; `cman_tool wait` waits until it is a member.\n"
    );
    assert!(!file(&machine, "started").exists());
}

#[test]
fn messages_of_a_failed_start_are_printed() {
    let script = "echo 'cluster.conf:3:7: there is no node n1' >&2; exit 1";
    assert_eq!(
        join(&Machine::new(), script, "join").failed(1),
        "cluster.conf:3:7: there is no node n1\n\
         cman_tool: The cluster daemon did not start.\n\
         Its messages are shown above.\n"
    );

    let ran = join(&Machine::new(), script, "join --json");
    assert_eq!((ran.code, ran.err.as_str()), (Some(1), ""));
    assert_eq!(ran.json()["error"], "The cluster daemon did not start.");
    assert_eq!(ran.json()["advice"], "cluster.conf:3:7: there is no node n1");
}

#[test]
fn each_way_in_which_the_daemon_can_exit_has_its_own_message() {
    for (script, sentence) in [
        ("exit 1", "The cluster daemon did not start."),
        (
            "exit 3",
            "The cluster refused or removed this node, or state from its last run prevents the \
             join.",
        ),
        ("kill -9 $$", "The cluster daemon was killed by signal 9."),
        ("exit 0", "The cluster daemon exited right after it had started."),
    ] {
        let printed = join(&Machine::new(), script, "join").failed(1);
        assert!(printed.starts_with(&format!("cman_tool: {sentence}\n")), "{script}: {printed}");
    }
}

/// A daemon that the cluster refuses before it accepts clients.
#[test]
fn reason_of_a_daemon_that_ends_at_once_is_shown() {
    let reason = "echo 'ended: node id 2 is in use' >&2";
    for script in [
        format!("echo started >&2; {reason}"),
        format!("echo started >&2; (sleep 0.1; {reason}) &"),
    ] {
        assert_eq!(
            join(&Machine::new(), &script, "join").failed(1),
            "started\n\
             cman_tool: The cluster daemon exited right after it had started.\n\
             The reason: node id 2 is in use.\n"
        );
    }
}

#[test]
fn a_daemon_that_takes_too_long_is_a_timeout() {
    let printed = join(&Machine::new(), "exec sleep 5 2>&-", "join -t 1").failed(2);
    assert!(printed.starts_with("cman_tool: The cluster daemon is still starting.\n"), "{printed}");
}

/// A script that never becomes ready. It creates the file `began`, copies its standard input to
/// `received`, and creates `over` when that input ends.
const LISTENER: &str = "echo $$ > began; cat > received; echo over > over";

/// Waits until this file of the machine has a complete line, and returns its content.
fn wait_for(machine: &Machine, name: &str) -> String {
    let give_up = Instant::now() + Duration::from_secs(20);
    loop {
        let text = fs::read_to_string(file(machine, name)).unwrap_or_default();
        if text.ends_with('\n') {
            return text;
        }
        assert!(Instant::now() < give_up, "there is no {name}");
        thread::sleep(Duration::from_millis(5));
    }
}

/// The tool starts the daemon with `--tied`, which cancels the start if standard input ends without
/// data. So a tool that only stops waiting must write something there, and one that is killed must
/// not.
#[test]
fn daemon_survives_a_timeout_of_the_tool_but_not_its_death() {
    let machine = Machine::new();
    join(&machine, LISTENER, "join -t 1").failed(2);
    wait_for(&machine, "over");
    assert_eq!(fs::read_to_string(file(&machine, "received")).unwrap(), "go on\n");

    let machine = Machine::new();
    let tool = install(&machine, LISTENER);
    let mut command = machine.command_of(&tool, "join");
    let mut tool = command.env("PATH", "/usr/bin:/bin").spawn().unwrap();
    wait_for(&machine, "began");
    tool.kill().unwrap();
    tool.wait().unwrap();
    wait_for(&machine, "over");
    assert_eq!(fs::read_to_string(file(&machine, "received")).unwrap(), "");
}

#[test]
fn missing_program_is_reported_with_advice() {
    let machine = Machine::new();
    let tool = install(&machine, "");
    fs::remove_file(file(&machine, "cmand")).unwrap();

    let output = machine.command_of(&tool, "join").env("PATH", "/nowhere").output().unwrap();
    let printed = Ran::new(output, machine.dir.path()).failed(1);
    assert!(
        printed.starts_with("cman_tool: Cannot find the program cmand next to cman_tool or"),
        "{printed}"
    );
}

#[test]
fn the_daemon_is_also_found_in_the_path() {
    let machine = Machine::new();
    let tool = install(&machine, "exit 3");
    let elsewhere = file(&machine, "bin");
    fs::create_dir(&elsewhere).unwrap();
    fs::rename(file(&machine, "cmand"), elsewhere.join("cmand")).unwrap();

    let output = machine.command_of(&tool, "join").env("PATH", &elsewhere).output().unwrap();
    let printed = Ran::new(output, machine.dir.path()).failed(1);
    assert!(printed.contains("refused or removed this node"), "{printed}");
}

#[test]
fn historic_options_are_refused_before_anything_starts() {
    let machine = Machine::new();
    let printed = join(&machine, "touch started", "join -X -w").failed(1);
    assert!(printed.contains("has no option -X any more"), "{printed}");
    assert!(!file(&machine, "started").exists());
}
