//! Tests cman together with the programs of other projects, such as CTDB, Prometheus, Chromium and
//! the tools of corosync. `cargo xtask test --all` installs those programs and runs these tests.

mod alert_delivery;
mod alerts;
mod browser;
mod chromium;
mod ctdb;
mod distance;
mod original;
mod qdevice;
mod reload;
mod tools;

use crate::corosync::{BOUND, difference, formed};
