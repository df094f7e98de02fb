//! Calls systemd's manager over D-Bus: starts and stops units, reads their states and jobs, and
//! receives the signals that report changes. org.freedesktop.systemd1(5) describes the methods.

use super::{
    bus::{Bus, Error, Message},
    definitions::Properties,
};
use cman_service::units::{Activity, Boot, Job, UnitState};
use rustix::event::PollFd;
use serde::Serialize;
use std::collections::BTreeMap;
use zvariant::{OwnedObjectPath, Type, Value};

const ROOT: &str = "/org/freedesktop/systemd1";
const UNITS: &str = "/org/freedesktop/systemd1/unit/";
const MANAGER: &str = "org.freedesktop.systemd1.Manager";
const PROPERTIES: &str = "org.freedesktop.DBus.Properties";
pub(super) const UNIT: &str = "org.freedesktop.systemd1.Unit";
/// In place of an interface, this selects the properties of all interfaces.
pub(super) const ALL_INTERFACES: &str = "";

/// A row of `ListUnitsByNames`: name, description, load state, active state, sub-state, followed
/// unit and path, and then the id, the type and the path of the unit's job.
type ListedUnit =
    (String, String, String, String, String, String, OwnedObjectPath, u32, String, OwnedObjectPath);
/// A row of `ListJobs`: id, unit, type, state, path, and the path of the unit.
type ListedJob = (u32, String, String, String, OwnedObjectPath, OwnedObjectPath);

/// What a signal reports.
#[derive(Debug)]
pub(crate) enum Change {
    /// systemd has read its files again.
    Reloaded,
    /// A job of this unit has begun or ended.
    Job(String),
    /// The state of this unit may have changed.
    State(String),
}

#[derive(Debug)]
pub(crate) struct Manager {
    bus: Bus,
    /// The control group of systemd itself, which is not the root in some containers.
    pub(super) root_group: String,
}

impl Manager {
    pub(crate) fn connect() -> Result<Self, Error> {
        let mut manager = Self { bus: Bus::open()?, root_group: String::new() };
        manager.call("Subscribe", &())?;
        manager.root_group = manager.get(ROOT, MANAGER, &["ControlGroup"])?.text("ControlGroup");
        Ok(manager)
    }

    pub(crate) fn poll_fd(&self) -> PollFd<'_> {
        self.bus.poll_fd()
    }

    fn call(
        &mut self,
        method: &str,
        arguments: &(impl Serialize + Type),
    ) -> Result<Message, Error> {
        self.bus.call(ROOT, MANAGER, method, arguments)
    }

    /// Some properties of an object. Those that it does not have are left out.
    fn get(&mut self, path: &str, interface: &str, names: &[&str]) -> Result<Properties, Error> {
        let mut properties = Properties::default();
        for &name in names {
            let reply = self.bus.call(path, PROPERTIES, "Get", &(interface, name));
            if let Some(reply) = ignore_refusal(reply)? {
                properties.0.insert(name.to_owned(), reply.body()?);
            }
        }
        Ok(properties)
    }

    /// All properties of one interface of a unit, or of [`ALL_INTERFACES`].
    pub(super) fn get_all(&mut self, unit: &str, interface: &str) -> Result<Properties, Error> {
        let reply =
            ignore_refusal(self.bus.call(&path_of(unit), PROPERTIES, "GetAll", &interface))?;
        Ok(Properties(reply.map(|message| message.body()).transpose()?.unwrap_or_default()))
    }

    pub(super) fn exists(&mut self, unit: &str) -> Result<bool, Error> {
        Ok(self.get(&path_of(unit), UNIT, &["LoadState"])?.text("LoadState") == "loaded")
    }

    /// The units that this unit is a part of, triggers, or is triggered by. If one of them belongs
    /// to a cluster service, this unit may belong to that service too.
    pub(crate) fn relatives(&mut self, unit: &str) -> Result<Vec<String>, Error> {
        let names = ["PartOf", "BindsTo", "StopPropagatedFrom", "Triggers", "TriggeredBy"];
        Ok(self.get_all(unit, UNIT)?.names(&names))
    }

    pub(crate) fn start(&mut self, unit: &str) -> Result<(), Error> {
        self.call("StartUnit", &(unit, "replace")).map(drop)
    }

    pub(crate) fn restart(&mut self, unit: &str) -> Result<(), Error> {
        self.call("RestartUnit", &(unit, "replace")).map(drop)
    }

    /// Asks systemd to stop a unit. A refusal is not an error, since only the resulting state
    /// counts.
    pub(crate) fn stop(&mut self, unit: &str) -> Result<(), Error> {
        ignore_refusal(self.call("StopUnit", &(unit, "replace"))).map(drop)
    }

    /// Starts a transient unit that is `PartOf=` `unit`. When it is stopped, it runs the stop
    /// commands of `unit`, which systemd skips after a failed start.
    pub(crate) fn add_cleanup(&mut self, unit: &str) -> Result<(), Error> {
        let name = format!("cman-cleanup-{unit}").replace('@', "-");
        let properties = self.get_all(unit, ALL_INTERFACES)?;
        let further_units = Vec::<(&str, Vec<(&str, Value<'_>)>)>::new();
        let arguments = (name, "ignore-dependencies", properties.for_cleanup(), further_units);
        self.call("StartTransientUnit", &arguments).map(drop)
    }

    pub(crate) fn reset_failed(&mut self, unit: &str) -> Result<(), Error> {
        ignore_refusal(self.call("ResetFailedUnit", &unit)).map(drop)
    }

    pub(crate) fn reload(&mut self) -> Result<(), Error> {
        self.call("Reload", &()).map(drop)
    }

    /// What systemd knows about these units. Their activities and jobs are read in one snapshot.
    pub(crate) fn states(&mut self, units: &[&str]) -> Result<Vec<UnitState>, Error> {
        let listed: Vec<ListedUnit> = self.call("ListUnitsByNames", &units)?.body()?;
        // A name that has become an alias is listed under the unit's real name, so rows are matched
        // by position. That is not possible if systemd has left out an invalid name.
        let is_complete = listed.len() == units.len();
        let state = |(index, unit): (usize, &&str)| {
            let by_position = if is_complete { listed.get(index) } else { None };
            let found = by_position.or_else(|| listed.iter().find(|row| row.0 == *unit));
            found.map_or_else(|| Ok(UnitState::default()), |found| self.state(found))
        };
        units.iter().enumerate().map(state).collect()
    }

    /// Completes a row of the list with the properties that matter in the unit's present state.
    fn state(&mut self, listed: &ListedUnit) -> Result<UnitState, Error> {
        let (unit, _, _, activity, _, _, path, _, job, _) = listed;

        // `common_names` are properties of every unit, and `specific_names` those of its type.
        let (activity, common_names, specific_names): (_, &[&str], &[&str]) =
            match activity.as_str() {
                "inactive" => {
                    (Activity::Inactive, &["ConditionResult", "ConditionTimestamp"], &["Result"])
                }
                "failed" => (
                    Activity::Failed,
                    &[],
                    &["Result", "ExecStartPre", "ExecStart", "ExecStop", "ExecStopPost"],
                ),
                "activating" => (Activity::Activating, &[], &["NRestarts"]),
                "deactivating" => (Activity::Deactivating, &[], &["NRestarts"]),
                _ => (Activity::Active, &["ActiveEnterTimestampMonotonic"], &["NRestarts"]),
            };
        let job = match job.as_str() {
            "" => None,
            "stop" => Some(Job::Stop),
            _ => Some(Job::Other),
        };
        // Between two automatic starts a unit is inactive for a moment, with a job. Its count of
        // restarts has to be read then too.
        let specific_names = if job.is_some() { &["NRestarts"] } else { specific_names };
        let common = self.get(path, UNIT, common_names)?;
        let specific = self.get(path, &interface_of(unit), specific_names)?;

        // A service has the first of these timeouts, and a mount or a socket the second.
        let timeout_names: &[&str] = match activity {
            Activity::Activating => &["TimeoutStartUSec", "TimeoutUSec"],
            _ => &[],
        };
        let timeouts = self.get(path, &interface_of(unit), timeout_names)?;
        let is_finite = |name: &&str| !matches!(timeouts.number(name), 0 | u64::MAX);

        let device = if unit.ends_with(".mount") {
            Some(self.get(path, &interface_of(unit), &["What"])?.text("What"))
        } else {
            None
        };

        let has_failed_condition =
            common.number("ConditionTimestamp") > 0 && !common.is_set("ConditionResult");
        Ok(UnitState {
            activity,
            job,
            start: common.number("ActiveEnterTimestampMonotonic"),
            restarts: specific.number("NRestarts"),
            has_start_timeout: timeout_names.iter().any(is_finite),
            device: device.filter(|device| !device.is_empty()),
            was_skipped: has_failed_condition || specific.text("Result") == "exec-condition",
            result: specific.text("Result"),
            ..specific.stop_results()
        })
    }

    pub(crate) fn jobs(&mut self) -> Result<Jobs, Error> {
        let listed: Vec<ListedJob> = self.call("ListJobs", &())?.body()?;
        Ok(Jobs(
            listed.into_iter().map(|(_, unit, kind, state, ..)| (unit, (kind, state))).collect(),
        ))
    }

    /// Lets the waiting job of a unit ignore its ordering, unless it has to wait for the stop of an
    /// ordinary unit.
    ///
    /// Units stop in the reverse of their start order. So the job may be waiting for the stop of a
    /// unit that the machine's boot needs; any other unit is *ordinary*. The units of the boot stop
    /// only after this program has exited, while this program in turn waits for the job. That would
    /// be a deadlock (KP-12).
    pub(crate) fn expedite(&mut self, unit: &str, jobs: &Jobs, boot: &Boot) -> Result<(), Error> {
        let method = match jobs.0.get(unit).map(|(kind, state)| (kind.as_str(), state.as_str())) {
            Some(("stop", "waiting")) => "StopUnit",
            Some(("restart" | "start", "waiting")) => "StartUnit",
            _ => return Ok(()),
        };

        // `Before=` lists the units that start after this one, and so stop before it.
        let ordered_after = self.get(&path_of(unit), UNIT, &["Before"])?.names(&["Before"]);
        if !ordered_after.iter().any(|other| jobs.stops(other) && !boot.needs(other)) {
            ignore_refusal(self.call(method, &(unit, "ignore-dependencies")))?;
        }
        Ok(())
    }

    /// The next change of which a signal has arrived.
    pub(crate) fn next_change(&mut self) -> Result<Option<Change>, Error> {
        while let Some(signal) = self.bus.next_signal()? {
            let change = match signal.member.as_str() {
                "Reloading" => {
                    let is_in_progress: bool = signal.body()?;
                    if is_in_progress { None } else { Some(Change::Reloaded) }
                }
                "UnitFilesChanged" => Some(Change::Reloaded),
                "JobNew" | "JobRemoved" => {
                    let (_id, _path, unit): (u32, OwnedObjectPath, String) = signal.body()?;
                    Some(Change::Job(unit))
                }
                "PropertiesChanged" => unit_at(&signal.path).map(Change::State),
                _ => None,
            };
            if change.is_some() {
                return Ok(change);
            }
        }
        Ok(None)
    }
}

/// The type and the state of each job, by its unit.
#[derive(Debug)]
pub(crate) struct Jobs(BTreeMap<String, (String, String)>);

impl Jobs {
    pub(crate) fn is_shutdown(&self) -> bool {
        self.0.contains_key("shutdown.target")
    }

    fn stops(&self, unit: &str) -> bool {
        self.0.get(unit).is_some_and(|(kind, _)| kind == "stop" || kind == "restart")
    }
}

fn ignore_refusal(reply: Result<Message, Error>) -> Result<Option<Message>, Error> {
    if matches!(reply, Err(Error::Refused(_))) { Ok(None) } else { reply.map(Some) }
}

/// The interface for the type of a unit.
fn interface_of(unit: &str) -> String {
    let suffix = unit.rsplit('.').next().unwrap_or_default();
    let (first, rest) = suffix.split_at_checked(1).unwrap_or_default();
    format!("org.freedesktop.systemd1.{}{rest}", first.to_ascii_uppercase())
}

/// The D-Bus object path of a unit. Each byte other than a letter is escaped as `_` and two hex
/// digits.
fn path_of(unit: &str) -> String {
    let escaped = |byte: u8| {
        if byte.is_ascii_alphabetic() {
            char::from(byte).to_string()
        } else {
            format!("_{byte:02x}")
        }
    };
    UNITS.to_owned() + &unit.bytes().map(escaped).collect::<String>()
}

/// The inverse of [`path_of`]. `None` for an object that is not a unit.
fn unit_at(path: &str) -> Option<String> {
    let mut pieces = path.strip_prefix(UNITS)?.split('_');
    let mut unit = pieces.next()?.to_owned();
    for piece in pieces {
        let (code, rest) = piece.split_at_checked(2)?;
        unit.push(u8::from_str_radix(code, 16).ok()?.into());
        unit.push_str(rest);
    }
    Some(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_of_a_unit_leads_back_to_it() {
        let unit = "1_a@b\\x2d5.service";
        assert_eq!(unit_at(&path_of(unit)).as_deref(), Some(unit));
        assert_eq!(unit_at(&format!("{UNITS}pg_4015_2eservice")).as_deref(), Some("pg@15.service"));
        assert_eq!(unit_at("/org/freedesktop/systemd1/job/7"), None);
    }
}
