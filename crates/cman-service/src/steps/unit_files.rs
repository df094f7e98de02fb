//! Generates the systemd units and drop-ins that start the steps of a service in order (KP-30).
//!
//! A *step* is a mount, a DRBD resource, an OCF agent or a systemd unit. A step that is not a unit
//! gets a generated one, which runs `cman-services step`. That command reads the step from a
//! private directory, the *store*. So the unit files contain no path or parameter of a step, and
//! `systemctl show` reveals no secret.

use super::StepList;
use crate::units::{Composition, ServiceUnit};
use cman_config::GENERATED_PREFIX;
use std::collections::BTreeMap;

const KEEPER_UNIT: &str = "cman-services.service";
const HEADING: &str = "# Written by cman-services(8) from cluster.conf.\n[Unit]\n";

/// The places on a node that the units name.
#[derive(Clone, Copy, Debug)]
pub struct Paths<'a> {
    /// The program `cman-services`.
    pub program: &'a str,
    /// The directory in which it finds the steps of this service.
    pub store: &'a str,
    /// The directory of *permits*. A unit of a service can start only while it has a file there,
    /// which exists only on the node that holds the lock (KP-15).
    pub permits: &'a str,
}

/// The content of each file, by its path below the directory of units. `composition` lists the
/// systemd units that belong to each step.
pub fn unit_files(
    list: &StepList,
    composition: &Composition,
    paths: Paths<'_>,
) -> BTreeMap<String, String> {
    let service = &list.service;
    let target = list.target();
    let drop_in = |unit: &str| format!("{unit}.d/{GENERATED_PREFIX}{service}.conf");

    let mut files = BTreeMap::new();
    // The lines with which the target pulls in the steps.
    let mut wants = String::new();
    // The lines that make a unit depend on the previous step.
    let mut order = String::new();
    for (index, step) in list.steps.iter().enumerate() {
        let Some(unit) = composition.step_units.get(index) else { break };
        let names = managed_units(composition, index);

        for &name in &names {
            let mut text = format!("{HEADING}{order}{}", assertions(list, index, paths));
            if name == unit {
                text += &format!("PartOf={target}\n");
            }
            // By default, a socket or a mount starts before all ordinary services. Together with
            // its dependency on the previous step, that would be a cycle.
            if index > 0 && !name.ends_with(".service") && !name.ends_with(".target") {
                text += "DefaultDependencies=no\n";
            }
            if name == unit && step.unit().is_none() {
                files.insert(unit.clone(), text + &runner(list, index, paths));
            } else {
                files.insert(drop_in(name), text);
            }
        }

        // The step's unit is missing from `names` if the boot needs it, or if it belongs to another
        // service. The target then does not start it, and the next step does not depend on it.
        if names.contains(&unit.as_str()) {
            wants += &format!("Wants={unit}\n");
            order = format!("Requires={unit}\nAfter={}\n", names.join(" "));
        }
    }

    // systemd unloads stopped units to which nothing refers, and would have to read them again for
    // each query. This line provides such a reference. It has no other effect, because
    // `cman-services` cannot be reloaded.
    files.insert(drop_in(KEEPER_UNIT), format!("{HEADING}PropagatesReloadTo={target}\n"));

    // The target only wants the steps, so that it stays active during the restart of a step.
    let after = composition.step_units.join(" ");
    let text = format!("{HEADING}Description=The service {service}\n{wants}After={after}\n");
    files.insert(target, text);
    files
}

/// The sorted names of the units of a step that get a drop-in or a generated file. These are the
/// ones that cman *blocks* on nodes without the lock, which leaves out units that come and go at
/// run time.
fn managed_units(composition: &Composition, index: usize) -> Vec<&str> {
    let is_managed = |unit: &&ServiceUnit| unit.step == Some(index) && unit.is_blocked;
    let units = composition.units.iter().filter(is_managed);
    let mut names: Vec<_> = units.map(|unit| unit.name.as_str()).collect();
    names.sort_unstable();
    names
}

/// The store has a symbolic link to the directory of each mount. Returns the name of that link.
/// `place` counts the mounts of the service from 0.
pub fn mount_link(place: usize) -> String {
    format!("mount-{}", place + 1)
}

/// The lines that keep a unit from starting unless all earlier mounts are in place. Requiring their
/// units is not enough, because those stay active after a manual `umount`.
fn assertions(list: &StepList, index: usize, paths: Paths<'_>) -> String {
    // systemd would expand a single `%`.
    let store = paths.store.replace('%', "%%");
    let line = |place| format!("AssertPathIsMountPoint={store}/{}\n", mount_link(place));
    (0..list.mounts_before(index).count()).map(line).collect()
}

/// The part of a generated unit that runs its step.
fn runner(list: &StepList, index: usize, paths: Paths<'_>) -> String {
    let service = &list.service;
    let unit = list.unit(index);
    let number = index + 1;
    let kind = list.steps[index].kind();
    let permits = paths.permits;
    // In a command line, systemd would expand a single `$`.
    let store = quoted(&paths.store.replace('$', "$$"));
    let command = format!("{} step {store} {number}", quoted(paths.program));
    format!(
        "Description=Step {number} of the service {service} ({kind})
ConditionPathExists={permits}/{unit}
# At a shutdown it stops before the network and the storage.
Wants=resource-agents-deps.target
After=network.target network-online.target remote-fs-pre.target resource-agents-deps.target
StartLimitIntervalSec=0

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart={command} start
# This also runs after a failed start. The keeper learns its result from a file.
ExecStopPost=-{command} stop
# The command has time limits of its own, and an agent stops its daemons itself.
TimeoutSec=infinity
KillMode=process
OOMScoreAdjust=-1000
"
    )
}

/// One word of a command line of systemd.
fn quoted(text: &str) -> String {
    let escaped = |c: char| match c {
        '%' => "%%".to_owned(),
        '"' | '\\' | '\0'..' ' => format!("\\x{:02x}", u32::from(c)),
        _ => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escaped).collect::<String>())
}
