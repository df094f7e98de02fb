//! Runs `systemctl`, and reads what it prints. Each call may wait, so the main thread makes none.

use crate::service::UnitState;
use std::process::{Command, Stdio};

/// A unit with more parts is probably the whole machine.
const PARTS_MAX: usize = 256;

const PROPERTIES: &str = "--property=Id,LoadState,ActiveState,Result,Job,ConsistsOf,BoundBy,After,\
                          RemainAfterExit,ExecStop,ExecStopPost,TasksCurrent,KillMode";

/// Returns the standard output, or the first line of the complaint.
pub(super) fn run(command: &[&str], units: &[impl AsRef<str>]) -> Result<String, String> {
    let mut systemctl = Command::new("systemctl");
    systemctl.args(command).args(["--no-ask-password", "--no-pager", "--"]);
    systemctl.args(units.iter().map(AsRef::as_ref)).stdin(Stdio::null());
    let output = systemctl.output().map_err(|error| format!("cannot run systemctl: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let complaint = String::from_utf8_lossy(&output.stderr);
    let complaint = complaint.lines().next().map(|line| line.trim_end_matches('.').to_owned());
    Err(complaint.unwrap_or_else(|| format!("systemctl ended with {}", output.status)))
}

/// The properties of one unit, as lines `NAME=VALUE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Unit(String);

impl Unit {
    fn values(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
    }

    fn value(&self, name: &'static str) -> &str {
        self.values(name).next().unwrap_or("")
    }

    pub(super) fn id(&self) -> &str {
        self.value("Id")
    }

    pub(super) fn active_state(&self) -> &str {
        self.value("ActiveState")
    }

    pub(super) fn has_job(&self) -> bool {
        !matches!(self.value("Job"), "" | "0")
    }

    pub(super) fn is_down(&self) -> bool {
        matches!(self.active_state(), "inactive" | "failed")
    }

    /// Whether its state changes only by an event that the list of units shows.
    pub(super) fn is_settled(&self) -> bool {
        self.value("LoadState") == "loaded" && !self.has_job()
    }

    fn starts_after(&self, other: &Self) -> bool {
        self.value("After").split_whitespace().any(|name| unquoted(name) == other.id())
    }

    /// KP-06: what shows that something of it remains. The state `failed` alone does not: many
    /// programs end with an error when they are stopped.
    fn remainder(&self) -> Option<String> {
        let id = self.id();
        let has_failed = |command: &str| {
            let is_harmless = ["ignore_errors=yes", "code=(null)", "code=exited ; status=0"];
            !command.is_empty() && !is_harmless.iter().any(|text| command.contains(text))
        };
        let mut commands = self.values("ExecStop").chain(self.values("ExecStopPost"));
        let tasks = self.value("TasksCurrent").parse::<u32>().unwrap_or(0);
        if !self.is_down() {
            Some(format!("{id} is still {}", self.active_state()))
        } else if tasks > 0 && matches!(self.value("KillMode"), "control-group" | "mixed") {
            Some(format!("processes of {id} remain"))
        } else if self.value("RemainAfterExit") == "yes"
            && self.active_state() == "failed"
            && commands.any(has_failed)
        {
            Some(format!("the stop command of {id} has failed"))
        } else {
            None
        }
    }
}

/// A unit, and then the units that systemd stops with it. It does not wait for those, so a target
/// is inactive long before its parts are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Family(Vec<Unit>);

impl Family {
    pub(super) fn read(name: &str) -> Result<Self, String> {
        let (mut units, mut wanted) = (Vec::<Unit>::new(), vec![name.to_owned()]);
        while !wanted.is_empty() {
            let shown = Self::parse(&run(&["show", PROPERTIES], &wanted)?).0;
            if shown.len() != wanted.len() || units.len() > PARTS_MAX {
                return Err(format!("systemd does not describe {name}, or it has too many parts"));
            }
            let named =
                shown.iter().flat_map(|it| it.values("ConsistsOf").chain(it.values("BoundBy")));
            wanted = named.flat_map(str::split_whitespace).map(unquoted).collect();
            units.extend(shown);
            wanted.sort();
            wanted.dedup();
            wanted.retain(|name| units.iter().all(|unit| unit.id() != name));
        }
        Ok(Self(units))
    }

    fn parse(shown: &str) -> Self {
        let blocks = shown.split("\n\n").filter(|block| !block.trim().is_empty());
        Self(blocks.map(|block| Unit(block.to_owned())).collect())
    }

    pub(super) fn units(&self) -> &[Unit] {
        &self.0
    }

    /// The units that have to be stopped, each before those that it starts after.
    pub(super) fn stop_order(&self) -> Vec<&str> {
        let mut rest: Vec<_> = self.0.iter().filter(|it| !it.is_down() || it.has_job()).collect();
        let mut order = Vec::new();
        while !rest.is_empty() {
            let is_unused = |unit: &&Unit| !rest.iter().any(|other| other.starts_after(unit));
            order.push(rest.remove(rest.iter().position(is_unused).unwrap_or(0)).id());
        }
        order
    }

    pub(super) fn remainder(&self) -> Option<String> {
        self.0.iter().find_map(Unit::remainder)
    }

    /// KP-07: a unit with a job is up, so that a restart by systemd or the operator moves nothing.
    pub(super) fn state(&self) -> UnitState {
        let Some(main) = self.0.first() else { return UnitState::Up };
        let (id, is_down) = (main.id(), main.is_down() && !main.has_job());
        let failed = self.0.iter().find(|it| it.active_state() == "failed" && !it.has_job());
        let down =
            if self.0.iter().all(Unit::is_down) { UnitState::Down } else { UnitState::PartlyUp };
        match (main.value("LoadState"), failed) {
            ("not-found", _) if is_down => UnitState::Unusable(format!("{id} does not exist")),
            (state, _) if is_down && state != "loaded" => {
                UnitState::Unusable(format!("{id} is not loaded: {state}"))
            }
            (_, Some(unit)) => down(format!("{} has failed: {}", unit.id(), unit.value("Result"))),
            _ if is_down => down(format!("{id} is not active")),
            _ => UnitState::Up,
        }
    }
}

/// In a list, `systemctl` quotes a name with a backslash as a shell would need it.
fn unquoted(word: &str) -> String {
    let inner = word.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inner.map_or_else(|| word.to_owned(), |inner| inner.replace("\\\\", "\\"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loaded units, whose properties are separated by commas.
    fn family(units: &[&str]) -> Family {
        let block = |unit: &&str| format!("{}\nLoadState=loaded\n\n", unit.replace(", ", "\n"));
        Family::parse(&units.iter().map(block).collect::<String>())
    }

    /// KP-07
    #[test]
    fn a_family_is_down_if_its_unit_is_or_a_part_has_failed() {
        let down = |text: &str| UnitState::Down(text.to_owned());
        let partly = |text: &str| UnitState::PartlyUp(text.to_owned());
        let target = "Id=a.target, ActiveState=active";
        assert_eq!(family(&[target, "Id=b, ActiveState=inactive"]).state(), UnitState::Up);
        let failed = "Id=b, ActiveState=failed, Result=signal";
        assert_eq!(family(&[target, failed]).state(), partly("b has failed: signal"));
        let part = ["Id=a, ActiveState=inactive", "Id=b, ActiveState=active"];
        assert_eq!(family(&part).state(), partly("a is not active"));
        assert_eq!(family(&["Id=a, ActiveState=inactive, Job=7"]).state(), UnitState::Up);
        assert_eq!(family(&["Id=a, ActiveState=inactive, Job="]).state(), down("a is not active"));
        let missing = family(&["Id=a, ActiveState=inactive, LoadState=not-found"]);
        assert_eq!(missing.state(), UnitState::Unusable("a does not exist".to_owned()));
    }

    /// KP-06
    #[test]
    fn a_stop_has_failed_only_if_something_may_remain() {
        let remains = |unit: &str| family(&["ActiveState=inactive", unit]).remainder().is_some();
        let stop =
            |status| format!("ExecStop={{ ignore_errors=no ; code=exited ; status={status} }}");
        assert!(remains("ActiveState=active") && remains("ActiveState=deactivating"));
        assert!(remains("ActiveState=failed, KillMode=control-group, TasksCurrent=1"));
        assert!(!remains("ActiveState=failed, KillMode=control-group, TasksCurrent=[not set]"));
        assert!(!remains(&format!("ActiveState=failed, RemainAfterExit=no, {}", stop(1))));
        assert!(!remains(&format!("ActiveState=failed, RemainAfterExit=yes, {}", stop(0))));
        let second = format!("ActiveState=failed, RemainAfterExit=yes, {}, {}", stop(0), stop(32));
        assert!(remains(&second));
    }

    #[test]
    fn users_stop_before_what_they_use() {
        let units =
            ["Id=a.target, After=x \"b\\\\x2d\" c", "Id=b\\x2d", "Id=c, After=\"b\\\\x2d\""];
        let units = units.map(|unit| format!("{unit}, ActiveState=active"));
        let family = family(&[&units[1], &units[2], &units[0], "Id=d, ActiveState=inactive"]);
        assert_eq!(family.stop_order(), ["a.target", "c", "b\\x2d"]);
    }
}
