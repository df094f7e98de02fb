//! Watchdogs for containers, which have no such device.

use super::{Machines, first_process_in, is_running};
use crate::lab::Lab;
use anyhow::{Result, ensure};
use rustix::{
    fs::{CWD, Mode, OFlags, mkfifoat, open},
    process::{Pid, Signal, kill_process},
};
use std::{
    fs::File,
    io::Read,
    sync::{Arc, Mutex, PoisonError, Weak},
    thread,
    time::{Duration, Instant},
};

/// Makes the watchdog a file, which `strace` lets accept the requests of a driver. It resets
/// nothing, unless a [`Watchdog`] takes its place.
pub const FAKE_WATCHDOG: &str = "
test ! -e /dev/watchdog; touch /dev/watchdog
mkdir /etc/systemd/system/cman-guard.service.d
cat >/etc/systemd/system/cman-guard.service.d/test.conf <<END
[Service]
ExecStart=
ExecStart=strace -D -o /dev/null -e inject=ioctl:retval=0 -P /dev/watchdog cman-guard --service
END
systemctl daemon-reload; systemctl restart cman-guard";

/// Succeeds if the guard has decided, since the last boot, to let the watchdog reset its machine.
pub const IS_RESET: &str = "journalctl -b -u cman-guard | grep 'machine is reset'";

/// Fails if a real watchdog would have reset one of the machines that are on. A machine with a
/// [`FAKE_WATCHDOG`] keeps running, so a test would not notice a false fencing otherwise.
pub(super) fn ensure_no_reset(machines: &Machines, of: &[usize]) -> Result<()> {
    for &machine in of {
        let Ok(device) = machines.path(machine, "dev/watchdog") else { continue };
        if device.symlink_metadata().is_ok_and(|device| device.is_file()) {
            let reason = machines.run(machine, &format!("{IS_RESET} || true"))?;
            ensure!(reason.is_empty(), "n{machine} was fenced without need: {reason}");
        }
    }
    Ok(())
}

/// The timeout that `cman fence watchdog` chooses for the tolerance of a new cluster. The pipe does
/// not carry the request that sets it.
pub const TIMEOUT: Duration = Duration::from_secs(6);
const PERIOD: Duration = Duration::from_millis(20);

/// A watchdog that ends its machine. It is a pipe, which a thread outside of the machine reads
/// until this is dropped.
#[derive(Debug)]
pub struct Watchdog {
    machine: usize,
    resets: Arc<Mutex<Vec<Instant>>>,
}

impl Watchdog {
    /// `after_reset` runs when the machine has been killed. The machines must
    /// [share a directory](Machines::share_directory).
    ///
    /// # Errors
    /// Fails when the pipe cannot be made.
    pub fn start(
        machines: &Machines,
        machine: usize,
        after_reset: impl Fn() + Send + 'static,
    ) -> Result<Self> {
        let path = machines.shared().join(format!("{}.watchdog", Lab::name(machine)));
        mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR)?;
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let pipe = File::from(open(&path, flags, Mode::empty())?);
        let resets = Arc::default();
        let (weak, namespace) = (Arc::downgrade(&resets), machines.lab.namespace(machine));
        thread::spawn(move || watch(pipe, &namespace, &weak, after_reset));
        Ok(Self { machine, resets })
    }

    /// Gives it to its machine, which has the package, also for later boots.
    ///
    /// # Errors
    /// Fails when the machine is off.
    pub fn attach(&self, machines: &Machines) -> Result<()> {
        let script = format!(
            "{FAKE_WATCHDOG}
            echo L+ /dev/watchdog - - - - /mnt/shared/{}.watchdog >/etc/tmpfiles.d/watchdog.conf
            systemd-tmpfiles --create watchdog.conf; systemctl restart cman-guard",
            Lab::name(self.machine)
        );
        machines.run(self.machine, &script).map(drop)
    }

    /// When it has ended its machine.
    #[must_use]
    pub fn resets(&self) -> Vec<Instant> {
        self.resets.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn watch(
    mut pipe: File,
    namespace: &str,
    resets: &Weak<Mutex<Vec<Instant>>>,
    after_reset: impl Fn(),
) {
    let (mut timer, mut systemd) = (Timer::default(), None::<Pid>);
    let mut buffer = [0; 256];
    // A machine that has been reset keeps the pipe open until its processes have ended. That must
    // not start the timer again, which would end the next boot.
    let mut is_ending = false;
    while let Some(resets) = resets.upgrade() {
        if systemd.is_some_and(|pid| !is_running(pid)) {
            (timer, systemd) = (Timer::default(), None);
        }
        match pipe.read(&mut buffer) {
            Ok(0) if is_ending => is_ending = false,
            _ if is_ending => {}
            Ok(0) => timer.closed(Instant::now()),
            read => timer.held_open(&buffer[..read.unwrap_or(0)], Instant::now()),
        }
        if timer.renewed.is_some() && systemd.is_none() {
            systemd = first_process_in(namespace).ok().flatten();
        }
        if timer.has_expired(Instant::now()) {
            timer = Timer::default();
            if systemd.take().is_some_and(|pid| kill_process(pid, Signal::KILL).is_ok()) {
                resets.lock().unwrap_or_else(PoisonError::into_inner).push(Instant::now());
                is_ending = true;
                after_reset();
            }
        }
        drop(resets);
        thread::sleep(PERIOD);
    }
}

/// What the kernel does with the device of a watchdog.
#[derive(Debug, Default)]
struct Timer {
    /// `None` while it is stopped.
    renewed: Option<Instant>,
    is_open: bool,
    may_stop: bool,
}

impl Timer {
    /// The opening starts the timer, and each write renews it.
    fn held_open(&mut self, written: &[u8], now: Instant) {
        if !self.is_open || !written.is_empty() {
            (self.renewed, self.may_stop) = (Some(now), written.ends_with(b"V"));
        }
        self.is_open = true;
    }

    /// A close stops the timer after a `V`, and otherwise renews it once more.
    fn closed(&mut self, now: Instant) {
        if std::mem::take(&mut self.is_open) {
            self.renewed = (!self.may_stop).then_some(now);
        }
    }

    fn has_expired(&self, now: Instant) -> bool {
        self.renewed.is_some_and(|renewed| now >= renewed + TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_close_after_a_v_stops_the_timer() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (written, expires) in [(&b"1V"[..], false), (b"V1", true)] {
            let mut timer = Timer::default();
            timer.held_open(written, at(0));
            timer.held_open(b"", at(1));
            assert!(!timer.has_expired(at(5)) && timer.has_expired(at(6)));
            timer.closed(at(2));
            timer.closed(at(3));
            assert!(!timer.has_expired(at(7)));
            assert_eq!(timer.has_expired(at(8)), expires);
        }
    }
}
