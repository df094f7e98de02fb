//! Rounds in which the surroundings of the cluster mislead it, with the default settings: a fence
//! device lies (FR-23), a node sees the wrong disk (KP-48), or a boot would start a unit (KP-50).
//! The service may have to wait, but the checkers of the data stay on.

use cman_types::lock::MoveTarget;
use core::time::Duration;

use super::{
    Deployment,
    half_broken::{Fault, Target},
    layout::one_of,
};
use crate::{
    fencing::lies::CHECK_INTERVAL,
    scenarios::helpers::split,
    violation::{Check, Violation},
};

/// Longer than a failover.
const FAULT_TIME: Duration = Duration::from_secs(60);
const REBOOT_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Deception {
    LyingDevice,
    OtherDisk,
    OldClone,
    EnabledUnit,
}

impl Deployment<'_> {
    pub(super) fn suffer_some_deception(&mut self) -> Check {
        use Deception::{EnabledUnit, LyingDevice, OldClone, OtherDisk};
        let deception = one_of(&mut self.prng, &[LyingDevice, OtherDisk, OldClone, EnabledUnit]);
        self.deceive(deception).map(drop)
    }

    /// Returns false if the cluster has no service on a shared disk with a standby.
    pub(crate) fn deceive(&mut self, deception: Deception) -> Result<bool, Violation> {
        // `Fault::Glitch` only selects a service with fencing, and is not injected.
        let Some(target) = self.prepare_target(Fault::Glitch)? else { return Ok(false) };
        if target.service.drbd().is_some() {
            return Ok(false);
        }

        match deception {
            Deception::LyingDevice => self.trust_no_lying_device(&target)?,
            Deception::OtherDisk | Deception::OldClone => {
                let is_clone = matches!(deception, Deception::OldClone);
                if !self.offer_wrong_disk(&target, is_clone)? {
                    return Ok(false);
                }
            }
            Deception::EnabledUnit => self.boot_after_removal(&target)?,
        }
        self.recover().map(|()| true)
    }

    /// The holder is cut off, and cannot stop its service.
    fn trust_no_lying_device(&mut self, &Target { holder, index, .. }: &Target) -> Check {
        self.keepers.machines.lies.about.insert(holder);
        self.run_for(CHECK_INTERVAL * 2)?;

        let now = self.world.hosts[holder].clock.local(self.world.now);
        self.keepers.system(holder).units[index].steps[0].stubborn_until = now + FAULT_TIME;
        split(self.world, &[holder]);
        self.run_for(FAULT_TIME)?;

        // The doubt ends when the repaired device has reported the node as on.
        self.keepers.machines.lies.about.clear();
        self.recover()?;
        self.run_for(CHECK_INTERVAL * 2)
    }

    /// Moves the service to the standby, which sees another disk. Returns whether it has refused
    /// that.
    fn offer_wrong_disk(&mut self, target: &Target, is_clone: bool) -> Result<bool, Violation> {
        let &Target { holder, standby, index, .. } = target;
        let to = |this: &Self, host: usize| MoveTarget::Node(this.world.hosts[host].node);

        // A move away and back gives the standby the latest mark, and leaves the clone behind.
        let clone = if is_clone { self.keepers.data.mark(index) } else { None };
        for host in [standby, holder] {
            self.move_service(holder, &target.service.name, to(self, host));
            if !self
                .wait_until(FAULT_TIME, |this| this.running_host(&target.service) == Some(host))?
            {
                return Ok(false);
            }
            self.run_for(FAULT_TIME / 4)?;
        }

        self.keepers.data.swap_disk(standby, index, clone);
        let refusals = self.keepers.data.refusals;
        self.move_service(holder, &target.service.name, to(self, standby));
        self.run_for(FAULT_TIME)?;
        self.keepers.data.restore_disks(standby);
        Ok(self.keepers.data.refusals > refusals)
    }

    fn boot_after_removal(&mut self, target: &Target) -> Check {
        let name = &target.service.name;
        self.edit(target.holder, "service remove", |file| cman_edit::remove_service(file, name))?;
        self.run_for(FAULT_TIME)?;
        self.keepers.machines.reboot(self.world, target.standby, REBOOT_TIME);
        self.run_for(REBOOT_TIME)
    }
}
