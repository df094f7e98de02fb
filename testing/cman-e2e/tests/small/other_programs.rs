//! The programs of others with real daemons. `cargo xtask test --all` installs and runs them.

mod alert_delivery;
mod alerts;
mod browser;
mod ctdb;
mod distance;
mod original;
mod qdevice;
mod reload;
mod tools;

use crate::corosync::{BOUND, difference, formed};
