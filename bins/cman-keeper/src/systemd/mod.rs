//! The keeper's client for systemd. Any call may block, so the keeper's main thread makes none.
//!
//! | module | content |
//! |---|---|
//! | `bus` | D-Bus messages on the private socket of systemd |
//! | `manager` | jobs, states and signals |
//! | `definitions` | the properties that the files of a unit set |
//! | `order_files` | which files order one unit after another |

mod bus;
mod definitions;
mod manager;
mod order_files;

pub(crate) use bus::Error;
pub(crate) use definitions::{CachedCatalog, Definitions};
pub(crate) use manager::{Change, Manager};
