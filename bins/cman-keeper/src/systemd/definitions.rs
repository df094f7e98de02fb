//! Interprets the D-Bus properties of systemd units.
//!
//! The main result is a unit's [`Definition`]: its dependencies, its commands, and what it needs in
//! order to start. From these, the *keeper*, which is the program that runs the services of this
//! node, works out which units belong to a service. The properties are documented in
//! org.freedesktop.systemd1(5).

use super::{
    Error,
    manager::{ALL_INTERFACES, Manager, UNIT},
    order_files::{self, UnitFiles},
};
use cman_service::units::{
    Account, Catalog, CommandLine, Definition, Dependencies, Mount, UnitState,
};
use std::{collections::BTreeMap, path::Path};
use zvariant::{OwnedValue, Value};

/// The controllers of control groups. If a group's name could collide with one of their files, such
/// as `memory.max`, systemd prefixes it with `_`.
const CONTROLLERS: [&str; 9] =
    ["blkio", "cgroup", "cpu", "cpuacct", "cpuset", "devices", "io", "memory", "pids"];

/// A cache of the definitions, since many services depend on the same units.
pub(crate) type Definitions = BTreeMap<String, Definition>;

/// Reads the definitions of units from systemd, through the cache.
#[derive(Debug)]
pub(crate) struct CachedCatalog<'a>(pub(crate) &'a mut Manager, pub(crate) &'a mut Definitions);

impl Catalog for CachedCatalog<'_> {
    type Error = Error;

    fn definition(&mut self, name: &str) -> Result<Definition, Error> {
        let Self(manager, known) = self;
        if let Some(definition) = known.get(name) {
            return Ok(definition.clone());
        }
        let definition =
            manager.get_all(name, ALL_INTERFACES)?.definition(name, &manager.root_group);
        known.insert(name.to_owned(), definition.clone());
        Ok(definition)
    }

    fn dependencies(&mut self, name: &str) -> Result<Dependencies, Error> {
        let Self(manager, known) = self;
        match known.get(name) {
            Some(definition) => Ok(definition.dependencies.clone()),
            None if manager.exists(name)? => Ok(manager.get_all(name, UNIT)?.dependencies()),
            None => Ok(Dependencies::default()),
        }
    }

    fn is_order_generated(&mut self, later: &str, earlier: &str) -> Result<bool, Error> {
        let Self(manager, _) = self;
        let later = manager.get_all(later, UNIT)?.files(later);
        let earlier = manager.get_all(earlier, UNIT)?.files(earlier);
        Ok(order_files::is_generated(&later, &earlier))
    }
}

/// The properties of a unit, by name. One that this type of unit or this version of systemd lacks
/// counts as empty.
#[derive(Debug, Default)]
pub(super) struct Properties(pub(super) BTreeMap<String, OwnedValue>);

/// An entry of a property such as `ExecStart`.
struct Command {
    line: CommandLine,
    /// Whether systemd ignores its failure, because it has the prefix `-`.
    may_fail: bool,
    /// `None` if it has not run since systemd last read the unit.
    status: Option<i32>,
}

fn text(value: &Value<'_>) -> Option<String> {
    if let Value::Str(text) = value { Some(text.to_string()) } else { None }
}

/// The elements of an array, or the fields of a structure.
fn parts<'a>(value: &'a Value<'a>) -> &'a [Value<'a>] {
    match value {
        Value::Array(array) => array.inner(),
        Value::Structure(structure) => structure.fields(),
        _ => &[],
    }
}

impl Properties {
    fn value(&self, name: &str) -> Option<&Value<'static>> {
        self.0.get(name).map(|value| &**value)
    }

    /// The elements of all these array properties, in one list.
    fn elements(&self, names: &[&str]) -> Vec<&Value<'_>> {
        names.iter().filter_map(|name| self.value(name)).flat_map(|value| parts(value)).collect()
    }

    pub(super) fn text(&self, name: &str) -> String {
        self.value(name).and_then(text).unwrap_or_default()
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        matches!(self.value(name), Some(Value::Bool(true)))
    }

    pub(super) fn number(&self, name: &str) -> u64 {
        match self.value(name) {
            Some(&Value::U32(number)) => number.into(),
            Some(&Value::U64(number)) => number,
            _ => 0,
        }
    }

    /// The strings in all these array properties, in one list.
    pub(super) fn names(&self, names: &[&str]) -> Vec<String> {
        self.elements(names).into_iter().filter_map(text).collect()
    }

    fn commands(&self, names: &[&str]) -> Vec<Command> {
        let command = |entry| {
            // The skipped fields are timestamps and the process id. `code` says how the process has
            // ended, and is 0 if it has not run.
            let [
                program,
                arguments,
                Value::Bool(may_fail),
                ..,
                Value::I32(code),
                Value::I32(status),
            ] = parts(entry)
            else {
                return None;
            };
            // The first argument is `argv[0]`, which the path of the program replaces.
            let words = [program].into_iter().chain(parts(arguments).iter().skip(1));
            let line = CommandLine(words.filter_map(text).collect());
            Some(Command {
                line,
                may_fail: *may_fail,
                status: if *code == 0 { None } else { Some(*status) },
            })
        };
        self.elements(names).into_iter().filter_map(command).collect()
    }

    fn lines(&self, names: &[&str]) -> Vec<CommandLine> {
        self.commands(names).into_iter().map(|command| command.line).collect()
    }

    /// Finds out whether the stop commands of a failed unit were skipped or have failed. If the
    /// last command of a list only unmounts, its failure is reported separately, because the mount
    /// table shows whether it matters. The other fields of the result have their defaults.
    pub(super) fn stop_results(&self) -> UnitState {
        // A reload of systemd erases all statuses, including those of the start commands. Any stop
        // command may then have failed, so each is assumed to have.
        let starts = self.commands(&["ExecStartPre", "ExecStart"]);
        let are_statuses_erased = starts.iter().all(|command| command.status.is_none());
        let has_failed = |command: &Command| {
            // A command without a status has not run, and so has not failed, unless its status was
            // erased.
            let has_bad_status = command.status.map_or(are_statuses_erased, |status| status != 0);
            !command.may_fail && has_bad_status
        };

        // After a reload this is true even if the command has run, because that cannot be told any
        // more.
        let is_skipped =
            self.commands(&["ExecStop"]).first().is_some_and(|command| command.status.is_none());
        let mut state = UnitState { has_skipped_stop: is_skipped, ..UnitState::default() };
        for mut commands in ["ExecStop", "ExecStopPost"].map(|name| self.commands(&[name])) {
            let unmount = commands.pop_if(|last| last.line.only_unmounts());
            state.has_failed_unmount |= unmount.iter().any(has_failed);
            state.has_failed_stop |= commands.iter().any(has_failed);
        }
        state
    }

    /// The settings for a transient *cleanup unit*, which runs the stop commands that systemd has
    /// skipped after a failed start of this unit. The commands are allowed to fail, because the
    /// start may have done nothing.
    pub(super) fn for_cleanup(&self) -> Vec<(&'static str, Value<'_>)> {
        let may_fail = true;
        let command = |CommandLine(words)| Some((words.first()?.clone(), words, may_fail));
        let commands: Vec<_> = self.lines(&["ExecStop"]).into_iter().filter_map(command).collect();
        let mut settings = vec![
            ("Type", "oneshot".into()),
            ("RemainAfterExit", true.into()),
            ("CollectMode", "inactive-or-failed".into()),
            ("PartOf", vec![self.text("Id")].into()),
            ("ExecStop", commands.into()),
            // systemd reports an optional directory with the prefix `!`, but expects `-`.
            ("WorkingDirectory", self.text("WorkingDirectory").replacen("!/", "-/", 1).into()),
        ];

        let copied = [
            "After",
            "Environment",
            "EnvironmentFiles",
            "Group",
            "RootDirectory",
            "TimeoutStopUSec",
            "User",
        ];
        settings.extend(
            copied.into_iter().filter_map(|name| Some((name, self.value(name)?.try_clone().ok()?))),
        );
        settings
    }

    fn files<'a>(&self, name: &'a str) -> UnitFiles<'a> {
        let mut paths = self.names(&["DropInPaths"]);
        paths.push(self.text("FragmentPath"));
        UnitFiles { name, paths }
    }

    fn dependencies(&self) -> Dependencies {
        Dependencies {
            requires: self.names(&["Requires", "BindsTo"]),
            wants: self.names(&["Wants", "Upholds"]),
            part_of: self.names(&["PartOf", "BindsTo", "StopPropagatedFrom"]),
            triggers: self.names(&["Triggers"]),
        }
    }

    fn definition(&self, requested_name: &str, root_group: &str) -> Definition {
        let name = self.value("Id").and_then(text).unwrap_or_else(|| requested_name.to_owned());
        let mount = Mount {
            device: self.text("What"),
            directory: self.text("Where"),
            file_system: self.text("Type"),
        };
        Definition {
            load_problem: match self.text("LoadState").as_str() {
                "loaded" => None,
                "" | "not-found" => Some(format!("{name} does not exist")),
                state => Some(format!("{name} is not loaded: {state}")),
            },
            has_file: !self.text("FragmentPath").is_empty() && !self.is_set("Transient"),
            is_enabled: self.is_enabled(),
            dependencies: self.dependencies(),
            parts: self.names(&["ConsistsOf", "BoundBy", "PropagatesStopTo"]),
            triggered_by: self.names(&["TriggeredBy"]),
            pulled_in_by: self.names(&["WantedBy", "RequiredBy", "BoundBy"]),
            after: self.names(&["After"]),
            control_groups: self.control_groups(&name, root_group),
            is_oneshot: self.text("Type") == "oneshot",
            is_forking: self.text("Type") == "forking",
            remains: self.is_set("RemainAfterExit"),
            refuses_stop: self.is_set("RefuseManualStop"),
            has_session: !self.text("PAMName").is_empty(),
            preparation: self.lines(&["ExecStartPre"]),
            start: self.lines(&["ExecStart"]),
            stop: self.lines(&["ExecStop", "ExecStopPost"]),
            needed_files: self.needed_files(),
            preparable_files: self.preparable_files(),
            needed_accounts: self.needed_accounts(),
            state_directories: Vec::from_iter(
                self.names(&["StateDirectory"]).iter().map(|name| format!("/var/lib/{name}")),
            ),
            has_own_root: !(self.text("RootDirectory") + &self.text("RootImage")).is_empty(),
            mount: (name.ends_with(".mount") && !mount.directory.is_empty()).then_some(mount),
            name,
        }
    }

    /// The control groups of a unit, including the predicted one. systemd names a group only while
    /// it exists, but the keeper must be able to kill it even if systemd hangs after the start.
    fn control_groups(&self, name: &str, root_group: &str) -> Vec<String> {
        let expected = group_path(&self.text("Slice"), name);
        let expected = expected.map(|path| format!("{}{path}", root_group.trim_end_matches('/')));
        let present = Some(self.text("ControlGroup")).filter(|path| path.ends_with(name));
        let mut groups: Vec<_> = expected.into_iter().chain(present).collect();
        groups.dedup();
        groups
    }

    /// Whether the unit starts at boot. The unit of an init script has the state `generated` even
    /// then, so it is recognized by the target that wants it.
    fn is_enabled(&self) -> bool {
        self.text("UnitFileState").starts_with("enabled")
            || self.names(&["WantedBy"]).iter().any(|unit| unit == "multi-user.target")
    }

    /// Whether the unit sees other files than the machine's, which the keeper then cannot examine.
    fn has_own_files(&self) -> bool {
        !(self.text("RootDirectory") + &self.text("RootImage")).is_empty()
            || !self.elements(&["BindPaths", "BindReadOnlyPaths", "ExtensionImages"]).is_empty()
    }

    /// The files without which the unit cannot start: those in `AssertPathExists=`, and the
    /// programs of its first `ExecStartPre=` and its first `ExecStart=`.
    fn needed_files(&self) -> Vec<String> {
        let mut files = Vec::new();
        // systemd tests an assertion itself, before it changes the root directory.
        for entry in self.elements(&["Asserts"]) {
            if let [kind, Value::Bool(is_trigger), Value::Bool(is_negated), path, _] = parts(entry)
                && !is_trigger
                && !is_negated
                && text(kind).is_some_and(|name| name == "AssertPathExists")
            {
                files.extend(text(path));
            }
        }
        if self.has_own_files() {
            return files;
        }

        let preparation = self.commands(&["ExecStartPre"]).into_iter().next();
        let preparation = preparation.filter(|command| !command.may_fail);
        let start = self.commands(&["ExecStart"]).into_iter().next();
        for command in preparation.into_iter().chain(start) {
            files.extend(command.line.0.into_iter().next());
        }
        files
    }

    /// The environment files and the working directory. The start needs them too, but they are
    /// often created by a command that runs first.
    fn preparable_files(&self) -> Vec<String> {
        let mut files = Vec::new();
        for entry in self.elements(&["EnvironmentFiles"]) {
            if let [path, Value::Bool(is_optional)] = parts(entry)
                && !is_optional
            {
                files.extend(text(path).filter(|path| !path.contains(['*', '?', '['])));
            }
        }
        // An optional directory begins with `!`. It needs no special case, because the caller
        // examines only paths that begin with `/etc`, `/usr`, `/opt` and the like.
        let directory = self.text("WorkingDirectory");
        let is_created_by_systemd = self
            .names(&["ConfigurationDirectory"])
            .iter()
            .any(|name| Path::new("/etc").join(name).starts_with(&directory));
        if !self.has_own_files() && !is_created_by_systemd {
            files.push(directory);
        }
        files
    }

    /// The user and the groups as which the unit runs, if they must exist on this machine. They
    /// need not for a numeric id, for a dynamic user, or for a unit that sees other files than the
    /// machine's.
    fn needed_accounts(&self) -> Vec<Account> {
        if self.is_set("DynamicUser") || self.has_own_files() {
            return Vec::new();
        }
        let is_name = |text: &String| text.chars().any(|character| !character.is_ascii_digit());
        let mut groups = self.names(&["SupplementaryGroups"]);
        groups.push(self.text("Group"));
        let user = Some(self.text("User")).filter(is_name).map(Account::User);
        user.into_iter().chain(groups.into_iter().filter(is_name).map(Account::Group)).collect()
    }
}

/// The control group of a unit, relative to that of systemd. Each dash in the name of a slice adds
/// a level: `a-b.slice` is in `a.slice`. The root slice, `-.slice`, has no directory.
fn group_path(slice: &str, unit: &str) -> Option<String> {
    let stem = slice.strip_suffix(".slice")?;
    let mut slices = Vec::new();
    if stem != "-" {
        let ends = stem.match_indices('-').map(|(end, _)| end).chain([stem.len()]);
        slices.extend(ends.map(|end| format!("{}.slice", &stem[..end])));
    }

    let level = |name: String| {
        let is_reserved =
            name.rsplit_once('.').is_some_and(|(prefix, _)| CONTROLLERS.contains(&prefix));
        [if is_reserved || name.starts_with('_') { "/_" } else { "/" }, &name].concat()
    };
    Some(slices.into_iter().chain([unit.to_owned()]).map(level).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keeper has to know the group before the start, to kill it without systemd (KP-05).
    #[test]
    fn the_control_group_follows_from_the_slice() {
        let nested = "/system.slice/system-pg.slice/pg@15-main.service";
        assert_eq!(group_path("system-pg.slice", "pg@15-main.service").unwrap(), nested);
        assert_eq!(group_path("-.slice", "memory.service").unwrap(), "/_memory.service");
        assert_eq!(group_path("", "db.target"), None);
    }
}
