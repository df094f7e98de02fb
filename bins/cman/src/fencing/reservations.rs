//! Reads and changes the SCSI reservation of a disk in a storage array, with the tool that its
//! fence agent uses: `sg_persist` for `fence_scsi`, and `mpathpersist` for `fence_mpath`.
//!
//! A machine *registers* a key with a disk. That alone keeps nobody out: the disk rejects the
//! writes of machines without a key only while a registered machine holds a *reservation*.
//!
//! Nothing here registers a key, and the array refuses each of these changes from a machine that
//! has none. So a node that has been fenced cannot regain its access through this module, however
//! long it was paused (FR-15).

pub(super) use super::reservation_output::Reservation;
use super::{
    agent::{Outcome, Run, Supervisor},
    reservation_output::{parse_keys, parse_reservation},
    signals::Signals,
};
use cman_config::FenceDevice;
use std::time::Duration;

/// The type "write exclusive, registrants only", which both agents use.
const TYPE_ARGUMENT: &str = "--prout-type=5";

/// How often a command is tried. After another machine has changed the reservations, the array
/// fails the next command in order to announce that. Several such announcements can be waiting.
const TRIES_MAX: usize = 4;

/// Why an operation on a disk has not had the result that a fencing needs.
#[derive(Debug)]
pub(super) enum StorageError {
    /// The fencing was interrupted or revoked.
    Cancelled(Outcome),
    /// What is wrong, as a clause.
    Problem(String),
}

/// One disk of a storage agent.
pub(super) struct Disk<'a> {
    pub(super) path: &'a str,
    pub(super) device: &'a FenceDevice,
    pub(super) signals: &'a Signals,
    pub(super) time_limit: Duration,
}

impl Disk<'_> {
    pub(super) fn keys(&self, supervisor: &mut dyn Supervisor) -> Result<Vec<u64>, StorageError> {
        let printed = self.run_tool(&["--in", "--read-keys"], supervisor)?;
        parse_keys(&printed).ok_or_else(|| self.unknown_output())
    }

    pub(super) fn reservation(
        &self,
        supervisor: &mut dyn Supervisor,
    ) -> Result<Reservation, StorageError> {
        let printed = self.run_tool(&["--in", "--read-reservation"], supervisor)?;
        parse_reservation(&printed).ok_or_else(|| self.unknown_output())
    }

    /// Creates a reservation, and returns whether the array has accepted that. The array refuses if
    /// this machine has no key, or if another machine was faster.
    pub(super) fn reserve(
        &self,
        own_key: u64,
        supervisor: &mut dyn Supervisor,
    ) -> Result<bool, StorageError> {
        let own = format!("--param-rk={own_key:x}");
        match self.run_tool(&["--out", "--reserve", TYPE_ARGUMENT, &own], supervisor) {
            Ok(_) => Ok(true),
            Err(StorageError::Problem(_)) => Ok(false),
            Err(cancelled) => Err(cancelled),
        }
    }

    /// Removes the key of another machine, and aborts its commands. If that machine holds the
    /// reservation, it passes to this one in the same step.
    pub(super) fn preempt(
        &self,
        own_key: u64,
        victim_key: u64,
        supervisor: &mut dyn Supervisor,
    ) -> Result<(), StorageError> {
        let own = format!("--param-rk={own_key:x}");
        let victim = format!("--param-sark={victim_key:x}");
        let arguments = ["--out", "--preempt-abort", TYPE_ARGUMENT, &own, &victim];
        self.run_tool(&arguments, supervisor).map(drop)
    }

    /// The agent's tool. Its option `sg_persist_path` or `mpathpersist_path` can give the path.
    fn tool(&self) -> &str {
        let name = match self.device.agent_name() {
            "fence_scsi" => "sg_persist",
            _ => "mpathpersist",
        };
        let path_option = format!("{name}_path");
        let mut options = self.device.options();
        let path = options.find(|option| option.name.replace('-', "_") == path_option);
        path.map_or(name, |option| &option.value)
    }

    /// Returns what the tool has printed. Both tools understand the same arguments.
    fn run_tool(
        &self,
        arguments: &[&str],
        supervisor: &mut dyn Supervisor,
    ) -> Result<String, StorageError> {
        let run = Run {
            program: self.tool(),
            arguments: &[arguments, &[self.path]].concat(),
            variables: &[],
            input: "",
            with_errors: true,
            limit: self.time_limit,
        };

        let mut tries = 0;
        loop {
            tries += 1;
            let (outcome, printed) =
                run.execute_supervised(Some(self.signals), supervisor, || self.time_limit);
            match outcome {
                Outcome::Ended(status) if status.success() => return Ok(printed.all()),
                Outcome::Ended(_) if tries < TRIES_MAX => {}
                Outcome::Interrupted | Outcome::Revoked(_) => {
                    return Err(StorageError::Cancelled(outcome));
                }
                _ => {
                    let command = format!("{} {}", run.program, run.arguments.join(" "));
                    return Err(StorageError::Problem(format!("`{command}` fails: {outcome}")));
                }
            }
        }
    }

    fn unknown_output(&self) -> StorageError {
        let tool = self.tool();
        StorageError::Problem(format!("the output of {tool} for {} is not understood", self.path))
    }
}
