//! Finds files that root *obeys*, and that another user can change. Root obeys the programs that
//! cman runs for it, and the files from which cman takes its settings and its state. Whoever can
//! change such a file can gain root's privileges.
//!
//! A change that names such a file is refused. A cluster that has one already must keep running, so
//! it only gets a warning. Only the files of this node are examined.

use super::shell_programs::programs_in;
use crate::{cluster::options::HOOK_DIRECTORIES, fencing::agent};
use cman_config::{KEY_FILE, Parsed, Step};
use cman_io::trusted_path;
use cman_tool_support::Failure;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// The files and directories that root obeys although no configuration names them.
const FIXED_PATHS: [&str; 4] = [
    "/etc/default/cman",
    "/etc/cluster/blocked-units",
    "/etc/corosync/corosync.conf",
    "/etc/corosync/uidgid.d",
];
/// The directories from which cman reads its own state.
const OWN_DIRECTORIES: [&str; 2] = ["/run/cman", "/var/lib/cman"];
const REMEDY: &str = "let only root write to it and to the directories above it";
/// The options of fence agents that name a command.
const SCRIPT_OPTIONS: [&str; 2] = ["password_script", "passwd_script"];

/// A path, and what root uses it for.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Use {
    /// The purpose as the warning names it, such as "the alert command".
    role: String,
    path: PathBuf,
    /// The shell command that runs the file. It is part of the comparison, so that the warning is
    /// repeated when the command changes.
    command: Option<String>,
}

impl Use {
    fn new(role: &str, path: impl Into<PathBuf>) -> Self {
        Self { role: role.to_owned(), path: path.into(), command: None }
    }

    fn problem(&self) -> Option<String> {
        let exposure = trusted_path::exposure(&self.path)?;
        let Self { role, path, .. } = self;
        Some(format!(
            "users other than root can change {} ({role}), because {exposure}",
            path.display()
        ))
    }

    fn warning(&self) -> Option<String> {
        Some(format!("warning: {}\n  help: root obeys this file, so {REMEDY}", self.problem()?))
    }
}

/// The warnings about a configuration file, the files that it names, and the hooks of this node,
/// which are the operator's programs that run at cluster events.
pub(crate) fn all_warnings(file: Option<&Path>, parsed: &Parsed) -> Vec<String> {
    let mut uses = named_in(parsed);
    // A file outside of /etc is taken to be a draft, which is not obeyed until it is applied.
    let file_in_use = file.filter(|file| trusted_path::real_path(file).starts_with("/etc"));
    uses.extend(file_in_use.map(|file| Use::new("the configuration", file)));
    if parsed.config.keyfile.is_none() && Path::new(KEY_FILE).exists() {
        uses.insert(Use::new("the cluster key", KEY_FILE));
    }

    for path in OWN_DIRECTORIES.iter().map(Path::new).filter(|path| path.exists()) {
        uses.insert(Use::new("the state of cman", path));
    }
    for (role, paths) in [("hooks", &HOOK_DIRECTORIES[..]), ("settings", &FIXED_PATHS[..])] {
        for path in paths.iter().map(Path::new).filter(|path| path.exists()) {
            uses.insert(Use::new(role, path));
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            uses.extend(entries.map(|entry| Use::new(role, entry.path())));
        }
    }

    uses.iter().filter_map(Use::warning).chain(foreign_links(parsed)).collect()
}

/// Fails if another user can change a file that a change of the configuration names for the first
/// time.
pub(super) fn refuse_new_exposures(before: Option<&Parsed>, after: &Parsed) -> Result<(), Failure> {
    let known = before.map(named_in).unwrap_or_default();
    match named_in(after).difference(&known).find_map(Use::problem) {
        Some(problem) => Err(Failure::new(
            format!("This is refused: {problem}."),
            format!("Nothing was changed. Root obeys this file, so {REMEDY}."),
        )),
        None => Ok(()),
    }
}

/// The warning about one file, if it needs one.
pub(crate) fn warning(role: &str, path: &Path) -> Option<String> {
    Use::new(role, path).warning()
}

/// The files and programs that a configuration names.
fn named_in(Parsed { config, fencing, .. }: &Parsed) -> BTreeSet<Use> {
    let mut uses = BTreeSet::new();
    uses.extend(config.keyfile.iter().map(|path| Use::new("the cluster key", path)));
    if let Some(alert) = &config.alert {
        uses.extend(run_by("the alert command", &alert.command));
    }

    for service in &config.services {
        let name = &service.name;
        if let Some(command) = service.check.as_ref().and_then(|check| check.command.as_ref()) {
            uses.extend(run_by(&format!("the check of {name}"), command));
        }
        if let Some(ready) = &service.ready {
            uses.extend(run_by(&format!("the readiness check of {name}"), &ready.command));
        }
        // The steps are the parts of a service. Only a resource agent names a program.
        for step in &service.steps {
            if let Step::Agent(agent) = step {
                uses.insert(Use::new(&format!("an agent of {name}"), agent.path()));
            }
        }
    }

    // Agents run both for the devices that fence a node, and for those that restore its access.
    let nodes = config.nodes.iter().filter_map(|node| fencing.of(node.id));
    let unfencing = nodes.flat_map(|node| node.unfence.iter().flatten());
    let devices = config.nodes.iter().flat_map(|node| fencing.devices(node.id));
    for device in devices.chain(unfencing) {
        let role = format!("the fence device {}", device.name());
        uses.extend(find_program(device.agent()).map(|path| Use::new(&role, path)));
        uses.extend(device.options_file().map(|path| Use::new(&role, path)));
        for option in device.options().filter(|option| SCRIPT_OPTIONS.contains(&&*option.name)) {
            uses.extend(run_by(&role, &option.value));
        }
    }
    uses
}

/// Warns of mounts whose paths lead through a symbolic link of another user. That user could
/// redirect the mount, so the service would be refused on this node (KP-32).
fn foreign_links(parsed: &Parsed) -> Vec<String> {
    let mut warnings = Vec::new();
    for service in &parsed.config.services {
        for step in &service.steps {
            let Step::Mount(mount) = step else { continue };
            for path in [&mount.device, &mount.directory] {
                if let Err(link) = trusted_path::check_links(Path::new(path)) {
                    warnings.push(format!("warning: {} cannot start here: {link}", service.name));
                }
            }
        }
    }
    warnings
}

/// The programs that a shell command runs.
fn run_by(role: &str, command: &str) -> Vec<Use> {
    let paths = programs_in(command).into_iter().filter_map(|name| find_program(&name));
    paths.map(|path| Use { command: Some(command.to_owned()), ..Use::new(role, path) }).collect()
}

/// An absolute path counts even if it does not exist, because another user might create it.
fn find_program(name: &str) -> Option<PathBuf> {
    if name.starts_with('/') { Some(name.into()) } else { agent::path_of(name) }
}
