//! Starts, stops and promotes the server of an instance (PG-06).
//!
//! systemd starts it, so that it runs as the distribution intends. It is stopped directly, because
//! a stop must also work on a server that somebody has started in another way, and must not wait
//! for the unit's timeout of an hour.

use super::{
    Result, cannot,
    instance::{Instance, Places, TOOL_TIMEOUT},
    owner,
    session::Session,
};
use crate::child::Stream;
use cman_io::{clock, regular_file};
use cman_service::units::{BLOCK_LIST_FILE, BlockList};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs::{self, OpenOptions},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

/// While this file is in the data directory, the server starts as a standby.
pub(super) const STANDBY_SIGNAL: &str = "standby.signal";

/// The limit for the checkpoint before an orderly stop, during which clients are still served.
const CHECKPOINT_TIME_MAX: Duration = Duration::from_secs(10);
/// How long each way of stopping gets before the next one is used.
const STOP_TIME_MAX: Duration = Duration::from_secs(5);
/// How long one attempt waits for a promotion.
const PROMOTION_WAIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The main process of a running server.
#[derive(Debug)]
pub(super) struct Postmaster {
    pid: Pid,
    pub(super) port: String,
    pub(super) socket_directory: String,
    /// Whether it has begun to accept connections, and has not begun to shut down.
    pub(super) is_ready: bool,
}

impl Postmaster {
    /// `None` if no server runs on the data directory.
    pub(super) fn find(instance: &Instance, places: &Places) -> Option<Self> {
        let file = regular_file::read(&places.data.join("postmaster.pid"), 4096).ok()?;
        let text = String::from_utf8_lossy(&file);
        let line = |number: usize| text.lines().nth(number - 1).unwrap_or_default().trim();
        let server = Self {
            pid: Pid::from_raw(line(1).parse().ok().filter(|pid| *pid > 0)?)?,
            port: line(4).to_owned(),
            socket_directory: line(5).to_owned(),
            is_ready: line(8) == "ready",
        };

        // The file survives a crash, and its id may belong to another process by now.
        let identity = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
        let is_owners = fs::metadata(server.entry("")).ok()?.uid() == instance.owner.user;
        let works_there = identity(&server.entry("cwd"))? == identity(&places.data)?;
        (is_owners && works_there).then_some(server)
    }

    fn entry(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.pid.as_raw_pid()).into()
    }

    fn signal(&self, signal: Signal) {
        let _has_ended = kill_process(self.pid, signal);
    }

    pub(super) fn reload(&self) {
        self.signal(Signal::HUP);
    }

    fn children(&self) -> Vec<Pid> {
        let list =
            fs::read_to_string(self.entry(&format!("task/{}/children", self.pid.as_raw_pid())));
        let ids = list.iter().flat_map(|list| list.split_whitespace());
        ids.filter_map(|id| Pid::from_raw(id.parse().ok()?)).collect()
    }

    /// The number of the WAL segment that a starting server is replaying. Until the server accepts
    /// connections, only the title of one of its processes shows that.
    pub(super) fn replayed_segment(&self) -> Option<u64> {
        self.children().into_iter().find_map(|child| {
            let title = fs::read_to_string(format!("/proc/{}/cmdline", child.as_raw_pid())).ok()?;
            let (_, activity) = title.split_once(" startup ")?;
            // The name of a segment has 24 digits, of which the first 8 are the timeline.
            let name = activity.split([' ', '\0']).find(|word| word.len() == 24)?;
            u64::from_str_radix(name.get(8..)?, 16).ok()
        })
    }

    /// Waits for the process to exit, and returns whether it has.
    fn has_ended_within(&self, time: Duration) -> bool {
        let end = clock::now() + time;
        while self.entry("cwd").exists() {
            if clock::now() >= end {
                return false;
            }
            thread::sleep(POLL_INTERVAL);
        }
        true
    }
}

pub(super) fn systemctl(arguments: &[&str]) -> Result<()> {
    let mut command = Command::new("systemctl");
    owner::run(command.args(arguments), Stream::Errors, TOOL_TIMEOUT * 2, None).map(drop)
}

/// The unit is blocked if it has belonged to an ordinary service (KP-15).
pub(super) fn ensure_unblocked(instance: &Instance) -> Result<()> {
    let blocks = BlockList::parse(&fs::read_to_string(BLOCK_LIST_FILE).unwrap_or_default());
    if blocks.blocks(&instance.unit) {
        return Err(format!("{0} is blocked; see `cman service unblock {0}`", instance.unit));
    }
    Ok(())
}

/// Has systemd start the server, and does not wait for that.
pub(super) fn start(instance: &Instance) -> Result<()> {
    // systemd refuses to start a unit that has failed several times in a row.
    let _is_not_loaded = systemctl(&["reset-failed", &instance.unit]);
    systemctl(&["start", "--no-block", &instance.unit])
}

/// Makes the next start one as a standby, whoever starts the server.
pub(super) fn require_standby(instance: &Instance, data: &Path) -> Result<()> {
    let file = data.join(STANDBY_SIGNAL);
    let create = || OpenOptions::new().append(true).create(true).open(&file).map(drop);
    instance.owner.act(create).map_err(cannot("create", &file))
}

/// Stops the server, if it runs. An orderly stop sends all WAL to the standby, so that this copy
/// can follow that one without a rewind.
pub(super) fn stop(instance: &Instance, places: &Places, is_orderly: bool) -> Result<()> {
    let Some(server) = Postmaster::find(instance, places) else { return Ok(()) };
    if is_orderly {
        // The stop cuts the clients off first, so it should have little left to write.
        let checkpoint = |mut session: Session| session.query("CHECKPOINT;", CHECKPOINT_TIME_MAX);
        let _is_optional = Session::open(instance, &server).and_then(checkpoint);
        server.signal(Signal::INT);
        if server.has_ended_within(STOP_TIME_MAX) {
            return Ok(());
        }
    }

    server.signal(Signal::QUIT);
    if server.has_ended_within(STOP_TIME_MAX) {
        return Ok(());
    }

    for child in server.children() {
        let _has_ended = kill_process(child, Signal::KILL);
    }
    server.signal(Signal::KILL);
    if server.has_ended_within(STOP_TIME_MAX) {
        Ok(())
    } else {
        Err("PostgreSQL cannot be killed, so its disk is probably hanging".to_owned())
    }
}

/// Also waits until systemd has finished with the server. A start would otherwise join one that is
/// still under way, and is about to fail.
pub(super) fn stop_with_unit(instance: &Instance, places: &Places) -> Result<()> {
    let is_orderly = true;
    stop(instance, places, is_orderly)?;
    systemctl(&["stop", &instance.unit])?;
    // A server that ends without systemd leaves its unit failed.
    let _is_not_loaded = systemctl(&["reset-failed", &instance.unit]);
    Ok(())
}

/// Asks a standby to become a primary. Returns whether it is one after a short wait.
pub(super) fn promote(session: &mut Session) -> Result<bool> {
    let end = clock::now() + PROMOTION_WAIT;
    // A promotion that has just ended would make a plain call fail.
    let request = "DO $$BEGIN PERFORM pg_promote(false); \
                   EXCEPTION WHEN object_not_in_prerequisite_state THEN NULL; END$$;";
    session.query(request, TOOL_TIMEOUT)?;

    while session.query("SELECT pg_is_in_recovery();", TOOL_TIMEOUT)? == "t" {
        if clock::now() >= end {
            return end_queries(session).map(|()| false);
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(true)
}

/// Ends the transactions on a standby, which could hold up its replay for any time.
pub(super) fn end_queries(session: &mut Session) -> Result<()> {
    let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
        WHERE backend_type = 'client backend' AND xact_start IS NOT NULL \
        AND pid <> pg_backend_pid() AND pg_is_in_recovery();";
    session.query(sql, TOOL_TIMEOUT).map(drop)
}
