//! `cman notify`: runs the operator's hook programs at each event of the cluster.
//!
//! One thread reads the daemon's events into a queue, and the main thread runs the programs. A
//! program gets the event as JSON on standard input, and a summary in the environment variables
//! `CMAN_NOTIFICATION*`.
//!
//! After a membership change, the members exchange their state. Until this *state transfer* is
//! complete, it is not known whether a node has to be fenced.

use crate::{
    alert,
    cluster::{options::Notify, render},
    config::obeyed_files,
    ui::{Common, deadline::Deadline, json, output},
};
use cman_client::{
    Connection, Error,
    ipc::{Event, EventMessage, event::ShutdownEvent},
};
use cman_io::{
    child::{self, Capture, Group, input_file},
    clock,
};
use cman_tool_support::Failure;
use serde::Serialize;
use serde_json::{Map, Value};
use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::mpsc::{self, SyncSender},
    thread,
    time::Duration,
};

/// How often the daemon is asked whether a state transfer has ended.
const INTERVAL: Duration = Duration::from_millis(20);
/// How many events may wait for slow programs. Further events are dropped.
const WAITING_EVENTS_MAX: usize = 1000;
/// The pause before the daemon is looked for again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

/// How long the start of a program is delayed while a state transfer is in progress.
const SYNC_TIMEOUT: Duration = Duration::from_secs(2);

const EXECUTE_PERMISSIONS: u32 = 0o111;

/// An event that waits for the programs.
struct Notification {
    /// The standard input of the programs.
    input: Value,
    /// The value of `CMAN_NOTIFICATION`.
    reason: &'static str,
    /// Whether this node has quorum after the event.
    is_quorate: bool,
}

/// Runs all programs of the directories for each event, one after the other. Waits for the daemon
/// whenever none runs.
pub(crate) fn run(common: &Common, args: &Notify) -> Result<(), Failure> {
    if args.alerts {
        let common = common.clone();
        thread::spawn(move || alert::watch::run(&common));
    }

    let (queue, queued) = mpsc::sync_channel(WAITING_EVENTS_MAX);
    thread::scope(|scope| {
        // The daemon disconnects a client that does not read its events. Programs may be slow, so
        // the events are read in a separate thread.
        let reader = scope.spawn(move || {
            loop {
                match common.connect().and_then(|daemon| follow(common, daemon, &queue)) {
                    // Retrying cannot cure a lack of permission.
                    Err(error @ Error::Forbidden { .. }) => return Err(error.into()),
                    _ => thread::sleep(RECONNECT_PAUSE),
                }
            }
        });

        let mut directories = Directories { paths: &args.directory, reported: BTreeSet::new() };
        // Report skipped files now. An operator who has just added a program should not have to
        // wait for the next event to learn that it will not run.
        directories.programs();
        for notification in queued {
            notify(common, args, &directories.programs(), &notification);
        }
        reader.join().unwrap_or(Ok(()))
    })
}

/// Queues the events of the daemon until it ends. The last event is always a shutdown, even if the
/// daemon has crashed.
fn follow(
    common: &Common,
    mut daemon: Connection,
    queue: &SyncSender<Notification>,
) -> Result<(), Error> {
    // A subscription reports the current members before the current quorum. So the quorum is read
    // first, in order to be correct for that first event.
    let mut is_quorate = daemon.status()?.quorum.quorate;
    let mut names = names_of(&mut daemon)?;
    let mut events = daemon.subscribe()?;
    loop {
        let message = events.next_within(None).ok().flatten().unwrap_or_else(lost_daemon);
        let is_end = matches!(message.event, Event::Shutdown(_));
        if let Event::Quorum(change) = &message.event {
            is_quorate = change.quorate;
        }
        if matches!(message.event, Event::Config(_)) {
            // Old names are kept, because the departure of a removed node is reported later.
            let current = common.connect().and_then(|mut daemon| names_of(&mut daemon));
            names.extend(current.unwrap_or_default());
        }

        let input = json::value(Input { event: render::json::event(&message), names: &names });
        if let Some(reason) = reason(&message.event) {
            let notification = Notification { input, reason, is_quorate: is_quorate && !is_end };
            if queue.try_send(notification).is_err() {
                output::remark("an event was dropped, because the programs are too slow");
            }
        }
        if is_end {
            return Ok(());
        }
    }
}

/// What a program reads from standard input.
#[derive(Serialize)]
struct Input<'a> {
    #[serde(flatten)]
    event: render::json::EventJson<'a>,
    names: &'a Map<String, Value>,
}

/// The names of the nodes by their ids.
fn names_of(daemon: &mut Connection) -> Result<Map<String, Value>, Error> {
    Ok(daemon
        .nodes()?
        .nodes
        .into_iter()
        .map(|node| (node.id.to_string(), node.name.into()))
        .collect())
}

/// The shutdown event for a daemon that has closed the connection without sending one.
fn lost_daemon() -> EventMessage {
    let text = "the connection to the daemon has ended".to_owned();
    let at = u64::try_from(clock::wall().as_nanos()).unwrap_or(u64::MAX);
    let event = Event::Shutdown(ShutdownEvent { text });
    EventMessage { at, monotonic_ns: clock::now().as_nanos(), event }
}

/// Runs each program for one event. `CMAN_NOTIFICATION_FENCED` describes the moment at which a
/// program starts, so it is determined anew for each one.
fn notify(
    common: &Common,
    args: &Notify,
    programs: &[PathBuf],
    Notification { input, reason, is_quorate }: &Notification,
) {
    let input = format!("{input}\n");
    for program in programs {
        let mut command = Command::new(program);
        command.env("CMAN_NOTIFICATION", reason);
        command.env("CMAN_NOTIFICATION_QUORUM", if *is_quorate { "1" } else { "0" });
        let is_fencing_complete = *is_quorate && is_safe(common);
        command.env("CMAN_NOTIFICATION_FENCED", if is_fencing_complete { "1" } else { "0" });
        if let Err(problem) = execute(&mut command, &input, args.timeout) {
            output::remark(&format!("{}: {problem}", program.display()));
        }
    }
}

/// Whether this node has quorum now, and no node is waiting to be fenced. No event announces the
/// end of a state transfer, so this polls for it.
fn is_safe(common: &Common) -> bool {
    let Ok(mut daemon) = common.connect() else { return false };
    let deadline = Deadline::after(Some(SYNC_TIMEOUT));
    let status = deadline.poll(INTERVAL, || daemon.fencing_status(), |status| status.is_synced);
    status.is_ok_and(|status| status.is_safe())
}

/// The value of `CMAN_NOTIFICATION`, as the original `cmannotifyd` set it. Returns `None` for
/// events at which no program runs.
const fn reason(event: &Event) -> Option<&'static str> {
    match event {
        Event::View(_) | Event::Quorum(_) | Event::Node(_) | Event::Fencing(_) => {
            Some("CMAN_REASON_STATECHANGE")
        }
        Event::Config(_) => Some("CMAN_REASON_CONFIG_UPDATE"),
        // This has its own value, so that hooks for membership changes can ignore it.
        Event::Service(_) => Some("CMAN_REASON_SERVICE"),
        Event::Shutdown(_) => Some("CMAN_REASON_TRY_SHUTDOWN"),
        _ => None,
    }
}

/// The directories with the programs.
struct Directories<'a> {
    paths: &'a [PathBuf],
    /// The messages about files that are skipped or that other users can change. Each appears once.
    reported: BTreeSet<String>,
}

impl Directories<'_> {
    /// The programs of each directory in the order of their names.
    fn programs(&mut self) -> Vec<PathBuf> {
        let mut programs = Vec::new();
        let mut messages = BTreeSet::new();
        for directory in self.paths {
            let entries = fs::read_dir(directory).into_iter().flatten().flatten();
            for path in entries.map(|entry| entry.path()).collect::<BTreeSet<_>>() {
                match why_skipped(&path) {
                    Some(why) => {
                        messages.insert(format!("{} is skipped: {why}", path.display()));
                    }
                    None => {
                        messages.extend(obeyed_files::warning("a hook", &path));
                        programs.push(path);
                    }
                }
            }
        }

        for message in messages.difference(&self.reported) {
            output::remark(message);
        }
        self.reported = messages;
        programs
    }
}

/// Why a file is not run. The rule for names excludes the backup files of editors and package
/// managers.
fn why_skipped(path: &Path) -> Option<&'static str> {
    let name = path.file_name().map(|name| name.to_string_lossy()).unwrap_or_default();
    let stem = name.strip_suffix(".sh").unwrap_or(&name);
    if !stem.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_')) {
        return Some("a name may have letters, digits, `-`, `_`, and the ending `.sh`");
    }
    match fs::metadata(path) {
        Ok(file) if file.is_file() && file.permissions().mode() & EXECUTE_PERMISSIONS != 0 => None,
        Ok(file) if file.is_file() => Some("it is not executable; see chmod(1)"),
        _ => Some("it is not a regular file"),
    }
}

/// Runs a program. If it exceeds `limit`, kills it together with the processes that it has started.
fn execute(command: &mut Command, input: &str, limit: Duration) -> Result<(), String> {
    let input = input_file(input).map_err(|error| format!("has no input: {error}"))?;
    command.stdin(input).stdout(Stdio::null());
    let finished = child::run(command, Group::Own, Capture::Nothing, limit)
        .map_err(|error| format!("cannot be started: {error}"))?;
    match finished.status {
        Some(status) if status.success() => Ok(()),
        Some(status) => Err(format!("failed ({status})")),
        None => Err(format!("was killed because it took longer than {} s", limit.as_secs())),
    }
}
