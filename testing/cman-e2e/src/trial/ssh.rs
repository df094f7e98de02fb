//! Machines that the trial reaches by SSH, as a small TOML file describes them.
//!
//! `docs/manual/own-hardware.md` documents the file. Besides the machines, the disk and the
//! address, it can have shell commands that operate a machine from the outside, such as its power
//! switch.

use super::{
    process::run_within,
    storage::Storage,
    testbed::{DEFAULT_TOLERANCE, Operation, Settings, Testbed},
};
use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::Ipv4Addr,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;

const DEFAULT_ALLOWANCE: Duration = Duration::from_secs(15);
/// How long one of the file's commands may run.
const OPERATION_MAX: Duration = Duration::from_secs(120);

/// The trial runs thousands of commands, so they share one connection for each machine. That
/// connection must end soon after its machine has fallen silent, or it would block the next boot's.
const SSH_OPTIONS: [&str; 7] = [
    "BatchMode=yes",
    "ConnectTimeout=15",
    "ServerAliveInterval=3",
    "ServerAliveCountMax=4",
    "ControlMaster=auto",
    "ControlPersist=30",
    "LogLevel=ERROR",
];

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    #[serde(default)]
    storage: Storage,
    disk: String,
    address: Ipv4Addr,
    witness: Option<String>,
    witness_poll_s: Option<u64>,
    watchdog: Option<String>,
    fencing: Option<String>,
    #[serde(default)]
    fenced_machines_keep_running: bool,
    tolerance_s: Option<u64>,
    service_options: Option<String>,
    allowance_s: Option<u64>,
    machine: Vec<Machine>,
    #[serde(default)]
    commands: BTreeMap<Operation, String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Machine {
    name: String,
    /// The destination for `ssh`, if it is not `root@NAME`.
    ssh: Option<String>,
    /// The BMC or the hypervisor, which the commands know as `$CONTROLLER`.
    controller: Option<String>,
}

/// The machines of a file.
#[derive(Debug)]
pub struct SshMachines {
    settings: Settings,
    machines: Vec<Machine>,
    commands: BTreeMap<Operation, String>,
    /// For the sockets of the shared connections.
    sockets: TempDir,
}

impl SshMachines {
    /// Reads and checks the file. It does not contact any machine yet.
    pub fn read(file: &Path) -> Result<Self> {
        let text =
            fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))?;
        Self::parse(&text).with_context(|| {
            format!(
                "{} is not usable; see \"Test your own hardware\" in the manual",
                file.display()
            )
        })
    }

    fn parse(text: &str) -> Result<Self> {
        // A carriage return would become a part of the commands that span several lines.
        let file: File = toml::from_str(&text.replace("\r\n", "\n"))?;
        file.check()?;

        let settings = Settings {
            names: file.machine.iter().map(|machine| machine.name.clone()).collect(),
            storage: file.storage,
            disk: file.disk,
            address: file.address,
            witness: file.witness,
            witness_poll: file.witness_poll_s.map(Duration::from_secs),
            watchdog: file.watchdog,
            fencing: file.fencing,
            fenced_machines_keep_running: file.fenced_machines_keep_running,
            tolerance: file.tolerance_s.map_or(DEFAULT_TOLERANCE, Duration::from_secs),
            service_options: file.service_options,
            allowance: file.allowance_s.map_or(DEFAULT_ALLOWANCE, Duration::from_secs),
        };
        let machines = Self {
            settings,
            machines: file.machine,
            commands: file.commands,
            sockets: TempDir::new()?,
        };
        for device in
            [machines.settings.disk.as_str()].into_iter().chain(machines.settings.witness_disk())
        {
            ensure!(
                device.starts_with("/dev/") && is_plain_word(device, "/:_+"),
                "the disk {device:?} is not a path below /dev that consists of letters, digits \
                 and /:_+.-"
            );
        }
        Ok(machines)
    }
}

impl File {
    fn check(&self) -> Result<()> {
        let count = self.machine.len();
        ensure!((2..=3).contains(&count), "it has {count} tables [[machine]]; expected 2 or 3");
        let mut names = BTreeSet::new();
        for Machine { name, .. } in &self.machine {
            ensure!(is_plain_word(name, ""), "the name {name:?} is not a host name");
            let short_name = name.split('.').next().unwrap_or_default();
            ensure!(names.insert(short_name), "two machines have the name {short_name}");
        }

        ensure!(
            count == 2 || self.witness.is_none() && self.witness_poll_s.is_none(),
            "three machines need no witness; remove `witness` and `witness_poll_s`"
        );
        if let Some(witness) = &self.witness {
            // The trial has to recognise a disk, so that it can inspect it.
            let scheme = witness.split_once("://").map(|(scheme, _)| scheme);
            ensure!(
                scheme.is_some_and(|scheme| is_plain_word(scheme, "")),
                "`witness` is {witness:?}; expected a URL without quotes, such as disk:///dev/sdc"
            );
        }
        self.check_storage()?;
        ensure!(
            self.fencing.as_ref().is_none_or(|commands| !commands.trim().is_empty()),
            "`fencing` is empty; expected commands such as `cman fence add`"
        );
        if let Some(driver) = &self.watchdog {
            ensure!(
                is_plain_word(driver, "_"),
                "`watchdog` is {driver:?}; expected the name of a kernel module"
            );
        }
        for (key, seconds, allowed) in [
            ("tolerance_s", self.tolerance_s, 5..=300),
            ("allowance_s", self.allowance_s, 3..=600),
            ("witness_poll_s", self.witness_poll_s, 1..=60),
        ] {
            if let Some(seconds) = seconds
                && !allowed.contains(&seconds)
            {
                bail!("`{key}` is {seconds}; expected {} to {}", allowed.start(), allowed.end());
            }
        }
        self.check_commands()
    }

    fn check_storage(&self) -> Result<()> {
        let has_fencing = self.watchdog.is_some() || self.fencing.is_some();
        match self.storage {
            Storage::SharedDisk => ensure!(
                has_fencing,
                "a database on a shared disk needs fencing; add `watchdog`, `fencing` or both"
            ),
            Storage::Copies => {
                ensure!(
                    !has_fencing && !self.fenced_machines_keep_running,
                    "copies are tried without fencing; remove `watchdog`, `fencing` and \
                     `fenced_machines_keep_running`"
                );
                ensure!(
                    self.witness.is_some() || self.machine.len() == 3,
                    "copies need a tie-breaker; add `witness` or a third machine"
                );
            }
        }
        Ok(())
    }

    fn check_commands(&self) -> Result<()> {
        let has_controllers = self.machine.iter().all(|machine| machine.controller.is_some());
        for (operation, command) in &self.commands {
            ensure!(!command.trim().is_empty(), "the command `{operation}` is empty");
            ensure!(
                has_controllers || !command.contains("CONTROLLER"),
                "`{operation}` uses $CONTROLLER, so each [[machine]] needs a `controller`"
            );
            if let Some(repair) = operation.repair() {
                ensure!(
                    self.commands.contains_key(&repair),
                    "[commands] has `{operation}`, so it also needs `{repair}`"
                );
            }
        }
        Ok(())
    }
}

/// Whether a text can be put into a script as it is. `more` lists further allowed characters.
fn is_plain_word(text: &str, more: &str) -> bool {
    let is_allowed = |character: char| {
        character.is_ascii_alphanumeric() || ".-".contains(character) || more.contains(character)
    };
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_allowed)
}

impl Testbed for SshMachines {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn command(&self, machine: usize, script: &str) -> Result<Command> {
        let Machine { name, ssh, .. } = &self.machines[machine - 1];
        let mut command = Command::new("ssh");
        for option in SSH_OPTIONS {
            command.args(["-o", option]);
        }
        command.arg("-S").arg(self.sockets.path().join(machine.to_string()));
        command.arg("--").arg(ssh.clone().unwrap_or_else(|| format!("root@{name}")));

        // ssh passes the command to root's login shell, which removes one level of quotes.
        let quoted = script.replace('\'', r"'\''");
        command.arg(format!("LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive sh -ec '{quoted}'"));
        Ok(command)
    }

    fn offers(&self, operation: Operation) -> bool {
        self.commands.contains_key(&operation)
    }

    fn operate(&self, machine: usize, operation: Operation) -> Result<()> {
        let Machine { name, controller, .. } = &self.machines[machine - 1];
        let script = self
            .commands
            .get(&operation)
            .with_context(|| format!("the file has no `{operation}`"))?;
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).env("NAME", name);
        shell.env("CONTROLLER", controller.as_deref().unwrap_or_default());
        run_within(shell, Stdio::null(), OPERATION_MAX)
            .with_context(|| format!("`{operation}` for {name}"))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: &str = "disk = '/dev/sdb'\naddress = '10.77.0.50'\nwatchdog = 'iTCO_wdt'\n";
    const MACHINES: &str =
        "[[machine]]\nname = 'a'\ncontroller = 'bmc-a'\n[[machine]]\nname = 'b'\n";

    #[test]
    fn a_mistake_in_the_file_is_named() {
        let valid = format!("{SETTINGS}{MACHINES}");
        let copies = format!("storage = 'copies'\n{valid}");
        for (text, expected) in [
            (copies.clone(), "without fencing"),
            (copies.replace("watchdog = 'iTCO_wdt'", ""), "need a tie-breaker"),
            (format!("disc = 'x'\n{valid}"), "unknown field `disc`"),
            (format!("{SETTINGS}[[machine]]\nname = 'a'"), "expected 2 or 3"),
            (valid.replace("'b'", "'a'"), "two machines have the name a"),
            (valid.replace("'b'", "'a.example.org'"), "two machines have the name a"),
            (format!("witness = '/dev/sdc'\n{valid}"), "expected a URL"),
            (format!("witness = \"'disk:///dev/sdc'\"\n{valid}"), "expected a URL"),
            (format!("fencing = ''\n{valid}"), "`fencing` is empty"),
            (format!("{valid}[commands]\npower_on = ''"), "`power_on` is empty"),
            (format!("{valid}[commands]\npower_on = 'ssh $CONTROLLER'"), "needs a `controller`"),
            (valid.replace("'b'", "'b; reboot'"), "is not a host name"),
            (valid.replace("/dev/sdb", "/dev/sdb /dev/sda"), "is not a path below /dev"),
            (valid.replace("watchdog = 'iTCO_wdt'", ""), "needs fencing"),
            (format!("tolerance_s = 0\n{valid}"), "expected 5 to 300"),
            (format!("{valid}[commands]\npause = 'true'"), "also needs `resume`"),
            (format!("{valid}[commands]\npoweroff = 'true'"), "unknown variant `poweroff`"),
        ] {
            let error = format!("{:#}", SshMachines::parse(&text).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_file_from_windows_gives_the_same_commands() {
        let text = format!("fencing = '''\none\ntwo\n'''\n{SETTINGS}{MACHINES}");
        let machines = SshMachines::parse(&text.replace('\n', "\r\n")).unwrap();

        assert_eq!(machines.settings.fencing.as_deref(), Some("one\ntwo\n"));
    }

    #[test]
    fn a_command_knows_its_machine_and_its_controller() {
        let commands = "[commands]\npower_on = 'test $NAME:$CONTROLLER = a:bmc-a'";
        let text = format!("{SETTINGS}{MACHINES}controller = 'bmc-b'\n{commands}");
        let machines = SshMachines::parse(&text).unwrap();

        machines.operate(1, Operation::PowerOn).unwrap();
        let error = machines.operate(2, Operation::PowerOn).unwrap_err();
        assert_eq!(error.to_string(), "`power_on` for b");
        assert!(!machines.offers(Operation::PowerOff));
    }
}
