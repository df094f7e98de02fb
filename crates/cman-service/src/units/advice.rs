//! Examines the systemd units of a service for two things: what has to exist on a node before they
//! can start, and what will not work as an operator expects.
//!
//! The first lets a standby report a missing file before a failover needs it. The second is printed
//! when a service is added. The input is a [`Family`]: the service's own units, and the other units
//! on which they depend.

use super::{
    Account,
    composition::Family,
    definition::{Definition, Mount, file_name, has_type, is_system_directory, is_within},
};

/// Something about a unit that will not work as an operator expects. The text is shown to
/// operators.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Remark {
    /// The remark applies whatever the settings of the service are.
    General(String),
    /// The remark can be ignored if the service has fencing, or a longer *stop time*, which is how
    /// long the next node waits for the service to end.
    NeedsTime(String),
    /// The remark can be ignored if the service has a health check.
    NeedsCheck(String),
    /// The service needs the disk on this directory. A stop cannot always unmount it.
    NeedsFencing(String),
    /// A unit keeps its state in this directory, which would not move with the service.
    LocalState(String),
}

/// Programs that let work run in another control group.
const LAUNCHERS: [&str; 12] = [
    "docker",
    "docker-compose",
    "podman",
    "podman-compose",
    "nerdctl",
    "virsh",
    "lxc",
    "incus",
    "machinectl",
    "systemd-run",
    "systemctl",
    "su",
];

/// Files in these directories come from packages. A file elsewhere may be created during the start.
const PACKAGE_DIRECTORIES: [&str; 5] = ["/bin", "/etc", "/lib", "/sbin", "/usr"];

/// The service's main unit, and those of its other units without which that one does not start.
fn required(family: &Family) -> impl Iterator<Item = &Definition> {
    let names = family.reached(|unit| unit.dependencies.requires.iter().collect());
    names.into_iter().filter_map(|name| family.units.get(name))
}

/// Describes a required unit that systemd cannot load, so that it would refuse the start.
pub(super) fn missing_unit(family: &Family) -> Option<String> {
    let names = required(family).flat_map(|unit| &unit.dependencies.requires);
    let mut units = names.filter_map(|name| family.units.get(name).or(family.others.get(name)));
    units.find_map(|unit| unit.load_problem.clone())
}

fn known_units(family: &Family) -> impl Iterator<Item = &Definition> {
    family.units.values().chain(family.others.values())
}

/// Whether some command runs before the unit's own program, and so could create files for it.
fn is_prepared(family: &Family, unit: &Definition) -> bool {
    !unit.preparation.is_empty() || follows_other_service(family, unit)
}

fn follows_other_service(family: &Family, unit: &Definition) -> bool {
    let runs_first =
        |other: &Definition| other.has_type("service") && unit.after.contains(&other.name);
    unit.dependencies.pulled_in().any(|name| has_type(name, "service"))
        || known_units(family).any(runs_first)
}

/// Whether a file has to be installed on the machine, because the start cannot bring it.
fn must_be_installed(family: &Family, unit: &Definition, path: &str) -> bool {
    let is_packaged = PACKAGE_DIRECTORIES.iter().any(|directory| is_within(path, directory));
    let mut mounts = known_units(family).filter_map(|known| known.mount.as_ref());
    let is_mounted = mounts.any(|mount| is_within(path, &mount.directory));
    // A file on one of the mounts appears with that mount. A file in /opt is expected to be
    // installed only if no earlier command could provide it.
    !is_mounted && (is_packaged || (is_within(path, "/opt") && !is_prepared(family, unit)))
}

/// The files and devices that must exist before the start, because the start itself cannot bring
/// them. Each comes with the unit that needs it.
pub(super) fn needed_files(family: &Family) -> Vec<(String, String)> {
    let mut needed = Vec::new();
    for unit in required(family) {
        // A device in /dev/mapper may be an encrypted one, which systemd opens on demand.
        let must_exist = |device: &&String| {
            is_within(device, "/dev")
                && !is_within(device, "/dev/mapper")
                && !is_prepared(family, unit)
        };
        let device = unit.mount.as_ref().map(|mount| &mount.device).filter(must_exist);
        let files = unit.needed_files.iter().filter(|path| must_be_installed(family, unit, path));
        needed.extend(files.chain(device).map(|file| (file.clone(), unit.name.clone())));
    }
    needed
}

/// The environment files and working directories of the units before which no command runs.
pub(super) fn preparable_files(family: &Family) -> Vec<(String, String)> {
    let mut needed = Vec::new();
    for unit in required(family).filter(|unit| !is_prepared(family, unit)) {
        let files =
            unit.preparable_files.iter().filter(|path| must_be_installed(family, unit, path));
        needed.extend(files.map(|file| (file.clone(), unit.name.clone())));
    }
    needed
}

/// The accounts that must exist before the start, each with the unit that runs as it. A unit that
/// runs earlier may create an account.
pub(super) fn needed_accounts(family: &Family) -> Vec<(Account, String)> {
    let mut needed = Vec::new();
    for unit in required(family).filter(|unit| !follows_other_service(family, unit)) {
        let accounts = unit.needed_accounts.iter();
        needed.extend(accounts.map(|account| (account.clone(), unit.name.clone())));
    }
    needed
}

pub(super) fn remarks(family: &Family) -> Vec<Remark> {
    let of_own_units = family.units.values().flat_map(|unit| about_own_unit(family, unit));
    let of_others = family.others.values().filter_map(|other| about_other(family, other));
    let disks = own_disks(family).map(|(_, disk)| Remark::NeedsFencing(disk.directory.clone()));

    // A mount that stays may be a network file system, and one that moves takes the state along.
    let is_local = |directory: &&String| {
        let mut mounts = known_units(family).filter_map(|known| known.mount.as_ref());
        !mounts.any(|mount| {
            !is_system_directory(&mount.directory) && is_within(directory, &mount.directory)
        })
    };
    let state = family.units.values().flat_map(|unit| &unit.state_directories);
    let local_state = state.filter(is_local).cloned().map(Remark::LocalState);

    of_own_units.chain(of_others.map(Remark::General)).chain(disks).chain(local_state).collect()
}

/// The mounts of block devices that belong to the service, each with the name of its unit.
fn own_disks(family: &Family) -> impl Iterator<Item = (&String, &Mount)> {
    let mounts = family.units.values().filter_map(|unit| Some((&unit.name, unit.mount.as_ref()?)));
    mounts.filter(|(_, mount)| mount.is_on_disk())
}

/// The units that start after a disk of the service has been mounted, and so can check its
/// generation first (KP-48). A unit with a root directory of its own could not run that check.
pub(super) fn disk_users(family: &Family) -> Vec<String> {
    let uses_disk = |unit: &&Definition| {
        unit.has_type("service")
            && !unit.has_own_root
            && own_disks(family).any(|(mount, _)| unit.after.contains(mount))
    };
    family.units.values().filter(uses_disk).map(|unit| unit.name.clone()).collect()
}

/// The remarks about a unit that belongs to the service.
fn about_own_unit(family: &Family, unit: &Definition) -> Vec<Remark> {
    let remark = |text| vec![Remark::General(format!("{} {text}", unit.name))];

    // An *engine client* only asks Docker to run a container. `remains` stands for
    // `RemainAfterExit=yes`, with which a unit stays active without a process.
    if unit.is_engine_client() && unit.stop.is_empty() {
        remark("cannot end its container; give it `docker stop` as ExecStop=")
    } else if let Some(by) = launcher(unit) {
        let text = format!("runs work outside of its control group ({by}), which cman cannot kill");
        about_outside_work(unit, &text)
    } else if unit.name != family.main {
        // The remaining remarks concern only the unit that the configuration names.
        Vec::new()
    } else if unit.remains && unit.start.iter().all(|command| command.program() == "true") {
        remark("is only a wrapper: each of its parts moves, and has to run")
    } else if unit.remains && !unit.is_forking {
        about_outside_work(unit, "may run work outside of its control group")
    } else if unit.is_oneshot {
        remark("ends by itself, which is a failure; name its timer, or use `cman run`")
    } else {
        Vec::new()
    }
}

/// The program or setting by which a unit starts processes outside of its control group.
fn launcher(unit: &Definition) -> Option<&str> {
    let commands = unit.start.iter().flat_map(|command| command.commands());
    let commands = commands.filter(|words| !keeps_container_in_unit(words));
    let mut programs = commands.filter_map(|words| words.first().copied().map(file_name));

    if let Some(program) = programs.find(|program| LAUNCHERS.contains(program)) {
        Some(program)
    } else if unit.uses_engine() {
        Some("docker")
    } else if unit.has_session {
        Some("PAMName=")
    } else {
        None
    }
}

/// The remarks about work outside of a unit's control group. cman can neither kill such work, nor
/// see it end.
fn about_outside_work(unit: &Definition, text: &str) -> Vec<Remark> {
    let name = &unit.name;
    let time = format!("{name} {text}; it needs fencing, or a --stop-time longer than its stop");
    let mut remarks = vec![Remark::NeedsTime(time)];
    if unit.remains {
        let check = format!("{name} stays active when its work ends, which only a --check notices");
        remarks.push(Remark::NeedsCheck(check));
    }
    remarks
}

/// Whether a command runs a container within the control group of its unit, as the units that
/// Podman generates do.
fn keeps_container_in_unit(words: &[&str]) -> bool {
    let is_podman = words.first().is_some_and(|program| file_name(program) == "podman");
    let has_mode = |mode: &str| {
        words.iter().any(|word| word.strip_prefix("--cgroups=") == Some(mode))
            || words.windows(2).any(|pair| pair == ["--cgroups", mode])
    };
    is_podman && (has_mode("split") || has_mode("disabled"))
}

/// The remark about a unit on which the service depends, if an operator might wrongly expect it to
/// move with the service.
fn about_other(family: &Family, unit: &Definition) -> Option<String> {
    let name = &unit.name;
    let main = &family.main;
    if let Some(mount) =
        unit.mount.as_ref().filter(|mount| mount.can_move() && unit.load_problem.is_none())
    {
        return Some(format!(
            "{} is mounted regardless of the service, and does not move; a shared disk needs \
             `noauto` in /etc/fstab, and RequiresMountsFor= in the unit",
            mount.directory
        ));
    }

    // A program that the service pulls in, through one of its targets or as a *helper* that nothing
    // else needs, keeps running after the service has moved.
    let mut targets = family.units.values().filter(|own| own.has_type("target"));
    let is_in_target =
        targets.any(|target| target.dependencies.pulled_in().any(|pulled_in| pulled_in == name));
    let stays_active = unit.has_type("service") && (unit.remains || !unit.is_oneshot);
    (stays_active && (is_in_target || family.helpers.contains(name))).then(|| {
        format!(
            "{name} starts with the service, but is neither stopped nor blocked with it; if it \
             must run on one node only, give it PartOf={main}"
        )
    })
}
