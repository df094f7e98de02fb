//! The step of a service that makes its DRBD resource primary, and secondary again (DR-03). Whether
//! this node's copy of the data is current enough has been decided before the step starts, by the
//! *keeper*: the program that runs the services of this node.
//!
//! This file also has the step's *trial*: a test without side effects, by which a command can
//! refuse a configuration that would not work (DR-02).

use super::{Result, device::Device};
use crate::drbd::{Call, Resource, ask_keeper};
use cman_client::ipc::copies::CopyLink;
use cman_config::Step;
use cman_io::clock;
use cman_service::{
    drbd::{DiskState, ResourceState},
    steps::{Finding, Trial},
};
use std::{path::Path, thread, time::Duration};

/// With its default settings, DRBD may need a little over 10 s to notice that the former primary
/// is dead. It refuses the promotion until then.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(30);
/// A demotion is retried for this long, because udev opens the device briefly after an unmount.
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Reports the step as running if the resource is primary.
pub(super) fn find(resource: Resource<'_>) -> Result<Finding> {
    Ok(if resource.is_primary()? { Finding::Running } else { Finding::Stopped })
}

/// Makes the resource primary. After a crash of the former primary, DRBD refuses that for as long
/// as it believes that this peer is connected, so a failure is retried in that state.
pub(super) fn promote(resource: Resource<'_>, run_dir: &Path) -> Result<()> {
    let end = clock::now() + PROMOTION_TIMEOUT;
    loop {
        let state = resource.state()?.ok_or("the resource is down")?;
        // An outdated disk can be promoted only with `--force`, which also overrules the fence-peer
        // handler. So the keeper is asked whether an operator has accepted the loss of data
        // (DR-08).
        let is_forced = state.disk == DiskState::Outdated
            && ask_keeper(run_dir, &Call::MayForce { resource: resource.name.to_owned() })
                .unwrap_or(false);
        let result =
            resource.change(if is_forced { &["primary", "--force"] } else { &["primary"] });
        if result.is_ok() || state.link != CopyLink::Connected || clock::now() >= end {
            return result.and_then(|()| check_own_disk(resource));
        }
        thread::sleep(RETRY_PAUSE);
    }
}

/// Verifies after a promotion that the local disk is still up to date. DRBD also promotes a node
/// whose disk has just failed, and then uses the peer's data, which the keeper has not checked
/// (DR-03).
fn check_own_disk(resource: Resource<'_>) -> Result<()> {
    match resource.state()? {
        Some(state) if state.disk == DiskState::UpToDate => Ok(()),
        _ => Err("its disk is no longer up to date".to_owned()),
    }
}

/// Makes the resource secondary, even if it already appears to be. A promotion that is waiting for
/// the fence-peer handler still shows as secondary, and could complete after this stop. The command
/// to demote succeeds only when such a promotion has ended.
pub(super) fn demote(resource: Resource<'_>) -> Result<()> {
    let end = clock::now() + DEMOTION_TIMEOUT;
    loop {
        let Some(state) = resource.state()? else { return Ok(()) };
        let result = resource.make_secondary(state.minor);
        if result.is_ok() || clock::now() >= end {
            return result;
        }
        thread::sleep(RETRY_PAUSE);
    }
}

/// Lists everything that keeps this node from using the resource safely. `is_running` says whether
/// the service is already using it on this node.
pub(super) fn try_out(
    resource: Resource<'_>,
    trial: &Trial,
    is_running: bool,
) -> Result<Vec<String>> {
    let name = resource.name;
    let configured = resource.configured()?;
    let mut problems = configured.problems;
    for mount in trial.list.mounts() {
        let minor = Device::find(&mount.device)?.and_then(|device| device.drbd_minor());
        if minor.is_some_and(|minor| !configured.minors.contains(&minor)) {
            problems.push(format!("{} belongs to another DRBD resource", mount.device));
        }
    }

    let Some(state) = resource.state()? else {
        // If the resource or one of its nodes is new, it has to be up, so that the two copies can
        // be compared.
        if trial.has_new_copy {
            problems.push(format!("the resource is down; run `drbdadm up {name}`"));
        }
        return Ok(problems);
    };
    // The running resource has its settings from DRBD's configuration file. So they are checked
    // only if that file has no problem, or the same mistake would be listed twice.
    if problems.is_empty() {
        problems = resource.running_problems()?;
    }
    problems.extend(unreplicated_mounts(&trial.list.steps, &configured.minors)?);
    if state.is_primary && !is_running {
        problems.push(format!("it is primary; unmount it, and run `drbdadm secondary {name}`"));
    }
    if trial.has_new_copy {
        problems.extend(missing_data(&state, name));
    }
    Ok(problems)
}

/// Reports a problem if the service mounts disks after the DRBD step, but none of them is on DRBD.
/// It would then fail over to unrelated data, while both copies look current.
///
/// A mount after an agent or a unit is accepted, because that step may stack a device on the
/// resource.
fn unreplicated_mounts(steps: &[Step], minors: &[u32]) -> Result<Option<String>> {
    let later_steps = steps.iter().skip_while(|step| !matches!(step, Step::Drbd(_))).skip(1);
    let mut last_device = None;
    let mut may_be_stacked = false;
    for step in later_steps {
        let Step::Mount(mount) = step else {
            may_be_stacked = true;
            continue;
        };
        let minor = Device::find(&mount.device)?.and_then(|device| device.drbd_minor());
        if may_be_stacked || minor.is_some() {
            return Ok(None);
        }
        last_device = Some(&mount.device);
    }

    Ok(last_device.zip(minors.first()).map(|(device, minor)| {
        format!("{device} is not the device of this resource; mount /dev/drbd{minor} instead")
    }))
}

/// Checks that a new resource, or one with a new node, has current data. cman has not been watching
/// both copies, so only a connection between them can show which one is current.
fn missing_data(state: &ResourceState, name: &str) -> Option<String> {
    if !state.has_met_peer() {
        Some(format!("the two copies are not connected; see `drbdadm status {name}`"))
    } else if state.disk != DiskState::UpToDate && state.peer_disk != DiskState::UpToDate {
        Some("neither copy has data yet; cman-drbd(7) shows the first synchronization".to_owned())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_config::Mount;

    /// Only mounts after the DRBD step are judged, and a unit before one could create its device
    /// (DR-02).
    #[test]
    fn a_mount_of_another_disk_is_refused_unless_an_earlier_step_may_create_its_device() {
        let mount = Step::Mount(Mount {
            device: "/dev/disk/by-label/absent".to_owned(),
            directory: "/srv/db".to_owned(),
            file_system: None,
            options: None,
        });
        let drbd = Step::Drbd("r0".to_owned());
        let unit = Step::Unit("a.service".to_owned());
        let drbd_minors = [3];
        let problem =
            |steps: [&Step; 3]| unreplicated_mounts(&steps.map(Step::clone), &drbd_minors).unwrap();

        assert!(problem([&drbd, &mount, &unit]).unwrap().ends_with("mount /dev/drbd3 instead"));
        assert_eq!(problem([&drbd, &unit, &mount]), None);
        assert_eq!(problem([&mount, &drbd, &unit]), None);
    }
}
