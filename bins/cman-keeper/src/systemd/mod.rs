//! The interface of systemd. Each call may wait, so the main thread makes none.
//!
//! | module | content |
//! |---|---|
//! | `bus` | D-Bus messages on the private socket of systemd |
//! | `manager` | jobs, states and signals |
//! | `definitions` | the properties that the files of a unit set |

mod bus;
mod definitions;
mod manager;

pub(crate) use bus::Error;
pub(crate) use definitions::{CachedCatalog, Definitions};
pub(crate) use manager::{Change, Manager};
