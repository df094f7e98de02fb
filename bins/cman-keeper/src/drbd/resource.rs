//! Reads and changes one DRBD resource, with the programs of `drbd-utils`.
//!
//! A resource has two sets of settings, and both are checked for safety: the *configured* ones in
//! DRBD's files, and the *running* ones in the kernel. All functions block. The main thread of this
//! program, the *keeper*, has to stop services in time, so it must not call them while it has any.

use super::handler::{TRIAL_PASSED, TRIAL_VARIABLE};
use crate::{
    child::{self, RunOptions, Stream},
    log,
};
use cman_io::waker::Waker;
use cman_service::drbd::{
    ConfiguredResource, ResourceState, check_version, risky_running_settings,
    unsafe_running_settings,
};
use cman_types::text::one_line;
use std::{collections::BTreeSet, fs, io::ErrorKind, path::Path, process::Command, time::Duration};

/// A question to the kernel is answered at once, unless the machine is overloaded.
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);
/// A little more than the 121 s after which `drbdadm` gives up by itself.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(130);
/// The description of all resources of a machine fits into this.
const OUTPUT_BYTES_MAX: usize = 4 << 20;
/// This link exists if `drbd.service` is enabled.
const BOOT_LINK: &str = "/etc/systemd/system/multi-user.target.wants/drbd.service";
/// This file names the *helper*: the program through which the kernel calls all of DRBD's handlers.
const HELPER_PARAMETER: &str = "/sys/module/drbd/parameters/usermode_helper";
/// The `PATH` that the kernel gives to the helper.
const HELPER_PATH: &str = "/sbin:/usr/sbin:/bin:/usr/bin";

/// An error is a phrase that becomes part of a message for the operator.
type Result<T> = std::result::Result<T, String>;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Resource<'a> {
    pub(crate) name: &'a str,
    pub(crate) cancel: &'a Waker,
}

impl Resource<'_> {
    /// `None` if the resource is down.
    pub(crate) fn state(self) -> Result<Option<ResourceState>> {
        let arguments = ["events2", "--now", "--statistics", self.name];
        ResourceState::parse(&self.query("drbdsetup", &arguments)?)
    }

    pub(crate) fn is_primary(self) -> Result<bool> {
        Ok(self.state()?.is_some_and(|state| state.is_primary))
    }

    /// Reads the resource from DRBD's files, and lists the settings that are unsafe (DR-02).
    pub(crate) fn configured(self) -> Result<ConfiguredResource> {
        check_version(&self.query("drbdadm", &["--version"])?)?;
        // Without `--dry-run`, this fails while the machine lacks the address of any resource.
        let xml = self.query("drbdadm", &["--dry-run", "dump-xml", "all"])?;
        let mut configured = ConfiguredResource::parse(&xml, self.name)?;

        // `drbd.service` waits for the peer at boot, and unmounts the device without cman's
        // knowledge.
        if Path::new(BOOT_LINK).is_symlink() {
            let problem = "run `systemctl disable drbd.service`, because cman starts the resource";
            configured.problems.push(problem.to_owned());
        }
        if configured.problems.is_empty() {
            configured.problems.extend(self.try_handler().err());
        }
        Ok(configured)
    }

    /// Tests the fence-peer handler, the command by which DRBD asks whether it may go on without
    /// its peer. It is called as the kernel would call it, but with a variable that marks the call
    /// as a test. DRBD calls the handler only once after the loss of its peer, so a failure at that
    /// time would leave all writes suspended.
    fn try_handler(self) -> Result<()> {
        let helper = fs::read_to_string(HELPER_PARAMETER).unwrap_or_else(|_| "drbdadm".to_owned());
        let helper = helper.trim();
        let arguments = ["fence-peer", self.name];
        let mut command = Command::new(helper);
        command.args(arguments).env_clear().env("PATH", HELPER_PATH).env(TRIAL_VARIABLE, "1");

        match self.run_command(&mut command, Stream::Errors, QUERY_TIMEOUT) {
            Ok((status, _)) if status == i32::from(TRIAL_PASSED) => Ok(()),
            Ok((status, errors)) => Err(failure_message(helper, &arguments, status, &errors)),
            Err(error) => Err(format!("`{helper}`: {error}")),
        }
        .map_err(|why| format!("repair the fence-peer handler, which fails its test ({why})"))
    }

    /// What is unsafe about the settings that the kernel is using. The resource must be up.
    pub(crate) fn running_problems(self) -> Result<Vec<String>> {
        Ok(unsafe_running_settings(&self.running_settings()?, self.name))
    }

    fn running_settings(self) -> Result<String> {
        self.query("drbdsetup", &["show", "--show-defaults", self.name])
    }

    /// Checks the settings, and brings the resource up if it is down (DR-02). Returns warnings.
    pub(crate) fn prepare(self) -> Result<Vec<String>> {
        require_no_problems(&self.configured()?.problems)?;

        if self.state()?.is_none()
            && let Err(problem) = self.change(&["up"])
        {
            // `up` needs the replication address. On a direct cable, that address may be missing
            // for as long as the peer is off, which must not keep a current copy from being used.
            if self.attach_only().is_err() {
                // The disk may only be late after a boot. Take the resource down, because one that
                // stayed half up would never be tried again.
                let _stays_half_up = self.change(&["down"]);
                return Err(problem);
            }
            log(&format!("{problem}; attached the disk, and will keep trying to connect"));
        }

        let running = self.running_settings()?;
        require_no_problems(&unsafe_running_settings(&running, self.name))?;
        Ok(risky_running_settings(&running))
    }

    /// Brings the resource up with its disk, but without a connection to the peer.
    fn attach_only(self) -> Result<()> {
        for command in ["down", "new-resource", "new-minor", "attach"] {
            self.change(&[command])?;
        }
        Ok(())
    }

    /// Connects to the peer. DRBD's files are checked again first, because the connection takes its
    /// settings from them, and they could tell DRBD to discard one copy after a split brain.
    pub(crate) fn connect(self) -> Result<()> {
        require_no_problems(&self.configured()?.problems)?;
        self.change(&["connect"])
    }

    /// Runs `drbdadm` with these arguments, followed by the name of the resource.
    pub(crate) fn change(self, arguments: &[&str]) -> Result<()> {
        self.perform("drbdadm", &[arguments, &[self.name]].concat())
    }

    /// Demotes the resource, whose device has the number `minor`. `drbdadm` refuses to work while
    /// any of DRBD's files has a mistake, and a failed stop gets the node fenced. So the fallback
    /// is `drbdsetup`, which reads no files.
    pub(crate) fn make_secondary(self, minor: Option<u64>) -> Result<()> {
        let Err(problem) = self.change(&["secondary"]) else { return Ok(()) };
        let Some(minor) = minor else { return Err(problem) };
        self.perform("drbdsetup", &["secondary", &minor.to_string()]).map_err(|_| problem)
    }

    fn perform(self, program: &str, arguments: &[&str]) -> Result<()> {
        match self.run(program, arguments, Stream::Errors, CHANGE_TIMEOUT)? {
            (0, _) => Ok(()),
            (status, errors) => Err(failure_message(program, arguments, status, &errors)),
        }
    }

    fn query(self, program: &str, arguments: &[&str]) -> Result<String> {
        let (status, output) = self.run(program, arguments, Stream::Output, QUERY_TIMEOUT)?;
        if status == 0 {
            return Ok(output);
        }
        // A run captures only one output stream, so a second run is needed to get the error
        // message.
        let (_, errors) = self.run(program, arguments, Stream::Errors, QUERY_TIMEOUT)?;
        Err(failure_message(program, arguments, status, &errors))
    }

    fn run(
        self,
        program: &str,
        arguments: &[&str],
        stream: Stream,
        timeout: Duration,
    ) -> Result<(i32, String)> {
        match self.run_command(Command::new(program).args(arguments), stream, timeout) {
            Err(child::Error::Spawn(error)) if error.kind() == ErrorKind::NotFound => {
                Err(format!("{program} is missing; install the package drbd-utils"))
            }
            result => {
                result.map_err(|error| format!("`{program} {}`: {error}", arguments.join(" ")))
            }
        }
    }

    fn run_command(
        self,
        command: &mut Command,
        stream: Stream,
        timeout: Duration,
    ) -> std::result::Result<(i32, String), child::Error> {
        let options = RunOptions {
            timeout,
            cancel: self.cancel,
            stream,
            output_bytes_max: OUTPUT_BYTES_MAX,
            starts_daemons: false,
        };
        let (status, output) = child::run(command, options);
        Ok((status?, output))
    }
}

fn require_no_problems(problems: &[String]) -> Result<()> {
    problems.first().map_or(Ok(()), |problem| Err(format!("DRBD is not safe to use: {problem}")))
}

fn failure_message(program: &str, arguments: &[&str], status: i32, errors: &str) -> String {
    // No secret is known here, but anything that looks like a password is masked.
    let errors = child::hide(errors, [].into_iter());
    // The last line only repeats the command that `drbdadm` has run.
    let lines = errors.lines().filter(|line| !line.starts_with("Command '"));
    let words: Vec<_> = lines.flat_map(str::split_whitespace).collect();
    let reason = if words.is_empty() { format!("status {status}") } else { words.join(" ") };
    let reason = one_line(reason.trim_end_matches('.'));
    format!("`{program} {}` has failed: {reason}", arguments.join(" "))
}

/// When the keeper exits, takes down those of the resources that are secondary on this node. The
/// peer then continues at once, whereas it would suspend its writes if this node simply vanished
/// (DR-02).
pub(crate) fn take_down(names: &BTreeSet<String>) {
    let Ok(cancel) = &Waker::new() else { return };
    for name in names {
        let resource = Resource { name, cancel };
        if resource.state().is_ok_and(|state| state.is_some_and(|state| !state.is_primary))
            && let Err(problem) = resource.change(&["down"])
        {
            log(&problem);
        }
    }
}
