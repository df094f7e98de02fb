//! A watchdog device: it resets the machine unless it is renewed in time.

pub mod deadline;
mod driver;
mod holder;
pub mod reset_test;

use driver::Driver;
use holder::Holder;
use rustix::{
    fs::{major, minor},
    io::Errno,
    ioctl::{Opcode, Updater, ioctl, opcode},
};
use std::{
    ffi::c_int,
    fs::{File, OpenOptions},
    io::{self, Write},
    os::unix::fs::MetadataExt,
    path::Path,
    time::Duration,
};

/// The answer to [`GET_SUPPORT`].
#[derive(Default)]
#[repr(C)]
struct Support {
    flags: u32,
    firmware_version: u32,
    identity: [u8; 32],
}

/// The name of the driver `softdog`, which is only a timer of the kernel.
pub const SOFTWARE_DRIVER: &str = "Software Watchdog";
/// Writing this character lets the watchdog stop when its device is closed.
const MAGIC_CLOSE: &[u8] = b"V";
/// The major and minor number of `/dev/watchdog`, which is an alias of the first device.
const FIRST_DEVICE: (u32, u32) = (10, 130);
/// `WDIOC_GETSUPPORT`.
const GET_SUPPORT: Opcode = opcode::read::<Support>(b'W', 0);
/// `WDIOC_SETTIMEOUT`: it takes seconds, and returns those that the driver really uses.
const SET_TIMEOUT: Opcode = opcode::read_write::<c_int>(b'W', 6);

/// An open watchdog. If the process ends without [`Self::disarm`], the machine is reset.
#[derive(Debug)]
pub struct Watchdog {
    device: File,
    driver: Driver,
    timeout: Duration,
    holder: Holder,
}

impl Watchdog {
    /// Opens a device, which starts its countdown, and sets its timeout in whole seconds.
    ///
    /// # Errors
    /// When there is no such device, another program has it, or it may not reset the machine.
    pub fn open(path: &Path, timeout: Duration) -> io::Result<Self> {
        let mut device = OpenOptions::new().write(true).open(path)?;
        // Nothing may be written to a file or a disk that was named by mistake.
        let support = support_of(&device)?;
        match driver_of(&device, &support).and_then(|driver| {
            Ok((driver, set_timeout(&device, timeout)?, Holder::start(&device)?))
        }) {
            Ok((driver, timeout, holder)) => {
                let mut watchdog = Self { device, driver, timeout, holder };
                watchdog.holder.outlive_by(watchdog.resets_after());
                Ok(watchdog)
            }
            Err(error) => {
                // Opening the device has started the countdown, so try to stop it again.
                let _keeps_counting = device.write_all(MAGIC_CLOSE);
                Err(error)
            }
        }
    }

    /// Sets another timeout in whole seconds, and restarts the countdown.
    ///
    /// # Errors
    /// When the driver refuses.
    pub fn set_timeout(&mut self, timeout: Duration) -> io::Result<()> {
        self.timeout = set_timeout(&self.device, timeout)?;
        self.holder.outlive_by(self.resets_after());
        Ok(())
    }

    /// The name of the driver.
    #[must_use]
    pub fn driver(&self) -> &str {
        &self.driver.name
    }

    /// False if the driver has `nowayout`.
    #[must_use]
    pub const fn can_be_stopped(&self) -> bool {
        self.driver.can_be_stopped
    }

    /// The longest time from the last renewal to the reset.
    #[must_use]
    pub fn resets_after(&self) -> Duration {
        self.timeout * self.driver.expiries
    }

    /// The time within which it has to be renewed, as the driver has it.
    #[must_use]
    pub const fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Restarts the countdown.
    ///
    /// # Errors
    /// When the driver refuses.
    pub fn renew(&mut self) -> io::Result<()> {
        self.device.write_all(b"1")
    }

    /// Lets the watchdog stop when this is dropped, if [`Self::can_be_stopped`].
    ///
    /// # Errors
    /// When the driver refuses.
    pub fn disarm(&mut self) -> io::Result<()> {
        self.device.write_all(MAGIC_CLOSE)?;
        self.holder.end();
        Ok(())
    }
}

fn support_of(device: &File) -> io::Result<Support> {
    let mut support = Support::default();
    // SAFETY: this request writes one structure of this layout.
    let request = unsafe { Updater::<GET_SUPPORT, Support>::new(&mut support) };
    // SAFETY: the request is that of all watchdog drivers; other devices refuse it.
    unsafe { ioctl(device, request) }.map_err(refusal)?;
    Ok(support)
}

fn driver_of(device: &File, support: &Support) -> io::Result<Driver> {
    let name = support.identity.split(|byte| *byte == 0).next().unwrap_or_default();
    let number = device.metadata()?.rdev();
    let directory = match (major(number), minor(number)) {
        FIRST_DEVICE => "class/watchdog/watchdog0".to_owned(),
        (major, minor) => format!("dev/char/{major}:{minor}"),
    };
    Driver::new(&String::from_utf8_lossy(name), support.flags, Path::new("/"), &directory)
        .map_err(io::Error::other)
}

/// Returns the timeout that the driver uses.
fn set_timeout(device: &File, timeout: Duration) -> io::Result<Duration> {
    let mut seconds = c_int::try_from(timeout.as_secs()).unwrap_or(c_int::MAX);
    // SAFETY: this request reads and writes one number of this type.
    let request = unsafe { Updater::<SET_TIMEOUT, c_int>::new(&mut seconds) };
    // SAFETY: the request is that of all watchdog drivers; other devices refuse it.
    unsafe { ioctl(device, request) }.map_err(refusal)?;
    Ok(Duration::from_secs(u64::try_from(seconds).unwrap_or_default()))
}

fn refusal(error: Errno) -> io::Error {
    match error {
        Errno::NOTTY | Errno::OPNOTSUPP => {
            io::Error::other("it is no watchdog, or its timeout is fixed")
        }
        Errno::INVAL => io::Error::other("its driver does not accept this `timeout`"),
        error => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_files_are_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = Watchdog::open(file.path(), Duration::from_secs(5)).unwrap_err();
        assert!(error.to_string().contains("no watchdog"), "{error}");
        assert_eq!(std::fs::read(file.path()).unwrap(), b"", "it was written to");
    }
}
