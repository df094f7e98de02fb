//! The *units thread*, which starts, stops and observes the systemd units of all services, so that
//! the main thread of this program (the *keeper*) never waits for systemd. It also *blocks* these
//! units: systemd starts them only with a permit, which the main thread creates while it holds the
//! service's lock.
//!
//! | module | content |
//! |---|---|
//! | `follower` | the loop of the thread |
//! | `tracked` | the units of one service |
//! | `blocks` | the list of the units that need a permit |
//! | `backup` | restores generated files that something has removed |
//! | `prerequisites` | the files and accounts that the units need |
//! | `requirements` | services that require a unit of another one |

mod backup;
mod blocks;
mod follower;
mod prerequisites;
mod requirements;
mod tracked;

use crate::{inbox::Outbox, steps::Stores};
use cman_config::Step;
use cman_io::waker::Waker;
use cman_service::{inquiry::Line, steps::Trial};
use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::mpsc::{Sender, channel},
    thread,
};

/// A service that the units thread has to watch.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    /// The number that identifies the service in the main thread. It is never reused.
    pub(crate) slot: u64,
    pub(crate) service: String,
    pub(crate) unit: String,
    /// The mounts, OCF agents and further units that start in order, if the service has any.
    pub(crate) steps: Vec<Step>,
    /// If a former keeper has died while running this service, the units that it had recorded.
    pub(crate) left_over: Option<Vec<String>>,
}

/// What to do with the units of one service. After each order, the thread reports their state.
#[derive(Clone, Debug)]
pub(crate) enum Order {
    Start,
    Stop(Vec<String>),
    /// Kill the processes that keep the mounts of the service busy.
    KillUsers,
    /// The units have stopped, so drop what is known about their last start.
    Forget,
}

/// What a `cman` command asks about.
#[derive(Clone, Debug)]
pub(crate) enum Subject {
    /// Which units would belong to a service with this unit, and could they start here?
    Unit(String),
    /// Could this node run these proposed steps?
    Steps(Trial),
}

/// A message to the units thread.
#[derive(Clone, Debug)]
pub(crate) enum Command {
    /// Replaces the list of services.
    Watch {
        services: Vec<Watch>,
        /// The service of each unit in the configuration, on whichever nodes it may run.
        configured_units: BTreeMap<String, String>,
        /// False until the configuration has been read. The blocks are updated only from a complete
        /// list, because missing services would lose theirs.
        is_complete: bool,
    },
    Order {
        slot: u64,
        order: Order,
    },
    Describe {
        subject: Subject,
        reply: Sender<Vec<Line>>,
    },
    /// Examines the mounts of a service again at once.
    ProbeAgain {
        service: String,
        reply: Sender<Vec<Line>>,
    },
    /// The keeper is exiting, and waits for its units to stop. systemd may in turn hold their jobs
    /// back until the keeper has exited, so the thread has to expedite those jobs (KP-12).
    End {
        /// Whether the keeper is still connected to the cluster daemon.
        has_daemon: bool,
    },
}

/// The handle of the thread. Its queue needs no limit, because a service sends only a few orders
/// before it waits for a report.
#[derive(Clone, Debug)]
pub(crate) struct Units {
    commands: Sender<Command>,
    waker: Waker,
}

impl Units {
    pub(crate) fn start(
        block_list: Option<PathBuf>,
        stores: Stores,
        outbox: Outbox,
    ) -> io::Result<Self> {
        let (commands, received) = channel();
        let waker = Waker::new()?;
        let blocks = blocks::Blocks::read(block_list);
        let follower = follower::Follower::new(received, waker.clone(), blocks, stores, outbox)?;
        thread::Builder::new().spawn(move || follower.run())?;
        Ok(Self { commands, waker })
    }

    pub(crate) fn send(&self, command: Command) {
        let _has_ended = self.commands.send(command);
        self.waker.wake();
    }
}
