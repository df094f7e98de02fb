//! KP-30: the units and drop-ins that put the steps of a service in order. They contain no path and
//! no parameter of a step, so none needs quoting, and `systemctl show` has no secret.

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
    /// The directory with the permits of KP-15.
    pub permits: &'a str,
}

/// The content of each file, by its path below the directory of units.
pub fn unit_files(
    list: &StepList,
    composition: &Composition,
    paths: Paths<'_>,
) -> BTreeMap<String, String> {
    let (service, target) = (&list.service, list.target());
    let drop_in = |unit: &str| format!("{unit}.d/{GENERATED_PREFIX}{service}.conf");
    let (mut files, mut wants, mut order) = (BTreeMap::new(), String::new(), String::new());
    for (index, step) in list.steps.iter().enumerate() {
        let is_own = |unit: &&ServiceUnit| unit.step == Some(index) && unit.is_blocked;
        let names = composition.units.iter().filter(is_own);
        let mut names: Vec<_> = names.map(|unit| unit.name.as_str()).collect();
        names.sort_unstable();
        let Some(unit) = composition.step_units.get(index) else { break };
        for &name in &names {
            let mut text = format!("{HEADING}{order}{}", assertions(list, index, paths));
            if name == unit {
                text += &format!("PartOf={target}\n");
            }
            // A socket or a mount starts before all ordinary services, which would be a cycle.
            if index > 0 && !name.ends_with(".service") && !name.ends_with(".target") {
                text += "DefaultDependencies=no\n";
            }
            if name == unit && step.unit().is_none() {
                files.insert(unit.clone(), text + &runner(list, index, paths));
            } else {
                files.insert(drop_in(name), text);
            }
        }
        // Otherwise the unit belongs to the boot or to another service, and is left alone.
        if names.contains(&unit.as_str()) {
            wants += &format!("Wants={unit}\n");
            order = format!("Requires={unit}\nAfter={}\n", names.join(" "));
        }
    }
    // The target requires nothing, so that it outlasts the restart of a step.
    let after = composition.step_units.join(" ");
    let text = format!("{HEADING}Description=The service {service}\n{wants}After={after}\n");
    // The keeper cannot be reloaded, so this is a mere reference. Without one, systemd would drop
    // the stopped units, and read all of them again for each question.
    files.insert(drop_in(KEEPER_UNIT), format!("{HEADING}PropagatesReloadTo={target}\n"));
    files.insert(target, text);
    files
}

/// The name of a link in the store, to the directory of the mount with this place among the mounts.
pub fn mount_link(place: usize) -> String {
    format!("mount-{}", place + 1)
}

/// The unit of a mount stays active after `umount` by hand, so it is not enough to require it.
fn assertions(list: &StepList, index: usize, paths: Paths<'_>) -> String {
    let store = paths.store.replace('%', "%%");
    let line = |place| format!("AssertPathIsMountPoint={store}/{}\n", mount_link(place));
    (0..list.mounts_before(index).count()).map(line).collect()
}

/// The rest of the unit of a mount or an agent.
fn runner(list: &StepList, index: usize, paths: Paths<'_>) -> String {
    let (service, unit, number) = (&list.service, list.unit(index), index + 1);
    let (kind, permits) = (list.steps[index].kind(), paths.permits);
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
