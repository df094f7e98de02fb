//! Tests that the watchdog really resets the machine, and measures how long that takes.
//!
//! The other nodes take over after a fixed time, trusting that the watchdog has fired by then. But
//! some devices pass every check of their driver, and still reset late or never. So `--test-reset`
//! starts the watchdog, never renews it, and keeps appending the elapsed time to a file. After the
//! reboot, the last line shows when the machine was reset, and `--test-result` judges that time.

use crate::{Cli, Result, log, programs, reporter::Shared};
use cman_config::{GuardConfig, WatchdogFacts};
use cman_io::{
    clock,
    lock::Lock,
    signals, virtual_machine,
    watchdog::{
        SOFTWARE_DRIVER, Watchdog,
        reset_test::{
            self, FAILED_BEFORE, FILE, NO_RESET, Outcome, hardware_line, has_passed, last_failure,
            state_dir,
        },
    },
};
use cman_quorum::guard::Guard;
use cman_tool_support::{message, print};
use std::{
    fs::{self, File},
    io::Write,
    path::PathBuf,
    thread::{self, Thread, sleep},
    time::{Duration, Instant},
};

/// How often the time is written to the disk.
const INTERVAL: Duration = Duration::from_millis(100);
/// The test gives up after this multiple of the time within which the watchdog should fire.
const PATIENCE: u32 = 3;
/// How often a running guard reads the result again.
const RESULT_INTERVAL: Duration = Duration::from_secs(2);

fn file() -> PathBuf {
    state_dir().join(FILE)
}

/// Keeps reading the result of the last test, and tells the thread that reports to the daemon what
/// is known about the watchdog (FR-21). This runs in a thread of its own, because the disk with the
/// result may hang.
pub(crate) fn follow_result(shared: &Lock<Shared>, reporter: &Thread) -> ! {
    let mut is_in_virtual_machine = None;
    let mut logged = None;
    loop {
        let driver = shared.lock().promise.as_ref().map(|promise| promise.driver.clone());
        let Some(driver) = driver else {
            // The main thread wakes this one when it has opened a watchdog.
            thread::park();
            continue;
        };

        // An unreadable result changes nothing. Before the first reading, the guard is not trusted.
        if let (Ok(text), Ok(boot_id)) = (reset_test::read(&state_dir()), clock::boot_id()) {
            let failure = Outcome::parse(&text).failure();
            let facts = failure.is_none().then(|| WatchdogFacts {
                is_in_virtual_machine: *is_in_virtual_machine
                    .get_or_insert_with(virtual_machine::is_detected),
                is_software: driver == SOFTWARE_DRIVER,
                has_passed_test: has_passed(&text, &boot_id, &hardware_line(&driver)),
            });

            let mut state = shared.lock();
            if state.promise.as_ref().is_some_and(|promise| promise.driver == driver)
                && std::mem::replace(&mut state.facts, facts) != facts
            {
                reporter.unpark();
            }
            drop(state);

            if failure != logged
                && let Some(failure) = &failure
            {
                log(&format!(
                    "in its last test {failure}, so the other nodes do not rely on this guard; \
                     repair the watchdog, and repeat `cman fence watchdog --test`"
                ));
            }
            logged = failure;
        }
        thread::park_timeout(RESULT_INTERVAL);
    }
}

/// Runs the test. Returns only if the machine is not reset.
pub(crate) fn run(cli: &Cli, config: &GuardConfig) -> Result<()> {
    if let Some(program) = programs::running(&config.programs, &cli.markers_dir()).first() {
        return Err(format!("this test resets the machine: stop {program} first").into());
    }
    if cli.armed_file().exists() {
        return Err("the guard has the watchdog: run `systemctl stop cman-guard cman` first".into());
    }

    // If a signal ended the test, its last line could pass for the time of a reset that never came.
    signals::ignore_requests_to_end();

    // The boot id will show whether the machine has rebooted since. An earlier failure is carried
    // over, so that it stands until this test has passed.
    let path = file();
    let has_failed_before = !matches!(last_failure(&state_dir()), Ok(None));
    let mut file =
        File::create(&path).map_err(|why| format!("cannot write {}: {why}", path.display()))?;
    writeln!(file, "{}", clock::boot_id()?)?;
    if has_failed_before {
        writeln!(file, "{FAILED_BEFORE}")?;
    }
    rustix::fs::sync();

    // Start the watchdog, and record the earliest and the latest time at which it should fire.
    let device = config.watchdog.display();
    let mut watchdog = Watchdog::open(&config.watchdog, config.timeout)
        .map_err(|error| format!("cannot use {device}: {error}"))?;
    let start = Instant::now();
    let expected = watchdog.resets_after();
    // A guard counts on having this long to stop its programs, so a reset must not come sooner.
    let earliest = Guard::gives_up_after(watchdog.timeout());
    // This test stops no programs, so they need no time.
    let stop_time = Duration::ZERO;
    // The other nodes count on a reset within this time, so it must not come later.
    let latest = Guard::resets_within(stop_time, expected);
    writeln!(file, "{}", hardware_line(watchdog.driver()))?;
    writeln!(file, "{}\n{}", earliest.as_millis(), latest.as_millis())?;
    message(&format!(
        "{device} should reset this machine within {} s. After the boot, `cman check` warns unless \
         the test has passed.",
        expected.as_secs()
    ));

    while start.elapsed() < expected * PATIENCE {
        file.write_all(format!("{}\n", start.elapsed().as_millis()).as_bytes())?;
        file.sync_data()?;
        sleep(INTERVAL);
    }

    writeln!(file, "{NO_RESET}")?;
    watchdog.disarm()?;
    report()
}

/// Prints the result of the last test. Fails unless the watchdog was on time.
pub(crate) fn report() -> Result<()> {
    let text = fs::read_to_string(file()).map_err(|error| {
        format!("cannot read {}: {error}; run `cman fence watchdog --test` first", file().display())
    })?;
    Ok(print(verdict(&text, &clock::boot_id()?)?)?)
}

/// Judges the file that a test has written. `current_boot` is the boot id of the running system.
fn verdict(text: &str, current_boot: &str) -> Result<String> {
    let outcome = Outcome::parse(text);
    if let Some(failure) = outcome.failure() {
        return Err(format!("{failure}: do not rely on the guard").into());
    }
    let Outcome::Ran { time, earliest, latest } = outcome else {
        return Err("the last test did not begin: run it again".into());
    };
    if text.starts_with(current_boot) {
        return Err("this machine has not been reset since the test began".into());
    }

    let result = format!("reset this machine after {:.1} s", time.as_secs_f32());
    if time < earliest {
        let text =
            format!("the test was interrupted, or the watchdog {result}, which is too early");
        return Err(text.into());
    }
    Ok(format!("The watchdog {result}; the others wait {:.1} s for it.\n", latest.as_secs_f32()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reset_on_time_passes() {
        // The test began in boot "a", and the reset was due between 3750 and 5600 ms. `times` are
        // the lines that followed, and `boot` is the boot in which the file is read.
        let after = |times: &str, boot| {
            verdict(&format!("a\n3750\n5600\n{times}"), boot).unwrap_or_else(|why| why.to_string())
        };

        // The reset may cut the last line short: the final `5` is the beginning of 5000.
        assert!(
            after("0\n4900\n5", "b").starts_with("The watchdog reset this machine after 4.9 s")
        );
        assert!(after("9600\n", "b").contains("after 9.6 s, but the others wait 5.6 s"));
        assert!(after("900\n", "b").contains("too early"));
        assert!(after("4900\n", "a").contains("has not been reset"));
        assert!(after("14900\nno reset\n", "b").contains("did not reset"));
    }
}
