//! The *keeper* is this program, which runs the services whose locks this node holds. This module
//! has its calls to the local cluster daemon that wait for a reply. The daemon may hang, so they
//! run in background threads, which send their results to the main thread.

use crate::{
    PROGRAM,
    inbox::{Message, Outbox},
    log,
};
use cman_client::{
    Connection, Error, LockSession, Socket,
    ipc::{Event, paths::REMOVED_FILE},
    locks::{LockName, MoveTarget},
};
use cman_config::Parsed;
use cman_service::{KeeperConfig, keeper::should_fail_back, reports::Reports};
use std::{path::Path, sync::Mutex, thread, time::Duration};

/// The pause before the next attempt to reach the daemon.
pub(crate) const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// How many attempts in a row must fail before that is logged. A restart of the daemon causes
/// fewer.
const SILENT_FAILURES_MAX: u32 = 30;

pub(crate) fn connect(run_dir: &Path) -> Result<Connection, Error> {
    Connection::open(run_dir, Socket::Admin, PROGRAM)
}

pub(crate) fn configuration(daemon: &mut Connection) -> crate::Result<Parsed> {
    Ok(cman_config::parse("the configuration in force", &daemon.configuration()?)?)
}

/// Reads the configuration in force, and sends it to the main thread.
fn report_configuration(run_dir: &Path, outbox: &Outbox) -> crate::Result<()> {
    // Two threads call this, and the keeper follows the configuration that arrives last. The mutex
    // keeps an older reading from overtaking a newer one (KP-11).
    static READING: Mutex<()> = Mutex::new(());
    let _guard = READING.lock();

    let mut daemon = connect(run_dir)?;
    let status = daemon.status()?;
    let reading =
        KeeperConfig::of(&configuration(&mut daemon)?, status.node, status.quorum.quorate);
    outbox.send(Message::Configured(reading));
    Ok(())
}

/// Reports changes of the configuration and the membership, and reconnects when the daemon
/// restarts.
pub(crate) fn follow(run_dir: &Path, outbox: &Outbox) -> ! {
    let mut failures = 0_u32;
    loop {
        match follow_connection(run_dir, outbox) {
            // A daemon that is simply not running is normal, and is not counted as a failure.
            Err(error) if !error.downcast_ref().is_some_and(Error::is_not_running) => {
                failures = failures.saturating_add(1);
                if failures == SILENT_FAILURES_MAX {
                    log(&format!("waiting for the daemon: {error}"));
                }
            }
            _ => failures = 0,
        }
        thread::sleep(CONNECT_PAUSE);
    }
}

/// Reports the events of one connection to the daemon, until that connection ends.
fn follow_connection(run_dir: &Path, outbox: &Outbox) -> crate::Result<()> {
    // The subscription comes first, so that no change is missed.
    let events = connect(run_dir)?.subscribe()?;
    report_configuration(run_dir, outbox)?;
    for event in events {
        match event?.event {
            // With `other`, the event only says that another node has a different version.
            Event::Config(change) if change.other.is_none() => {
                report_configuration(run_dir, outbox)?;
            }
            // Only with quorum is the configuration known to be that of the cluster, so the main
            // thread gets it again.
            Event::Quorum(change) if change.quorate => report_configuration(run_dir, outbox)?,
            // A view is a new list of members.
            Event::View(view) if !view.joined.is_empty() => outbox.send(Message::Merged),
            _ => {}
        }
    }
    Ok(())
}

/// Waits for a daemon, opens a session for lock requests, and hands it to the main thread. The
/// configuration is sent first, because a restarted daemon may have a different one.
pub(crate) fn open_session(run_dir: &Path, outbox: &Outbox) {
    let open = || -> crate::Result<()> {
        let session = LockSession::open(run_dir, Socket::Admin, PROGRAM)?;
        report_configuration(run_dir, outbox)?;
        outbox.send(Message::Connected(Box::new(session)));
        Ok(())
    };

    let mut is_removed = false;
    // The error is not logged, because `follow` reports an unreachable daemon.
    while open().is_err() {
        // The daemon leaves this file when it exits because its node was removed from the cluster.
        if !is_removed && run_dir.join(REMOVED_FILE).exists() {
            is_removed = true;
            outbox.send(Message::Removed);
        }
        thread::sleep(CONNECT_PAUSE);
    }
}

/// Moves the service with this lock to this node, if the service runs on a less preferred one
/// (KP-08).
pub(crate) fn fail_back(run_dir: &Path, lock: &LockName) -> crate::Result<()> {
    let mut daemon = connect(run_dir)?;
    let config = configuration(&mut daemon)?.config;
    let own = daemon.status()?.node;
    let locks = daemon.service_locks()?;

    let service = config.services.iter().find(|service| lock.service() == Some(&service.name));
    if let Some(service) = service
        && should_fail_back(&config, service, &Reports::of(&service.name, &locks), own)
        && !has_tied_service(&mut daemon)?
    {
        daemon.move_lock(lock, MoveTarget::Node(own))?;
    }
    Ok(())
}

/// Whether the only good data of some service may be on its present node, so that it must not be
/// moved (OU-07, KP-49).
///
/// That rules out the failback of every service, because moving one service can also move
/// another one that requires its unit.
fn has_tied_service(daemon: &mut Connection) -> Result<bool, Error> {
    let problems = daemon.diagnosis()?.problems;
    Ok(problems.iter().any(|problem| problem.code.ties_service_to_its_node()))
}
