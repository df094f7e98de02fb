//! What needs a reply of the daemon. It may hang, so the main thread calls none of this.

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
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// A daemon that starts or ends causes fewer failures in a row.
const SILENT_FAILURES_MAX: u32 = 30;

pub(crate) fn connect(run_dir: &Path) -> Result<Connection, Error> {
    Connection::open(run_dir, Socket::Admin, PROGRAM)
}

fn configuration(daemon: &mut Connection) -> crate::Result<Parsed> {
    Ok(cman_config::parse("the configuration in force", &daemon.configuration()?)?)
}

/// Reports the configuration in force.
fn report_reading(run_dir: &Path, outbox: &Outbox) -> crate::Result<()> {
    // KP-11: two threads read, and the later reading must arrive last.
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock();
    let mut daemon = connect(run_dir)?;
    let status = daemon.status()?;
    let reading =
        KeeperConfig::of(&configuration(&mut daemon)?, status.node, status.quorum.quorate);
    outbox.send(Message::Configured(reading));
    Ok(())
}

/// Reports the changes of each daemon that runs.
pub(crate) fn follow(run_dir: &Path, outbox: &Outbox) -> ! {
    let mut failures = 0_u32;
    loop {
        let error = follow_one(run_dir, outbox).err();
        let error = error.filter(|it| !it.downcast_ref().is_some_and(Error::is_not_running));
        failures = if error.is_some() { failures.saturating_add(1) } else { 0 };
        if let Some(error) = error.filter(|_| failures == SILENT_FAILURES_MAX) {
            log(&format!("waiting for the daemon: {error}"));
        }
        thread::sleep(CONNECT_PAUSE);
    }
}

fn follow_one(run_dir: &Path, outbox: &Outbox) -> crate::Result<()> {
    // The subscription comes first, so that no change is missed.
    let events = connect(run_dir)?.subscribe()?;
    report_reading(run_dir, outbox)?;
    for event in events {
        match event?.event {
            Event::Config(change) if change.other.is_none() => {
                report_reading(run_dir, outbox)?;
            }
            Event::Quorum(change) if change.quorate => report_reading(run_dir, outbox)?,
            Event::View(view) if !view.joined.is_empty() => outbox.send(Message::Merged),
            _ => {}
        }
    }
    Ok(())
}

/// Waits for a daemon, and reports a session for locks. The configuration comes first, because a
/// new daemon may have another one.
pub(crate) fn open_session(run_dir: &Path, outbox: &Outbox) {
    let open = || -> crate::Result<()> {
        let session = LockSession::open(run_dir, Socket::Admin, PROGRAM)?;
        report_reading(run_dir, outbox)?;
        outbox.send(Message::Connected(Box::new(session)));
        Ok(())
    };
    let mut is_removed = false;
    // `follow` reports why it fails.
    while open().is_err() {
        if !is_removed && run_dir.join(REMOVED_FILE).exists() {
            is_removed = true;
            outbox.send(Message::Removed);
        }
        thread::sleep(CONNECT_PAUSE);
    }
}

/// Moves a service to this node if it runs on a less preferred one (KP-08).
pub(crate) fn fail_back(run_dir: &Path, lock: &LockName) -> crate::Result<()> {
    let mut daemon = connect(run_dir)?;
    let config = configuration(&mut daemon)?.config;
    let own = daemon.status()?.node;
    let locks = daemon.service_locks()?;
    let service = config.services.iter().find(|service| lock.service() == Some(&service.name));
    if let Some(service) = service
        && should_fail_back(&config, service, &Reports::of(&service.name, &locks), own)
    {
        daemon.move_lock(lock, MoveTarget::Node(own))?;
    }
    Ok(())
}

/// KP-06: a daemon that holds a unit ends without leaving, so its node counts as lost.
pub(crate) fn end_membership(run_dir: &Path) -> Result<(), Error> {
    connect(run_dir)?.leave(false, true)
}
