//! Questions that commands ask the keepers of all nodes, and their answers (KP-16). The *keeper* is
//! the program that runs the services of a node.
//!
//! A command publishes its [`Question`] in the table of locks, under a name of its own. Each keeper
//! publishes its [`Answer`] under the same name. Both vanish when their connection closes. A
//! *trial* asks whether a change would work, before it is written into the configuration.

use crate::{
    postgresql::InstanceFacts,
    steps::Trial,
    units::{Composition, Remark},
};
use cman_reports::{Content, Topic, clause};
use core::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use serde::{Deserialize, Serialize};

/// What a command asks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Question {
    /// What belongs to the systemd unit with this name, and could it start? Before it answers, the
    /// keeper updates the drop-ins that keep the units of services from being started by hand.
    Describe(String),
    /// The keeper is to end its pause after a failure of the service with this name.
    Retry(String),
    /// The keeper that runs the service with this name is to stop and start it.
    Restart(String),
    /// The keeper answers when it acts on this version of the configuration, or on a later one.
    Version(u64),
    /// Could the node have this address, on this interface or on that of its subnet?
    Address(IpAddr, Option<String>),
    /// Could the node run these steps, the mounts, units and agents that make up a service?
    Steps(Trial),
    /// Would the shell of a check find the program with this name or path?
    Program(String),
    /// Does this health check pass? The node that runs the service answers.
    Check(CheckTrial),
    /// Can a client on another node connect to the service?
    Connect(ConnectTrial),
    /// Which mounts of the service with this name does a process use?
    MountUse(String),
    /// The node with this id may start the service once, even if its copy is out of date (DR-08).
    AcceptLoss { service: String, node: u32 },
    /// The disks that the node with this id sees have the right data of the service (KP-48).
    AcceptDisk { service: String, node: u32 },
    /// Does the node have a process with this name, or a program that would have it?
    Process(String),
    /// Could this instance of PostgreSQL be one of a pair? The node with the id `source` has the
    /// data.
    Database { instance: String, source: u32 },
    /// The service of this instance of PostgreSQL has been removed. The node with the id `heir`
    /// makes its copy an ordinary database, and any other node stops its copy (PG-09).
    DissolvePair { instance: String, heir: u32 },
}

impl Content for Question {
    const TOPIC: Topic = Topic::Question;
}

/// A health check that is not in the configuration yet (KP-36).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CheckTrial {
    /// The name of the service.
    pub service: String,
    pub command: Option<String>,
    pub port: Option<u16>,
    pub timeout: Duration,
}

/// A connection to each address of a service, as a client would make it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConnectTrial {
    /// The name of the service.
    pub service: String,
    pub port: u16,
    pub timeout: Duration,
    /// The id of the node that is to connect.
    pub client: u32,
}

/// What a keeper publishes in reply to a question.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// The keeper has seen the question. This tells a slow keeper from a missing one.
    Begun,
    /// No lines mean that the node has no objection.
    Complete(Vec<Line>),
}

impl Content for Answer {
    const TOPIC: Topic = Topic::Answer;
}

/// One statement in an answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Line {
    /// This systemd unit belongs to the service.
    Unit(#[serde(serialize_with = "clause")] String),
    /// This unit is enabled, so a boot would start it.
    Enabled(#[serde(serialize_with = "clause")] String),
    /// Warns the operator that something will not work as expected.
    Remark(#[serde(serialize_with = "clause")] String),
    /// A remark that is shown only if the service has neither fencing nor a longer `stop_time`.
    NeedsTime(#[serde(serialize_with = "clause")] String),
    /// A remark that is shown only if the service has no health check.
    NeedsCheck(#[serde(serialize_with = "clause")] String),
    /// The service needs this mount of a disk, which only fencing can take from a lost node.
    NeedsFencing(#[serde(serialize_with = "clause")] String),
    /// A unit keeps its state in this directory, which is on no disk of the service.
    LocalState(#[serde(serialize_with = "clause")] String),
    /// The device of a mount has the file system with this UUID.
    FileSystem { device: String, uuid: String },
    /// Why the node cannot start the service.
    Obstacle(#[serde(serialize_with = "clause")] String),
    /// A process uses the file system that the service has mounted on this directory.
    UsedMount(#[serde(serialize_with = "clause")] String),
    /// No process uses the file system that the service has mounted on this directory.
    UnusedMount(#[serde(serialize_with = "clause")] String),
    /// The node has connected to the service at this address.
    Connected(SocketAddr),
    /// What has to be compared between the two instances of a PostgreSQL pair.
    Database(InstanceFacts),
}

/// The answer to [`Question::Describe`]: the units in the order in which they start, and remarks.
pub fn describe(composition: &Composition) -> Vec<Line> {
    // For a list of steps, the main unit is a systemd target that cman generates. It would mean
    // nothing to an operator, so it is left out. `units` is in the order of stopping, hence `rev`.
    let is_main_generated = !composition.step_units.is_empty();
    let shown = composition
        .units
        .iter()
        .rev()
        .filter(|unit| !is_main_generated || unit.name != composition.main);

    let mut lines: Vec<_> = shown.clone().map(|unit| Line::Unit(unit.to_string())).collect();
    lines.extend(shown.filter(|unit| unit.is_enabled).map(|unit| Line::Enabled(unit.name.clone())));
    lines.extend(composition.remarks.iter().cloned().map(|remark| match remark {
        Remark::General(text) => Line::Remark(text),
        Remark::NeedsTime(text) => Line::NeedsTime(text),
        Remark::NeedsCheck(text) => Line::NeedsCheck(text),
        Remark::NeedsFencing(mount) => Line::NeedsFencing(mount),
        Remark::LocalState(directory) => Line::LocalState(directory),
    }));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::lock::{LockName, LockTerms};

    /// Reads a request both as a question and as an answer.
    fn read(terms: &LockTerms) -> (Option<Question>, Option<Answer>) {
        assert!(!terms.is_candidate, "the request must not be able to win a lock");
        (Question::of(terms), Answer::of(terms))
    }

    /// Both travel as requests under the same lock name (KP-16).
    #[test]
    fn questions_and_answers_are_told_apart_and_win_no_lock() {
        let name = || LockName::internal("question/1.7").unwrap();
        let ip = IpAddr::from([10, 0, 0, 8]);
        let service = || "db".to_owned();
        let timeout = Duration::from_secs(2);
        let command = Some("true".to_owned());

        for question in [
            Question::Restart(service()),
            Question::Version(7),
            Question::Address(ip, Some("eth1".into())),
            Question::AcceptLoss { service: service(), node: 2 },
            Question::Check(CheckTrial { service: service(), command, port: None, timeout }),
            Question::Connect(ConnectTrial { service: service(), port: 80, timeout, client: 2 }),
        ] {
            assert_eq!(read(&question.to_message(name())), (Some(question), None));
        }

        let lines = vec![Line::Unit("a".into()), Line::Connected(SocketAddr::new(ip, 80))];
        for answer in [Answer::Begun, Answer::Complete(lines)] {
            assert_eq!(read(&answer.to_message(name())), (None, Some(answer)));
        }
    }
}
