//! Locks: names that one program of the cluster holds at a time.
//!
//! A holder loses its lock when its node loses quorum, or when its daemon ends. It must then stop
//! the work that the lock protects, at the latest [`STOP_TIME`] after [`Lock::is_held`] last
//! returned true. The next holder waits that long before it gets the lock.
//!
//! A program that may stall for longer should pass the fencing token, [`Lock::token`], to the
//! resource that it changes. The resource can then reject a former holder by its older token.
//!
//! ```no_run
//! use cman_client::{Lock, locks::LockName};
//! use std::{path::Path, time::Duration};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let name = LockName::new("backup")?;
//! let mut lock = Lock::acquire(Path::new("/run/cman"), &name)?;
//! while lock.wait_for_end(Some(Duration::from_secs(1))).is_none() {
//!     println!("working with token {}", lock.token());
//! }
//! lock.release()?;
//! # Ok(())
//! # }
//! ```
//!
//! [`Lock`] has a connection of its own. [`LockSession`] has many requests on one connection, and
//! never waits for the daemon.

mod blocking;
mod session;
mod single;
#[cfg(feature = "tokio")]
pub mod tokio;
mod watch;

pub use blocking::Lock;
pub use cman_ipc::locks::{Grant, Hindrance, ListedLock, LockChange};
pub use cman_types::lock::{
    BadLockName, LockKind, LockName, LockTerms, MoveTarget, Payload, STOP_TIME,
};
pub use session::{LockEvent, LockSession, RequestId};
pub use single::LockEnd;
pub use watch::{LockScope, LockWatch};
