//! Works around the blind spots of `fence_mpath` and `fence_scsi`, which use SCSI reservations.
//!
//! These agents look only at the *key* of a node. They call the node "on" if any one of their disks
//! has its key, and a fencing succeeds if none has. But a disk that has lost all keys has lost its
//! reservation too, and lets every machine write. cman recognises such a disk by the key of the
//! fencing node, which is missing as well (FR-15).

use super::{
    agent::Supervisor,
    agent_runs::AgentRunner,
    report::Report,
    status::{Answer, SILENT},
    target::Target,
};
use cman_config::{FenceDevice, FenceOption};
use cman_tool_support::Failure;

/// The option that lists the disks.
const DISKS_OPTION: &str = "devices";

/// The agents compare keys as text with what the tools print: hexadecimal, in lower case, and
/// without a prefix. They would register a key in another form, but never find and remove it.
pub(super) fn value_for_agent(device: &FenceDevice, option: &FenceOption) -> String {
    match device.reservation_key_in(option) {
        Some(key) => format!("{key:x}"),
        None => option.value.clone(),
    }
}

/// The disks of a storage agent, if the configuration lists them.
fn disks(device: &FenceDevice) -> Vec<&str> {
    let lists = device.options().filter(|option| option.name == DISKS_OPTION);
    let disks = lists.flat_map(|list| list.value.split([',', ' ', '\t']));
    disks.filter(|disk| device.has_storage_agent() && !disk.is_empty()).collect()
}

impl AgentRunner<'_> {
    /// Asks a device whether the node has access to *each* of its disks.
    pub(super) fn ask_about_access(
        &mut self,
        device: &FenceDevice,
        supervisor: &mut dyn Supervisor,
    ) -> Answer {
        let disks = disks(device);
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

    /// Whether a fencing by these devices may prove nothing, because this node cannot show that it
    /// has its own key. The reason is reported.
    pub(super) fn may_lack_reservation(
        &mut self,
        devices: &[FenceDevice],
        supervisor: &mut dyn Supervisor,
    ) -> bool {
        if !devices.iter().all(FenceDevice::has_storage_agent) {
            return false;
        }
        let own = Target::own(self.request).filter(|own| own.node.id != self.target.node.id);
        let Some(own) = own else { return false };
        let mut runner =
            AgentRunner { target: &own, messages: SILENT, report: Report::default(), ..*self };
        let methods = own.methods().unwrap_or_default();
        let own_devices = methods.iter().flat_map(|method| method.devices.iter().flatten());
        for device in own_devices.filter(|device| device.has_storage_agent()) {
            let (name, own, victim) = (device.name(), &own.node.name, &self.target.node.name);
            let doubt = match runner.ask_about_access(device, supervisor) {
                Answer::On | Answer::Reachable | Answer::NotAsked => continue,
                Answer::Off => format!(
                    "{name} has no key for {own}, so it may have lost its reservations, and cannot \
                     keep {victim} out; `cman fence unfence` on {own} restores them"
                ),
                Answer::Undescribed => format!("`{} -o metadata` fails", device.agent()),
                Answer::Failed => runner.report.problems(),
            };
            self.warn(format!("A fencing at the storage does not count: {doubt}."));
            self.report.doubt = Some(doubt);
            return true;
        }
        false
    }

    /// A key is registered over the paths of the machine on which the agent runs. Unfencing another
    /// node would therefore give its key to this machine.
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
        assert_eq!(disks(&device("fence_mpath", list)), ["/dev/a", "/dev/b", "/dev/c"]);
        let one_disk = device("fence_mpath", list).with_option(DISKS_OPTION, "/dev/b");
        assert_eq!(disks(&one_disk), ["/dev/b"]);
        assert!(disks(&device("fence_sbd", list)).is_empty());
    }
}
