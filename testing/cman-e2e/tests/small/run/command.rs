//! Checks that `cman run`, which runs a command under a cluster-wide lock, is transparent: input,
//! arguments, signals and the exit status pass through it.
//!
//! It must also be able to end all processes of the command. It tracks them in a control group, or
//! else in a PID namespace, whose first process is `cman-supervisor`. The test nodes have no
//! control groups. `--linger` is how long processes may go on after the command itself has exited.
//!
//! `run(cluster, node, options, script)` prepares `cman run OPTIONS -- sh -c SCRIPT`, where the
//! options begin with the name of the lock. The last argument of `ends_with` is the expected exit
//! status.

use super::{Background, LOST, cman, ends_with, formed, run, succeeds};
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, printed},
    cluster::Cluster,
};
use rustix::process::Signal;
use std::{os::unix::process::ExitStatusExt, process::Command};

/// Returns a command that runs a shell script on node 1, with the `cman` under test in its `PATH`.
pub(super) fn script(cluster: &Cluster, text: &str) -> Result<Command> {
    let node = cluster.node(1)?;
    let mut path = node.program("").into_os_string();
    path.extend([":".into(), cman_e2e::command::system_path()]);
    let mut shell = cluster.lab().command(1, "sh");
    shell.args(["-c", text]).env("PATH", path).env("CMAN_RUN_DIR", node.run_dir());
    shell.current_dir(cluster.lab().directory());
    Ok(shell)
}

#[test]
fn the_exit_status_follows_the_conventions_of_a_shell() -> Result<()> {
    let cluster = formed(1)?;
    // A shell reports 128 plus the number of a fatal signal, 127 for a missing program, and 126 for
    // a file that is not executable.
    ensure!(printed(&ends_with(&mut run(&cluster, 1, "job", "exit 7")?, 7)?).trim().is_empty());
    ends_with(&mut run(&cluster, 1, "job", "kill -TERM $$")?, 143)?;
    let missing = ends_with(&mut cman(&cluster, 1, "run job -- no-such-program")?, 127)?;
    expect_words(&printed(&missing), &["Cannot run no-such-program"])?;
    ends_with(&mut cman(&cluster, 1, "run job -- /etc/passwd")?, 126).map(drop)
}

#[test]
fn input_arguments_descriptors_and_ignored_signals_reach_the_command() -> Result<()> {
    let cluster = formed(1)?;
    // The command copies its input, prints its arguments to the inherited descriptor 3, and sends
    // itself a SIGHUP, which it survives only if that is still ignored.
    let text = r#"trap '' HUP; echo in | cman run job -- sh -c '
        cat; printf "[%s]" "$@" >&3; kill -HUP $$' sh '' 'a b' --json 3>&1"#;
    let output = succeeds(&mut script(&cluster, text)?)?;
    ensure!(output == "in\n[][a b][--json]", "{output}");

    // `cman run` leaks none of its own descriptors.
    let descriptors = |prefix| succeeds(&mut script(&cluster, &format!("{prefix} ls /dev/fd/"))?);
    ensure!(descriptors("cman run job --")? == descriptors("")?, "the command has more of them");
    Ok(())
}

#[test]
fn in_a_namespace_the_command_has_its_own_proc_and_shares_other_mounts() -> Result<()> {
    let cluster = formed(1)?;
    // The script has a mount namespace of its own, whose mounts are shared as under systemd. The
    // command prints the names of process 1 and of itself from its own `/proc`, and mounts a tmpfs.
    // Afterwards the script must still have its own `/proc`, and must see that tmpfs.
    let text = r#"mount --make-rprivate / && mount --make-rshared / && mkdir mounted &&
        cman run job --namespace -- \
            sh -c 'cat /proc/1/comm /proc/$$/comm; mount -t tmpfs none mounted' &&
        cat /proc/$$/comm && stat --file-system --format %T mounted && findmnt -no SOURCE mounted"#;
    let mut outer = script(&cluster, r#"exec unshare --mount sh -c "$0""#)?;
    let output = succeeds(outer.arg(text))?;
    ensure!(output == "cman-supervisor\nsh\nsh\ntmpfs\nnone\n", "{output}");
    Ok(())
}

/// Without `CAP_SYS_ADMIN`, there is no PID namespace. The command leaves a `sleep` behind that
/// holds a file lock, so that lock is free afterwards only if the `sleep` was killed.
#[test]
fn without_the_privilege_it_warns_and_ends_what_is_left() -> Result<()> {
    let cluster = formed(1)?;
    let text = "setpriv --bounding-set -sys_admin cman run job --linger 0 -- \
        flock witness setsid --fork sleep 120 && flock --nonblock witness echo free";
    let output = printed(&ends_with(&mut script(&cluster, text)?, 0)?);
    expect_words(&output, &["Warning: no PID namespace", "--no-namespace", "free"])
}

#[test]
fn a_namespace_is_explained_as_a_fallback_and_required_as_an_option() -> Result<()> {
    let cluster = formed(1)?;
    let fallback = printed(&ends_with(&mut run(&cluster, 1, "job -v", "cat /proc/1/comm")?, 0)?);
    expect_words(&fallback, &["No control group", "cman-supervisor"])?;

    let text = "setpriv --bounding-set -sys_admin cman run job --namespace -- true";
    let refused = printed(&ends_with(&mut script(&cluster, text)?, EXIT_ERROR)?);
    expect_words(&refused, &["Cannot create a PID namespace"])
}

#[test]
fn work_in_the_background_finishes_under_the_lock_or_is_reported() -> Result<()> {
    let cluster = formed(1)?;
    // The command exits at once. A second later, its background process finds the lock still held.
    let text = "cman run job -- sh -c '(sleep 1; cman lock list) & exit 3'";
    let finished = ends_with(&mut script(&cluster, text)?, 3)?;
    ensure!(finished.stderr.is_empty(), "{}", printed(&finished));
    expect_words(&printed(&finished), &["holds"])?;

    // A process that outlasts `--linger` is killed.
    let killed = ends_with(&mut run(&cluster, 1, "job --linger 1", "sleep 120 &")?, 0)?;
    expect_words(&printed(&killed), &["were killed: sleep (", "--linger"])
}

#[test]
fn a_signal_ends_the_wait_for_work_in_the_background() -> Result<()> {
    let cluster = formed(1)?;

    // The background process prints `alone` once the command itself has exited.
    let text = "(while kill -0 $$; do sleep 0.05; done; echo alone; sleep 120) &";
    let mut holder = Background::start(&cluster, run(&cluster, 1, "job --linger 1h", text)?)?;
    holder.wait_for(&cluster, "alone")?;

    holder.signal(Signal::TERM)?;
    holder.ends_with(&cluster, 0)?;
    expect_words(&holder.output(), &["were killed"])
}

/// A container may show a boot id of its own, or none at all.
#[test]
fn it_runs_with_another_boot_id_than_the_daemon_and_without_one() -> Result<()> {
    let cluster = formed(1)?;
    // The first `cman run` sees a random boot id, and the second an empty directory.
    let text = "random=/proc/sys/kernel/random; cat $random/uuid > other &&
        mount --bind other $random/boot_id && cman run job --no-namespace -- true &&
        mount -t tmpfs none $random && cman run job --no-namespace -- true";
    succeeds(script(&cluster, r#"exec unshare --mount sh -c "$0""#)?.arg(text)).map(drop)
}

#[test]
fn it_can_be_the_first_process_of_a_container() -> Result<()> {
    let cluster = formed(1)?;
    let text = r#"exec unshare --pid --fork --kill-child --mount-proc cman run job -- \
        sh -c 'trap "exit 9" TERM; echo holds; sleep 120 & wait'"#;
    let mut container = Background::start(&cluster, script(&cluster, text)?)?;
    container.wait_for(&cluster, "holds")?;
    // The child of `unshare` is `cman run` itself, as process 1. It must forward the signal.
    rustix::process::kill_process(container.supervisor()?, Signal::TERM)?;
    container.ends_with(&cluster, 9)
}

#[test]
fn signals_are_forwarded() -> Result<()> {
    let cluster = formed(1)?;
    let text = "for it in HUP INT TERM; do trap \"echo got $it\" $it; done; echo holds
        until read line; do :; done";
    let mut holder = Background::start(&cluster, run(&cluster, 1, "job", text)?)?;
    holder.wait_for(&cluster, "holds")?;
    for (signal, name) in [(Signal::HUP, "HUP"), (Signal::INT, "INT"), (Signal::TERM, "TERM")] {
        holder.signal(signal)?;
        holder.wait_for(&cluster, &format!("got {name}"))?;
    }

    // While `cman run` is still waiting for the lock, a signal ends it.
    let mut waiter = Background::start(&cluster, run(&cluster, 1, "job", "true")?)?;
    super::wait_for_requests(&cluster, 2)?;
    waiter.signal(Signal::TERM)?;
    ensure!(waiter.end(&cluster)?.signal() == Some(Signal::TERM.as_raw()));

    holder.type_in("\n")?;
    holder.ends_with(&cluster, 0)
}

#[test]
fn a_command_that_is_ended_can_clean_up_and_its_success_does_not_count() -> Result<()> {
    let mut cluster = formed(1)?;
    let text = "trap 'sleep 0.2; echo cleaned; exit 0' TERM; echo holds; sleep 120 & wait";
    let mut holder = Background::start(&cluster, run(&cluster, 1, "job", text)?)?;
    holder.wait_for(&cluster, "holds")?;

    cluster.node_mut(1)?.kill_daemon()?;
    holder.ends_with(&cluster, LOST)?;
    expect_words(&holder.output(), &["cleaned"])?;

    // Without a daemon, a new `cman run` fails.
    expect_words(
        &printed(&ends_with(&mut run(&cluster, 1, "job", "true")?, EXIT_ERROR)?),
        &["not running"],
    )
}
