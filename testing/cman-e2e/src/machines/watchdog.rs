//! Simulates watchdog devices for the test machines, which are containers and have none.
//!
//! The *guard*, `cman-guard`, feeds the watchdog of its machine. It lets the watchdog expire when
//! the machine must be fenced. There are two substitutes: [`FAKE_WATCHDOG`] only satisfies the
//! guard, whereas a [`Watchdog`] really kills the machine.

use super::{Machines, find_init, is_running};
use crate::lab::Lab;
use anyhow::{Result, ensure};
use rustix::{
    fs::{CWD, Mode, OFlags, mkfifoat, open},
    process::{Pid, Signal, kill_process},
};
use std::{
    fs::{self, File},
    io::Read,
    path::Path,
    sync::{Arc, Mutex, PoisonError, Weak},
    thread,
    time::{Duration, Instant},
};

macro_rules! pass_test {
    () => {
        r"mkdir -p /var/lib/cman
        printf 'earlier-boot\n3750\n5600\n4900\n' >/var/lib/cman/watchdog-test"
    };
}

/// A script that stores the result of a watchdog's test, as if it had passed.
pub const PASS_TEST: &str = pass_test!();

/// A script after which a machine with a [`FAKE_WATCHDOG`] counts as a virtual one.
pub const APPEAR_VIRTUAL: &str = "ln -sf /bin/true /usr/local/bin/systemd-detect-virt";

/// A script that makes a machine look like a physical server with a tested watchdog. It creates
/// `/dev/watchdog` as a regular file, and runs the guard under `strace`, which makes every `ioctl`
/// on that file succeed.
pub const FAKE_WATCHDOG: &str = concat!(
    pass_test!(),
    r#"
cat >/usr/local/bin/systemd-detect-virt <<'END'
#!/bin/sh
test "$1" != --vm && exec /usr/bin/systemd-detect-virt "$@"
END
chmod +x /usr/local/bin/systemd-detect-virt
test ! -e /dev/watchdog; touch /dev/watchdog
mkdir /etc/systemd/system/cman-guard.service.d
cat >/etc/systemd/system/cman-guard.service.d/test.conf <<END
[Service]
ExecStart=
ExecStart=strace -D -o /dev/null -e inject=ioctl:retval=0 -P /dev/watchdog cman-guard --service
END
systemctl daemon-reload; systemctl restart cman-guard"#
);

/// A script that succeeds if the guard has decided, since the last boot, to let the watchdog reset
/// its machine.
pub const IS_RESET: &str = "journalctl -b -u cman-guard | grep 'machine is reset'";

/// Fails if a real watchdog would have reset one of the machines that are on. A machine with a
/// [`FAKE_WATCHDOG`] keeps running, so a test would not notice a false fencing otherwise.
pub(super) fn ensure_no_reset(machines: &Machines, numbers: &[usize]) -> Result<()> {
    for &machine in numbers {
        let Ok(device) = machines.path(machine, "dev/watchdog") else { continue };
        if device.symlink_metadata().is_ok_and(|device| device.is_file()) {
            let reason = machines.run(machine, &format!("{IS_RESET} || true"))?;
            ensure!(reason.is_empty(), "n{machine} was fenced without need: {reason}");
        }
    }
    Ok(())
}

/// The timeout of the device until the guard sets one.
const INITIAL_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the pipe is read.
const PERIOD: Duration = Duration::from_millis(20);

/// A watchdog that kills its machine when it expires. The device is a named pipe, which a thread
/// outside of the machine reads until this is dropped. A pipe does not pass on the `ioctl` that
/// sets the timeout, so `strace` writes the guard's `ioctl` calls to a file beside it.
#[derive(Debug)]
pub struct Watchdog {
    machine: usize,
    resets: Arc<Mutex<Vec<Instant>>>,
}

impl Watchdog {
    /// Creates the watchdog. `after_reset` runs each time it has killed the machine. The machines
    /// must [share a directory](Machines::share_directory).
    pub fn start(
        machines: &Machines,
        machine: usize,
        after_reset: impl Fn() + Send + 'static,
    ) -> Result<Self> {
        let path = machines.shared().join(format!("{}.watchdog", Lab::name(machine)));
        mkfifoat(CWD, &path, Mode::RUSR | Mode::WUSR)?;
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let pipe = File::from(open(&path, flags, Mode::empty())?);
        let ioctl_log = path.with_extension("ioctls");

        let resets = Arc::default();
        let weak = Arc::downgrade(&resets);
        let namespace = machines.lab.namespace(machine);
        thread::spawn(move || watch(pipe, &ioctl_log, &namespace, &weak, after_reset));
        Ok(Self { machine, resets })
    }

    /// Makes it the `/dev/watchdog` of its machine, also for later boots. cman must be installed.
    pub fn attach(&self, machines: &Machines) -> Result<()> {
        // The file is appended to, because a device keeps its timeout when the guard restarts.
        let stem = format!("/mnt/shared/{}", Lab::name(self.machine));
        let script = format!(
            "{FAKE_WATCHDOG}
            settings=/etc/systemd/system/cman-guard.service.d/test.conf
            sed -i 's|-o /dev/null|-e trace=ioctl --output-append-mode -o {stem}.ioctls|' $settings
            echo ReadWritePaths=/mnt/shared >>$settings
            echo L+ /dev/watchdog - - - - {stem}.watchdog >/etc/tmpfiles.d/watchdog.conf
            systemd-tmpfiles --create watchdog.conf
            systemctl daemon-reload; systemctl restart cman-guard"
        );
        machines.run(self.machine, &script)?;
        Ok(())
    }

    /// Returns the times at which it has killed its machine.
    #[must_use]
    pub fn resets(&self) -> Vec<Instant> {
        self.resets.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Drives a [`Timer`] from the pipe, and kills the machine's systemd when the timer expires.
fn watch(
    mut pipe: File,
    ioctl_log: &Path,
    namespace: &str,
    resets: &Weak<Mutex<Vec<Instant>>>,
    after_reset: impl Fn(),
) {
    let mut timer = Timer::default();
    let mut systemd: Option<Pid> = None;
    let mut buffer = [0; 256];
    // A machine that has been reset keeps the pipe open until its processes have ended. That must
    // not start the timer again, which would end the next boot.
    let mut is_ending = false;

    while let Some(resets) = resets.upgrade() {
        // If the machine has ended in another way, its watchdog stops too.
        if systemd.is_some_and(|pid| !is_running(pid)) {
            timer = Timer::default();
            systemd = None;
        }

        // A read returns 0 if nobody has the pipe open. It fails if the pipe is open but empty.
        match pipe.read(&mut buffer) {
            Ok(0) if is_ending => is_ending = false,
            _ if is_ending => {}
            Ok(0) => timer.closed(Instant::now()),
            read => timer.held_open(&buffer[..read.unwrap_or(0)], Instant::now()),
        }

        if timer.renewed.is_some() && systemd.is_none() {
            systemd = find_init(namespace).ok().flatten();
        }
        let timeout = timeout_in(&fs::read_to_string(ioctl_log).unwrap_or_default());
        if timer.has_expired(Instant::now(), timeout) {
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

/// The timeout that was set last, according to the output of `strace`.
fn timeout_in(ioctl_log: &str) -> Duration {
    let seconds = ioctl_log.rsplit_once("WDIOC_SETTIMEOUT, [").and_then(|(_, argument)| {
        let (seconds, _) = argument.split_once(']')?;
        seconds.parse().ok()
    });
    seconds.map_or(INITIAL_TIMEOUT, Duration::from_secs)
}

/// Follows the rules of a Linux watchdog device.
#[derive(Debug, Default)]
struct Timer {
    /// When the timer was last renewed, or `None` while it is stopped.
    renewed: Option<Instant>,
    is_open: bool,
    /// Whether the last write ended with `V`, which allows a close to stop the timer.
    has_magic_close: bool,
}

impl Timer {
    /// Notes that the device is open. Opening it starts the timer, and each write renews it.
    fn held_open(&mut self, written: &[u8], now: Instant) {
        if !self.is_open || !written.is_empty() {
            self.renewed = Some(now);
            self.has_magic_close = written.ends_with(b"V");
        }
        self.is_open = true;
    }

    /// A close stops the timer after a `V`, and otherwise renews it once more.
    fn closed(&mut self, now: Instant) {
        if std::mem::take(&mut self.is_open) {
            self.renewed = (!self.has_magic_close).then_some(now);
        }
    }

    fn has_expired(&self, now: Instant, timeout: Duration) -> bool {
        self.renewed.is_some_and(|renewed| now >= renewed + timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(6);

    #[test]
    fn the_timeout_is_the_one_that_the_guard_has_set_last() {
        let ioctl_log = "ioctl(3, WDIOC_SETTIMEOUT, [5]) = 0 (INJECTED)\n\
                         ioctl(3, WDIOC_SETTIMEOUT, [16]) = 0 (INJECTED)\n\
                         --- SIGHUP {si_signo=SIGHUP} ---\n";

        assert_eq!(timeout_in(ioctl_log), Duration::from_secs(16));
        assert_eq!(timeout_in(""), INITIAL_TIMEOUT);
    }

    #[test]
    fn only_a_close_after_a_v_stops_the_timer() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        for (written, expires) in [(&b"1V"[..], false), (b"V1", true)] {
            // Only the write renews the timer, not the fact that the device stays open.
            let mut timer = Timer::default();
            timer.held_open(written, at(0));
            timer.held_open(b"", at(1));
            assert!(!timer.has_expired(at(5), TIMEOUT) && timer.has_expired(at(6), TIMEOUT));

            // If the first close does not stop the timer, it renews it. The second has no effect.
            timer.closed(at(2));
            timer.closed(at(3));
            assert!(!timer.has_expired(at(7), TIMEOUT));
            assert_eq!(timer.has_expired(at(8), TIMEOUT), expires);
        }
    }
}
