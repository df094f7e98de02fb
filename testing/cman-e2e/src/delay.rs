//! Adds latency to the test network (*lab*), as if its nodes were far apart.
//!
//! Not every kernel has netem, so this uses the program `wirefilter` of VDE (Virtual Distributed
//! Ethernet). Normally the cable `vN` of node N is plugged into the lab's bridge `br0`. Here it is
//! rewired like this, where `cableN` is another bridge and `nearN` and `farN` are tap devices:
//!
//! ```text
//! vN - cableN - nearN - vde_switch - wirefilter - farN - br0
//! ```

use crate::{
    command::run_with_input,
    lab::{Lab, command_in},
    poll::{self, Interval},
};
use anyhow::{Context, Result, ensure};
use std::{
    fmt::Write,
    process::{Child, Stdio},
    time::Duration,
};

/// How long a program may take to open its sockets and devices.
const START_MAX: Duration = Duration::from_secs(10);

/// The programs that delay the cables. The nodes are cut off when this is dropped.
#[derive(Debug, Default)]
pub struct Delay(Vec<Child>);

impl Delay {
    /// Gives every pair of nodes this round-trip time on the first network. A round trip passes
    /// through four cables, so each delays by a quarter, rounded down to milliseconds. The lab's
    /// fault injection no longer works afterwards.
    pub fn insert(lab: &Lab, round_trip: Duration) -> Result<Self> {
        let namespace = lab.bridge();
        let delay_ms = (round_trip / 4).as_millis().to_string();
        let mut delay = Self::default();
        let mut rewire = String::new();
        for node in 1..=lab.nodes() {
            let near = format!("near{node}");
            let far = format!("far{node}");
            let devices = format!(
                "tuntap add {near} mode tap\ntuntap add {far} mode tap\n\
                 link add cable{node} type bridge mcast_snooping 0\nlink set cable{node} up\n\
                 link set {near} master cable{node} up\nlink set {far} master br0 up\n"
            );
            run_with_input("ip", &["-n", &namespace, "-batch", "-"], &devices)?;

            let hub = lab.directory().join(&near);
            let socket = hub.to_str().context("the lab's directory is not UTF-8")?;
            delay.start(&namespace, "vde_switch", &["--hub", "--tap", &near, "--sock", socket])?;
            wait_until_ready("vde_switch", || hub.join("ctl").exists())?;

            let ends = format!("{socket}:tap://{far}");
            delay.start(&namespace, "wirefilter", &["-v", &ends, "-d", &delay_ms])?;
            wait_until_ready("wirefilter", || has_carrier(&namespace, &far))?;

            writeln!(rewire, "link set v{node} master cable{node}")?;
        }

        run_with_input("ip", &["-n", &namespace, "-batch", "-"], &rewire)?;
        Ok(delay)
    }

    /// Starts a program of VDE. These exit when their stdin is closed, so it is a pipe that stays
    /// open.
    fn start(&mut self, namespace: &str, program: &str, arguments: &[&str]) -> Result<()> {
        let mut command = command_in(namespace, program);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        self.0.push(command.spawn().with_context(|| format!("cannot start {program}"))?);
        Ok(())
    }
}

impl Drop for Delay {
    fn drop(&mut self) {
        for process in &mut self.0 {
            // It may have ended with its lab.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

fn has_carrier(namespace: &str, device: &str) -> bool {
    let shown = crate::command::run("ip", &["-n", namespace, "link", "show", device]);
    shown.is_ok_and(|text| text.contains("LOWER_UP"))
}

fn wait_until_ready(program: &str, is_ready: impl Fn() -> bool) -> Result<()> {
    ensure!(
        poll::until(START_MAX, Interval::fixed_ms(10), || Ok(is_ready()))?,
        "{program} does not start; it is in the package vde-switch or vde-wirefilter"
    );
    Ok(())
}
