//! Makes sure that a fencing by `fence_mpath` or `fence_scsi` keeps its victim out (FR-15).
//!
//! Each node registers a *key* with the shared disks, and these agents fence a node by removing its
//! key. They report success as soon as no disk has the victim's key. But a disk rejects machines
//! without a key only while some machine holds a SCSI *reservation* on it. So the fencing counts
//! only if each disk then shows a reservation, and no key of the victim. The fencing node first
//! creates any reservation that is missing, so that the failover can still succeed.
//!
//! A [`Supervisor`] is asked before and while a program runs, and *revokes* the fencing if its
//! reason has gone, for example because the victim has rejoined. A [`Target`] is a node with its
//! fence devices: `self.target` is the victim, and `own` is this node.

use super::{
    agent::{Moment, Outcome, Supervisor},
    agent_runs::AgentRunner,
    options_file,
    report::{Report, StepReport},
    reservations::{Disk, Reservation, StorageError},
    status::{Answer, SILENT},
    target::Target,
};
use cman_config::{DISKS_OPTION, FenceDevice, FenceOption};
use cman_tool_support::Failure;
use cman_verdict::failover::AGENT_TIME_LIMIT;

/// The agents compare keys as text with what the tools print: hexadecimal, in lower case, and
/// without a prefix. They would register a key in another form, but never find and remove it.
pub(super) fn value_for_agent(device: &FenceDevice, option: &FenceOption) -> String {
    match device.reservation_key_in(option) {
        Some(key) => format!("{key:x}"),
        None => option.value.clone(),
    }
}

/// The key by which a storage agent knows a node. `None` if the configuration gives none, and the
/// agent makes one up.
fn key_of(device: &FenceDevice) -> Option<u64> {
    // The agents prefer `key` to its other names.
    let option = |name| device.options().find(|option| option.name == name);
    device.reservation_key_in(["key", "plug", "port"].into_iter().find_map(option)?)
}

/// The keys that the configuration gives a node for one disk. Its `<unfence>` and its methods
/// should agree on one key. If they do not, the one that the node registers comes first.
fn keys_for_disk(node: &Target, disk: &str) -> Vec<u64> {
    let methods = node.methods().unwrap_or_default();
    let fencing = methods.iter().flat_map(|method| method.devices.iter().flatten());
    let devices = node.unfence_devices().unwrap_or_default().iter().chain(fencing);
    let devices = devices.map(options_file::merged);
    let devices = devices.filter(|device| device.disks().contains(&disk));
    devices.filter_map(|device| key_of(&device)).collect()
}

/// Fails unless the reservation that was found keeps out exactly the machines without a key.
fn require_reservation(disk: &Disk<'_>, found: Reservation) -> Result<(), StorageError> {
    let problem = match found {
        Reservation::ForRegistrants => return Ok(()),
        Reservation::Missing => "has no reservation, so every machine can write to it",
        Reservation::OtherType => "has a reservation of a type that the agent does not use",
    };
    Err(StorageError::Problem(format!("{} {problem}", disk.path)))
}

impl<'a> AgentRunner<'a> {
    /// Runs a storage agent to fence the node, and succeeds only if its disks then keep the node
    /// out. A failure of the agent itself is returned as its outcome.
    pub(super) fn fence_at_storage(
        &mut self,
        step: StepReport,
        device: &FenceDevice,
        supervisor: &mut dyn Supervisor,
    ) -> Result<Outcome, StorageError> {
        let merged = options_file::merged(device);
        let disks = self.disks_of(&merged);
        // This node needs a key of its own to prepare the disks. If it is fencing itself, that key
        // is the one to be removed, so the steps that rely on it are skipped.
        let own = Target::own(self.request).filter(|own| own.node.id != self.target.node.id);

        if let Some(own) = &own {
            self.require_own_key(own, supervisor)?;
            for disk in &disks {
                self.prepare_disk(disk, own, supervisor)?;
            }
        }

        let outcome = self.run(step, device, supervisor);
        if !outcome.is_success() {
            return Ok(outcome);
        }

        // Suppose that the victim has rebooted and rejoined while the agent ran. A requested
        // fencing may then finish its agent, but may not start another program (FR-10). The checks
        // below belong to the agent's run, so they are supervised like an agent that is already
        // running.
        let supervisor = &mut |_| supervisor.check(Moment::During);
        for disk in &disks {
            self.require_victim_locked_out(disk, supervisor)?;
        }
        Ok(outcome)
    }

    /// Checks that each disk of a device has a reservation, and creates those that are missing.
    /// Returns whether this node has created one.
    pub(super) fn maintain_reservations(
        &self,
        device: &FenceDevice,
        own: &Target,
        supervisor: &mut dyn Supervisor,
    ) -> Result<bool, StorageError> {
        let mut has_reserved = false;
        for disk in self.disks_of(&options_file::merged(device)) {
            let mut found = disk.reservation(supervisor)?;
            if found == Reservation::Missing
                && let Some(&own_key) = keys_for_disk(own, disk.path).first()
            {
                has_reserved |= disk.reserve(own_key, supervisor)?;
                found = disk.reservation(supervisor)?;
            }
            require_reservation(&disk, found)?;
        }
        Ok(has_reserved)
    }

    fn disks_of<'d>(&self, device: &'d FenceDevice) -> Vec<Disk<'d>>
    where
        'a: 'd,
    {
        let time_limit = self.request.timeout.unwrap_or(AGENT_TIME_LIMIT);
        let disk = |path| Disk { path, device, signals: self.signals, time_limit };
        device.disks().into_iter().map(disk).collect()
    }

    /// Reserves the disk and removes the victim's key, in the cases in which the agent would do
    /// that unsafely. Both steps need this node's key, so they are skipped if that is unknown.
    fn prepare_disk(
        &self,
        disk: &Disk<'_>,
        own: &Target,
        supervisor: &mut dyn Supervisor,
    ) -> Result<(), StorageError> {
        let Some(&own_key) = keys_for_disk(own, disk.path).first() else { return Ok(()) };

        // The agent's `on` would reserve the disk too, but would first register this node's key,
        // even if this node has been fenced in the meantime.
        if disk.reservation(supervisor)? == Reservation::Missing
            && disk.reserve(own_key, supervisor)?
        {
            self.messages.write(&format!("{} had no reservation, and has one now.", disk.path));
        }

        // Newer versions of `fence_scsi` also register this node's key in their `off`, unless the
        // victim's key is gone already. Two nodes could then fence each other, and both succeed.
        if disk.device.agent_name() == "fence_scsi"
            && let Some(victim_key) = key_of(disk.device)
            && victim_key != own_key
            && disk.keys(supervisor)?.contains(&victim_key)
        {
            disk.preempt(own_key, victim_key, supervisor)?;
        }
        Ok(())
    }

    /// Fails unless the disk has a reservation and no key of the victim. The reservation is read
    /// last, because it ends if its holder gives up its key.
    fn require_victim_locked_out(
        &self,
        disk: &Disk<'_>,
        supervisor: &mut dyn Supervisor,
    ) -> Result<(), StorageError> {
        let victim_keys = keys_for_disk(self.target, disk.path);
        if let Some(key) = disk.keys(supervisor)?.iter().find(|key| victim_keys.contains(key)) {
            let victim = &self.target.node.name;
            let problem = format!("{} still has the key {key:#x} of {victim}", disk.path);
            return Err(StorageError::Problem(problem));
        }
        require_reservation(disk, disk.reservation(supervisor)?)
    }

    /// Asks a device whether the node has access to *each* of its disks, with one query per disk.
    pub(super) fn ask_about_access(
        &mut self,
        device: &FenceDevice,
        supervisor: &mut dyn Supervisor,
    ) -> Answer {
        let disks = device.disks();
        if disks.len() < 2 {
            return self.ask(None, device, supervisor);
        }
        let mut worst = Answer::On;
        for disk in disks {
            match self.ask(None, &device.with_option(DISKS_OPTION, disk), supervisor) {
                Answer::Off => return Answer::Off,
                Answer::On => {}
                other => worst = other,
            }
        }
        worst
    }

    /// Fails if the disks no longer have the key of this node. It may then have been fenced itself,
    /// and must not run an agent that could register its key again.
    fn require_own_key(
        &self,
        own: &Target,
        supervisor: &mut dyn Supervisor,
    ) -> Result<(), StorageError> {
        let mut runner =
            AgentRunner { target: own, messages: SILENT, report: Report::default(), ..*self };
        let methods = own.methods().unwrap_or_default();
        let own_devices = methods.iter().flat_map(|method| method.devices.iter().flatten());
        for device in own_devices.filter(|device| device.has_storage_agent()) {
            let problem = match runner.ask_about_access(device, supervisor) {
                Answer::On | Answer::Reachable | Answer::NotAsked => continue,
                Answer::Off => format!(
                    "{name} has no key for {own}, so it may have lost its reservations, and cannot \
                     keep {victim} out; `cman fence unfence` on {own} restores them",
                    name = device.name(),
                    own = own.node.name,
                    victim = self.target.node.name,
                ),
                Answer::Undescribed => format!("`{} -o metadata` fails", device.agent()),
                Answer::Failed => runner.report.problems(),
            };
            // The query may have failed only because the supervisor has ended it. Asking the
            // supervisor again tells that apart from a problem of the disks.
            return Err(match supervisor.check(Moment::During) {
                Ok(()) => StorageError::Problem(problem),
                Err(why) => StorageError::Cancelled(Outcome::Revoked(why)),
            });
        }
        Ok(())
    }

    /// Refuses to unfence another node at the storage. A key is registered over the paths of the
    /// machine on which the agent runs, so this machine would get the other node's key.
    pub(super) fn ensure_key_is_own(&self) -> Result<(), Failure> {
        let devices = self.target.unfence_devices().unwrap_or_default();
        let node = &self.target.node;
        if !devices.iter().any(FenceDevice::has_storage_agent)
            || Target::own(self.request).is_none_or(|own| own.node.id == node.id)
        {
            return Ok(());
        }
        Err(Failure::new(
            format!("Only {} itself can register its key with the storage.", node.name),
            format!("Run this command on {}.", node.name),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(agent: &str, options: &str) -> FenceDevice {
        let text = format!(
            r#"<cluster name="a" config_version="1"><clusternodes><clusternode name="n1" nodeid="1">
            <fence><method><device name="d" {options}/></method></fence></clusternode>
            </clusternodes><fencedevices><fencedevice name="d" agent="{agent}"/></fencedevices>
            </cluster>"#
        );
        let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
        parsed.fencing.devices(parsed.config.nodes[0].id).next().unwrap().clone()
    }

    #[test]
    fn keys_get_the_form_that_the_agents_compare() {
        for (agent, option, passed) in [
            ("fence_mpath", r#"plug="0xB""#, "b"),
            ("fence_scsi", r#"key="0X1f""#, "1f"),
            ("fence_mpath", r#"plug="00a""#, "a"),
            // These are not keys, even if they look hexadecimal. For `fence_scsi`, `plug` is the
            // name of a node, and `fence_apc` is a power switch.
            ("fence_scsi", r#"plug="Node1""#, "Node1"),
            ("fence_scsi", r#"plug="DB1""#, "DB1"),
            ("fence_apc", r#"plug="A1""#, "A1"),
        ] {
            let device = device(agent, option);
            assert_eq!(value_for_agent(&device, device.options().next().unwrap()), passed);
        }
    }

    #[test]
    fn each_disk_of_a_storage_agent_is_found() {
        let list = r#"devices="/dev/a, /dev/b /dev/c""#;
        assert_eq!(device("fence_mpath", list).disks(), ["/dev/a", "/dev/b", "/dev/c"]);
        let one_disk = device("fence_mpath", list).with_option(DISKS_OPTION, "/dev/b");
        assert_eq!(one_disk.disks(), ["/dev/b"]);
        // This agent has the same option, but does not use reservations.
        assert!(device("fence_sbd", list).disks().is_empty());
    }
}
