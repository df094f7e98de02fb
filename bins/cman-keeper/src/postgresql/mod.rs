//! The I/O for a service whose PostgreSQL has a standby on a second node.
//! [`cman_service::postgresql`] makes the decisions, and `docs/spec/postgresql.md` has the rules.
//!
//! | module | content |
//! |---|---|
//! | `driver` | carries out the tasks for one instance |
//! | `instance` | where the programs and the files of an instance are |
//! | `owner` | runs programs and changes files as the user `postgres` |
//! | `server` | starts, stops and promotes the server |
//! | `session` | a connection to the server |
//! | `reading` | reads the state of the server |
//! | `wal` | reads the header of a record in the write-ahead log |
//! | `checkpoints` | prepares a primary for its standby |
//! | `record` | what cman has stored about the copy |
//! | `setup` | installs and removes cman's settings |
//! | `renewal` | rewinds a copy, or makes a new one |
//! | `trial` | examines an instance before it becomes one of a pair |
//! | `parting` | what becomes of the two copies when their service is removed |

mod checkpoints;
mod driver;
mod instance;
mod owner;
mod parting;
mod reading;
mod record;
mod renewal;
mod server;
mod session;
mod setup;
mod trial;
mod wal;

pub(crate) use parting::{make_ordinary, retire};
pub(crate) use trial::try_out;

use crate::inbox::{Message, Outbox};
use cman_io::waker::Waker;
use cman_service::{
    Input,
    postgresql::{Replication, Task},
};
use driver::Driver;
use std::{
    io,
    path::Path,
    sync::mpsc::{Sender, channel},
    thread,
};

/// An error is a phrase that becomes part of a message for the operator.
type Result<T> = std::result::Result<T, String>;

/// Returns a function for `map_err` that says what could not be done to which file.
fn cannot<'a>(verb: &'a str, path: &'a Path) -> impl Fn(io::Error) -> String + 'a {
    move |error| format!("cannot {verb} {}: {error}", path.display())
}

/// The thread that works on the instance of one service. Dropping this cancels its task.
#[derive(Debug)]
pub(crate) struct Worker {
    tasks: Sender<(Task, Replication)>,
    cancel: Waker,
}

impl Worker {
    /// `slot` identifies the service in the messages to the main thread.
    pub(crate) fn start(slot: u64, instance: &str, outbox: Outbox) -> io::Result<Self> {
        let (tasks, pending) = channel::<(Task, Replication)>();
        let cancel = Waker::new()?;
        let mut driver = Driver::new(instance, cancel.clone());
        thread::Builder::new().spawn(move || {
            let send = |input| outbox.send(Message::Copy { slot, input: Input::Postgresql(input) });
            for (task, replication) in pending {
                send(driver.perform(task, &replication, &send));
            }
        })?;
        Ok(Self { tasks, cancel })
    }

    pub(crate) fn perform(&self, task: Task, replication: &Replication) -> Result<()> {
        let has_ended = |_| "the thread for PostgreSQL has ended".to_owned();
        self.tasks.send((task, replication.clone())).map_err(has_ended)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.cancel.wake();
    }
}
