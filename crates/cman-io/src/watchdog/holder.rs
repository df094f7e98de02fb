//! A second process that has the device of a watchdog open.
//!
//! The kernel renews a watchdog when its last descriptor is closed. So if the program that renews
//! it is killed while a reset is due, that reset would come a whole timeout later than promised.

use std::{
    fs::File,
    io::{self, Write},
    process::{Child, Command, Stdio},
    time::Duration,
};

/// Reads times until its parent has died, and then sleeps for the last one. It ignores the signals
/// that systemd and terminals send to a whole group.
const SCRIPT: &str = "trap '' HUP INT TERM; while read -r new; do time=$new; done; sleep $time";

#[derive(Debug)]
pub(super) struct Holder(Child);

impl Holder {
    pub(super) fn start(device: &File) -> io::Result<Self> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SCRIPT]).stdin(Stdio::piped()).stderr(Stdio::null());
        command.stdout(device.try_clone()?).spawn().map(Self)
    }

    /// Lets the holder stay for longer than `time` after the end of this process.
    pub(super) fn outlive_by(&mut self, time: Duration) {
        if let Some(pipe) = &mut self.0.stdin {
            let _killed_by_somebody = writeln!(pipe, "{}", time.as_secs() + 1);
        }
    }

    pub(super) fn end(&mut self) {
        let _ended_already = self.0.kill().and_then(|()| self.0.wait());
    }
}
