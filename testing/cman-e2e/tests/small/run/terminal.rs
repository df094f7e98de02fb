//! Tests `cman run`, which runs a command under a cluster-wide lock, with the job control of an
//! interactive shell.
//!
//! A holder that is suspended could not end its command when the lock is lost, so a timer kills it.
//! Ctrl-Z must therefore not suspend a holder. The terminal echoes what the tests type, so they
//! wait for text that only a running command can produce, such as `murmur` for the input `mur`.

use super::{Background, command::script, formed, requests, run, wait_for_requests};
use anyhow::{Result, ensure};
use cman_e2e::cluster::Cluster;
use std::{thread::sleep, time::Duration};

const CTRL_C: &str = "\x03";
const CTRL_Z: &str = "\x1a";

/// Long enough for the timer of a stopped holder to kill it.
const BEYOND_STOP_TIME: Duration = Duration::from_millis(2500);

/// Starts an interactive bash on a pseudo-terminal.
fn shell(cluster: &Cluster) -> Result<Background> {
    let text = "HISTFILE= exec script --quiet --command 'bash --norc -i' /dev/null";
    Background::start(cluster, script(cluster, text)?)
}

#[test]
fn the_command_reads_the_terminal_survives_ctrl_z_and_ends_by_ctrl_c() -> Result<()> {
    let cluster = formed(1)?;
    let mut shell = shell(&cluster)?;
    // The job prints `holds`, repeats one line of input twice, and then sleeps.
    let job = r#"sh -c 'echo "$0"s; read x < /dev/tty; echo "$x$x"; exec sleep 120' hold"#;
    shell.type_in(&format!("for round in 1 2; do cman run job -- {job}; done\n"))?;
    shell.wait_for(&cluster, "holds")?;

    shell.type_in(CTRL_Z)?;
    shell.wait_for(&cluster, "cannot be suspended")?;
    sleep(BEYOND_STOP_TIME);
    shell.type_in("mur\n")?;
    shell.wait_for(&cluster, "murmur")?;

    // Ctrl-C also ends the shell's loop, so there is no second round. Status 130 stands for SIGINT.
    shell.type_in(CTRL_C)?;
    wait_for_requests(&cluster, 0)?;
    shell.type_in("echo \"round $round status $?\"\n")?;
    shell.wait_for(&cluster, "round 1 status 130")
}

#[test]
fn a_command_in_the_background_waits_for_the_terminal() -> Result<()> {
    let cluster = formed(1)?;
    let mut shell = shell(&cluster)?;
    shell.type_in("cman run job -- sh -c 'read x; echo \"$x$x\"' &\n")?;
    shell.wait_for(&cluster, "use `fg`")?;

    sleep(BEYOND_STOP_TIME);
    shell.type_in("fg\nmur\n")?;
    shell.wait_for(&cluster, "murmur")
}

#[test]
fn a_wait_is_explained_and_can_be_suspended() -> Result<()> {
    let cluster = formed(1)?;
    let holder = Background::start(&cluster, run(&cluster, 1, "job", "echo holds; read x")?)?;
    holder.wait_for(&cluster, "holds")?;

    let mut shell = shell(&cluster)?;
    shell.type_in("cman run job -- expr 4700 + 11\n")?;
    shell.wait_for(&cluster, "Waiting for job: n1 holds the lock.")?;
    wait_for_requests(&cluster, 2)?;

    // A suspended waiter withdraws its request, and makes it again when it continues.
    shell.type_in(CTRL_Z)?;
    shell.wait_for(&cluster, "Stopped")?;
    ensure!(requests(&cluster, 1)?.len() == 1, "the suspended request is still there");

    drop(holder);
    sleep(BEYOND_STOP_TIME);
    shell.type_in("fg\n")?;
    shell.wait_for(&cluster, "4711")
}
