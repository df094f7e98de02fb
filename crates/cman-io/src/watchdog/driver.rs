//! Decides whether the driver of a watchdog can be relied on to reset the machine, and finds out
//! when it does so. Some drivers can be set up to do nothing, and some stop counting when their
//! process crashes.

use std::{fs, path::Path};

/// `WDIOF_MAGICCLOSE`: the device counts on if its process ends without the character `V`.
const MAGIC_CLOSE: u32 = 0x0100;
/// `WDIOF_ALARMONLY`: the device raises an alarm, and resets nothing.
const ALARM_ONLY: u32 = 0x0400;

/// A driver that resets the machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Driver {
    pub(super) name: String,
    /// How often the timeout has to expire before the reset. Intel's `iTCO_wdt` ignores the first
    /// time.
    pub(super) expiries: u32,
    /// False if the driver has the option `nowayout`.
    pub(super) can_be_stopped: bool,
}

impl Driver {
    /// Examines a driver. `name` and `flags` are its answer to `WDIOC_GETSUPPORT`, and `device` is
    /// its directory below `/sys`. `root` is `/`, except in tests. The error says why the driver is
    /// not reliable.
    pub(super) fn new(name: &str, flags: u32, root: &Path, device: &str) -> Result<Self, String> {
        let read = |file: &str| fs::read_to_string(root.join(file)).unwrap_or_default();
        let is_set = |file: &str| matches!(read(file).trim(), "1" | "Y");
        let ipmi = |parameter| format!("sys/module/ipmi_watchdog/parameters/{parameter}");

        let never_resets = match name {
            super::SOFTWARE_DRIVER => has_soft_noboot(root),
            "IPMI" => read(&ipmi("action")).trim() == "none",
            _ => false,
        };
        if never_resets || flags & ALARM_ONLY != 0 {
            return Err(format!("its driver ({name}) is set up to reset nothing"));
        }
        // Old drivers, such as that of IPMI, name no flags at all.
        if flags != 0 && flags & MAGIC_CLOSE == 0 {
            return Err(format!("its driver ({name}) stops counting if the guard crashes"));
        }

        let nowayout =
            if name == "IPMI" { ipmi("nowayout") } else { format!("sys/{device}/nowayout") };
        Ok(Self {
            name: if name.is_empty() { "unknown driver" } else { name }.to_owned(),
            expiries: if name == "iTCO_wdt" { 2 } else { 1 },
            can_be_stopped: !is_set(&nowayout),
        })
    }
}

/// Whether softdog only logs its expiry. If `/sys` does not show this parameter, it is
/// looked for in the options of modprobe and on the kernel's command line.
fn has_soft_noboot(root: &Path) -> bool {
    let shown = fs::read_to_string(root.join("sys/module/softdog/parameters/soft_noboot"));
    if let Ok(value) = shown {
        return value.trim() != "0";
    }
    let directories = ["etc", "run", "usr/lib"].map(|top| root.join(top).join("modprobe.d"));
    let files =
        directories.iter().flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
    let files = files.filter(|file| file.extension() == Some("conf".as_ref()));
    files.chain([root.join("proc/cmdline")]).flat_map(fs::read_to_string).any(|text| {
        text.lines()
            .any(|line| !line.trim_start().starts_with('#') && line.contains("soft_noboot=1"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Examines a driver on a machine that has only this one file.
    fn judge(name: &str, flags: u32, (file, content): (&str, &str)) -> Result<Driver, String> {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join(file);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, content).unwrap();
        Driver::new(name, flags, root.path(), "class/watchdog/watchdog0")
    }

    /// The flags of a typical driver: it has a settable timeout, keep-alive pings and magic close.
    const USUAL: u32 = 0x8180;
    const NO_FILE: (&str, &str) = ("other", "");

    #[test]
    fn drivers_that_may_not_reset_are_refused() {
        for (name, flags, file) in [
            ("a", USUAL & !MAGIC_CLOSE, NO_FILE),
            ("a", USUAL | ALARM_ONLY, NO_FILE),
            ("Software Watchdog", USUAL, ("sys/module/softdog/parameters/soft_noboot", "1\n")),
            (
                "Software Watchdog",
                USUAL,
                ("etc/modprobe.d/a.conf", "options softdog soft_noboot=1"),
            ),
            ("IPMI", 0, ("sys/module/ipmi_watchdog/parameters/action", "none\n")),
        ] {
            assert!(judge(name, flags, file).is_err(), "{name} {flags} {file:?}");
        }
        assert!(judge("Software Watchdog", USUAL, NO_FILE).is_ok());
    }

    #[test]
    fn the_second_expiry_and_nowayout_are_known() {
        let traits = |name, flags, file| {
            judge(name, flags, file).map(|driver| (driver.expiries, driver.can_be_stopped))
        };
        assert_eq!(traits("iTCO_wdt", USUAL, NO_FILE), Ok((2, true)));
        assert_eq!(
            traits("a", USUAL, ("sys/class/watchdog/watchdog0/nowayout", "1\n")),
            Ok((1, false))
        );
        assert_eq!(
            traits("IPMI", 0, ("sys/module/ipmi_watchdog/parameters/nowayout", "Y\n")),
            Ok((1, false))
        );
    }
}
