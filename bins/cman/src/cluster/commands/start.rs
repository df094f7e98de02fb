//! `cman start`, which starts the daemon and can wait for membership or quorum.
//!
//! The daemon is started through its systemd unit if possible. Otherwise this command runs it
//! directly. In that case the daemon forks, and its first process exits once the sockets are ready.
//! Until then, the daemon is *tied* to this command by a pipe: if the command is killed, the daemon
//! exits too.

use super::{
    daemon_output::DaemonOutput,
    exit_reason::{self, ExitReason},
    unit, wait,
};
use crate::{
    cluster::options::{DaemonFiles, Goal, Start},
    ui::{
        Common,
        deadline::{Deadline, timed_out},
        output,
        progress::Progress,
    },
    witness::new_vote,
};
use cman_client::Error;
use cman_tool_support::Failure;
use std::{
    io::{self, ErrorKind, Write},
    os::unix::process::ExitStatusExt,
    path::PathBuf,
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

const DAEMON: &str = "cmand";
/// Writing anything to the pipe unties the daemon, so that it survives the end of this command.
const DETACH: &[u8] = b"go on\n";
/// The interval at which a starting daemon is checked.
const INTERVAL: Duration = Duration::from_millis(20);
/// The time in which a daemon that has ended prints the reason.
const EXIT_REASON_LIMIT: Duration = Duration::from_millis(500);
/// The daemon's exit status if the node may not join.
const JOIN_REFUSED: i32 = 3;

/// Starts the daemon, and waits if requested.
pub(crate) fn run(common: &Common, args: &Start) -> Result<(), Failure> {
    start_and_wait(common, args)?;
    common.done(args.goal.map_or("The cluster daemon has started.", Goal::reached))
}

/// Starts the daemon, and waits for the goal.
pub(super) fn start_and_wait(common: &Common, args: &Start) -> Result<(), Failure> {
    refuse_second(common)?;
    let deadline = Deadline::after(args.timeout);
    let progress = Progress::new(common.json);
    progress.set_message("Waiting for the cluster daemon to start");
    let exit_reason = ExitReason::watch(common);
    match unit::start_command(common, args) {
        Some(systemctl) => start_unit(common, systemctl, deadline)?,
        None => start_directly(common, args, deadline, &progress, &exit_reason)?,
    }

    let Some(goal) = args.goal else { return Ok(()) };
    wait::until(common, goal, deadline, &progress, &exit_reason)?;
    if goal == Goal::Quorum && !common.dialect.is_classic() {
        // If the cluster has a witness (a tie-breaker on shared storage), wait until its vote
        // counts here, so that the operator can safely stop the other node. `cman_tool` does not
        // wait.
        new_vote::wait(common, deadline, &progress)?;
    }
    Ok(())
}

/// Fails if a daemon is already running, because only one can use a run directory.
pub(super) fn refuse_second(common: &Common) -> Result<(), Failure> {
    match common.connect() {
        Ok(daemon) => Err(Failure::new(
            format!(
                "The cluster daemon is already running in {}, as process {}.",
                common.run_dir.display(),
                daemon.daemon().pid
            ),
            "`cman status` shows its state; `cman wait` waits until it is a member.",
        )
        .with_classic_advice(
            "`cman_tool status` shows its state; `cman_tool wait` waits until it is a member.",
        )),
        Err(error) if error.is_not_running() => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn start_unit(common: &Common, mut systemctl: Command, deadline: Deadline) -> Result<(), Failure> {
    let was_active = unit::is_active();
    let mut child = systemctl
        .spawn()
        .map_err(|error| Failure::new(format!("Cannot run systemctl: {error}."), ""))?;
    let status = wait_for_exit(&mut child, deadline, thread::sleep)?;

    // systemctl does nothing for a unit that is already active. If its daemon cannot be reached all
    // the same, its socket is missing.
    if was_active && common.connect().is_err_and(|error| error.is_not_running()) {
        return Err(unit::without_socket());
    }
    // systemctl also reports success if a condition has made systemd skip the unit.
    if status.success() { unit::check_not_skipped() } else { Err(unit::failure()) }
}

/// Runs the daemon as a child process, and shows its messages until it is ready.
fn start_directly(
    common: &Common,
    args: &Start,
    deadline: Deadline,
    progress: &Progress,
    exit_reason: &ExitReason,
) -> Result<(), Failure> {
    let mut child = command(common, args)
        // The pipe closes when this tool is killed. The daemon then ends too.
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| cannot_run(&error))?;

    let mut output = DaemonOutput::new(child.stderr.take());
    let mut last_line = String::new();
    let status = wait_for_exit(&mut child, deadline, |limit| {
        for line in output.lines(limit).into_iter().filter(|line| !line.trim().is_empty()) {
            // With JSON the last line becomes part of the error.
            if !common.json {
                progress.line(&line);
            }
            last_line = line;
        }
    })?;
    if !status.success() {
        return Err(not_started(common, status, last_line));
    }

    // The daemon may have exited right after its start. Its reason is then on standard error, or in
    // its last event.
    let connected = common.connect();
    // The reason is worth waiting for only if the daemon does not answer.
    let limit = if connected.is_ok() { Duration::ZERO } else { EXIT_REASON_LIMIT };
    let sentence = "The cluster daemon exited right after it had started.";
    match (output.exit_reason(limit), connected) {
        (Some(reason), _) => Err(exit_reason::failure(sentence, &reason)),
        (None, Ok(_)) => Ok(()),
        (None, Err(error)) if error.is_not_running() || matches!(error, Error::Closed) => {
            Err(exit_reason.failure(sentence))
        }
        (None, Err(error)) => Err(error.into()),
    }
}

/// The command line of the daemon.
fn command(common: &Common, args: &Start) -> Command {
    let mut command = Command::new(program());
    command.arg("--tied").arg("--run-dir").arg(&common.run_dir);
    let DaemonFiles { config, state_dir, keyfile } = &args.files;
    for (option, path) in [("--config", config), ("--state-dir", state_dir), ("--keyfile", keyfile)]
    {
        if let Some(path) = path {
            command.arg(option).arg(path);
        }
    }
    if let Some(name) = &args.name {
        command.arg("--name").arg(name);
    }
    if args.force_clean {
        command.arg("--force-clean");
    }
    command.args(&args.overrides);
    command
}

fn program() -> PathBuf {
    beside_this_tool(DAEMON)
}

/// The program in the directory of this tool, otherwise the one in `PATH`.
pub(crate) fn beside_this_tool(name: &str) -> PathBuf {
    let own = std::env::current_exe().ok();
    let beside = own.as_deref().and_then(|own| own.parent()).map(|dir| dir.join(name));
    beside.filter(|path| path.is_file()).unwrap_or_else(|| PathBuf::from(name))
}

fn cannot_run(error: &io::Error) -> Failure {
    let program = program();
    if error.kind() == ErrorKind::NotFound {
        return Failure::new(
            format!("Cannot find the program cmand next to {} or in PATH.", output::program()),
            "Install the daemon, or put its directory into PATH.",
        );
    }
    Failure::new(format!("Cannot start {}: {error}.", program.display()), "")
}

/// Waits until `child` exits, which is `systemctl` or the daemon's first process. After the
/// deadline, fails and lets the daemon continue alone. `show_output` is called repeatedly, and must
/// wait for up to the given time.
fn wait_for_exit(
    child: &mut Child,
    deadline: Deadline,
    mut show_output: impl FnMut(Duration),
) -> Result<ExitStatus, Failure> {
    loop {
        match child.try_wait() {
            Ok(Some(status)) => {
                show_output(Duration::ZERO);
                return Ok(status);
            }
            Ok(None) if deadline.has_passed() => {
                if let Some(stdin) = &mut child.stdin {
                    // This fails only if the daemon has already exited.
                    let _gone = stdin.write_all(DETACH);
                }
                return Err(timed_out(
                    "The cluster daemon is still starting.",
                    "It continues in the background: `cman status` answers when it has \
                     started.",
                ));
            }
            Ok(None) => show_output(INTERVAL),
            Err(error) => {
                return Err(Failure::new(format!("Lost track of {DAEMON}: {error}."), ""));
            }
        }
    }
}

fn not_started(common: &Common, status: ExitStatus, last_line: String) -> Failure {
    let sentence = match (status.code(), status.signal()) {
        (Some(JOIN_REFUSED), _) => {
            "The cluster refused or removed this node, or state from its last run prevents the \
             join."
                .to_owned()
        }
        (_, Some(signal)) => format!("The cluster daemon was killed by signal {signal}."),
        _ => "The cluster daemon did not start.".to_owned(),
    };
    let advice = match (last_line.is_empty(), common.json) {
        (true, _) => "`cmand --foreground` shows its messages.".to_owned(),
        (false, true) => last_line,
        (false, false) => "Its messages are shown above.".to_owned(),
    };
    Failure::new(sentence, advice)
}
