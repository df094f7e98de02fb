//! Locks: names that one program of the cluster holds at a time.
//!
//! A holder loses its lock when its node loses quorum, or its daemon ends. It promises that its
//! work has ended [`STOP_TIME`] after [`Lock::is_held`] last returned true, and the next holder
//! waits for that. A program that may stall for longer passes [`Lock::token`] to what it changes,
//! so that this can refuse an older token.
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
//! never waits for the daemon. Locks need feature level 2.

mod blocking;
mod session;
mod single;
#[cfg(feature = "tokio")]
pub mod tokio;

pub use blocking::Lock;
pub use cman_ipc::locks::{Grant, Hindrance, ListedLock, LockChange};
pub use cman_types::lock::{BadLockName, LockKind, LockName, LockTerms, MoveTarget, STOP_TIME};
pub use session::{LockEvent, LockSession, RequestId};
pub use single::LockEnd;
