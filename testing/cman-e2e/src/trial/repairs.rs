//! Keeps track of the faults that are in effect, so that each of them is repaired in the end.
//!
//! A repair is registered before its fault is caused. It may fail at first, for example because a
//! second fault has switched its machine off. It then stays on the list until [`Repairs::finish`].
//!
//! A fault inside a machine must also end if the trial is killed or loses its network. So the
//! script that repairs it is stored on that machine, together with a timer that runs it.

use super::{
    servers::{Servers, WAIT_MAX},
    testbed::Operation,
};
use crate::poll::{self, Interval};
use anyhow::{Context, Result};
use std::{
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

/// Where a machine keeps the scripts that repair its faults. Some faults survive a reboot.
const DIRECTORY: &str = "/var/lib/cman-trial";

/// What ends a fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Repair {
    Operation(usize, Operation),
    /// A script on this machine.
    Script(usize, String),
    /// A command for the whole cluster, which any machine can give.
    Command(String),
}

/// The repairs that are still due.
pub(super) struct Repairs<'a> {
    servers: Servers<'a>,
    due: Mutex<Vec<Repair>>,
    /// Counts the stored scripts, so that each has a name of its own.
    scripts: AtomicU32,
}

impl<'a> Repairs<'a> {
    pub(super) fn new(servers: Servers<'a>) -> Self {
        Self { servers, due: Mutex::default(), scripts: AtomicU32::new(0) }
    }

    fn due(&self) -> MutexGuard<'_, Vec<Repair>> {
        self.due.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a repair is due.
    pub(super) fn register(&self, repair: Repair) -> Repair {
        self.due().push(repair.clone());
        repair
    }

    /// Registers the script `undo` for a machine. Returns that repair, and the script that must go
    /// before the fault: it stores `undo` on the machine, and has it run after `limit` at the
    /// latest.
    pub(super) fn register_script(
        &self,
        machine: usize,
        undo: &str,
        limit: Duration,
    ) -> (Repair, String) {
        let number = self.scripts.fetch_add(1, Ordering::Relaxed);
        let file = format!("{DIRECTORY}/repair-{}-{number}", std::process::id());
        let repair = format!("test ! -e {file} || {{ sh -e {file} && rm -f {file}; }}");
        let seconds = limit.as_secs_f64();
        // The timer leaves the file in place. If the machine is so slow that the fault begins only
        // after the timer, the trial can still repair it.
        let arm = format!(
            "mkdir -p {DIRECTORY}
cat >{file} <<'END'
{undo}
END
sync {file} {DIRECTORY}
setsid --fork sh -c 'sleep {seconds:.2}; sh -e {file}' </dev/null >/dev/null 2>&1"
        );
        (self.register(Repair::Script(machine, repair)), arm)
    }

    /// Registers a repair that reboots a machine. It succeeds once the machine has booted anew, for
    /// whatever reason.
    pub(super) fn register_reboot(&self, machine: usize) -> Result<Repair> {
        let boot_id = self.servers.boot_id(machine)?;
        let script = format!(
            "grep -q {} /proc/sys/kernel/random/boot_id || exit 0; systemctl reboot; exit 1",
            boot_id.trim()
        );
        Ok(self.register(Repair::Script(machine, script)))
    }

    /// Tries a repair once, and takes it off the list if it has succeeded.
    pub(super) fn attempt(&self, repair: &Repair) -> Result<()> {
        let servers = self.servers;
        match repair {
            Repair::Operation(machine, operation) => self.operate(*machine, *operation)?,
            Repair::Script(machine, script) => drop(servers.run(*machine, script)?),
            Repair::Command(command) => {
                // A node without quorum may not know that there is anything to undo.
                let command = format!("cman wait --quorum --timeout 1; {command}");
                let mut result = servers.run(1, &command);
                for machine in servers.others(1) {
                    result = result.or_else(|_| servers.run(machine, &command));
                }
                result?;
            }
        }
        let mut due = self.due();
        if let Some(index) = due.iter().position(|other| other == repair) {
            due.remove(index);
        }
        Ok(())
    }

    fn operate(&self, machine: usize, operation: Operation) -> Result<()> {
        let servers = self.servers;
        let result = servers.testbed.operate(machine, operation);
        // A hypervisor refuses to start or to resume a machine that is already running.
        if matches!(operation, Operation::PowerOn | Operation::Resume) {
            return result.or_else(|error| servers.boot_id(machine).map(drop).map_err(|_| error));
        }
        result
    }

    /// Switches a machine on, unless it answers. Fails unless it answered.
    pub(super) fn revive(&self, machine: usize) -> Result<()> {
        let answer = self.servers.boot_id(machine);
        if answer.is_err() && self.servers.testbed.offers(Operation::PowerOn) {
            let _is_on_already = self.servers.testbed.operate(machine, Operation::PowerOn);
        }
        answer.map(drop)
    }

    /// Repairs all faults, and waits until all machines answer. Ctrl-C does not end this.
    ///
    /// A command for the cluster needs quorum, and so may be due for longer than the others.
    pub(super) fn finish(&self) -> Result<()> {
        let mut last = Ok(());
        poll::until(WAIT_MAX, Interval::growing_ms(200, 3000), || {
            let due = self.due().clone();
            let results: Vec<_> = due.iter().map(|repair| self.attempt(repair)).collect();
            let revived = self.servers.on_all(|machine| self.revive(machine));
            last = revived.and_then(|_| results.into_iter().collect());
            Ok(last.is_ok())
        })?;
        last.with_context(|| {
            format!("these repairs have failed, so make them by hand: {:?}", self.due())
        })
    }
}

/// Runs the repairs that a killed trial has left on a machine which has rebooted since.
pub(super) fn run_leftovers(servers: Servers<'_>, machine: usize) -> Result<()> {
    let script = format!(
        "for file in {DIRECTORY}/repair-*; do test ! -e $file || {{ sh -e $file; rm $file; }}; done"
    );
    servers.run(machine, &script).map(drop)
}
